//! Results of operations: done or refused.
//!
//! Replicas store the outcome of each command, for a repeated proposal. The stored form of a refusal
//! has its code, and the name and arguments of its reason. The replica that reads it adds the text.

use bytes::Bytes;
use hydrascale_proto::state::v1::{Done, Outcome, Refusal, RefusalCode, outcome};
use prost::{DecodeError, Message};

use crate::reason::{self, Reason};
use crate::tables::convert::FieldError;

/// Result of one operation.
pub(crate) type OpResult = Result<Done, Refusal>;

/// Creates the result of a command that changed the object with this ID.
pub(crate) fn done(id: u64) -> Done {
    Done { id, stream_no: None }
}

/// Creates the refusal of a command; a refused command changes nothing.
pub(crate) fn refuse(code: RefusalCode, reason: Reason) -> Refusal {
    Refusal {
        code: code.into(),
        reason: reason.name.to_owned(),
        arguments: reason.arguments,
        message: reason.text,
    }
}

/// Creates the refusal of a command with an invalid field.
pub(crate) fn invalid(reason: Reason) -> Refusal {
    refuse(RefusalCode::Invalid, reason)
}

/// Creates the refusal of a command whose caller lacks a right.
pub(crate) fn forbidden(reason: Reason) -> Refusal {
    refuse(RefusalCode::Forbidden, reason)
}

impl From<FieldError> for Refusal {
    fn from(error: FieldError) -> Self {
        invalid(error.0)
    }
}

/// Creates the refusal for a login that is not pending. At most 64 characters of `auth_id` are
/// repeated.
pub(crate) fn no_such_login(auth_id: &str) -> Refusal {
    let reason = reason::login_not_found(format_args!("{auth_id:.64}"));
    refuse(RefusalCode::LoginNotFound, reason)
}

/// Returns true if the proposer has evaluated a policy that is no longer in force.
pub fn is_policy_changed(refusal: &Refusal) -> bool {
    refusal.reason == refuse(RefusalCode::Precondition, reason::policy_changed()).reason
}

/// Returns the message for a login that is not pending.
pub fn login_not_found(auth_id: &str) -> String {
    no_such_login(auth_id).message
}

/// Encodes an outcome as replicas store it: without the texts of refusals.
pub fn encode_outcome(mut outcome: Outcome) -> Bytes {
    edit_refusals(&mut outcome, |refusal| refusal.message.clear());
    outcome.encode_to_vec().into()
}

/// Decodes a stored outcome and adds the texts of its refusals.
///
/// # Errors
/// The bytes are not an outcome.
pub fn decode_outcome(stored: Bytes) -> Result<Outcome, DecodeError> {
    let mut outcome = Outcome::decode(stored)?;
    edit_refusals(&mut outcome, |refusal| {
        refusal.message = reason::describe(&refusal.reason, &refusal.arguments);
    });
    Ok(outcome)
}

fn edit_refusals(outcome: &mut Outcome, edit: fn(&mut Refusal)) {
    match &mut outcome.result {
        Some(outcome::Result::Refusal(refusal)) => edit(refusal),
        Some(outcome::Result::Batch(batch)) => {
            for outcome in &mut batch.outcomes {
                edit_refusals(outcome, edit);
            }
        }
        Some(outcome::Result::Done(_)) | None => {}
    }
}

#[cfg(test)]
mod tests {
    use hydrascale_proto::state::v1::BatchOutcome;

    use super::*;

    #[test]
    fn a_refusal_is_stored_without_its_text_and_read_with_it() {
        let outcome = |result| Outcome { result: Some(result) };
        let refusal = refuse(RefusalCode::NotFound, reason::user_not_found(7));
        assert_eq!(refusal.message, "user not found: no id 7");
        let single = outcome(outcome::Result::Refusal(refusal));
        let stored = encode_outcome(single.clone());
        assert_eq!(stored, &b"\x12\x15\x08\x01\x1a\x0euser_not_found\x22\x017"[..]);

        let outcomes = vec![outcome(outcome::Result::Done(done(1))), single];
        let batch = outcome(outcome::Result::Batch(BatchOutcome { outcomes }));
        let stored = encode_outcome(batch.clone());
        assert!(!String::from_utf8_lossy(&stored).contains("no id"));
        assert_eq!(decode_outcome(stored), Ok(batch));
    }
}
