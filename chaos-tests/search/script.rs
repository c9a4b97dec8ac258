//! Inputs of a trial as JSON values, and the parser of `samples/script.txt`.

use std::collections::BTreeMap;
use std::fs;
use std::sync::LazyLock;

use serde::de::DeserializeOwned;
use serde_json::{Value, json};

/// Part that a block plays in a trial.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Role {
    /// Creates a part of the tailnet.
    Setup,
    /// Runs after the setup, in the cases that name it.
    Subject,
    /// Uses the tailnet at the end.
    Probe,
}

/// Steps that belong together, such as those that create one router.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Block {
    pub(crate) name: String,
    pub(crate) role: Role,
    pub(crate) steps: Vec<Step>,
    /// Number of additional runs of the steps.
    pub(crate) copies: usize,
}

/// Way in which the value of a step reaches the replica.
#[derive(Clone, PartialEq, Eq)]
pub(crate) enum Action {
    /// The value has the members `path`, `query`, `header` and `body`. Without the prefix of an API
    /// key, the request uses the local socket.
    Request { method: String, path: String, key: Option<String> },
    /// The value is the message of the command with this name, in protobuf's JSON.
    Command(String),
    /// The value is the request of the gRPC method with this name, in protobuf's JSON.
    Grpc(String),
    /// The value is the ID of a node that opens a map stream.
    Stream,
    /// The value is a number of seconds by which the clock advances.
    Wait,
}

/// One input.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Step {
    pub(crate) name: String,
    pub(crate) action: Action,
    pub(crate) value: Value,
    /// The value with all other fields of its schema; null if the step does not grow.
    pub(crate) complete: Value,
}

impl Block {
    pub(crate) fn new(name: &str, role: Role, steps: Vec<Step>) -> Self {
        Self { name: name.to_owned(), role, steps, copies: 0 }
    }

    /// Returns true if the steps contain `#`, which stands for the number of the copy.
    pub(crate) fn has_counter(&self) -> bool {
        self.role == Role::Setup
            && self.steps.iter().any(|step| step.value.to_string().contains('#'))
    }

    /// Returns the size of the inputs of all copies.
    pub(crate) fn bytes(&self) -> usize {
        let once: usize = self.steps.iter().map(|step| step.value.to_string().len()).sum();
        once * (1 + self.copies)
    }
}

impl Step {
    pub(crate) fn new(name: &str, action: Action, value: Value) -> Self {
        Self { name: name.to_owned(), action, complete: value.clone(), value }
    }

    pub(crate) fn parse(line: &str) -> Self {
        let name = line.split(['{', '<']).next().unwrap_or(line).trim();
        let line = expand(line);
        let (key, line) = match line.strip_prefix('@').map(first_word) {
            Some((key, rest)) => (Some(key.to_owned()), rest),
            None => (None, line.as_str()),
        };
        match first_word(line) {
            ("STREAM", node) => Self::new(name, Action::Stream, decode(node)),
            ("WAIT", seconds) => Self::new(name, Action::Wait, decode(seconds)),
            (method, rest) if method.starts_with(char::is_uppercase) => {
                let (uri, body) = first_word(rest);
                let (path, query) = uri.split_once('?').unwrap_or((uri, ""));
                let query: BTreeMap<_, _> = form_urlencoded::parse(query.as_bytes()).collect();
                let body = decode(if body.is_empty() { "{}" } else { body });
                let mut value = json!({ "path": {}, "query": query, "header": {} });
                value["body"] = body;
                let path =
                    if path.starts_with('/') { path.to_owned() } else { format!("/api/{path}") };
                Self::new(name, Action::Request { method: method.to_owned(), path, key }, value)
            }
            (command, body) => Self::new(name, Action::Command(command.to_owned()), decode(body)),
        }
    }
}

/// Returns the blocks of `samples/script.txt`.
pub(crate) fn blocks() -> Vec<Block> {
    let mut blocks: Vec<Block> = Vec::new();
    for line in lines("samples/script.txt") {
        let Some(header) = line.strip_prefix('[') else {
            blocks.last_mut().expect("a header comes first").steps.push(Step::parse(&line));
            continue;
        };
        let (role, name) = first_word(header.trim_end_matches(']'));
        let role = match role {
            "setup" => Role::Setup,
            "subject" => Role::Subject,
            "probe" => Role::Probe,
            _ => panic!("unknown role in {line}"),
        };
        blocks.push(Block::new(name, role, Vec::new()));
    }
    blocks
}

/// Returns the lines of a file, without comments and empty lines.
pub(crate) fn lines(file: &str) -> Vec<String> {
    let has_content = |line: &&str| !line.is_empty() && !line.starts_with('#');
    read(file).lines().filter(has_content).map(str::to_owned).collect()
}

/// Reads a file; a relative path starts at the package's directory.
pub(crate) fn read(file: &str) -> String {
    fs::read_to_string(file).unwrap_or_else(|error| panic!("cannot read {file}: {error}"))
}

pub(crate) fn decode<T: DeserializeOwned>(text: &str) -> T {
    serde_json::from_str(text).unwrap_or_else(|error| panic!("invalid JSON {text:.200}: {error}"))
}

/// Replaces the names of constants, and `<file>` with the content of that sample.
fn expand(line: &str) -> String {
    static CONSTANTS: LazyLock<BTreeMap<String, String>> =
        LazyLock::new(|| decode(&read("samples/constants.json")));
    let line =
        CONSTANTS.iter().fold(line.to_owned(), |line, (name, text)| line.replace(name, text));
    match line.split(['<', '>']).collect::<Vec<_>>()[..] {
        [before, file, after] => [before, &read(&format!("samples/{file}")), after].concat(),
        _ => line,
    }
}

fn first_word(text: &str) -> (&str, &str) {
    text.split_once(' ').unwrap_or((text, ""))
}
