//! HuJSON with its white space and comments, and the decision which containers get a line for each
//! item.

use std::borrow::Cow;
use std::iter::Peekable;
use std::vec;

use super::gap::{self, has_comment};
use crate::hujson::{Token, tokens};

/// Width in bytes above which a container gets a line for each item.
const WIDTH_MAX: usize = 80;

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
    /// Returns `None` if the text is not HuJSON, or has no value.
    pub(super) fn parse(text: &'a str) -> Option<Self> {
        let tokens = tokens(text).ok()?;
        let is_plain_json = !tokens.iter().any(|token| has_comment(token.gap))
            && !tokens.windows(2).any(|pair| pair[0].text == "," && is_closing(pair[1]));
        let mut tokens = tokens.into_iter().peekable();
        let first = tokens.next()?;
        let root = value(first.text, &mut tokens)?;
        Some(Self { before: first.gap, root, after: tokens.next()?.gap, is_plain_json })
    }
}

/// Remaining tokens of a valid text. Its limit on nesting bounds the recursion.
type Tokens<'a> = Peekable<vec::IntoIter<Token<'a>>>;

fn is_closing(token: Token<'_>) -> bool {
    matches!(token.text, "}" | "]")
}

/// Builds the value that starts with the token `first`.
fn value<'a>(first: &'a str, tokens: &mut Tokens<'a>) -> Option<Value<'a>> {
    let brackets = match first {
        "{" => ("{", "}"),
        "[" => ("[", "]"),
        _ => return scalar(first).map(Value::Scalar),
    };
    let mut items = Vec::new();
    let end = loop {
        let mut token = tokens.next()?;
        let lead = token.gap;
        if is_closing(token) {
            break if items.is_empty() { commented(lead) } else { lead };
        }
        let mut name = None;
        if first == "{" {
            let text = scalar(token.text)?;
            let before_colon = commented(tokens.next()?.gap);
            token = tokens.next()?;
            name = Some(Box::new(Name { text, before_colon, after_colon: token.gap }));
        }
        let value = value(token.text, tokens)?;
        let comma = tokens.next_if(|next| next.text == ",");
        let trail = comma.map_or("", |comma| commented(comma.gap));
        items.push(Item { lead, name, value, trail });
    };
    Some(Value::Container(Container::new(brackets, items, end).into()))
}

/// Returns a number, a keyword or a string. A string keeps only the escapes that JSON requires.
fn scalar(written: &str) -> Option<Cow<'_, str>> {
    if !written.contains('\\') {
        return Some(written.into());
    }
    let decoded: String = serde_json::from_str(written).ok()?;
    serde_json::to_string(&decoded).ok().map(Cow::from)
}

/// Returns a gap if it has a comment, and else an empty one.
fn commented(gap: &str) -> &str {
    if has_comment(gap) { gap } else { "" }
}
