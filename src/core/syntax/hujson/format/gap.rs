//! Gaps: the white space and the comments between two tokens.

use std::iter::{from_fn, repeat_n};

const SPACE: [char; 4] = [' ', '\t', '\r', '\n'];

/// Returns the runs of white space and the comments with which a text starts. A line comment does
/// not include its line break, and a comment that is not closed takes the rest.
fn pieces(mut text: &str) -> impl Iterator<Item = &str> {
    from_fn(move || {
        let length = if text.starts_with("//") {
            text.find('\n').unwrap_or(text.len())
        } else if let Some(inside) = text.strip_prefix("/*") {
            inside.find("*/").map_or(text.len(), |at| at + "/**/".len())
        } else {
            margin(text).len()
        };
        let (piece, rest) = text.split_at(length);
        text = rest;
        (length > 0).then_some(piece)
    })
}

/// Returns the white space with which a text starts.
fn margin(text: &str) -> &str {
    &text[..text.len() - text.trim_start_matches(SPACE).len()]
}

pub(super) fn has_comment(gap: &str) -> bool {
    gap.contains('/')
}

/// Estimates the width of one line of a gap: its comments, with spaces around them.
pub(super) fn width(line: &str) -> usize {
    let comments = || pieces(line).filter(|piece| piece.starts_with('/'));
    let is_closed = |text: &str| text.strip_prefix("/*").is_some_and(|rest| rest.ends_with("*/"));
    let space_after = usize::from(comments().last().is_some_and(is_closed));
    comments().map(|comment| 1 + comment.len()).sum::<usize>() + space_after
}

/// Gap with the rules of its place.
pub(super) struct Gap<'a> {
    text: &'a str,
    /// Number of tabs at the start of each line.
    depth: usize,
    /// True if it starts with a line break, unless it has one elsewhere.
    pub(super) needs_break: bool,
    /// True if empty lines at its start are removed.
    pub(super) trims_start: bool,
    trims_end: bool,
    /// True if it is at least a space.
    pub(super) is_never_empty: bool,
}

impl<'a> Gap<'a> {
    pub(super) const fn new(text: &'a str, depth: usize) -> Self {
        Self {
            text,
            depth,
            needs_break: false,
            trims_start: false,
            trims_end: false,
            is_never_empty: false,
        }
    }

    /// Creates a gap within an item, which neither starts nor ends with empty lines.
    pub(super) const fn inner(text: &'a str, depth: usize) -> Self {
        Self { trims_start: true, trims_end: true, ..Self::new(text, depth) }
    }

    pub(super) fn print(&self) -> String {
        let mut out = self.content();
        if !out.is_empty() || self.is_never_empty {
            separate(&mut out, self.depth);
        }
        out
    }

    /// Prints the gap before a closing bracket, which has one tab less than the gap's comments.
    pub(super) fn print_before_bracket(mut self, is_expanded: bool) -> String {
        self.trims_end = true;
        let mut out = self.content();
        if is_expanded && !out.ends_with('\n') {
            out.push('\n');
        }
        if !out.is_empty() {
            separate(&mut out, self.depth - 1);
        }
        out
    }

    /// Returns the comments and line breaks, with at most one empty line in a row.
    fn content(&self) -> String {
        let text = self.text.replace("\r\n", "\n").replace("\n\r", "\n").replace('\r', " ");
        let mut out = String::new();
        if self.needs_break && !text.contains('\n') {
            out.push('\n');
        }
        for piece in pieces(&text) {
            if piece.starts_with('/') {
                separate(&mut out, self.depth);
                push_comment(&mut out, piece, self.depth);
            } else {
                out.extend(piece.matches('\n').take(2));
            }
        }
        if self.trims_start && out.starts_with("\n\n") {
            out.remove(0);
        }
        if self.trims_end && out.ends_with("\n\n") {
            out.pop();
        }
        out
    }
}

/// Appends the indentation at the start of a line, and a space elsewhere.
fn separate(out: &mut String, depth: usize) {
    if out.ends_with('\n') {
        out.extend(repeat_n('\t', depth));
    } else {
        out.push(' ');
    }
}

/// Appends a comment. Its further lines get tabs in place of their common margin, and one more space
/// if they all start with a star.
fn push_comment(out: &mut String, comment: &str, depth: usize) {
    let mut lines = comment.split('\n').map(str::trim_end);
    out.extend(lines.next());
    let is_only_end = |line: &str| line.trim_start_matches(SPACE) == "*/";
    let texts = lines.clone().filter(|line| !line.is_empty() && !is_only_end(line));
    let common = texts.map(margin).reduce(common_start).map_or(0, str::len);
    let lines = lines.map(|line| match is_only_end(line) {
        true => "*/",
        false => line.get(common..).unwrap_or_default(),
    });
    let has_stars = lines.clone().all(|line| line.starts_with('*'));
    for line in lines {
        out.push('\n');
        if !line.is_empty() {
            separate(out, depth);
            out.extend(has_stars.then_some(' '));
            out.push_str(line);
        }
    }
}

/// Returns the common start of two margins.
fn common_start<'a>(one: &'a str, other: &str) -> &'a str {
    let pairs = one.bytes().zip(other.bytes());
    &one[..pairs.take_while(|(one, other)| one == other).count()]
}
