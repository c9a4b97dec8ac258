//! Output of commands: results on one stream, errors and questions on the other, as text or in a
//! machine-readable format.

use std::fmt::Display;
use std::io::{self, BufRead, IsTerminal as _, Read as _, Write};

use anyhow::{Context as _, bail};
use hydrascale_config::OutputForm;
use hydrascale_runtime::text::decode;
use hydrascale_types::terminal::escape;
use serde::Serialize;
use serde_json::ser::PrettyFormatter;

use crate::format::Format;
use crate::progress::Progress;
use crate::protobuf;
use crate::suggestions::TargetFlags;
use crate::table::{COLORS, Table, TableStyle};
use crate::value::Value;

/// Streams that commands print to and read from.
pub struct Output<'a> {
    out: Results<'a>,
    err: &'a mut dyn Write,
    input: &'a mut dyn BufRead,
    is_terminal: bool,
    show_progress: bool,
    is_interactive: bool,
    is_wide: bool,
    format: Format,
    form: OutputForm,
    target: TargetFlags,
}

/// Stream of results, which remembers that its reader has gone.
struct Results<'a> {
    stream: &'a mut dyn Write,
    is_closed: bool,
}

impl Results<'_> {
    fn observe(&mut self, error: &io::Error) {
        self.is_closed |= error.kind() == io::ErrorKind::BrokenPipe;
    }
}

impl Write for Results<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.stream.write(bytes).inspect_err(|error| self.observe(error))
    }

    fn flush(&mut self) -> io::Result<()> {
        self.stream.flush().inspect_err(|error| self.observe(error))
    }
}

impl<'a> Output<'a> {
    /// Creates an output: results go to `out`, errors and questions to `err`; `is_terminal`
    /// tells if `out` is a terminal.
    pub fn new(
        out: &'a mut dyn Write,
        err: &'a mut dyn Write,
        input: &'a mut dyn BufRead,
        is_terminal: bool,
    ) -> Self {
        Self {
            out: Results { stream: out, is_closed: false },
            err,
            input,
            is_terminal,
            show_progress: false,
            is_interactive: false,
            is_wide: false,
            format: Format::Human,
            form: OutputForm::RestApi,
            target: TargetFlags::default(),
        }
    }

    /// Calls `run` with the standard streams of this process.
    pub fn with_standard_streams<T>(run: impl FnOnce(&mut Output<'_>) -> T) -> T {
        let (mut stdout, mut stderr) = (io::stdout(), io::stderr());
        // Not locked: the `backup` commands read standard input on another thread.
        let mut stdin = io::BufReader::new(io::stdin());
        let is_terminal = stdout.is_terminal();
        let show_progress = stderr.is_terminal();
        let mut out = Output::new(&mut stdout, &mut stderr, &mut stdin, is_terminal);
        out.show_progress = show_progress;
        out.is_interactive = is_terminal && show_progress && io::stdin().is_terminal();
        run(&mut out)
    }

    /// Sets the format of results and errors.
    pub const fn set_format(&mut self, format: Format) {
        self.format = format;
    }

    /// Sets the form of values in machine-readable formats.
    pub(super) const fn set_form(&mut self, form: OutputForm) {
        self.form = form;
    }

    /// Sets the flags that are added to the commands that messages suggest.
    pub(super) fn set_target(&mut self, target: TargetFlags) {
        self.target = target;
    }

    /// Adds `--config` and `--tailnet` to the commands that a table cell or a report suggests.
    pub fn add_target_flags(&self, advice: &str) -> String {
        self.target.add_to(advice)
    }

    /// Returns the form of values in machine-readable formats.
    pub(super) const fn form(&self) -> OutputForm {
        self.form
    }

    /// Returns true unless `-o` selects a machine-readable format.
    pub(super) const fn is_text(&self) -> bool {
        matches!(self.format, Format::Human)
    }

    /// Returns true if results go to a terminal.
    pub const fn is_terminal(&self) -> bool {
        self.is_terminal
    }

    /// Returns true if the streams are those of the process, and all three are a terminal.
    pub const fn is_interactive(&self) -> bool {
        self.is_interactive
    }

    /// Makes tables print all their columns without wrapping.
    pub(super) const fn widen_tables(&mut self) {
        self.is_wide = true;
    }

    /// Returns the style of tables. Scripts for headscale get them at their full width.
    pub fn table_style(&self) -> TableStyle {
        let omits_zone = self.form == OutputForm::Protobuf;
        let is_wide = self.is_wide || omits_zone;
        TableStyle { has_color: self.is_terminal, is_wide, is_piped: !self.is_terminal, omits_zone }
    }

    /// Returns true if a result could not be written because its reader has closed the pipe.
    pub const fn is_closed(&self) -> bool {
        self.out.is_closed
    }

    /// Prints text with its control characters escaped.
    pub fn text(&mut self, text: impl Display) -> anyhow::Result<()> {
        let styles = if self.is_terminal { COLORS } else { &[] };
        print(&mut self.out, &text.to_string(), styles).context("cannot write to standard output")
    }

    /// Returns the result stream, for results that are not buffered, and the progress display.
    pub(super) fn raw(&mut self) -> (&mut dyn Write, Progress<'_>) {
        let out: &mut dyn Write = &mut self.out;
        let err: &mut dyn Write = self.err;
        (out, Progress::new(self.show_progress.then_some(err)))
    }

    /// Returns true if the error stream is a terminal.
    pub(super) const fn shows_progress(&self) -> bool {
        self.show_progress
    }

    /// Returns the display for the progress of a long operation.
    pub fn progress(&mut self) -> Progress<'_> {
        let (_, progress) = self.raw();
        progress
    }

