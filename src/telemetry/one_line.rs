//! Escaping of log lines, so that a value from a client cannot start a line of its own.

use std::io::{self, Write};

use hydrascale_types::terminal::escape;
use tracing_subscriber::fmt::MakeWriter;

/// Escape sequences that the subscriber writes. None can hide text.
const STYLES: &[&str] = &[
    "\x1b[0m", "\x1b[1m", "\x1b[2m", "\x1b[3m", "\x1b[31m", "\x1b[32m", "\x1b[33m", "\x1b[34m",
    "\x1b[35m",
];

/// Writer that escapes the control characters of each event except its final line break. The
/// subscriber passes a whole event in one write.
pub(super) struct OneLine<W> {
    pub(super) inner: W,
    /// True if the subscriber's colors are kept.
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
        let styles = if self.has_colors { STYLES } else { &[] };
        let mut line =
            escape(text.strip_suffix('\n').unwrap_or(&text), styles).replace('\n', "\\n");
        line.push('\n');
        self.inner.write_all(line.as_bytes())?;
        Ok(event.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.inner.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_cannot_forge_a_line_or_move_the_cursor() {
        let mut writer = OneLine { inner: Vec::new(), has_colors: true };
        let event = "\x1b[32mINFO name=a\r\nWARN b\x1b[1A\x1b[8m\u{2028}\u{202e}\n";
        writer.write_all(event.as_bytes()).unwrap();
        let line = "\x1b[32mINFO name=a\\u000d\\nWARN b\\u001b[1A\\u001b[8m\\u2028\\u202e\n";
        assert_eq!(String::from_utf8(writer.inner).unwrap(), line);
    }
}
