//! A session as plain text: the rows that leave the virtual terminal, and those that remain.

use avt::ansi::{DecMode, EdScope, Function};
use avt::{Observation, Observer, Operation, Row, Terminal};

use super::cast::{Action, Emulator};

/// Returns the text that an action moves off the screen.
pub(super) fn advance(emulator: &mut Emulator, action: &Action) -> String {
    let mut scrolled = Scrolled::default();
    emulator.interpret(action, |terminal, operation| {
        // Clearing keeps the rows, while a reset or the alternate screen would hide them.
        if hides_rows(&operation) {
            terminal.execute_with(Function::Ed(EdScope::All), &mut scrolled);
            terminal.execute(Function::Ris);
        } else if erases_from_top(&operation, terminal) {
            terminal.execute_with(Function::Ed(EdScope::All), &mut scrolled);
        } else {
            terminal.execute_with(operation, &mut scrolled);
        }
    });
    scrolled.0
}

/// Returns the text on the screen, without the empty rows at its end.
pub(super) fn remaining(terminal: &Terminal) -> String {
    let mut text = String::new();
    for row in terminal.screen().visible_rows() {
        append(row, &mut text);
    }
    match text.trim_end() {
        "" => String::new(),
        rows => format!("{rows}\n"),
    }
}

fn hides_rows(operation: &Operation<'_>) -> bool {
    let Operation::Function(function) = operation else { return false };
    let (Function::Decset(modes) | Function::Decrst(modes)) = function else {
        return *function == Function::Ris;
    };
    let screens = [DecMode::AltScreenBuffer, DecMode::SaveCursorAltScreenBuffer];
    modes.as_slice().iter().any(|mode| screens.contains(mode))
}

/// Recognises the way in which `clear` works under tmux and on the Linux console.
fn erases_from_top(operation: &Operation<'_>, terminal: &Terminal) -> bool {
    let cursor = terminal.cursor();
    *operation == Function::Ed(EdScope::Below).into() && cursor.col == 0 && cursor.row == 0
}

fn append(row: &Row, text: &mut String) {
    if row.wraps_to_next() {
        text.extend(row.chars());
    } else {
        text.push_str(row.text().trim_end());
        text.push('\n');
    }
}

/// Unlike avt's own transcript, it does not hold back a line, which may be endless.
#[derive(Default)]
struct Scrolled(String);

impl Observer for Scrolled {
    type Output = ();

    fn evicted(&mut self, _: &mut Observation<'_>, row: &Row) {
        append(row, &mut self.0);
    }

    fn end(&mut self, _: &mut Observation<'_>) {}
}

#[cfg(test)]
mod tests {
    use super::super::cast::Cast;
    use super::super::cast::tests::cast_of;
    use super::*;

    fn text_of(cast: &Cast) -> String {
        let mut emulator = Emulator::new(cast).unwrap();
        let scrolled = cast.events.iter().map(|event| advance(&mut emulator, &event.action));
        String::from_iter(scrolled) + &remaining(&emulator.terminal)
    }

    #[test]
    fn the_text_has_whole_lines_as_they_were_edited() {
        let long = "word ".repeat(9) + "end";
        let cast = cast_of(&format!("$ lx\x08s\r\n\x1b[31m{long}\x1b[m\r\na\r\n\r\nb\r\n"));
        assert_eq!(text_of(&cast), format!("$ ls\n{long}\na\n\nb\n"));
    }

    #[test]
    fn clearing_resetting_and_the_alternate_screen_hide_no_text() {
        let cast = cast_of("a\x1b[H\x1b[2J\x1b[3Jb\x1bcc\x1b[?1049hd\x1b[?1049le\x1b[H\x1b[Jf");
        assert_eq!(text_of(&cast), "a\nb\nc\nd\ne\nf\n");
    }

    #[test]
    fn an_unfinished_control_string_hides_only_its_own_line() {
        for start in [']', 'P', 'X', '^', '_'] {
            assert_eq!(text_of(&cast_of(&format!("a\x1b{start}0;title\n\rb"))), "a\nb\n");
        }
    }

    #[test]
    fn a_session_without_a_terminal_has_plain_line_feeds() {
        let cast = Cast::parse(
            br#"{"width": 0, "height": 0}
            [0.1, "o", "one\ntwo\n"]"#,
        );
        assert_eq!(text_of(&cast), "one\ntwo\n");
    }

    #[test]
    fn a_repetition_fills_at_most_one_row() {
        assert_eq!(text_of(&cast_of("x\x1b[4000000000b")).trim_end().len(), 21);
    }
}
