//! Reading of recordings in version 2 of asciinema's format. The recorded server has written every
//! byte, so nothing in them is trusted.

use std::borrow::Cow;

use avt::ansi::Function;
use avt::{Parser, Terminal};
use serde::Deserialize;
use serde_json::Value;

/// Columns and rows of a session that names none, because it had no terminal.
const DEFAULT_SIZE: (usize, usize) = (80, 24);
/// Largest terminal. It bounds the memory, and the work that one escape sequence can cause.
const SIZE_MAX: (usize, usize) = (512, 256);
/// Most output that is interpreted at a time, which bounds the rows that wait to be printed.
const PIECE_BYTES_MAX: usize = 1024;

/// One part of a session.
pub(super) struct Cast {
    /// `None` if the session had no terminal.
    size: Option<(usize, usize)>,
    pub(super) events: Vec<Event>,
    /// Number of lines that are not events.
    pub(super) unreadable: usize,
}

pub(super) struct Event {
    /// Seconds since the start. They may be negative, huge or out of order.
    pub(super) time: f64,
    pub(super) action: Action,
}

pub(super) enum Action {
    /// At most [`PIECE_BYTES_MAX`].
    Output(String),
    Resize(usize, usize),
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Header {
    width: Value,
    height: Value,
}

impl Cast {
    pub(super) fn parse(bytes: &[u8]) -> Self {
        let text = String::from_utf8_lossy(bytes);
        let mut lines = text.lines().filter(|line| !line.is_empty());
        let header = lines.next().and_then(|line| serde_json::from_str::<Header>(line).ok());
        let size =
            header.and_then(|header| bounded(header.width.as_u64()?, header.height.as_u64()?));
        let mut cast = Self { size, events: Vec::new(), unreadable: 0 };
        for line in lines {
            match serde_json::from_str::<(f64, Cow<'_, str>, String)>(line) {
                Ok((time, kind, data)) => cast.add(time, &kind, &data),
                Err(_) => cast.unreadable += 1,
            }
        }
        cast
    }

    fn add(&mut self, time: f64, kind: &str, mut data: &str) {
        if kind == "r" {
            let size = data
                .split_once('x')
                .and_then(|(cols, rows)| bounded(cols.parse().ok()?, rows.parse().ok()?));
            let action = size.map(|(cols, rows)| Action::Resize(cols, rows));
            self.events.extend(action.map(|action| Event { time, action }));
        }
        while kind == "o" && !data.is_empty() {
            let (piece, rest) = data.split_at(data.floor_char_boundary(PIECE_BYTES_MAX));
            self.events.push(Event { time, action: Action::Output(piece.to_owned()) });
            data = rest;
        }
    }
}

fn bounded(cols: u64, rows: u64) -> Option<(usize, usize)> {
    let limit = |count: u64, max: usize| usize::try_from(count).map_or(max, |count| count.min(max));
    (cols > 0 && rows > 0).then(|| (limit(cols, SIZE_MAX.0), limit(rows, SIZE_MAX.1)))
}

/// Virtual terminal, in which the escape sequences of a recording have their only effect.
pub(super) struct Emulator {
    pub(super) terminal: Terminal,
    parser: Parser,
    /// Without a terminal, nothing has turned line feeds into new lines.
    adds_returns: bool,
}

impl Emulator {
    pub(super) fn new(cast: &Cast) -> Result<Self, avt::InvalidSize> {
        let (cols, rows) = cast.size.unwrap_or(DEFAULT_SIZE);
        let terminal = Terminal::new(cols, rows)?;
        Ok(Self { terminal, parser: Parser::new(), adds_returns: cast.size.is_none() })
    }

    /// Passes each operation of an action to `execute`.
    pub(super) fn interpret(
        &mut self,
        action: &Action,
        mut execute: impl FnMut(&mut Terminal, avt::Operation<'_>),
    ) {
        let terminal = &mut self.terminal;
        let output = match action {
            Action::Output(output) => output,
            &Action::Resize(cols, rows) => {
                return execute(terminal, avt::Operation::Resize { cols, rows });
            }
        };
        let cols = u16::try_from(terminal.size().0).unwrap_or(u16::MAX);
        // CAN ends a control string, which could otherwise swallow the rest of the session.
        let output = output.replace('\n', "\x18\n");
        for mut function in self.parser.feed(&output) {
            // Programs repeat a character within a row; eight bytes could otherwise fill 800 rows.
            if let Function::Rep(count) = &mut function {
                *count = cols.min(*count);
            }
            if self.adds_returns && function == Function::Lf {
                function = Function::Nel;
            }
            execute(terminal, function.into());
        }
    }
}

#[cfg(test)]
pub(super) mod tests {
    use serde_json::json;

    use super::*;

    /// Returns a recording of 20 columns and 3 rows.
    pub(in super::super) fn cast_of(output: &str) -> Cast {
        let text = format!("{}\n{}\n", json!({"width": 20, "height": 3}), json!([0, "o", output]));
        Cast::parse(text.as_bytes())
    }

    #[test]
    fn any_header_gives_a_terminal_of_a_usable_size() {
        for (header, size) in [
            (r#"{"width": 100, "height": 30}"#, (100, 30)),
            (r#"{"width": 0, "height": 0}"#, DEFAULT_SIZE),
            (r#"{"width": -1, "height": "x"}"#, DEFAULT_SIZE),
            (r#"{"width": 18446744073709551615, "height": 99999}"#, SIZE_MAX),
            (r#"{"width": NaN"#, DEFAULT_SIZE),
            ("", DEFAULT_SIZE),
        ] {
            let emulator = Emulator::new(&Cast::parse(header.as_bytes())).unwrap();
            assert_eq!(emulator.terminal.size(), size, "{header}");
        }
    }

    #[test]
    fn damaged_lines_are_counted_and_the_others_are_kept() {
        let cast = Cast::parse(
            b"{}\n[NaN,\"o\",\"a\"]\n[1e999,\"o\",\"a\"]\n[1,\"o\",\"\xff\"]\n[2,\"i\",\"typed\"]\n\
              [3,\"r\",\"0x0\"]\n[4,\"r\",\"9999x5\"]\n[5,\"o\",\"to",
        );
        assert_eq!(cast.unreadable, 3);
        assert!(matches!(
            cast.events.as_slice(),
            [Event { action: Action::Output(_), .. }, Event { action: Action::Resize(512, 5), .. }]
        ));
    }

    #[test]
    fn long_output_is_split_between_characters() {
        assert_eq!(cast_of(&"€".repeat(1000)).events.len(), 3);
    }
}
