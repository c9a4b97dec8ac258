//! Lookup of the objects that a command names, and commands with several targets.

use std::collections::BTreeSet;
use std::convert::Infallible;

use anyhow::{anyhow, bail};
use hydrascale_api_types::session::{CHECK_NUMBER, NumberResponse};
pub(crate) use hydrascale_policy::explain::Reference;

use crate::client::{ApiClient, ClientError};
use crate::commands::nodes::if_allowed;
use crate::context::Context;
use crate::program::print_if_stopped;

/// Length of a masked key. Errors do not repeat a longer argument, which may contain a secret.
const QUOTED_BYTES_MAX: usize = "hskey-auth-0123456789ab-***".len();
/// Number of targets above which a change needs a confirmation, as in the preview of one change.
const ROUTINE_TARGETS_MAX: usize = 5;

/// Returns the error for a text that is the ID of one object and the name of another.
pub(crate) fn ambiguous(noun: &str, text: &str) -> anyhow::Error {
    let shown = if may_be_secret(text) { "..." } else { text };
    anyhow!(
        "{} is the ID of one {noun} and the name of another: write id:{shown} or name:{shown}",
        quote(text)
    )
}

/// Returns the kinds of object that have `number` as their name. Every key may ask.
pub(crate) async fn named_by(api: &ApiClient, number: u64) -> Result<NumberResponse, ClientError> {
    Ok(if_allowed(api, CHECK_NUMBER.call([&number])).await?.unwrap_or_default())
}

/// Parses the value of `--identifier`, in which a number is always an ID.
pub(crate) fn parse_identifier(text: &str) -> Result<String, Infallible> {
    Ok(text.parse::<u64>().map_or_else(|_| text.to_owned(), |id| format!("id:{id}")))
}

/// Kind of object that is looked up in a list.
pub(crate) struct Kind<T> {
    /// Singular noun, for errors.
    pub(crate) noun: &'static str,
    /// Command whose `list` subcommand shows the objects.
    pub(crate) command: &'static str,
    /// Returns true if the text identifies the object.
    pub(crate) has_id: fn(&T, &str) -> bool,
    /// Returns the object's name, which may be empty or shared.
    pub(crate) name: fn(&T) -> &str,
}

impl<T> Kind<T> {
    /// Returns the only object that `text` names.
    pub(crate) fn find<'a>(&self, items: &'a [T], text: &str) -> anyhow::Result<&'a T> {
        let mut named = items.iter().filter(|item| self.is_name_of(item, text));
        if let Some(item) = items.iter().find(|item| self.is_id_of(item, text)) {
            return match named.all(|other| self.is_id_of(other, text)) {
                true => Ok(item),
                false => Err(ambiguous(self.noun, text)),
            };
        }
        // A script that repeats the ID of a deleted object must not reach one with that description.
        let is_number = text.bytes().all(|byte| byte.is_ascii_digit());
        let first = named.next().filter(|_| !is_number).ok_or_else(|| self.unknown(text))?;
        if named.next().is_some() {
            let Self { noun, command, .. } = self;
            bail!("more than one {noun} matches {}: use an ID from `{command} list`", quote(text));
        }
        Ok(first)
    }

    /// Keeps the objects that `texts` name, or all objects if `texts` is empty.
    pub(crate) fn retain(&self, items: &mut Vec<T>, texts: &[String]) -> anyhow::Result<()> {
        for text in texts {
            if !items.iter().any(|item| self.matches(item, text)) {
                return Err(self.unknown(text));
            }
        }
        items.retain(|item| texts.is_empty() || texts.iter().any(|text| self.matches(item, text)));
        Ok(())
    }

    fn matches(&self, item: &T, text: &str) -> bool {
        self.is_id_of(item, text) || self.is_name_of(item, text)
    }

    pub(crate) fn is_id_of(&self, item: &T, text: &str) -> bool {
        Reference::of(text).id.is_some_and(|id| (self.has_id)(item, id))
    }

    fn is_name_of(&self, item: &T, text: &str) -> bool {
        Reference::of(text).name == Some((self.name)(item))
    }

    fn unknown(&self, text: &str) -> anyhow::Error {
        anyhow!("no {} matches {}: see `{} list`", self.noun, quote(text), self.command)
    }
}

fn may_be_secret(text: &str) -> bool {
    text.len() > QUOTED_BYTES_MAX || text.contains('/')
}

/// Quotes an argument for an error, unless it may be a key or a webhook URL.
fn quote(text: &str) -> String {
    match may_be_secret(text) {
        true => "the argument".to_owned(),
        false => format!("{text:?}"),
    }
}

