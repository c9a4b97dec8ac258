//! HuJSON with its white space and comments, and the decision which containers get a line for each
//! item. The parser of the policy keeps neither white space nor comments.

use std::borrow::Cow;

use super::gap::{self, has_comment};

/// Width in bytes above which a container gets a line for each item.
const WIDTH_MAX: usize = 80;
/// Maximum nesting, which bounds the recursion. The parser of the policy allows less.
const DEPTH_MAX: usize = 100;

pub(super) struct Tree<'a> {
    pub(super) before: &'a str,
    pub(super) root: Value<'a>,
    pub(super) after: &'a str,
    /// True if the text has neither comments nor trailing commas.
    pub(super) is_plain_json: bool,
}

pub(super) enum Value<'a> {
    Scalar(Cow<'a, str>),
    Container(Box<Container<'a>>),
}

/// Object or array.
pub(super) struct Container<'a> {
    pub(super) brackets: (&'static str, &'static str),
    pub(super) items: Vec<Item<'a>>,
    /// Gap before the closing bracket.
    pub(super) end: &'a str,
    /// True if each item gets a line.
    pub(super) is_expanded: bool,
    /// True if there is a line break before or within an item.
    has_break: bool,
    span: Span,
}

pub(super) struct Item<'a> {
    /// Gap after the opening bracket or the previous comma.
    pub(super) lead: &'a str,
    pub(super) name: Option<Box<Name<'a>>>,
    pub(super) value: Value<'a>,
    /// Gap before the comma; empty unless it has a comment.
    pub(super) trail: &'a str,
}

pub(super) struct Name<'a> {
    pub(super) text: Cow<'a, str>,
    /// Empty unless it has a comment.
    pub(super) before_colon: &'a str,
    pub(super) after_colon: &'a str,
}

/// Estimated widths of the first and the last line of a piece of text.
#[derive(Clone, Copy)]
struct Span {
    first: usize,
    /// `None` if there is only one line.
    last: Option<usize>,
}

impl Span {
    const fn line(first: usize) -> Self {
        Self { first, last: None }
    }

    fn of_gap(text: &str) -> Self {
        let first = text.split('\n').next().unwrap_or_default();
        let last = text.rsplit_once('\n').map(|(_, last)| gap::width(last));
        let first = gap::width(first);
        Self { first, last }
    }

    /// Appends `next`, and returns the width of the line on which the two meet.
    fn append(&mut self, next: Self) -> usize {
        let open = self.last.as_mut().unwrap_or(&mut self.first);
        *open += next.first;
        let width = *open;
        self.last = next.last.or(self.last);
        width
    }
}

impl Name<'_> {
    pub(super) fn has_break(&self) -> bool {
        self.before_colon.contains('\n') || self.after_colon.contains('\n')
    }
}

impl Item<'_> {
    /// Returns true if there is a line break after the start of the item.
    pub(super) fn has_break(&self) -> bool {
        self.trail.contains('\n')
            || self.name.as_ref().is_some_and(|name| name.has_break())
            || matches!(&self.value, Value::Container(inner) if inner.has_break)
    }

    /// Returns the pieces of the item, with room for its punctuation.
    fn spans(&self) -> impl Iterator<Item = Span> {
        let name = self.name.iter().flat_map(|name| {
            [
                Span::line(name.text.len()),
                Span::of_gap(name.before_colon),
                Span::line(": ".len()),
                Span::of_gap(name.after_colon),
            ]
        });
        let value = match &self.value {
            Value::Scalar(text) => Span::line(text.len()),
            Value::Container(inner) => inner.span,
        };
        let rest = [value, Span::of_gap(self.trail), Span::line(", ".len())];
        [Span::of_gap(self.lead)].into_iter().chain(name).chain(rest)
    }
}

