//! Runs a command on a pseudo-terminal. util-linux's `script` provides the terminal, and starts this
//! test program on it.

use std::env;
use std::ffi::OsString;
use std::io::{Read as _, Write as _};
use std::process::{Child, Command, Stdio};

use hydrascale_cli::Output;

use crate::tests::forms::Replica;
use crate::tests::{environment, hooks};

const LINE: &str = "TERMINAL_COMMAND";
const SOCKET: &str = "HEADSCALE_UNIX_SOCKET";
const PROMPTS: [&str; 3] = ["[y/n] ", "to delete it: ", "to continue: "];

/// Entry point of the process on the terminal.
#[test]
fn child() {
    let (Ok(line), Ok(socket)) = (env::var(LINE), env::var(SOCKET)) else {
        return;
    };
    let argv = Vec::from_iter(line.split(' ').map(OsString::from));
    let variables = environment(&[(SOCKET, socket.as_str()), ("HEADSCALE_CLI_TIMEOUT", "60s")]);
    assert_eq!(
        Output::with_standard_streams(|out| crate::run(&argv, &variables, &hooks(), out)),
        0
    );
}

pub(in crate::tests) struct Terminal(Child);

impl Terminal {
    pub(in crate::tests) fn run(replica: &Replica, line: &str) -> Self {
        let child = r#"exec "$PROGRAM" dry_run::terminal::child"#;
        let spawned = Command::new("script")
            .args(["--quiet", "--return", "--command", child, "/dev/null"])
            .env("SHELL", "/bin/sh")
            .env("PROGRAM", env::current_exe().unwrap())
            .env(LINE, line)
            .env(SOCKET, replica.environment.variable(SOCKET).unwrap())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn();
        Self(spawned.expect("`script` of util-linux is installed"))
    }

    pub(in crate::tests) fn expect_question(&mut self, texts: &[&str]) {
        let screen = self.read();
        assert!(
            is_asking(screen.as_bytes()) && texts.iter().all(|text| screen.contains(text)),
            "{screen}"
        );
    }

    pub(in crate::tests) fn answer(&mut self, answer: &str) {
        writeln!(self.0.stdin.as_mut().unwrap(), "{answer}").unwrap();
    }

    /// Presses Ctrl-C once the command has printed a text.
    pub(in crate::tests) fn interrupt_after(&mut self, text: &str) {
        let output = self.0.stdout.as_mut().unwrap();
        let mut screen = Vec::new();
        let mut byte = [0];
        while !screen.ends_with(text.as_bytes()) {
            output.read_exact(&mut byte).unwrap();
            screen.extend(byte);
        }
        self.0.stdin.as_mut().unwrap().write_all(b"\x03").unwrap();
    }

    /// Checks that the command succeeds without another question.
    pub(in crate::tests) fn expect_result(mut self, text: &str) {
        let screen = self.read();
        assert!(!is_asking(screen.as_bytes()) && screen.contains(text), "{screen}");
        assert!(self.0.wait().unwrap().success(), "{screen}");
    }

    /// Reads until the command asks or exits.
    fn read(&mut self) -> String {
        let output = self.0.stdout.as_mut().unwrap();
        let mut screen = Vec::new();
        let mut byte = [0];
        while !is_asking(&screen) && output.read_exact(&mut byte).is_ok() {
            screen.extend(byte);
        }
        String::from_utf8(screen).unwrap()
    }
}

fn is_asking(screen: &[u8]) -> bool {
    PROMPTS.iter().any(|prompt| screen.ends_with(prompt.as_bytes()))
}
