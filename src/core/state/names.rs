//! Names: DNS labels derived from host names, and the rules for names chosen by users.
//!
//! The label of a node follows Tailscale's `dnsname.SanitizeHostname`. A label that is taken gets
//! the suffix `-1`, `-2`, … as in headscale. Unlike in headscale, the label is shortened so that it
//! fits into 63 bytes with its suffix.

pub(crate) mod reservations;
mod reserved;

use hydrascale_types::tailcfg::needs_escape;

pub use self::reserved::Reserved;
pub(super) use self::reserved::{LOCALHOST, reserved_because};
use crate::reason;
use crate::tables::convert::FieldError;

/// Maximum length of a DNS label, in bytes (RFC 1035 §2.3.4).
pub(super) const MAX_LABEL_BYTES: usize = 63;

/// Maximum length in bytes of a user's name, e-mail address and URL, of a host name and of a tag:
/// all are shown in tables and copied into every netmap.
pub(super) const MAX_TEXT_BYTES: usize = 255;

/// Label of a node whose host name has no valid character.
const FALLBACK_LABEL: &str = "node";

/// Derives the DNS label from a host name.
pub fn label_of(hostname: &str) -> String {
    let label = sanitized(hostname);
    if label.is_empty() { FALLBACK_LABEL.to_owned() } else { label }
}

/// Returns the text from which the label of a node is derived: the host name, or the device model
/// if there is one and the host name is empty or `localhost`. Phones do not tell their name to apps.
pub(super) fn label_source<'a>(hostname: &'a str, device_model: &'a str) -> &'a str {
    let is_nameless = matches!(sanitized(hostname).as_str(), "" | LOCALHOST);
    if is_nameless && !sanitized(device_model).is_empty() { device_model } else { hostname }
}

/// Returns the valid characters of a host name as a label, or an empty text if there are none.
fn sanitized(hostname: &str) -> String {
    let mut name = hostname;
    for suffix in [".local", ".localdomain", ".lan"] {
        name = name.strip_suffix(suffix).unwrap_or(name);
    }
    let all_bytes = name.as_bytes();
    let bytes = all_bytes.get(..MAX_LABEL_BYTES).unwrap_or(all_bytes);
    let start = bytes.iter().position(u8::is_ascii_alphanumeric);
    let end = bytes.iter().rposition(u8::is_ascii_alphanumeric);
    let inner = start.zip(end).and_then(|(start, end)| bytes.get(start..=end)).unwrap_or_default();
    inner.iter().filter_map(|byte| label_char(*byte)).collect()
}

fn label_char(byte: u8) -> Option<char> {
    match byte {
        b' ' | b'.' | b'@' | b'_' | b'-' => Some('-'),
        b'0'..=b'9' | b'a'..=b'z' | b'A'..=b'Z' => Some(char::from(byte.to_ascii_lowercase())),
        _ => None,
    }
}

/// Returns the first free label of `base`, `base-1`, `base-2`, … For a base that needs no
/// shortening, `first_free` returns the number at which the search starts.
pub(super) fn free_label(
    base: &str,
    first_free: impl FnOnce(&str) -> u64,
    is_taken: impl Fn(&str) -> bool,
) -> String {
    if !is_taken(base) {
        return base.to_owned();
    }
    let mut number = if base.len() <= LONGEST_FULL_BASE { first_free(base) } else { 1 };
    loop {
        let label = suffixed(base, &number.to_string());
        if !is_taken(&label) {
            return label;
        }
        number += 1;
    }
}

/// Maximum length of a base that fits with any number: a dash and up to 20 digits.
const LONGEST_FULL_BASE: usize = MAX_LABEL_BYTES - 21;

/// Splits a label `base-number` into its base and its number.
pub(super) fn split_number(label: &str) -> Option<(&str, u64)> {
    let (base, digits) = label.rsplit_once('-')?;
    let number: u64 = digits.parse().ok()?;
    (number > 0 && number.to_string() == digits).then_some((base, number))
}

/// Returns true if the label was derived from the host name, with or without a number. Such a label
/// changes with the host name; a label chosen by an administrator does not.
pub(super) fn is_derived(label: &str, hostname: &str) -> bool {
    let base = label_of(hostname);
    if label == base {
        return true;
    }
    label.rsplit_once('-').is_some_and(|(_, number)| {
        !number.is_empty()
            && number.bytes().all(|byte| byte.is_ascii_digit())
            && suffixed(&base, number) == label
    })
}

fn suffixed(base: &str, number: &str) -> String {
    let room = MAX_LABEL_BYTES.saturating_sub(number.len() + 1);
    format!("{}-{number}", base.get(..room).unwrap_or(base))
}

