//! Ways in which one list, string or number of objects can grow.

use serde_json::Value;

use crate::script::{Block, Role};
use crate::subjects::members;
use crate::vary;

/// Sections of the policy that define names.
const SECTIONS: [&str; 5] = ["groups", "hosts", "tagOwners", "ipsets", "postures"];
/// Letters of a string per unit of size: about the bytes of one element of a list.
const LETTERS_PER_UNIT: usize = 16;
/// Units of size per copy of a block.
const UNITS_PER_COPY: usize = 14;

/// Form of growth. Dimensions are applied in this order, so that none moves the place of a later one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Shape {
    /// A subject runs as it is.
    Plain,
    /// A list gets equal elements, or a map gets equal values.
    Repeated,
    /// A list gets different names, which the policy defines to mean the same.
    Aliased,
    /// A list or a map gets different entries.
    Distinct,
    /// A string gets more parts.
    Parts,
    /// A string gets more letters.
    Long,
    /// The key of a map gets more letters, also where it is referenced.
    LongKey,
    /// A block creates more objects.
    Copies,
}

/// Place in the script with a form of growth.
#[derive(Clone)]
pub(crate) struct Dimension {
    pub(crate) name: String,
    pub(crate) block: usize,
    pub(crate) step: usize,
    /// Keys and indexes that lead to the place in the step's value.
    pub(crate) path: Vec<String>,
    pub(crate) shape: Shape,
}

/// Returns all dimensions of a script.
pub(crate) fn all(script: &[Block]) -> Vec<Dimension> {
    let policy = &script[policy_block(script)].steps[0].value["body"];
    let mut dimensions = Vec::new();
    for (index, block) in script.iter().enumerate().filter(|(_, block)| block.role != Role::Probe) {
        let mut add = |step: usize, path: &[String], shape| {
            let name =
                format!("{}: {} /{} {shape:?}", block.name, block.steps[step].name, path.join("/"));
            dimensions.push(Dimension { name, block: index, step, path: path.to_vec(), shape });
        };
        if block.role == Role::Subject {
            add(block.steps.len() - 1, &[], Shape::Plain);
        } else if block.has_counter() {
            add(0, &[], Shape::Copies);
        }
        for (position, step) in block.steps.iter().enumerate() {
            visit(&step.complete, &mut Vec::new(), &mut |path, parent, value| {
                for shape in shapes(path, parent, value, policy) {
                    add(position, path, shape);
                }
            });
        }
    }
    dimensions
}

/// Calls `found` with the path, the parent and the value of everything below `parent`.
pub(crate) fn visit(
    parent: &Value,
    path: &mut Vec<String>,
    found: &mut impl FnMut(&[String], &Value, &Value),
) {
    let items = parent.as_array().into_iter().flatten().enumerate();
    let named = members(parent).map(|(key, value)| (key.clone(), value));
    for (key, value) in items.map(|(index, item)| (index.to_string(), item)).chain(named) {
        path.push(key);
        found(path, parent, value);
        visit(value, path, found);
        path.pop();
    }
}

fn shapes(path: &[String], parent: &Value, value: &Value, policy: &Value) -> Vec<Shape> {
    let is_entry = parent.is_object() && path.last().is_some_and(|key| vary::is_chosen(key));
    let text = value.as_str().filter(|text| !text.starts_with('$'));
    let candidates = [
        (Shape::Repeated, is_entry || parent.is_array()),
        (Shape::Distinct, is_entry || parent.is_array()),
        (Shape::Aliased, parent.is_array() && !references(value, policy).is_empty()),
        (Shape::Parts, text.is_some_and(|text| text.contains(vary::SEPARATORS))),
        (Shape::Long, text.is_some()),
        (Shape::LongKey, is_entry),
    ];
    candidates.into_iter().filter_map(|(shape, fits)| fits.then_some(shape)).collect()
}

