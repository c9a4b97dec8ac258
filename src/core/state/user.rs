//! A user and its stored form.

use std::collections::BTreeSet;

use hydrascale_proto::state::v1::{AccessRequest, RefreshDenial, SuspendedBy, UserRole};
use hydrascale_types::{Timestamp, UserId};

/// Person or service account that owns nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct User {
    /// Unique ID, never reused.
    pub id: UserId,
    /// Name, unique among local users.
    pub name: String,
    /// Name shown in user interfaces; may be empty.
    pub display_name: String,
    /// E-mail address; may be empty.
    pub email: String,
    /// URL of the profile picture; may be empty.
    pub picture_url: String,
    /// `""` for local users, `"oidc"` for users of an identity provider.
    pub provider: String,
    /// `<issuer>/<subject>` at the identity provider; empty for local users.
    pub provider_id: String,
    /// Time at which the user was created.
    pub created_at: Timestamp,
    /// Role, matched by `autogroup:admin` and similar groups of the policy.
    pub role: UserRole,
    /// Groups at the identity provider, each as `NAME@PROVIDER`.
    pub groups: BTreeSet<String>,
    /// Sources that have suspended the user.
    pub suspended_by: BTreeSet<SuspendedBy>,
    /// Cause of the suspension by the provider.
    pub denial: RefreshDenial,
    /// End of the grace period that the user got. It stays while the user is suspended by that end.
    pub grace_until: Option<Timestamp>,
    /// True from the import of a provider's user until the first login: `provider_id` is headscale's.
    pub imported: bool,
    /// Requests for access, and the access that they give, the oldest first.
    pub access: Vec<AccessRequest>,
    /// Name that the provider has sent, if the user could not get it.
    pub claimed_name: String,
    /// Trusted e-mail address that the provider has sent, if the user could not get it.
    pub claimed_email: String,
    /// Issuer whose first account with the user's e-mail address gets this user; may be empty.
    pub awaited_issuer: String,
    /// True if an administrator has joined the user to its account.
    pub is_linked: bool,
}
