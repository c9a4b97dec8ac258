//! Escaping of text log lines, so that a value from a client cannot start a line of its own.

use std::io::{self, Write};

use tracing_subscriber::fmt::MakeWriter;

/// Writer that escapes the control characters of each event except its final line break. The
/// subscriber passes a whole event in one write.
pub(super) struct OneLine<W> {
    pub(super) inner: W,
    /// True if the escape character is kept, for colors.
    pub(super) has_colors: bool,
}

impl<'a, M: MakeWriter<'a>> MakeWriter<'a> for OneLine<M> {
    type Writer = OneLine<M::Writer>;

    fn make_writer_for(&'a self, event: &tracing::Metadata<'_>) -> Self::Writer {
        OneLine { inner: self.inner.make_writer_for(event), has_colors: self.has_colors }
    }

    fn make_writer(&'a self) -> Self::Writer {
        OneLine { inner: self.inner.make_writer(), has_colors: self.has_colors }
    }
}

impl<W: Write> Write for OneLine<W> {
    fn write(&mut self, event: &[u8]) -> io::Result<usize> {
        let text = String::from_utf8_lossy(event);
        let mut line = String::with_capacity(text.len());
        let mut chars = text.strip_suffix('\n').unwrap_or(&text).chars();
        while let Some(c) = chars.next() {
            let is_kept = c == '\x1b' && self.has_colors && is_color(chars.as_str());
            if (c.is_control() && !is_kept) || matches!(c, '\u{2028}' | '\u{2029}') {
                line.extend(c.escape_default());
            } else {
                line.push(c);
            }
        }
        line.push('\n');
        self.inner.write_all(line.as_bytes())?;
        Ok(event.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.inner.flush()
    }
}

/// Returns true if the text after an escape character sets a color; others move the cursor.
fn is_color(text: &str) -> bool {
    let parameters = text.strip_prefix('[').unwrap_or_default();
    let end = parameters.trim_start_matches(|c: char| c.is_ascii_digit() || c == ';');
    end.starts_with('m')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_cannot_forge_a_line_or_move_the_cursor() {
        let mut writer = OneLine { inner: Vec::new(), has_colors: true };
        let event = "\x1b[32mINFO name=a\r\nWARN b\x1b[1A\u{2028}\n";
        writer.write_all(event.as_bytes()).unwrap();
        let line = "\x1b[32mINFO name=a\\r\\nWARN b\\u{1b}[1A\\u{2028}\n";
        assert_eq!(String::from_utf8(writer.inner).unwrap(), line);
    }
}
