//! Drawing of a virtual terminal on the viewer's. Every escape sequence is made here, from the
//! position and the style of a cell; none is copied from a recording.

use std::io::{self, Write};

use avt::{Cell, Pen, Terminal};
use crossterm::QueueableCommand as _;
use crossterm::cursor::{Hide, MoveTo, Show};
use crossterm::style::{Attribute, Color, SetAttribute, SetBackgroundColor, SetForegroundColor};
use crossterm::terminal::{
    Clear, ClearType, DisableLineWrap, EnableLineWrap, EnterAlternateScreen, LeaveAlternateScreen,
};
use hydrascale_types::terminal::escape;

/// The viewer's terminal, which is restored when this is dropped.
pub(super) struct Screen<'a> {
    out: &'a mut dyn Write,
    /// The rows as they were last drawn, and the size of the window at that time.
    drawn: Vec<Vec<Cell>>,
    window: (u16, u16),
}

impl<'a> Screen<'a> {
    pub(super) fn open(out: &'a mut dyn Write) -> io::Result<Self> {
        let screen = Self { out, drawn: Vec::new(), window: (0, 0) };
        screen.out.queue(EnterAlternateScreen)?.queue(DisableLineWrap)?;
        Ok(screen)
    }

    /// Draws the rows that have changed. A smaller `window` gets the left columns, and the rows up
    /// to the cursor.
    pub(super) fn draw(&mut self, terminal: &Terminal, window: (u16, u16)) -> io::Result<()> {
        let (width, height) = (usize::from(window.0), usize::from(window.1));
        let cursor = terminal.cursor();
        let top = (cursor.row + 1).saturating_sub(height);
        let rows = terminal.screen().visible_rows().skip(top).take(height);
        let rows = Vec::from_iter(rows.map(|row| row.cells()[..row.len().min(width)].to_vec()));
        let mut frame = Vec::new();
        frame.queue(Hide)?;
        if window != self.window || rows.len() != self.drawn.len() {
            frame.queue(Clear(ClearType::All))?;
            self.drawn.clear();
        }
        for (number, cells) in (0..window.1).zip(&rows) {
            if self.drawn.get(usize::from(number)) != Some(cells) {
                frame.queue(MoveTo(0, number))?.queue(Clear(ClearType::CurrentLine))?;
                draw_cells(cells, &mut frame)?;
            }
        }
        if let (true, Ok(col), Ok(row)) =
            (cursor.visible, cursor.col.try_into(), cursor.row.saturating_sub(top).try_into())
        {
            frame.queue(MoveTo(col, row))?.queue(Show)?;
        }
        (self.drawn, self.window) = (rows, window);
        self.out.write_all(&frame)?;
        self.out.flush()
    }

    fn restore(&mut self) -> io::Result<()> {
        self.out.queue(SetAttribute(Attribute::Reset))?.queue(EnableLineWrap)?.queue(Show)?;
        self.out.queue(LeaveAlternateScreen)?.flush()
    }
}

impl Drop for Screen<'_> {
    fn drop(&mut self) {
        // A terminal that cannot be written to has gone.
        let _ = self.restore();
    }
}

fn draw_cells(cells: &[Cell], frame: &mut Vec<u8>) -> io::Result<()> {
    let used = cells.iter().rposition(|cell| *cell != Cell::default()).map_or(0, |last| last + 1);
    for run in cells[..used].chunk_by(|left, right| left.pen() == right.pen()) {
        set_style(run[0].pen(), frame)?;
        // The second cell of a wide character has no width.
        for symbol in run.iter().filter(|cell| cell.width() > 0).map(Cell::char) {
            write!(
                frame,
                "{}",
                if is_plain(symbol) { symbol } else { char::REPLACEMENT_CHARACTER }
            )?;
        }
        if !run[0].pen().is_default() {
            frame.queue(SetAttribute(Attribute::Reset))?;
        }
    }
    Ok(())
}