    /// Prints the content of a file, which is escaped only on a terminal.
    pub fn bytes(&mut self, bytes: &[u8]) -> anyhow::Result<()> {
        if self.is_terminal {
            return self.text(String::from_utf8_lossy(bytes));
        }
        self.out.write_all(bytes).context("cannot write to standard output")
    }

    /// Prints a result: `sentence` in text format, else `value`.
    pub fn result(&mut self, sentence: &str, value: &impl Serialize) -> anyhow::Result<()> {
        match self.format {
            Format::Human => self.text(self.target.add_to(sentence) + "\n"),
            Format::Json | Format::JsonLine | Format::Yaml => self.machine(&Value::of(value)?),
        }
    }

    /// Prints `text` without a line break in text format, else `value`.
    pub fn text_or(&mut self, text: &str, value: &impl Serialize) -> anyhow::Result<()> {
        match self.format {
            Format::Human => self.text(text),
            Format::Json | Format::JsonLine | Format::Yaml => self.machine(&Value::of(value)?),
        }
    }

    /// Prints a list from a response: `table` in text format, else `items`. headscale up to 0.29
    /// prints an empty one as null in JSON, which its scripts compare with.
    pub fn list(&mut self, table: &Table, items: &[impl Serialize]) -> anyhow::Result<()> {
        match self.format {
            Format::Human => {
                let text = table.render(self.table_style());
                self.text(format_args!("{text}\n"))
            }
            Format::Json | Format::JsonLine
                if self.form == OutputForm::Protobuf && items.is_empty() =>
            {
                self.machine(&Value::Null)
            }
            Format::Json | Format::JsonLine | Format::Yaml => self.machine(&Value::of(&items)?),
        }
    }

    /// Separates the results for two targets of a command.
    pub(super) fn separate_results(&mut self) -> anyhow::Result<()> {
        match self.format {
            Format::Human => self.text("\n"),
            Format::Yaml => self.text("---\n"),
            Format::Json | Format::JsonLine => Ok(()),
        }
    }

    fn machine(&mut self, value: &Value) -> anyhow::Result<()> {
        let text = match self.form {
            OutputForm::RestApi => encode(self.format, value)?,
            OutputForm::Protobuf => encode(self.format, &protobuf::convert(self.format, value))?,
        };
        self.text(text)
    }

