//! Guide to headscale 0.22 in Markdown: its configuration, its policies and its commands.

use std::collections::VecDeque;

use anyhow::{Context as _, Result, ensure};

/// Programs whose command lines are steps of the guide.
const PROGRAMS: [&str; 4] = ["headscale ", "tailscale ", "ping ", "ssh "];

pub(super) struct Guide {
    /// YAML blocks that were not taken yet.
    files: VecDeque<String>,
    /// Steps that were not taken yet.
    steps: VecDeque<Step>,
}

/// Command line of the guide.
#[derive(Debug)]
pub(super) struct Step {
    pub(super) line: String,
    /// Output that the guide shows; empty if it shows none.
    pub(super) output: String,
}

impl Guide {
    pub(super) fn parse(text: &str) -> Self {
        let mut files = VecDeque::new();
        let mut steps = VecDeque::new();
        for block in text.split("```").skip(1).step_by(2) {
            match block.split_once('\n') {
                Some(("yaml", content)) => files.push_back(content.to_owned()),
                Some((_, content)) => steps.extend(parse_steps(content)),
                None => {}
            }
        }
        Self { files, steps }
    }

    /// Takes the next YAML block that contains `key`.
    pub(super) fn file(&mut self, key: &str) -> Result<String> {
        let found = self.files.iter().position(|file| file.contains(key));
        let file = found.and_then(|index| self.files.remove(index));
        file.with_context(|| format!("the guide has no further file with {key}"))
    }

    /// Takes the next step, which must contain `words`.
    pub(super) fn step(&mut self, words: &str) -> Result<Step> {
        let step = self.steps.pop_front().context("the guide has ended")?;
        ensure!(step.line.contains(words), "expected `{words}`: {step:?}");
        Ok(step)
    }

    /// Checks that all steps were taken.
    pub(super) fn finish(&self) -> Result<()> {
        ensure!(self.steps.is_empty(), "steps are left: {:?}", self.steps);
        Ok(())
    }
}

fn parse_steps(block: &str) -> Vec<Step> {
    let mut steps: Vec<Step> = Vec::new();
    for line in block.lines().filter(|line| !line.starts_with('#')) {
        let after_prompt = line.strip_prefix("$ ").or_else(|| Some(line.split_once(":/# ")?.1));
        let command = after_prompt.unwrap_or(line);
        if PROGRAMS.iter().any(|name| command.starts_with(name)) {
            steps.push(Step { line: command.to_owned(), output: String::new() });
        } else if let Some(step) = steps.last_mut().filter(|_| !line.is_empty()) {
            step.output += &format!("{line}\n");
        }
    }
    steps
}
