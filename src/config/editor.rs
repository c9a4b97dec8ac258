//! Edits the keys of a YAML text line by line, so that comments and formatting stay.
//!
//! Only mappings in block style can be edited. The parser finds the keys; this file only decides
//! which lines belong to one.

use std::ops::Range;

use super::tree::{Entry, Tree, Value};

/// Indentation of the members of a new mapping.
const INDENT: usize = 2;

/// The key, or a mapping around it, is not written in block style.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct NotBlockStyle(pub(super) String);

/// YAML text that is being edited.
pub(super) struct Editor {
    lines: Vec<String>,
    line_end: &'static str,
}

/// Position of a key.
struct Span {
    /// Lines of the comment above the key, of the key, and of its value.
    lines: Range<usize>,
    key_line: usize,
    indent: usize,
}

impl Editor {
    pub(super) fn new(text: &str) -> Self {
        Self {
            lines: text.lines().map(str::to_owned).collect(),
            line_end: if text.contains("\r\n") { "\r\n" } else { "\n" },
        }
    }

    pub(super) fn text(&self) -> String {
        self.lines.join(self.line_end) + self.line_end
    }

    /// Returns the value of a key; `Null` if the key is written without one.
    pub(super) fn value(&self, key: &str) -> Option<Value> {
        self.entry(key).map(|entry| entry.tree.value)
    }

    /// Moves a key with its value and its comments. The new key must not exist.
    pub(super) fn rename(&mut self, old: &str, new: &str) -> Result<(), NotBlockStyle> {
        let span = self.span(old)?;
        let outdent = |line: String| line[span.indent.min(indent(&line))..].to_owned();
        let mut block: Vec<String> = self.lines.drain(span.lines.clone()).map(outdent).collect();
        let line = &mut block[span.key_line - span.lines.start];
        let (_, value) = line.split_once(':').unwrap_or_default();
        *line = format!("{}:{value}", split_last(new).1);
        self.insert(new, block, span.lines.start)
    }

    /// Adds a key that does not exist, near the line `near`.
    pub(super) fn add(&mut self, key: &str, value: &str, near: usize) -> Result<(), NotBlockStyle> {
        self.insert(key, vec![format!("{}: {value}", split_last(key).1)], near)
    }

    /// Turns a key and its value into a comment below `reason`. Returns the line after them.
    pub(super) fn disable(&mut self, key: &str, reason: &str) -> Result<usize, NotBlockStyle> {
        let span = self.span(key)?;
        for line in &mut self.lines[span.key_line..span.lines.end] {
            line.insert_str(span.indent.min(indent(line)), "# ");
        }
        let reason = format!("{}# {reason}", " ".repeat(span.indent));
        self.lines.insert(span.key_line, reason);
        Ok(span.lines.end + 1)
    }

    /// Inserts the unindented lines of a key, and the mappings around it that are missing.
    fn insert(&mut self, key: &str, block: Vec<String>, near: usize) -> Result<(), NotBlockStyle> {
        let (parent, _) = split_last(key);
        if !parent.is_empty() && self.entry(parent).is_none() {
            let mut outer = vec![format!("{}:", split_last(parent).1)];
            outer.extend(indented(block, INDENT));
            return self.insert(parent, outer, near);
        }
        let (place, indent) = self.place(parent, near)?;
        self.lines.splice(place..place, indented(block, indent));
        Ok(())
    }

    /// Returns the line and the indentation for a new member of a mapping: `near`, unless that is
    /// outside the mapping or inside another member.
    fn place(&self, mapping: &str, near: usize) -> Result<(usize, usize), NotBlockStyle> {
        let mut inside = 0..self.lines.len();
        let mut indent = 0;
        if !mapping.is_empty() {
            let span = self.span(mapping)?;
            (inside, indent) = (span.key_line + 1..span.lines.end, span.indent + INDENT);
        }
        let is_inside = (inside.start..=inside.end).contains(&near);
        let mut place = if is_inside { near } else { inside.end };
        for member in self.members(mapping) {
            let span = self.span(format!("{mapping}.{}", member.key).trim_start_matches('.'))?;
            indent = span.indent;
            if span.key_line < place && place < span.lines.end {
                place = span.lines.end;
            }
        }
        Ok((place, indent))
    }

    fn members(&self, mapping: &str) -> Vec<Entry> {
        let tree = Tree::parse(&self.text()).unwrap_or_else(|_| Tree::empty());
        let found = match mapping {
            "" => Some(&tree),
            _ => tree.find(mapping),
        };
        match found.map(|tree| &tree.value) {
            Some(Value::Map(entries)) => entries.clone(),
            Some(Value::Null | Value::Scalar(_) | Value::List(_)) | None => Vec::new(),
        }
    }

    fn entry(&self, key: &str) -> Option<Entry> {
        let (mapping, name) = split_last(key);
        self.members(mapping).into_iter().find(|member| member.key == name)
    }

    fn span(&self, key: &str) -> Result<Span, NotBlockStyle> {
        let starts_line = |entry: &Entry| {
            let line = self.lines.get(entry.line.wrapping_sub(1));
            let name = line.and_then(|line| line.split_once(':'));
            name.is_some_and(|(name, _)| {
                let name = name.trim().trim_matches(['"', '\'']);
                name.eq_ignore_ascii_case(&entry.key)
            })
        };
        let entry = self.entry(key).filter(starts_line);
        let key_line = entry.ok_or_else(|| NotBlockStyle(key.to_owned()))?.line - 1;
        let own = indent(&self.lines[key_line]);
        let is_heading = |line: &&String| indent(line) == own && line[own..].starts_with('#');
        let comments = self.lines[..key_line].iter().rev().take_while(is_heading);
        let mut end = key_line + 1;
        for (number, line) in self.lines.iter().enumerate().skip(end) {
            let text = line.trim_start();
            let is_item = indent(line) == own && (text == "-" || text.starts_with("- "));
            if !text.is_empty() && (indent(line) > own || is_item) {
                end = number + 1;
            } else if !text.is_empty() && !text.starts_with('#') {
                break;
            }
        }
        Ok(Span { lines: key_line - comments.count()..end, key_line, indent: own })
    }
}

/// Splits `a.b.c` into `a.b` and `c`.
fn split_last(key: &str) -> (&str, &str) {
    key.rsplit_once('.').unwrap_or(("", key))
}

fn indent(line: &str) -> usize {
    line.len() - line.trim_start_matches(' ').len()
}

fn indented(lines: Vec<String>, width: usize) -> impl Iterator<Item = String> {
    lines.into_iter().map(move |line| match line.is_empty() {
        true => line,
        false => " ".repeat(width) + &line,
    })
}
