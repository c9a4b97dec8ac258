//! A text in terms of a similar one. The pieces are stored, so the algorithm changes only with a
//! feature level.

use std::collections::BTreeMap;

use hydrascale_proto::state::v1::TextPiece;

/// Returns the pieces from which [`apply`] makes `text` out of `base`.
pub(super) fn between(base: &[u8], text: &[u8]) -> Vec<TextPiece> {
    let prefix = base.iter().zip(text).take_while(|(one, other)| one == other).count();
    let ends = base[prefix..].iter().rev().zip(text[prefix..].iter().rev());
    let suffix = ends.take_while(|(one, other)| one == other).count();
    let anchors = unique_tokens(&base[prefix..base.len() - suffix], prefix);
    let mut pieces = Vec::new();
    let (mut copied, mut literal) = (0..prefix, Vec::new());
    for token in tokens(&text[prefix..text.len() - suffix]) {
        if literal.is_empty() && base[copied.end..].starts_with(token) {
            copied.end += token.len();
        } else if let Some(Some(start)) = anchors.get(token) {
            pieces.push(piece(&copied, std::mem::take(&mut literal)));
            copied = *start..start + token.len();
        } else {
            literal.extend_from_slice(token);
        }
    }
    pieces.extend([piece(&copied, literal), piece(&(base.len() - suffix..base.len()), Vec::new())]);
    pieces
}

pub(super) fn apply(base: &[u8], pieces: &[TextPiece]) -> Vec<u8> {
    let mut text = Vec::with_capacity(base.len());
    for piece in pieces {
        let range = piece.start as usize..(piece.start + piece.length) as usize;
        text.extend_from_slice(base.get(range).unwrap_or_default());
        text.extend_from_slice(&piece.literal);
    }
    text
}

/// Splits at commas too, because programs write a policy on one line.
fn tokens(text: &[u8]) -> impl Iterator<Item = &[u8]> {
    text.split_inclusive(|byte| matches!(byte, b'\n' | b','))
}

/// Returns the position of each token; `None` for one that occurs twice.
fn unique_tokens(text: &[u8], mut position: usize) -> BTreeMap<&[u8], Option<usize>> {
    let mut positions = BTreeMap::new();
    for token in tokens(text) {
        positions.entry(token).and_modify(|known| *known = None).or_insert(Some(position));
        position += token.len();
    }
    positions
}

fn piece(copied: &std::ops::Range<usize>, literal: Vec<u8>) -> TextPiece {
    TextPiece { start: copied.start as u64, length: copied.len() as u64, literal: literal.into() }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn the_pieces_reproduce_the_text(base in "[abé,\n]{0,40}", text in "[abé,\n]{0,40}") {
            let (base, text) = (base.as_bytes(), text.as_bytes());
            prop_assert_eq!(apply(base, &between(base, text)), text);
        }
    }

    #[test]
    fn two_distant_edits_of_a_long_line_take_few_bytes() {
        let rule = |number| format!(r#"{{"action":"accept","src":["group:{number}"]}},"#);
        let base: String = (0..1000).map(rule).collect();
        let text = base.replace("group:7\"", "group:x\"").replace(&rule(990), "");
        let pieces = between(base.as_bytes(), text.as_bytes());
        assert!(pieces.iter().map(|piece| 8 + piece.literal.len()).sum::<usize>() < 200);
    }
}