/// Returns true if `text` is the whole key or the prefix of a key that is listed as `masked`.
pub(crate) fn is_key(masked: &str, text: &str) -> bool {
    let prefix = masked.strip_suffix("-***").unwrap_or_else(|| masked.trim_end_matches('*'));
    let starts_with = |start: &str| {
        text.strip_prefix(start)
            .filter(|_| !start.is_empty())
            .is_some_and(|rest| rest.is_empty() || rest.starts_with(['-', '.', '*']))
    };
    let bare = prefix.strip_prefix("hskey-").and_then(|rest| rest.split_once('-'));
    starts_with(prefix) || bare.is_some_and(|(_, digits)| starts_with(digits))
}

/// Object that a command acts on.
pub(crate) trait Target {
    /// Names the object in an error, without revealing a secret.
    fn error_label(&self) -> String;

    /// Returns a value that is unique to the object. It is never printed.
    fn identity(&self) -> String {
        self.error_label()
    }
}

impl Target for String {
    fn error_label(&self) -> String {
        if may_be_secret(self) { "name not shown".to_owned() } else { self.clone() }
    }

    fn identity(&self) -> String {
        self.clone()
    }
}

/// ID and name.
impl Target for (u64, String) {
    fn error_label(&self) -> String {
        format!("ID {}", self.0)
    }
}

/// Removes the targets that are named again.
pub(crate) fn distinct<T: Target>(mut targets: Vec<T>) -> Vec<T> {
    let mut seen = BTreeSet::new();
    targets.retain(|target| seen.insert(target.identity()));
    targets
}

/// Runs a command once per target, in order, and stops at the first error. After a dry run or a
/// declined question about one target, it continues with the next target.
pub(crate) async fn for_each<'a, 'b, T: Target>(
    targets: Vec<T>,
    context: &mut Context<'a, 'b>,
    run: impl AsyncFn(T, &mut Context<'a, 'b>) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let targets = distinct(targets);
    let count = targets.len();
    if count > 1 && context.is_dry_run() {
        context.out.hint("Each target is previewed separately. The combined effect may be larger.");
    }
    let batch = (count > ROUTINE_TARGETS_MAX).then(|| context.start_batch(count));
    for (index, target) in targets.into_iter().enumerate() {
        if batch.as_ref().is_some_and(|batch| batch.is_declined()) {
            break;
        }
        if index > 0 {
            context.out.separate_results()?;
        }
        let label = target.error_label();
        let result = Box::pin(run(target, context)).await;
        if let Err(mut error) = result {
            // Earlier targets may have changed.
            if let Some(ClientError::Declined(text)) = error.downcast_mut()
                && index > 0
            {
                *text = format!("Skipped target {} of {count} ({label})", index + 1);
            }
            print_if_stopped(error, context.out).map_err(|error| match count {
                1 => error,
                _ => error.context(format!("stopped at target {} of {count} ({label})", index + 1)),
            })?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEYS: Kind<(&str, &str)> =
        Kind { noun: "key", command: "keys", has_id: |key, text| key.0 == text, name: |key| key.1 };

    #[test]
    fn a_name_cannot_redirect_a_command_to_another_object() {
        let keys = [("1", "2"), ("2", "ci"), ("3", "ci"), ("4", "")];
        assert!(KEYS.find(&keys, "2").unwrap_err().to_string().ends_with("write id:2 or name:2"));
        assert_eq!(KEYS.find(&keys, "id:2").unwrap().0, "2");
        assert_eq!(KEYS.find(&keys, "name:2").unwrap().0, "1");
        assert!(KEYS.find(&keys, "ci").unwrap_err().to_string().contains("more than one key"));
        assert!(KEYS.find(&keys, "").is_err());
        assert!(KEYS.find(&keys[..1], "2").is_err());
    }

    #[test]
    fn an_error_does_not_repeat_a_secret() {
        for text in ["hskey-auth-0123456789ab-secret", "https://a.test/secret"] {
            assert!(!KEYS.unknown(text).to_string().contains("secret"));
        }
    }

    #[test]
    fn a_key_is_found_by_its_whole_prefix_only() {
        let masked = "hskey-auth-0123456789ab-***";
        for text in [masked, "hskey-auth-0123456789ab", "hskey-auth-0123456789ab-f", "0123456789ab"]
        {
            assert!(is_key(masked, text), "{text}");
        }
        for text in ["", "hskey-auth", "hskey-auth-0123", "0123456789abc"] {
            assert!(!is_key(masked, text), "{text}");
        }
    }
}
