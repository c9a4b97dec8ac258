//! The calls that need arguments, in the order in which they run. `script.txt` explains the format.

const METHODS: [&str; 5] = ["GET", "POST", "PUT", "PATCH", "DELETE"];
const SKIP: &str = "skip ";

pub(super) struct Script<'a> {
    lines: Vec<&'a str>,
}

/// Line of a script.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Line<'a> {
    /// Name of a variable, and the JSON pointer of its value in the response.
    pub(super) saves: Option<(&'a str, &'a str)>,
    pub(super) call: Call<'a>,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Call<'a> {
    Request { method: &'a str, path: &'a str, body: &'a str },
    Command(&'a str),
}

impl<'a> Script<'a> {
    pub(super) fn parse(text: &'a str) -> Self {
        let lines = text.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
        Self { lines: lines.collect() }
    }

    /// Returns the lines that run.
    pub(super) fn lines(&self) -> impl Iterator<Item = &'a str> {
        self.lines.iter().copied().filter(|line| !line.starts_with(SKIP))
    }

    /// Returns true if the script runs or skips a command, or an endpoint such as `GET v1/node/{id}`.
    pub(super) fn covers(&self, wanted: &str) -> bool {
        let wanted = Line::parse(wanted).call;
        self.lines.iter().any(|line| {
            let skipped = line.strip_prefix(SKIP);
            match (Line::parse(skipped.unwrap_or(line)).call, &wanted) {
                (Call::Command(words), Call::Command(name)) => match skipped {
                    Some(_) => words.split(", ").any(|group| starts_with_words(name, group)),
                    None => starts_with_words(words, name),
                },
                (
                    Call::Request { method, path, .. },
                    Call::Request { method: other, path: template, .. },
                ) => method == *other && matches_template(path, template),
                (Call::Command(_) | Call::Request { .. }, _) => false,
            }
        })
    }
}

impl<'a> Line<'a> {
    pub(super) fn parse(line: &'a str) -> Self {
        let (call, saved) = line.split_once(" => ").unwrap_or((line, ""));
        let (first, rest) = call.split_once(' ').unwrap_or((call, ""));
        let (path, body) = rest.split_once(' ').unwrap_or((rest, ""));
        let call = match METHODS.contains(&first) {
            true => Call::Request { method: first, path, body },
            false => Call::Command(call),
        };
        Self { saves: saved.split_once(' '), call }
    }
}

fn starts_with_words(text: &str, words: &str) -> bool {
    text.strip_prefix(words).is_some_and(|rest| rest.is_empty() || rest.starts_with(' '))
}

fn matches_template(path: &str, template: &str) -> bool {
    let (path, _) = path.split_once('?').unwrap_or((path, ""));
    let mut pairs = path.split('/').zip(template.split('/'));
    path.split('/').count() == template.split('/').count()
        && pairs.all(|(segment, wanted)| segment == wanted || wanted.starts_with('{'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_call_without_a_line_is_not_covered() {
        let text =
            "# Nodes\nnodes list -u ann\nskip serve, setup\nGET v1/node/$node?all=1 => id /id\n";
        let script = Script::parse(text);
        for covered in ["nodes list", "setup token", "GET v1/node/{id}"] {
            assert!(script.covers(covered), "{covered}");
        }
        for new in ["nodes list-routes", "services list", "DELETE v1/node/{id}", "GET v1/node"] {
            assert!(!script.covers(new), "{new}");
        }
        assert_eq!(script.lines().count(), 2);
    }
}
