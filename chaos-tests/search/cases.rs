//! Choice of the dimensions that grow together.

use crate::dimension::{Dimension, Shape};
use crate::script::{Block, Role};

/// Dimensions that grow together.
pub(crate) type Case<'a> = Vec<&'a Dimension>;

/// Number of pairs of unrelated dimensions.
const RANDOM_PAIRS: usize = 150;
const SEPARATOR: &str = " + ";

pub(crate) fn name(case: &Case<'_>) -> String {
    case.iter().map(|dimension| dimension.name.as_str()).collect::<Vec<_>>().join(SEPARATOR)
}

/// Returns the case with this name.
pub(crate) fn parse<'a>(name: &str, dimensions: &'a [Dimension]) -> Case<'a> {
    let find = |part| {
        let found = dimensions.iter().find(|dimension| dimension.name == part);
        found.unwrap_or_else(|| panic!("no dimension is named {part:?}"))
    };
    name.split(SEPARATOR).map(find).collect()
}

/// Returns each dimension alone, all pairs of neighbours and random other pairs, in random order.
/// The order of two cases depends only on their names and on the seed.
pub(crate) fn generate<'a>(script: &[Block], all: &'a [Dimension], seed: &str) -> Vec<Case<'a>> {
    let rank = |name: &str| *blake3::hash(format!("{seed} {name}").as_bytes()).as_bytes();
    let mut cases = Vec::new();
    for block in all.chunk_by(|one, other| one.block == other.block) {
        let copies = block.iter().find(|dimension| dimension.shape == Shape::Copies);
        for (index, one) in block.iter().enumerate() {
            cases.push(vec![one]);
            cases.extend(
                copies.filter(|_| one.shape != Shape::Copies).map(|copies| vec![one, copies]),
            );
            let neighbours =
                block[index + 1..].iter().filter(|other| are_neighbours(script, one, other));
            cases.extend(neighbours.map(|other| [one, other].into_iter().chain(copies).collect()));
        }
    }
    let is_wide =
        |one: &&Dimension| matches!(one.shape, Shape::Distinct | Shape::Aliased | Shape::Copies);
    let mut first: Case<'_> =
        all.iter().filter(|one| script[one.block].role == Role::Setup).filter(is_wide).collect();
    let mut second: Case<'_> =
        all.iter().filter(|one| is_wide(one) || one.shape == Shape::Plain).collect();
    first.sort_by_cached_key(|one| rank(&format!("first {}", one.name)));
    second.sort_by_cached_key(|one| rank(&one.name));
    let pairs = first.into_iter().cycle().zip(second.into_iter().cycle());
    cases.extend(pairs.take(RANDOM_PAIRS).map(|(one, other)| vec![one, other]));
    cases.sort_by_cached_key(|case| rank(&name(case)));
    cases
}

/// Returns true for different fields of one rule of the policy, and for two lists of another block.
fn are_neighbours(script: &[Block], one: &Dimension, other: &Dimension) -> bool {
    if script[one.block].name != "policy" {
        let list = |of: &Dimension| (of.step, of.path[..of.path.len() - 1].to_vec());
        // The elements of a subject's list are alike, so the first one stands for all.
        let is_first =
            |of: &Dimension| of.path.iter().all(|key| key.parse().unwrap_or(0_usize) == 0);
        let is_wanted = script[one.block].role == Role::Setup
            || (one.step == other.step && is_first(one) && is_first(other));
        return is_wanted
            && [one.shape, other.shape] == [Shape::Distinct; 2]
            && list(one) != list(other);
    }
    let counts = |of: &Dimension| {
        let is_element = of.path.last().is_some_and(|key| key.parse::<usize>().is_ok());
        let is_long_field = of.shape == Shape::Long && !is_element;
        of.path.len() > 4 && (is_long_field || matches!(of.shape, Shape::Distinct | Shape::Aliased))
    };
    // A path starts with `body`, the section, the rule and the field.
    counts(one) && counts(other) && one.path[..3] == other.path[..3] && one.path[3] != other.path[3]
}
