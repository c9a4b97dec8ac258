//! Escaping of command output and log lines. They contain text from tenants and clients, and may
//! reach a terminal even through a pipe or a file.

/// Replaces each character that could control a terminal or reorder text with its code, such as
/// `\u001b`. Keeps line feeds, tabs and the escape sequences in `styles`. JSON keeps its meaning.
pub fn escape(text: &str, styles: &[&str]) -> String {
    let mut escaped = String::with_capacity(text.len());
    for (index, c) in text.char_indices() {
        if is_unsafe(c) && !styles.iter().any(|style| text[index..].starts_with(style)) {
            escaped.push_str(&format!("\\u{:04x}", u32::from(c)));
        } else {
            escaped.push(c);
        }
    }
    escaped
}

fn is_unsafe(c: char) -> bool {
    match c {
        '\n' | '\t' => false,
        // The line and paragraph separators, and Unicode's property Bidi_Control (UAX #9).
        '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}' => {
            true
        }
        _ => c.is_control(),
    }
}
