//! Suggestions for misspelt names.

/// Maximum number of wrong, missing, extra or swapped letters.
const EDITS_MAX: usize = 2;
/// A name needs this many letters for each edit, so that short names do not resemble each other.
const LETTERS_PER_EDIT: usize = 5;

/// Returns the known name that was most likely meant. Case, punctuation and the scheme of a URL
/// do not count.
pub fn closest<'a>(name: &str, known: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let name = letters(name);
    let edits_max = EDITS_MAX.min(name.len() / LETTERS_PER_EDIT);
    let near = known.into_iter().filter_map(|known| {
        let other = letters(known);
        // The first condition limits the work for a long name.
        let is_possible = name.len().abs_diff(other.len()) <= edits_max;
        let edits = is_possible.then(|| strsim::osa_distance(&name, &other))?;
        (edits <= edits_max).then_some((edits, known))
    });
    near.min().map(|(_, known)| known)
}

fn letters(name: &str) -> String {
    let without_scheme = name.split_once("://").map_or(name, |(_, rest)| rest);
    let name = without_scheme.strip_prefix("tailscale.com/cap/").unwrap_or(without_scheme);
    let letters = name.chars().filter(char::is_ascii_alphanumeric);
    letters.map(|letter| letter.to_ascii_lowercase()).collect()
}
