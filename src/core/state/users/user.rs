//! A user and its stored form.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use hydrascale_machine::Row;
use hydrascale_proto::state::v1::{self, AccessRequest, RefreshDenial, SuspendedBy, UserRole};
use hydrascale_types::{Timestamp, UserId};

use crate::State;
use crate::deadline::Deadline;
use crate::tables::codec::encode;
use crate::tables::load_error::RowError;
use crate::tables::{Codec, Record, Storage, row_bytes};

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
    /// True if the user was linked to an account that was not known to have its e-mail address.
    pub has_unverified_link: bool,
    /// Address that policies match only in this spelling, because another user had it in another case.
    pub exact_email: String,
    /// Verified e-mail addresses that the person has had, the oldest first. They give no rights.
    pub former_emails: Vec<String>,
    /// Provider IDs that the person has had, the oldest first. They give no rights.
    pub former_accounts: Vec<String>,
    /// Set if the user is a guest. A user never becomes or ceases to be one.
    pub guest: Option<v1::Guest>,
    /// Time at which the user is suspended, or was.
    pub end_date: Option<v1::EndDate>,
}

impl Codec for User {
    type Message = v1::UserRow;

    fn to_bytes(&self) -> Bytes {
        encode(&v1::UserRow {
            id: self.id.0,
            name: self.name.clone(),
            display_name: self.display_name.clone(),
            email: self.email.clone(),
            picture_url: self.picture_url.clone(),
            provider: self.provider.clone(),
            provider_id: self.provider_id.clone(),
            created_at_ms: self.created_at.unix_ms(),
            role: self.role.into(),
            imported: self.imported,
            access: self.access.clone(),
            claimed_name: self.claimed_name.clone(),
            claimed_email: self.claimed_email.clone(),
            awaited_issuer: self.awaited_issuer.clone(),
            is_linked: self.is_linked,
            has_unverified_link: self.has_unverified_link,
            exact_email: self.exact_email.clone(),
            former_emails: self.former_emails.clone(),
            former_accounts: self.former_accounts.clone(),
            guest: self.guest.clone(),
            end_date: self.end_date,
            denial: self.denial.into(),
            grace_until_ms: self.grace_until.map(|at| at.unix_ms()),
            groups: self.groups.iter().cloned().collect(),
            suspended_by: self.suspended_by.iter().map(|by| (*by).into()).collect(),
        })
    }

    fn from_message(row: v1::UserRow) -> Result<Self, RowError> {
        let role = UserRole::try_from(row.role).map_err(|_| RowError::Field("role"))?;
        let sources = row.suspended_by.into_iter().map(SuspendedBy::try_from);
        let suspended_by: Result<_, _> = sources.collect();
        Ok(Self {
            role,
            suspended_by: suspended_by.map_err(|_| RowError::Field("suspended_by"))?,
            imported: row.imported,
            access: row.access,
            claimed_name: row.claimed_name,
            claimed_email: row.claimed_email,
            awaited_issuer: row.awaited_issuer,
            is_linked: row.is_linked,
            has_unverified_link: row.has_unverified_link,
            exact_email: row.exact_email,
            former_emails: row.former_emails,
            former_accounts: row.former_accounts,
            guest: row.guest,
            end_date: row.end_date,
            denial: RefreshDenial::try_from(row.denial).map_err(|_| RowError::Field("denial"))?,
            grace_until: row.grace_until_ms.map(Timestamp::from_unix_ms),
            groups: row.groups.into_iter().collect(),
            id: UserId(row.id),
            name: row.name,
            display_name: row.display_name,
            email: row.email,
            picture_url: row.picture_url,
            provider: row.provider,
            provider_id: row.provider_id,
            created_at: Timestamp::from_unix_ms(row.created_at_ms),
        })
    }
}

impl Storage for User {
    fn set(state: &mut State, id: UserId, row: Option<Self>) -> u64 {
        let old = row_bytes::<Self>(state.user(id).map(Arc::as_ref));
        let deadlines = &mut state.index.deadlines;
        deadlines.set(Deadline::Grace(id), row.as_ref().and_then(Self::must_log_in_by));
        deadlines.set(Deadline::Access(id), row.as_ref().and_then(Self::next_request_change));
        deadlines.set(Deadline::EndDate(id), row.as_ref().and_then(Self::end_deadline));
        state.users.set(id, row.map(Arc::new));
        old
    }

    fn rows(state: &State) -> impl Iterator<Item = Row> {
        state.users().map(|user| user.to_row())
    }
}

impl State {
    /// Fails if a stored row refers to a user that does not exist.
    pub(crate) fn require_user(&self, id: UserId) -> Result<(), RowError> {
        self.user(id).map(|_| ()).ok_or(RowError::Missing("user_id"))
    }
}
