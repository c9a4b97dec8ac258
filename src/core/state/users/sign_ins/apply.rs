//! Sign-ins at identity providers, and the results of token refreshes.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use hydrascale_proto::footprint::Footprint;
use hydrascale_proto::state::v1::finish_sign_in::Decision;
use hydrascale_proto::state::v1::refresh_user::Answer;
use hydrascale_proto::state::v1::{
    ApproveLogin, FinishSignIn, RecordRefreshRound, RefreshDenial, RefreshRound, RefreshTokenRow,
    RefreshUser, Refusal, RefusalCode, SignInRow, StartSignIn, SyncUser,
};
use hydrascale_types::UserId;

use crate::apply::result::{OpResult, done, invalid, refuse};
use crate::apply::txn::Txn;
use crate::{SIGN_IN_LIFE, User, reason};

/// Maximum size of a sign-in, in bytes: a profile with the most and longest groups, and a token.
const SIGN_IN_BYTES_MAX: usize = 192 * 1024;
/// Maximum number of providers whose last round is stored: more than fit on a login page.
const REFRESH_ROUNDS_MAX: usize = 16;

impl Txn<'_> {
    pub(crate) fn start_sign_in(&mut self, op: &StartSignIn) -> OpResult {
        if op.details.is_empty() || prost::Message::encoded_len(op) > SIGN_IN_BYTES_MAX {
            return Err(invalid(reason::sign_in_details_invalid(SIGN_IN_BYTES_MAX)));
        }
        if self.state.sign_in(&op.id).is_some() {
            return Err(used());
        }
        if self.exceeds_share::<SignInRow>() {
            self.evict_largest_sign_in();
        }
        self.make_room_for_sign_in();
        let mut refresh_token = op.refresh_token.clone();
        let user = self.state.user_by_provider_id(&op.provider_id);
        let stored = user.and_then(|user| self.state.refresh_token(user.id));
        // Some providers revoke the old token when they issue a new one.
        if let Some(stored) = stored.filter(|_| !refresh_token.is_empty()).cloned() {
            let token = std::mem::take(&mut refresh_token);
            let mut row = RefreshTokenRow { token, ..stored };
            // The sessions of this one person were ended, so each device needs a login of its own.
            if user.is_some_and(|user| user.grace_until.is_none()) {
                row.ended_keys.clear();
            }
            self.put(row);
        }
        self.put(SignInRow {
            id: op.id.clone(),
            provider_id: op.provider_id.clone(),
            details: op.details.clone(),
            refresh_token,
            expires_at_ms: self.now().saturating_add(SIGN_IN_LIFE).unix_ms(),
        });
        Ok(done(0))
    }

    /// Deletes the largest sign-in of the account whose sign-ins use the most bytes.
    fn evict_largest_sign_in(&mut self) {
        self.work.add(2 * self.state.sign_ins.len());
        let mut bytes: BTreeMap<&str, u64> = BTreeMap::new();
        for row in self.state.sign_ins() {
            *bytes.entry(&row.provider_id).or_default() += row.heap_bytes();
        }
        let largest = self
            .state
            .sign_ins()
            .max_by_key(|row| (bytes.get(row.provider_id.as_str()), row.heap_bytes()));
        if let Some(id) = largest.map(|row| row.id.clone()) {
            self.delete::<SignInRow>(id);
        }
    }

    /// Deletes a used sign-in, or else the oldest of the account that has the most.
    fn make_room_for_sign_in(&mut self) {
        if !self.state.has_max_sign_ins() {
            return;
        }
        let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
        for row in self.state.sign_ins() {
            *counts.entry(&row.provider_id).or_default() += 1;
        }
        let first = self.state.sign_ins().min_by_key(|row| {
            let count = counts.get(row.provider_id.as_str());
            (!row.details.is_empty(), Reverse(count), row.expires_at_ms)
        });
        if let Some(id) = first.map(|row| row.id.clone()) {
            self.delete::<SignInRow>(id);
        }
    }

    pub(crate) fn finish_sign_in(&mut self, op: &FinishSignIn) -> OpResult {
        let row = self
            .state
            .sign_in(&op.id)
            .filter(|row| !row.details.is_empty())
            .cloned()
            .ok_or_else(used)?;
        // An SSH check does not replace a refused token.
        let restores = !matches!(op.decision, Some(Decision::DecideSshCheck(_)));
        let user = op.user.as_ref().map(|user| self.accept_user(&row, user, restores));
        let user_id = user.transpose()?.unwrap_or_default().0;
        self.use_sign_in(row);
        match &op.decision {
            None => Ok(done(user_id)),
            Some(Decision::ApproveLogin(op)) => {
                self.approve_login(&ApproveLogin { user_id, ..op.clone() })
            }
            Some(Decision::RejectLogin(op)) => self.reject_login(op),
            Some(Decision::DecideSshCheck(op)) => self.decide_ssh_check(op),
        }
    }

    fn accept_user(
        &mut self,
        row: &SignInRow,
        user: &SyncUser,
        restores: bool,
    ) -> Result<UserId, Refusal> {
        if user.provider_id != row.provider_id {
            return Err(invalid(reason::sign_in_of_other_account()));
        }
        let id = UserId(self.sync_user(user)?.id);
        if restores {
            self.restore_user(id)?;
        }
        self.check_not_suspended(Some(id))?;
        let stored = self.state.refresh_token(id).map(|stored| &stored.token);
        let new = Some(&row.refresh_token).filter(|token| !token.is_empty());
        if let Some(token) = new.or(stored).cloned() {
            self.put(RefreshTokenRow {
                user_id: id.0,
                token,
                sign_in_id: row.id.clone(),
                ended_keys: Vec::new(),
            });
        }
        Ok(id)
    }

    /// An answer about the token counts while that token is stored, and an answer about the account
    /// until the next confirmed sign-in.
    pub(crate) fn refresh_user(&mut self, op: &RefreshUser) -> OpResult {
        let outdated = || refuse(RefusalCode::Precondition, reason::token_refresh_outdated());
        let read = op.read.as_ref().ok_or_else(outdated)?;
        let id = UserId(read.user_id);
        let stored = self.state.refresh_token(id).cloned().ok_or_else(outdated)?;
        let is_same_token = stored.token == read.token;
        let is_same_login = stored.sign_in_id == read.sign_in_id;
        match &op.answer {
            Some(Answer::RotatedToken(token)) if is_same_token => {
                let token = token.clone();
                self.put(RefreshTokenRow { token, ..stored });
                Ok(done(id.0))
            }
            Some(Answer::Profile(user)) if is_same_login => {
                self.sync_user(user)?;
                self.restore_user(id)
            }
            Some(Answer::GraceMs(ms)) if is_same_token => {
                self.start_grace(id, Duration::from_millis(*ms))
            }
            Some(Answer::Denial(denial)) => {
                let denial = RefreshDenial::try_from(*denial).unwrap_or_default();
                let is_current = match denial {
                    RefreshDenial::Token => is_same_token,
                    RefreshDenial::Account | RefreshDenial::Disabled | RefreshDenial::Unchecked => {
                        is_same_login
                    }
                    RefreshDenial::Unspecified => false,
                };
                if !is_current {
                    return Err(outdated());
                }
                let user = User { grace_until: None, ..self.existing_user(id)? };
                self.deny_user(user, denial)
            }
            _ => Err(outdated()),
        }
    }

    pub(crate) fn record_refresh_round(&mut self, op: &RecordRefreshRound) -> OpResult {
        crate::names::check_text(&op.provider)?;
        let provider = op.provider.clone();
        let at_ms = self.now().unix_ms();
        self.with_tailnet(|tailnet| {
            let rounds = &mut tailnet.refresh_rounds;
            rounds.retain(|round| round.provider != provider);
            rounds.push(RefreshRound { provider, at_ms });
            rounds.drain(..rounds.len().saturating_sub(REFRESH_ROUNDS_MAX));
        })?;
        Ok(done(0))
    }

    /// Cancels the open sign-ins of a user, whose confirmation would undo a refusal of the
    /// provider.
    pub(crate) fn cancel_sign_ins(&mut self, user: &User) {
        self.work.add(self.state.sign_ins.len());
        let own = self.state.sign_ins().filter(|row| row.provider_id == user.provider_id);
        for row in own.cloned().collect::<Vec<_>>() {
            self.use_sign_in(row);
        }
    }

    /// The row stays until it expires, so that its callback cannot be repeated.
    fn use_sign_in(&mut self, row: SignInRow) {
        self.put(SignInRow { details: Bytes::new(), refresh_token: Bytes::new(), ..row });
    }

    pub(crate) fn delete_refresh_token(&mut self, user: UserId) {
        if self.state.refresh_tokens.contains_key(&user) {
            self.delete::<RefreshTokenRow>(user);
        }
    }
}

fn used() -> Refusal {
    refuse(RefusalCode::LoginNotFound, reason::sign_in_not_found())
}

#[cfg(test)]
mod tests {
    use hydrascale_types::Timestamp;

    use super::*;
    use crate::State;
    use crate::users::sign_ins::SIGN_INS_MAX;

    #[test]
    fn an_account_with_many_sign_ins_replaces_only_its_own() {
        let mut txn = Txn::outside_log(State::default(), Timestamp::default());
        for number in 0..SIGN_INS_MAX + 3 {
            let op = StartSignIn {
                id: number.to_string(),
                provider_id: number.min(1).to_string(),
                details: "details".into(),
                ..StartSignIn::default()
            };
            txn.start_sign_in(&op).unwrap();
        }
        assert_eq!(txn.state.sign_ins.len(), SIGN_INS_MAX);
        assert!(txn.state.sign_in("0").is_some());
    }
}
