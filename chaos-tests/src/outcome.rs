//! Classification of operations by their answers. Implements the outcome rules of `DESIGN.md`.
//!
//! If an operation that happened counts as failed, the harness reports bugs that do not exist. If
//! an operation that certainly failed counts as unknown, it misses bugs. So all rules are in one
//! place.

use serde::{Deserialize, Serialize};

/// Outcome of an operation, as far as the client knows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    /// It took effect between the invocation and the answer.
    Ok,
    /// It has no effect and never will.
    Failed,
    /// It took effect, will take effect later, or never will. It has no end.
    Unknown,
}

/// Kind of request, as far as the rules differ.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Request {
    /// Linearizable read through the API.
    Read,
    /// Change through the API.
    Write,
    /// `/machine/register` in a Noise session.
    Registration,
}

/// Observed result of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequestResult {
    /// The connection was not opened, or not one byte of the request was sent.
    NotSent,
    /// The connection was cut or reset, or no answer arrived, after the request may have been sent.
    NoAnswer,
    /// A complete answer with this HTTP status.
    Status(u16),
    /// A registration answered with `MachineAuthorized` and no `Error`.
    Admitted,
    /// A registration answered with an `Error`, or with a login page (`AuthURL`).
    Refused,
}

/// Returns the outcome of a request with this result.
pub const fn classify(request: Request, result: RequestResult) -> Outcome {
    let outcome = match result {
        RequestResult::NotSent | RequestResult::Refused => Outcome::Failed,
        RequestResult::NoAnswer => Outcome::Unknown,
        RequestResult::Admitted => Outcome::Ok,
        RequestResult::Status(status) => classify_status(request, status),
    };
    match (request, outcome) {
        // A read without an answer has no effect and no result.
        (Request::Read, Outcome::Unknown) => Outcome::Failed,
        (Request::Read | Request::Write | Request::Registration, _) => outcome,
    }
}

const fn classify_status(request: Request, status: u16) -> Outcome {
    match (request, status) {
        (Request::Read | Request::Write, 200..=299) => Outcome::Ok,
        // Invalid requests, failed preconditions (412) and rate limits (429).
        (_, 400 | 401 | 403 | 404 | 405 | 412 | 413 | 422 | 429) => Outcome::Failed,
        // 503 from the API guarantees that the change did not take effect. Registration
        // also returns 503 when the outcome is unknown.
        (Request::Read | Request::Write, 503) => Outcome::Failed,
        // 409 means that a name is taken, or that the change was made and replaced before the
        // answer.
        (_, _) => Outcome::Unknown,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_is_done_refused_or_unknown_by_its_status() {
        let of = |status| classify(Request::Write, RequestResult::Status(status));
        assert_eq!(of(200), Outcome::Ok);
        for refused in [400, 401, 403, 404, 405, 412, 413, 422, 429, 503] {
            assert_eq!(of(refused), Outcome::Failed, "{refused}");
        }
        for unclear in [100, 302, 409, 418, 500, 501, 502, 504, 599] {
            assert_eq!(of(unclear), Outcome::Unknown, "{unclear}");
        }
    }

    #[test]
    fn a_registration_without_an_answer_of_its_own_is_unknown() {
        let of = |result| classify(Request::Registration, result);
        assert_eq!(of(RequestResult::Admitted), Outcome::Ok);
        assert_eq!(of(RequestResult::Refused), Outcome::Failed);
        assert_eq!(of(RequestResult::NotSent), Outcome::Failed);
        // For a registration, status 200 alone does not show the outcome; the body does.
        for result in
            [RequestResult::NoAnswer, RequestResult::Status(200), RequestResult::Status(503)]
        {
            assert_eq!(of(result), Outcome::Unknown, "{result:?}");
        }
    }

    #[test]
    fn what_was_never_sent_did_not_happen_and_what_was_cut_may_have() {
        assert_eq!(classify(Request::Write, RequestResult::NotSent), Outcome::Failed);
        assert_eq!(classify(Request::Write, RequestResult::NoAnswer), Outcome::Unknown);
    }

    #[test]
    fn a_read_is_answered_or_did_not_happen() {
        assert_eq!(classify(Request::Read, RequestResult::Status(200)), Outcome::Ok);
        for result in
            [RequestResult::NoAnswer, RequestResult::Status(504), RequestResult::Status(500)]
        {
            assert_eq!(classify(Request::Read, result), Outcome::Failed, "{result:?}");
        }
    }
}
