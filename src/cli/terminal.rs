//! Text that is safe to show on a terminal. Names and policies are written by other people than the
//! administrator who reads them.

/// Escape sequences of our tables: red, green, cyan and the default colour. None can hide text.
const COLORS: [&str; 4] = ["\x1b[38;5;9m", "\x1b[38;5;10m", "\x1b[38;5;14m", "\x1b[39m"];

/// Replaces each character that could hide or reorder text by its code, such as `\u202e`. JSON
/// keeps its meaning, for scripts that read it through `docker exec -t`.
pub(super) fn escape(text: &str) -> String {
    let text = text.replace("\r\n", "\n");
    let mut shown = String::new();
    for (index, c) in text.char_indices() {
        if is_control(c) && !COLORS.iter().any(|color| text[index..].starts_with(color)) {
            shown.push_str(&format!("\\u{:04x}", u32::from(c)));
        } else {
            shown.push(c);
        }
    }
    shown
}

fn is_control(c: char) -> bool {
    match c {
        '\n' | '\t' => false,
        // Unicode's property Bidi_Control (UAX #9).
        '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}' => {
            true
        }
        _ => c.is_control(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::table::{Cell, Table};

    #[test]
    fn a_table_keeps_its_colours_but_not_those_in_a_name() {
        let mut table = Table::new(&["A", "B"]);
        table.row([Cell::status("\x1b[30m", true), Cell::status("no", false)]);
        let text = table.render(true);
        assert_eq!(escape(&text), text.replace("\x1b[30m", "\\u001b[30m"));
    }
}
