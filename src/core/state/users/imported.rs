//! Search for users that still have the provider ID that headscale gave them.

use data_encoding::HEXUPPER_PERMISSIVE;

use crate::{State, User};

impl State {
    /// Returns the only imported user whose ID is headscale's form of `provider_id`. Several
    /// identities share that form, so the e-mail address must be equal too. A user without one is
    /// found only if headscale has dropped no character.
    pub fn imported_user(&self, provider_id: &str, email: &str) -> Option<&User> {
        let identity = unescape(provider_id);
        // headscale takes a `%` of the subject for the start of an escape.
        let wanted = unescape(&identity);
        let mut found = self.users().filter(|user| user.imported).filter(|user| {
            if user.email.is_empty() {
                return unescape(&user.provider_id) == identity;
            }
            user.email.eq_ignore_ascii_case(email)
                && segments(&unescape(&user.provider_id)).eq(segments(&wanted))
        });
        found.next().filter(|_| found.next().is_none()).map(|user| &**user)
    }
}

/// Returns the parts of an ID that headscale keeps.
fn segments(id: &str) -> impl Iterator<Item = &str> {
    id.split('/').map(str::trim).filter(|part| !part.is_empty())
}

/// Decodes the escapes of a URL. A text with an invalid escape is returned unchanged.
fn unescape(text: &str) -> String {
    let decode = || {
        let mut parts = text.split('%');
        let mut bytes = Vec::from(parts.next()?);
        for part in parts {
            let (digits, rest) = part.as_bytes().split_at_checked(2)?;
            bytes.extend(HEXUPPER_PERMISSIVE.decode(digits).ok()?);
            bytes.extend(rest);
        }
        String::from_utf8(bytes).ok()
    };
    decode().unwrap_or_else(|| text.to_owned())
}
