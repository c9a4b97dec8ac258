//! Layout that Tailscale's tools give a HuJSON text before they hash it for an ETag.
//!
//! The result must equal that of Go's `hujson.Format` byte for byte. It is only hashed, never shown.
//! `chaos-tests/api-clients` compares the two.

mod gap;
#[cfg(test)]
mod tests;
mod tree;

use std::iter::repeat_n;

use self::gap::Gap;
use self::tree::{Container, Item, Tree, Value};

/// Maximum size of the result, as a multiple of the input and a constant. Without it, one long name
/// among many short ones would take gigabytes of padding.
const GROWTH_MAX: (usize, usize) = (16, 64 * 1024);

/// Returns the formatted text; `None` if the text is not HuJSON, or would grow too much.
pub fn format(text: &str) -> Option<String> {
    let tree = Tree::parse(text)?;
    let mut printer = Printer {
        out: Gap::new(tree.before, 0).print().trim_start().to_owned(),
        paddings: Vec::new(),
        is_plain_json: tree.is_plain_json,
        bytes_left: GROWTH_MAX.0 * text.len() + GROWTH_MAX.1,
    };
    printer.value(&tree.root, 0)?;
    printer.out += Gap::new(tree.after, 0).print().trim_end();
    printer.out.push('\n');
    Some(printer.padded())
}

struct Printer {
    out: String,
    /// Offsets in `out` at which spaces are still to be inserted, with their number.
    paddings: Vec<(usize, usize)>,
    /// True if the result must remain JSON, and so gets no trailing commas.
    is_plain_json: bool,
    bytes_left: usize,
}

/// Member of an object that takes one line. The values of adjacent ones start in the same column.
struct Row {
    /// Offset of the value in the output.
    offset: usize,
    /// Distance from the start of the name to the value.
    width: usize,
}

impl Printer {
    fn push(&mut self, text: &str) -> Option<()> {
        self.bytes_left = self.bytes_left.checked_sub(text.len())?;
        self.out += text;
        Some(())
    }

    /// Prints a value whose first line has `depth` tabs.
    fn value(&mut self, value: &Value<'_>, depth: usize) -> Option<()> {
        match value {
            Value::Scalar(text) => self.push(text),
            Value::Container(container) => self.container(container, depth),
        }
    }

    fn container(&mut self, container: &Container<'_>, depth: usize) -> Option<()> {
        let (open, close) = container.brackets;
        self.push(open)?;
        let mut rows = Vec::new();
        for (index, item) in container.items.iter().enumerate() {
            let mut lead = Gap::new(item.lead, depth + 1);
            lead.needs_break = container.is_expanded;
            lead.trims_start = index == 0;
            lead.is_never_empty = index > 0;
            let lead = lead.print();
            self.push(if index > 0 { "," } else { "" })?;
            self.push(&lead)?;
            let row = self.item(item, depth, container.is_expanded)?;
            if row.is_none() || lead.matches('\n').count() > 1 {
                self.align(&mut rows)?;
            }
            rows.extend(row);
        }
        self.align(&mut rows)?;
        let mut end = Gap::new(container.end, depth + 1);
        end.trims_start = container.items.is_empty();
        let end = end.print_before_bracket(container.is_expanded);
        let has_comma = container.items.last().is_some_and(|last| {
            if container.is_expanded {
                !self.is_plain_json
            } else {
                !last.trail.is_empty() && !end.is_empty()
            }
        });
        self.push(if has_comma { "," } else { "" })?;
        self.push(&end)?;
        self.push(close)
    }

    /// Prints an item of a container at `depth`, and returns its row if it is to be aligned.
    fn item(&mut self, item: &Item<'_>, depth: usize, is_expanded: bool) -> Option<Option<Row>> {
        let start = self.out.len();
        let mut value_depth = depth + usize::from(is_expanded);
        if let Some(name) = &item.name {
            let mut after_colon = Gap::inner(name.after_colon, depth + 2);
            after_colon.is_never_empty = true;
            self.push(&name.text)?;
            self.push(&Gap::inner(name.before_colon, depth + 2).print())?;
            self.push(":")?;
            self.push(&after_colon.print())?;
            value_depth += usize::from(name.has_break());
        }
        let offset = self.out.len();
        self.value(&item.value, value_depth)?;
        self.push(&Gap::inner(item.trail, depth + 2).print())?;
        let is_row = is_expanded && item.name.is_some() && !item.has_break();
        let width = offset - start;
        Some(is_row.then_some(Row { offset, width }))
    }

    fn align(&mut self, rows: &mut Vec<Row>) -> Option<()> {
        let widest = rows.iter().map(|row| row.width).max().unwrap_or_default();
        for row in rows.drain(..) {
            self.bytes_left = self.bytes_left.checked_sub(widest - row.width)?;
            self.paddings.push((row.offset, widest - row.width));
        }
        Some(())
    }

    fn padded(mut self) -> String {
        self.paddings.sort_unstable();
        let mut text = String::with_capacity(self.out.len());
        let mut copied = 0;
        for (offset, spaces) in self.paddings {
            text += &self.out[copied..offset];
            text.extend(repeat_n(' ', spaces));
            copied = offset;
        }
        text + &self.out[copied..]
    }
}
