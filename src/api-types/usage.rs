//! All credentials in one list, and the last use of credentials and of accounts.

use hydrascale_state::rights::Area::{Audit, Users};
use hydrascale_types::Timestamp;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::Method::Get;
use crate::Permission::Read;
use crate::id::id_as_text;
use crate::schema::Time;
use crate::{Endpoint, NoBody};

pub const LIST_CREDENTIALS: Endpoint<NoBody, CredentialList> =
    Endpoint::v1(Get, "/credential", Read(Audit), "credential.list")
        .openapi("listCredentials", "List the valid credentials of all kinds that you may read")
        .expensive();

pub const LIST_USER_ACTIVITY: Endpoint<NoBody, ActivityList> =
    Endpoint::v1(Get, "/user-activity", Read(Users), "user.list_activity")
        .openapi("listUserActivity", "List when each user was last active")
        .expensive();

#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct CredentialList {
    pub credentials: Vec<CredentialJson>,
    /// Scopes that the caller lacks for the kinds that are left out.
    pub missing_scopes: Vec<String>,
    /// Cluster time.
    #[schema(value_type = Time)]
    pub time: Timestamp,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[schema(as = Credential)]
pub struct CredentialJson {
    /// Value for the routes under `/credential` and `/lineage`, such as `auth-key:7`.
    pub id: String,
    /// `API key`, `session`, `sign-in link`, `pre-auth key`, `OAuth client`, `federated identity`,
    /// `webhook` or `join token`.
    pub kind: String,
    pub description: String,
    /// User for whom it acts or who holds it, or else the caller who created it; empty if unknown.
    pub owner: String,
    /// What it can do now, in words.
    pub rights: String,
    pub usage: Usage,
    #[schema(value_type = Option<Time>)]
    pub expiration: Option<Timestamp>,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct ActivityList {
    pub users: Vec<UserActivity>,
    /// Cluster time.
    #[schema(value_type = Time)]
    pub time: Timestamp,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct UserActivity {
    #[serde(with = "id_as_text")]
    #[schema(value_type = String)]
    pub id: u64,
    /// Connections of the user's nodes, sign-ins, and uses of the user's API keys.
    pub usage: Usage,
}

/// What is known about the use of a credential or an account.
#[derive(Clone, Copy, Debug, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct Usage {
    /// Null if it is not recorded.
    #[schema(value_type = Option<Time>)]
    pub created_at: Option<Timestamp>,
    /// Newest recorded use.
    #[schema(value_type = Option<Time>)]
    pub last_used: Option<Timestamp>,
    /// Time before which uses may be missing from the records; null if none are missing.
    #[schema(value_type = Option<Time>)]
    pub unknown_before: Option<Timestamp>,
}

impl Usage {
    /// Returns true if it existed at `start` and was not used since; `None` if that is unknown.
    pub fn is_idle_since(&self, start: Timestamp) -> Option<bool> {
        if self.last_used.max(self.created_at) >= Some(start) {
            return Some(false);
        }
        (self.created_at.is_some() && self.unknown_before <= Some(start)).then_some(true)
    }
}
