//! Texts without JSON escapes. tailscale-rs borrows strings from the message and closes the map
//! stream at the first escape, so one name with a quote would disconnect every such client.

/// Returns true if no text of a message may contain the character.
pub const fn needs_escape(c: char) -> bool {
    matches!(c, '"' | '\\' | '\0'..='\x1f' | '\x7f'..='\u{9f}')
}

/// Removes the characters that would need an escape.
pub fn plain(text: &str) -> String {
    text.replace(needs_escape, "")
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn quotes_backslashes_and_control_characters_go_and_the_rest_stays() {
        assert_eq!(plain("Zoë's \"Mac\\Book\"\n\u{7f}<>&"), "Zoë's MacBook<>&");
    }

    proptest! {
        #[test]
        fn plain_text_is_written_without_escapes(text in any::<String>()) {
            let json = serde_json::to_string(&plain(&text)).unwrap();
            prop_assert!(!json.contains('\\'));
        }
    }
}