/// Validates a label chosen by an administrator, and converts it to lower case.
pub(super) fn chosen_label(name: &str) -> Result<String, FieldError> {
    let inside = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-';
    let outside = |byte: Option<&u8>| byte.is_some_and(u8::is_ascii_alphanumeric);
    let bytes = name.as_bytes();
    if bytes.len() > MAX_LABEL_BYTES {
        return Err(FieldError(reason::label_too_long(bytes.len(), MAX_LABEL_BYTES)));
    }
    if !outside(bytes.first()) || !outside(bytes.last()) || !bytes.iter().all(|b| inside(*b)) {
        return Err(FieldError(reason::label_invalid(name)));
    }
    Ok(name.to_ascii_lowercase())
}

/// Validates the name of a user.
pub(super) fn check_user_name(name: &str) -> Result<(), FieldError> {
    check_text(name)?;
    if name.len() < 2 {
        return Err(FieldError(reason::user_name_too_short(name)));
    }
    if !name.starts_with(char::is_alphabetic) {
        return Err(FieldError(reason::user_name_start_invalid(name)));
    }
    let allowed = |c: char| c.is_alphanumeric() || matches!(c, '-' | '.' | '_' | '@');
    if let Some(c) = name.chars().find(|c| !allowed(*c)) {
        return Err(FieldError(reason::user_name_character_invalid(format_args!("{c:?}"), name)));
    }
    if name.matches('@').count() > 1 {
        return Err(FieldError(reason::user_name_with_two_ats(name)));
    }
    Ok(())
}

/// Returns the reason why a text in the profile of a user would be refused.
pub fn profile_text_problem(text: &str) -> Option<String> {
    check_text(text).err().map(|error| error.0.text)
}

/// Validates a text that is shown to users: no quotes, backslashes or control characters, and at
/// most [`MAX_TEXT_BYTES`].
pub(super) fn check_text(text: &str) -> Result<(), FieldError> {
    if text.len() > MAX_TEXT_BYTES {
        return Err(FieldError(reason::text_too_long(text.len(), MAX_TEXT_BYTES)));
    }
    match text.chars().find(|c| is_unsafe(*c)) {
        Some(c) => Err(FieldError(reason::text_character_invalid(format_args!("{c:?}"), text))),
        None => Ok(()),
    }
}

