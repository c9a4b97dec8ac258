//! Challenge of `/generate_204`, which lets a client detect a captive portal that answers in the
//! relay's place.

/// Maximum length of a challenge that is echoed, in bytes.
const BYTES_MAX: usize = 64;

/// Returns the value of `X-Tailscale-Response`; `None` if the challenge is empty, too long, or
/// contains characters other than ASCII letters, digits and `.-_:`.
pub(super) fn response(challenge: &str) -> Option<String> {
    let is_harmless = |b: u8| b.is_ascii_alphanumeric() || matches!(b, b'.' | b'-' | b'_' | b':');
    let fits = (1..=BYTES_MAX).contains(&challenge.len());
    (fits && challenge.bytes().all(is_harmless)).then(|| format!("response {challenge}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_short_and_harmless_challenges_are_echoed() {
        assert_eq!(response("ts_relay.example:1-2").unwrap(), "response ts_relay.example:1-2");
        for refused in ["", "a b", "é", "a\tb", &"x".repeat(65)] {
            assert_eq!(response(refused), None, "{refused:?}");
        }
    }
}