    /// Prints a message to the error stream, in addition to the result.
    pub fn note(&mut self, text: &str) {
        let text = self.target.add_to(text);
        // A failure cannot be reported if this stream is closed too.
        let _ = print(self.err, &format!("{text}\n"), &[]);
    }

    /// Like [`Self::note`], for a fact that the machine-readable formats have in their result.
    pub fn hint(&mut self, text: &str) {
        match self.format {
            Format::Human => self.note(text),
            Format::Json | Format::JsonLine | Format::Yaml => {}
        }
    }

    /// Prints the error of a command.
    pub fn error(&mut self, message: &str) {
        let text = match self.format {
            Format::Human => format!("Error: {}\n", self.target.add_to(message)),
            Format::Json | Format::JsonLine | Format::Yaml => {
                let value =
                    Value::Map(vec![("error".to_owned(), Value::String(message.to_owned()))]);
                encode(self.format, &value).unwrap_or_else(|_| format!("Error: {message}\n"))
            }
        };
        let _ = print(self.err, &text, &[]);
    }

    /// Prints clap's message on invalid arguments as an error of one line, with a similar valid word.
    pub fn usage_error(&mut self, rendered: &str, similar: Option<&str>) {
        let lines = rendered.lines().take_while(|line| !line.trim().is_empty());
        let joined = lines.map(str::trim).collect::<Vec<_>>().join(" ");
        let sentence = joined
            .strip_prefix("error: ")
            .unwrap_or(&joined)
            .replace("invalid digit found in string", "is not a whole number");
        let usage = rendered
            .lines()
            .find_map(|line| line.strip_prefix("Usage: "))
            .filter(|_| sentence.starts_with("unexpected argument"))
            .map(|usage| format!("; usage: {usage}"))
            .unwrap_or_default();
        self.error(&match similar {
            Some(word) => format!("{sentence}; did you mean '{word}'? See --help"),
            None => format!("{sentence}{usage}; see --help"),
        });
    }

    /// Reads standard input to its end.
    ///
    /// # Errors
    /// The input is not text, or is longer than `bytes_max` bytes.
    pub(super) fn read_input(&mut self, bytes_max: usize) -> anyhow::Result<String> {
        let unreadable = "standard input cannot be read";
        let mut bytes = Vec::new();
        // UTF-16 takes up to twice the bytes, and two more for its mark.
        let limit = 2 * bytes_max + 3;
        let mut input = (&mut *self.input).take(limit as u64);
        if input.read_to_end(&mut bytes).context(unreadable)? < limit {
            let text = decode(&bytes).context(unreadable)?;
            if text.len() <= bytes_max {
                return Ok(text);
            }
        }
        bail!("standard input is longer than {bytes_max} bytes")
    }

    /// Reads one line of standard input, without waiting for more.
    fn read_line(&mut self) -> io::Result<String> {
        let mut bytes = Vec::new();
        self.input.read_until(b'\n', &mut bytes)?;
        // In little-endian UTF-16, the line feed has a second byte.
        if bytes.starts_with(b"\xff\xfe") {
            (&mut *self.input).take(1).read_to_end(&mut bytes)?;
        }
        decode(&bytes)
    }

    /// Asks a question. Returns true for `y`, `yes` and `sure` in any case, else false.
    pub fn confirm(&mut self, question: &str) -> anyhow::Result<bool> {
        let answer = self.ask(&format!("{question} [y/n]"))?;
        Ok(matches!(answer.to_lowercase().as_str(), "y" | "yes" | "sure"))
    }

    /// Asks for the name of an object that is about to be deleted, and fails on another answer.
    pub(super) fn confirm_name(&mut self, question: &str, name: &str) -> anyhow::Result<()> {
        if self.ask(question)? != name {
            bail!("nothing was deleted: the answer is not {name}");
        }
        Ok(())
    }