/// Returns false for a character that could control a terminal or reorder text.
fn is_plain(symbol: char) -> bool {
    !symbol.is_control() && escape(symbol.encode_utf8(&mut [0; 4]), &[]).starts_with(symbol)
}

fn set_style(pen: &Pen, frame: &mut Vec<u8>) -> io::Result<()> {
    if let Some(foreground) = pen.foreground() {
        frame.queue(SetForegroundColor(color(foreground)))?;
    }
    if let Some(background) = pen.background() {
        frame.queue(SetBackgroundColor(color(background)))?;
    }
    let attributes = [
        (pen.is_bold(), Attribute::Bold),
        (pen.is_faint(), Attribute::Dim),
        (pen.is_italic(), Attribute::Italic),
        (pen.is_underline(), Attribute::Underlined),
        (pen.is_strikethrough(), Attribute::CrossedOut),
        (pen.is_inverse(), Attribute::Reverse),
    ];
    for (_, attribute) in attributes.into_iter().filter(|&(is_set, _)| is_set) {
        frame.queue(SetAttribute(attribute))?;
    }
    Ok(())
}

const fn color(color: avt::Color) -> Color {
    match color {
        avt::Color::Indexed(index) => Color::AnsiValue(index),
        avt::Color::RGB(avt::Rgb { r, g, b }) => Color::Rgb { r, g, b },
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Returns what the viewer's terminal gets for some frames, before it is restored.
    fn frames(outputs: &[&str], window: (u16, u16)) -> String {
        let mut terminal = Terminal::new(10, 4).unwrap();
        let mut out = Vec::new();
        let mut screen = Screen::open(&mut out).unwrap();
        for output in outputs {
            terminal.feed(*output);
            screen.draw(&terminal, window).unwrap();
        }
        drop(screen);
        let text = String::from_utf8(out).unwrap();
        text.strip_suffix("\x1b[0m\x1b[?7h\x1b[?25h\x1b[?1049l").unwrap().to_owned()
    }

    fn seen(outputs: &[&str], window: (u16, u16)) -> Terminal {
        let mut viewer = Terminal::new(window.0.into(), window.1.into()).unwrap();
        viewer.feed(frames(outputs, window).as_str());
        viewer
    }

    fn rows(terminal: &Terminal) -> Vec<String> {
        terminal.screen().visible_rows().map(|row| row.text().trim_end().to_owned()).collect()
    }

    #[test]
    fn the_viewer_sees_the_cells_with_their_styles() {
        let viewer = seen(&["old text\r\n", "\x1b[H\x1b[K\x1b[1m語\x1b[m b"], (12, 5));
        assert_eq!(rows(&viewer), ["語 b", "", "", "", ""]);
        let cells = viewer.screen().row(0).unwrap().cells();
        assert!(cells[0].pen().is_bold() && cells[3].pen().is_default());
    }

    #[test]
    fn a_small_window_follows_the_cursor() {
        assert_eq!(rows(&seen(&["1\r\n2\r\n", "3\r\n456789"], (3, 2))), ["3", "456"]);
    }

    proptest! {
        #[test]
        fn only_positions_and_styles_reach_the_viewer(
            output in "(\x1b|\\[|\\]|[0-9;?]|[a-zA-Z]|[\\x00-\\x1f\\x7f-\\x9f]|\u{202e}|\
                \x1b\\]52;c;eA==\x07|\x1b\\]0;t\x07|\x1b\\]8;;u\x07|\x1b\\[6n|\x1bP\\$q){0,60}",
        ) {
            for sequence in frames(&[&output], (10, 4)).split('\x1b').skip(1) {
                let (code, text) = sequence.split_at(sequence.find(char::is_alphabetic).unwrap() + 1);
                let is_mode = ["[?1049h", "[?7l", "[?25l", "[?25h"].contains(&code);
                prop_assert!(is_mode || code.ends_with(['H', 'J', 'K', 'm']), "{code}");
                prop_assert!(!text.contains(|c: char| c.is_control() || c == '\u{202e}'), "{text:?}");
            }
        }
    }
}