fn is_unsafe(c: char) -> bool {
    // These controls of Unicode's bidirectional algorithm (UAX #9) reorder the text after them.
    let reorders = matches!(c, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
    needs_escape(c) || reorders
}

/// Converts a host name to its stored form. Clients choose it freely, so characters that could
/// disturb a terminal or a log are removed, and the length is limited.
pub(super) fn stored_hostname(hostname: &str) -> String {
    let mut text = String::new();
    for c in hostname.chars().filter(|c| !is_unsafe(*c)) {
        if text.len() + c.len_utf8() > MAX_TEXT_BYTES {
            break;
        }
        text.push(c);
    }
    text
}

/// Returns headscale's error text for tags that the caller is not allowed to set.
pub fn tags_not_permitted(tags: &[&str]) -> String {
    reason::tags_not_permitted(tags.join(" ")).text
}

/// Validates tags and returns them sorted and without duplicates.
pub(super) fn checked_tags(tags: &[String]) -> Result<Vec<String>, FieldError> {
    if tags.len() > MAX_TAGS {
        return Err(FieldError(reason::too_many_tags(tags.len(), MAX_TAGS)));
    }
    for tag in tags {
        check_tag(tag)?;
    }
    let mut tags = tags.to_vec();
    tags.sort();
    tags.dedup();
    Ok(tags)
}

/// Maximum number of tags of a node or key. Each tag is a term of the policy, and real nodes have a
/// few.
const MAX_TAGS: usize = 128;

/// Returns the reason why no node or key can have this tag.
pub fn tag_problem(tag: &str) -> Option<String> {
    check_tag(tag).err().map(|error| error.to_string())
}

fn check_tag(tag: &str) -> Result<(), FieldError> {
    check_text(tag)?;
    match tag.strip_prefix("tag:") {
        None => Err(FieldError(reason::tag_without_prefix(tag))),
        Some("") => Err(FieldError(reason::tag_without_name(tag))),
        Some(_) if tag.to_lowercase() != tag => Err(FieldError(reason::tag_not_lower_case(tag))),
        Some(name) if name.contains(char::is_whitespace) => {
            Err(FieldError(reason::tag_with_space(tag)))
        }
        Some(_) => Ok(()),
    }
}

/// Returns a domain of the settings in the form that clients get. The API stores it as written.
pub fn normal_domain(domain: &str) -> String {
    domain.trim_matches('.').to_ascii_lowercase()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_names_become_labels_as_in_tailscale() {
        let long = "a".repeat(70);
        let cases = [
            ("Laptop", "laptop"),
            ("My Laptop.local", "my-laptop"),
            ("host.localdomain", "host"),
            ("host.lan.local", "host"),
            ("host.local.lan", "host-local"),
            ("web_1.example.com", "web-1-example-com"),
            ("--edge--", "edge"),
            ("a..b", "a--b"),
            ("Bob's MacBook Pro (2)", "bobs-macbook-pro-2"),
            ("caf\u{e9}-x", "caf-x"),
            ("\u{65e5}\u{672c}", "node"),
            ("", "node"),
            ("...", "node"),
            (".local", "node"),
            ("7", "7"),
            (long.as_str(), &long[..63]),
        ];
        for (hostname, label) in cases {
            assert_eq!(label_of(hostname), label, "{hostname:?}");
        }
    }

    #[test]
    fn a_device_model_replaces_a_missing_host_name_only() {
        for (hostname, model, source) in [
            ("localhost", "Pixel 7", "Pixel 7"),
            ("localhost.localdomain", "Pixel 7", "Pixel 7"),
            ("", "Pixel 7", "Pixel 7"),
            ("\u{65e5}", "Pixel 7", "Pixel 7"),
            ("localhost", "\u{65e5}", "localhost"),
            ("node", "Raspberry Pi 5", "node"),
        ] {
            assert_eq!(label_source(hostname, model), source, "{hostname} {model}");
        }
    }

    #[test]
    fn the_cut_happens_before_the_ends_are_trimmed() {
        let name = format!("{}-.b", "a".repeat(61));
        assert_eq!(label_of(&name), "a".repeat(61));
    }

    #[test]
    fn taken_labels_get_the_first_free_number_and_stay_labels() {
        let taken = ["web", "web-1", "web-3"];
        let is_taken = |label: &str| taken.contains(&label);
        assert_eq!(free_label("web", |_| 1, is_taken), "web-2");
        assert_eq!(free_label("web", |_| 2, is_taken), "web-2");
        assert_eq!(free_label("db", |_| 1, is_taken), "db");
        let long = "a".repeat(63);
        let label = free_label(&long, |_| 9, |label| label == long);
        assert_eq!(label, format!("{}-1", "a".repeat(61)));
        assert!(is_derived(&label, &long));
    }

    #[test]
    fn numbers_are_split_off_only_in_the_form_in_which_they_are_put_on() {
        assert_eq!(split_number("web-12"), Some(("web", 12)));
        assert_eq!(split_number("web-1-2"), Some(("web-1", 2)));
        for label in ["web", "web-", "web-0", "web-01", "web-+1", "web-99999999999999999999"] {
            assert_eq!(split_number(label), None, "{label}");
        }
    }

    #[test]
    fn only_derived_labels_follow_the_host_name() {
        for (label, hostname, derived) in [
            ("web", "Web.local", true),
            ("web-12", "web", true),
            ("web-x", "web", false),
            ("web-", "web", false),
            ("other", "web", false),
            ("node-2", "\u{65e5}", true),
            ("web-1", "web-1", true),
        ] {
            assert_eq!(is_derived(label, hostname), derived, "{label} {hostname}");
        }
    }

    #[test]
    fn chosen_labels_are_lowered_and_checked() {
        assert_eq!(chosen_label("My-Host1"), Ok("my-host1".to_owned()));
        for name in
            ["", "-a", "a-", "a.b", "a b", "a\"", "a\\", "a\u{1b}", "\u{e9}", &"a".repeat(64)]
        {
            assert!(chosen_label(name).is_err(), "{name:?}");
        }
    }

    #[test]
    fn tags_are_sorted_unique_and_checked() {
        let tags = |tags: &[&str]| -> Vec<String> { tags.iter().map(|t| (*t).into()).collect() };
        assert_eq!(
            checked_tags(&tags(&["tag:web", "tag:db", "tag:web"])),
            Ok(tags(&["tag:db", "tag:web"]))
        );
        for tag in ["web", "tag:", "tag:Web", "tag:a b", "tag:a\"b", "tag:a\n"] {
            let error = checked_tags(&tags(&[tag])).unwrap_err();
            assert!(error.to_string().contains(&format!("{tag:?}")), "{error}");
        }
    }

    #[test]
    fn a_text_cannot_reverse_the_text_beside_it() {
        for c in ['\u{202b}', '\u{202e}', '\u{2067}'] {
            assert!(check_text(&format!("ci{c}")).is_err());
            assert_eq!(stored_hostname(&format!("c{c}i")), "ci");
        }
        // Persian needs the zero-width non-joiner.
        assert!(check_text("\u{645}\u{6cc}\u{200c}\u{631}").is_ok());
    }

    #[test]
    fn stored_host_names_are_short_and_safe() {
        assert_eq!(stored_hostname("Bob's \"Mac\"\u{1b}[31m"), "Bob's Mac[31m");
        assert_eq!(stored_hostname(&"\u{e9}".repeat(200)).len(), 254);
    }
}