impl<'a> Container<'a> {
    fn new(brackets: (&'static str, &'static str), items: Vec<Item<'a>>, end: &'a str) -> Self {
        let mut span = Span::line(1);
        let pieces = items.iter().flat_map(Item::spans).chain([Span::line(1)]);
        let widest = pieces.map(|piece| span.append(piece)).max();
        let is_expanded = widest > Some(WIDTH_MAX)
            || end.contains('\n')
            || items.iter().any(|item| item.lead.contains('\n'))
            || items.last().is_some_and(|item| item.trail.contains('\n'));
        if is_expanded {
            let after_bracket = items.first().map_or(end, |item| item.lead);
            span.first = 1 + Span::of_gap(after_bracket).first;
            span.last = Some(1);
        }
        let has_break = (is_expanded && !items.is_empty()) || items.iter().any(Item::has_break);
        Self { brackets, items, end, is_expanded, has_break, span }
    }
}

impl<'a> Tree<'a> {
    pub(super) fn parse(text: &'a str) -> Option<Self> {
        let mut parser = Parser { rest: text, is_plain_json: true };
        let before = parser.gap();
        let root = parser.value(0)?;
        let after = parser.gap();
        parser.rest.is_empty().then_some(Self {
            before,
            root,
            after,
            is_plain_json: parser.is_plain_json,
        })
    }
}

struct Parser<'a> {
    rest: &'a str,
    is_plain_json: bool,
}

impl<'a> Parser<'a> {
    const fn advance(&mut self, bytes: usize) -> &'a str {
        let (taken, rest) = self.rest.split_at(bytes);
        self.rest = rest;
        taken
    }

    fn take(&mut self, token: &str) -> bool {
        let rest = self.rest.strip_prefix(token);
        self.rest = rest.unwrap_or(self.rest);
        rest.is_some()
    }

    fn gap(&mut self) -> &'a str {
        let gap = self.advance(gap::pieces(self.rest).map(str::len).sum());
        self.is_plain_json &= !has_comment(gap);
        gap
    }

    fn value(&mut self, depth: usize) -> Option<Value<'a>> {
        let mut kinds = [("{", "}"), ("[", "]")].into_iter();
        match kinds.find(|(open, _)| self.take(open)) {
            Some(_) if depth == DEPTH_MAX => None,
            Some(brackets) => Some(Value::Container(self.container(brackets, depth)?.into())),
            None => self.scalar().map(Value::Scalar),
        }
    }

    /// Reads the rest of a container after its opening bracket.
    fn container(
        &mut self,
        brackets: (&'static str, &'static str),
        depth: usize,
    ) -> Option<Container<'a>> {
        let mut items = Vec::new();
        let end = loop {
            let lead = self.gap();
            if self.take(brackets.1) {
                self.is_plain_json &= items.is_empty();
                break if items.is_empty() { commented(lead) } else { lead };
            }
            let name = match brackets.0 {
                "{" => Some(self.name()?.into()),
                _ => None,
            };
            let value = self.value(depth + 1)?;
            let after = self.gap();
            let has_comma = self.take(",");
            items.push(Item {
                lead,
                name,
                value,
                trail: if has_comma { commented(after) } else { "" },
            });
            if !has_comma {
                break self.take(brackets.1).then_some(after)?;
            }
        };
        Some(Container::new(brackets, items, end))
    }

    fn name(&mut self) -> Option<Name<'a>> {
        let text = self.scalar()?;
        let before_colon = commented(self.gap());
        self.take(":").then(|| Name { text, before_colon, after_colon: self.gap() })
    }

    /// Reads a number, a keyword or a string. A string keeps only the escapes that JSON requires.
    fn scalar(&mut self) -> Option<Cow<'a, str>> {
        if !self.rest.starts_with('"') {
            let is_part = |c: char| c.is_ascii_alphanumeric() || "+-.".contains(c);
            let length = self.rest.len() - self.rest.trim_start_matches(is_part).len();
            return (length > 0).then(|| self.advance(length).into());
        }
        let mut strings = serde_json::Deserializer::from_str(self.rest).into_iter::<String>();
        let decoded = strings.next()?.ok()?;
        let written = self.advance(strings.byte_offset());
        if !written.contains('\\') {
            return Some(written.into());
        }
        serde_json::to_string(&decoded).ok().map(Cow::from)
    }
}

/// Returns a gap if it has a comment, and else an empty one.
fn commented(gap: &str) -> &str {
    if has_comment(gap) { gap } else { "" }
}