impl Dimension {
    /// Grows this place of the script by `size` units.
    pub(crate) fn grow(&self, script: &mut [Block], size: usize) {
        let Some((key, parents)) = self.path.split_last() else {
            if self.shape == Shape::Copies {
                script[self.block].copies = size.div_ceil(UNITS_PER_COPY);
            }
            return;
        };
        let step = &mut script[self.block].steps[self.step];
        let place = graft(&mut step.value, &step.complete, &self.path);
        let text = place.as_str().unwrap_or_default();
        match self.shape {
            Shape::Plain | Shape::Copies => {}
            Shape::Parts => *place = vary::with_parts(text, size).into(),
            Shape::Long => *place = vary::long(text, size * LETTERS_PER_UNIT).into(),
            Shape::LongKey => rename(script, key, &vary::long(key, size * LETTERS_PER_UNIT)),
            Shape::Repeated | Shape::Aliased | Shape::Distinct => {
                let sample =
                    self.path.iter().fold(&step.complete, |value, key| child(value, key)).clone();
                let parent = graft(&mut step.value, &step.complete, parents);
                extend(parent, key, &sample, self.shape, size);
                if self.shape != Shape::Repeated {
                    define(script, &sample, self.shape, size);
                }
            }
        }
    }
}

fn child<'a>(parent: &'a Value, key: &str) -> &'a Value {
    match key.parse::<usize>() {
        Ok(index) if parent.is_array() => &parent[index],
        _ => &parent[key],
    }
}

/// Returns the place at `path`. What `value` lacks on the way is taken from `complete`.
pub(crate) fn graft<'a>(value: &'a mut Value, complete: &Value, path: &[String]) -> &'a mut Value {
    if value.is_null() || value.as_array().is_some_and(Vec::is_empty) {
        value.clone_from(complete);
    }
    let Some((key, rest)) = path.split_first() else { return value };
    let next = match key.parse::<usize>() {
        Ok(index) if value.is_array() => &mut value[index],
        _ => &mut value[key],
    };
    graft(next, child(complete, key), rest)
}

/// Adds `count` variants of an entry to a list or a map.
fn extend(parent: &mut Value, key: &str, sample: &Value, shape: Shape, count: usize) {
    if let Value::Array(items) = parent {
        items.extend((1..=count).map(|offset| match sample.as_str() {
            _ if shape == Shape::Repeated => sample.clone(),
            Some(text) => vary::name(text, offset).into(),
            None => vary::value(sample, offset),
        }));
    } else if let Value::Object(entries) = parent {
        for offset in 1..=count {
            let value =
                if shape == Shape::Distinct { vary::value(sample, offset) } else { sample.clone() };
            entries.entry(vary::name(key, offset)).or_insert(value);
        }
    }
}

/// Makes the policy define the variants of the names in `sample`.
fn define(script: &mut [Block], sample: &Value, shape: Shape, count: usize) {
    let block = policy_block(script);
    for (section, name) in references(sample, &script[block].steps[0].complete["body"]) {
        let step = &mut script[block].steps[0];
        let definition = step.complete["body"][section][&name].clone();
        extend(&mut step.value["body"][section], &name, &definition, shape, count);
        if shape == Shape::Distinct {
            define(script, &definition, shape, count);
        }
    }
}

/// Returns the names that `value` mentions and the policy defines, with their sections.
fn references(value: &Value, policy: &Value) -> Vec<(&'static str, String)> {
    let text = value.to_string();
    let names_in =
        |section| members(&policy[section]).map(move |(name, _)| (section, name.clone()));
    SECTIONS.into_iter().flat_map(names_in).filter(|(_, name)| text.contains(name)).collect()
}

fn rename(script: &mut [Block], old: &str, new: &str) {
    for step in script.iter_mut().flat_map(|block| &mut block.steps) {
        let mut text = step.value.to_string();
        // The name of a destination is followed by ports.
        for end in ['"', ':'] {
            text = text.replace(&format!("\"{old}{end}"), &format!("\"{new}{end}"));
        }
        step.value = crate::script::decode(&text);
    }
}

fn policy_block(script: &[Block]) -> usize {
    script.iter().position(|block| block.name == "policy").expect("a block sets the policy")
}