    /// Reads one line, which a terminal does not show. The end of the input counts as an empty line.
    pub fn ask_secret(&mut self, question: &str) -> anyhow::Result<String> {
        let is_typed = io::stdin().is_terminal();
        let stty = |mode: &str| std::process::Command::new("stty").arg(mode).status();
        if is_typed {
            stty("-echo").context("cannot hide the input; pass the secret in a file or a pipe")?;
            print(self.err, &format!("{question} "), &[])?;
            self.err.flush()?;
        }
        let read = self.read_line();
        if is_typed {
            stty("echo")?;
            self.note("");
        }
        read.context("cannot read the secret")
    }

    /// Asks a question on standard error, and returns the line that answers it.
    pub fn ask(&mut self, question: &str) -> anyhow::Result<String> {
        let question = self.target.add_to(question);
        print(self.err, &format!("{question} "), &[])?;
        self.err.flush()?;
        let answer = self.read_line().context("cannot read the answer")?;
        if answer.is_empty() {
            bail!("no answer on standard input; use --yes to skip the confirmation");
        }
        Ok(answer.trim().to_owned())
    }
}

/// Writes escaped text. All results, errors, notes and questions pass through this function.
fn print(stream: &mut dyn Write, text: &str, styles: &[&str]) -> io::Result<()> {
    stream.write_all(escape(&text.replace("\r\n", "\n"), styles).as_bytes())
}

