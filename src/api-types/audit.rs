//! Audit log: its records, and the verification of their hash chains.

mod record;
mod verify;

use hydrascale_state::rights::Area::Audit;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::Method::Get;
use crate::Permission::Read;
use crate::parameter::Kind::{Count, DateTime, Flag, Id, OneOf, Text};
use crate::parameter::query;
use crate::{Endpoint, NoBody};

pub use self::record::{AuditRecord, AuditResult, FieldChange};
pub use self::verify::{ChainSummary, Verifier, VerifyError};

/// Header in which a client of the local socket passes on `SUDO_USER`, for the audit log. The server's
/// own sandbox hides other processes from it.
pub const SUDO_USER: &str = "x-hydrascale-sudo-user";

pub const LIST_AUDIT_RECORDS: Endpoint<NoBody, RecordsResponse> =
    Endpoint::v1(Get, "/audit", Read(Audit), "audit.list")
        .openapi("listAuditRecords", "List audit records, newest first")
        .parameters(&[
            query("actor", Text, "Name, email address or ID of a user, or else part of the actor."),
            query("action", Text, "Part of the action."),
            query("target", Text, "Part of the target, or a value of `object`."),
            query("object", Text, "Object that was changed, such as `node 7`, `user 2` or `group:ops`, or its current or former name."),
            query("result", OneOf(&["done", "requested", "refused"]), ""),
            query("since", DateTime, "Time of the oldest record."),
            query("until", DateTime, "Time of the newest record."),
            query("source", Text, "IP address of the caller."),
            query("routine", Flag, "False leaves out the successes of scheduled work, such as backups."),
            query("before", Id, "Value of next in the previous page."),
            query("after", Id, "Lists the records after this id instead, oldest first."),
            query("limit", Count, "Size of the page: 100 by default, at most 1000."),
        ])
        .expensive();

pub const LIST_AUDIT_ACTORS: Endpoint<NoBody, ActorsResponse> =
    Endpoint::v1(Get, "/audit/actor", Read(Audit), "audit.list_actors")
        .openapi("listAuditActors", "List up to 200 actors of the audit log, people first")
        .parameters(&[query(
            "search",
            Text,
            "Part of the actor or of its description, in any case.",
        )])
        .expensive();

#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct ActorsResponse {
    pub actors: Vec<AuditActor>,
}

/// A person with all of their sign-ins and keys, or another actor.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct AuditActor {
    /// Value for the filter `actor`, and for an undo.
    pub actor: String,
    /// Name and email address of a person; empty for another actor.
    pub description: String,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct RecordsResponse {
    pub records: Vec<AuditRecord>,
    /// Value of `before` or `after` for the next page; absent on the last one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
    /// The filter `object`, if it was applied.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub object: Option<String>,
}