fn encode(format: Format, value: &Value) -> anyhow::Result<String> {
    match format {
        Format::Yaml => {
            let yaml = serde_saphyr::to_string(value)?;
            // Escaping would change an unquoted string. JSON is valid YAML, and quotes all strings.
            if escape(&yaml, &[]) == yaml { Ok(yaml) } else { encode(Format::JsonLine, value) }
        }
        Format::JsonLine => Ok(format!("{}\n", serde_json::to_string(value)?)),
        Format::Json | Format::Human => {
            let mut bytes = Vec::new();
            let formatter = PrettyFormatter::with_indent(b"\t");
            let mut serializer = serde_json::Serializer::with_formatter(&mut bytes, formatter);
            value.serialize(&mut serializer)?;
            bytes.push(b'\n');
            Ok(String::from_utf8(bytes)?)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn standard_input_may_have_a_byte_order_mark() {
        let text = "\u{feff}secret\r\n";
        let utf_16 = Vec::from_iter(text.encode_utf16().flat_map(u16::to_le_bytes));
        for bytes in [text.as_bytes(), &utf_16] {
            let twice = bytes.repeat(2);
            let (mut results, mut notes, mut input) = (io::sink(), io::sink(), twice.as_slice());
            let mut out = Output::new(&mut results, &mut notes, &mut input, false);
            assert_eq!(out.read_line().unwrap(), "secret\r\n");
            assert_eq!(out.read_input(8).unwrap(), "secret\r\n");
        }
    }

    fn printed(format: Format, run: impl FnOnce(&mut Output<'_>)) -> (String, String) {
        let mut out = Vec::new();
        let mut err = Vec::new();
        let mut input: &[u8] = b"Yes\n";
        let mut output = Output::new(&mut out, &mut err, &mut input, false);
        output.set_format(format);
        run(&mut output);
        (String::from_utf8(out).unwrap(), String::from_utf8(err).unwrap())
    }

    fn user() -> Value {
        serde_json::from_str(r#"{"id":"1","name":"alice","tags":[],"ok":true,"gone":null}"#)
            .unwrap()
    }

    #[test]
    fn machine_formats_keep_the_order_of_the_answer() {
        let print = |format| printed(format, |out| out.result("User created", &user()).unwrap()).0;
        assert_eq!(print(Format::Human), "User created\n");
        assert_eq!(
            print(Format::Json),
            "{\n\t\"id\": \"1\",\n\t\"name\": \"alice\",\n\t\"tags\": [],\n\t\"ok\": true,\n\
             \t\"gone\": null\n}\n"
        );
        assert_eq!(
            print(Format::JsonLine),
            "{\"id\":\"1\",\"name\":\"alice\",\"tags\":[],\"ok\":true,\"gone\":null}\n"
        );
        assert_eq!(print(Format::Yaml), "id: \"1\"\nname: alice\ntags: []\nok: true\ngone: null\n");
    }

    #[test]
    fn errors_go_to_the_other_stream_in_the_same_format() {
        let print = |format| printed(format, |out| out.error("no user 7"));
        assert_eq!(print(Format::Human), (String::new(), "Error: no user 7\n".to_owned()));
        assert_eq!(print(Format::JsonLine).1, "{\"error\":\"no user 7\"}\n");
        assert_eq!(print(Format::Yaml).1, "error: no user 7\n");
    }

    #[test]
    fn suggested_commands_name_the_tailnet_except_in_data() {
        let global = crate::GlobalArgs { tailnet: Some("acme".to_owned()), ..Default::default() };
        let text = "run `undo 7`";
        for (format, count) in [(Format::Human, 3), (Format::Json, 0)] {
            let (out, err) = printed(format, |output| {
                output.set_target(TargetFlags::new(&global));
                output.result(text, &text).unwrap();
                output.hint(text);
                output.error(text);
                output.bytes(text.as_bytes()).unwrap();
            });
            assert_eq!((out + &err).matches("--tailnet acme").count(), count);
        }
    }

    #[test]
    fn a_closed_pipe_is_told_apart_from_a_full_disk() {
        let (reader, mut pipe) = io::pipe().unwrap();
        drop(reader);
        let mut full: &mut [u8] = &mut [];
        let mut err = io::sink();
        let mut input = io::empty();
        let streams: [(&mut dyn Write, bool); 2] = [(&mut pipe, true), (&mut full, false)];
        for (stream, is_closed) in streams {
            let mut output = Output::new(stream, &mut err, &mut input, false);
            assert!(output.text("a").is_err());
            assert_eq!(output.is_closed(), is_closed);
        }
    }

    #[test]
    fn a_comment_cannot_hide_a_rule_on_a_terminal() {
        let text = "\t// Zoë \u{202e}\u{1b}\r.\r\n";
        for (is_terminal, expected) in [(true, "\t// Zoë \\u202e\\u001b\\u000d.\n"), (false, text)]
        {
            let mut out = Vec::new();
            let mut err = io::sink();
            let mut input = io::empty();
            let mut output = Output::new(&mut out, &mut err, &mut input, is_terminal);
            output.bytes(text.as_bytes()).unwrap();
            assert_eq!(String::from_utf8(out).unwrap(), expected);
        }
    }

    #[test]
    fn escape_sequences_in_a_webhook_url_reach_no_stream_in_any_format() {
        let url = "https://a.test/\x1b]0;title\x07\x1b[39m\u{9b}2J\x7f\r\u{202e}";
        let mut table = Table::new(&["URL"]);
        table.row([url.into()]);
        for format in [Format::Human, Format::Json, Format::JsonLine, Format::Yaml] {
            let (out, err) = printed(format, |output| {
                output.result(url, &url).unwrap();
                output.list(&table, &[url]).unwrap();
                output.note(url);
                output.error(url);
                output.confirm(url).unwrap();
            });
            let text = out + &err;
            assert!(text.chars().all(|c| c.is_ascii_graphic() || " \t\n".contains(c)), "{text:?}");
        }
    }

    #[test]
    fn escaping_keeps_the_values_of_json_and_yaml() {
        let name = "a\u{200f}b";
        for format in [Format::JsonLine, Format::Yaml] {
            let (out, _) = printed(format, |output| output.result("", &[name]).unwrap());
            assert_eq!(out, "[\"a\\u200fb\"]\n");
        }
    }

    #[test]
    fn a_question_takes_yes_in_any_case() {
        let (out, err) = printed(Format::Human, |output| {
            assert!(output.confirm("Remove it?").unwrap());
            let unanswered = output.confirm("Again?").unwrap_err();
            assert!(unanswered.to_string().contains("--yes"), "{unanswered}");
        });
        assert_eq!((out.as_str(), err.as_str()), ("", "Remove it? [y/n] Again? [y/n] "));
    }
}
