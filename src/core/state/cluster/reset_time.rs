//! Sets the replicated time, after the clocks made a leap or were ahead.
//!
//! Setting it forward only makes deadlines due. Setting it back makes keys valid again that expired
//! by the wrong time, but none that a command ended. What was issued at a time that now lies in the
//! future must not last longer for that: keys keep their lifetime, and short-lived logins end.

use std::time::Duration;

use hydrascale_proto::state::v1::{CliLoginRow, OauthTokenRow, ResetTime, SignInRow};
use hydrascale_types::Timestamp;

use crate::apply::result::{OpResult, done};
use crate::apply::txn::Txn;
use crate::dns::challenges::apply::CHALLENGE_LIFE;
use crate::{
    ApiKey, CLI_LOGIN_LIFETIME, MapStream, Node, OAUTH_TOKEN_LIFETIME, PendingLogin, PreAuthKey,
    Processes, Replica, SIGN_IN_LIFE, SshApproval, SshCheck, State,
};

/// Kind of a key that can expire.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyKind {
    /// Key of a node.
    Node,
    /// Pre-auth key.
    PreAuth,
    /// API key.
    Api,
}

/// Key that becomes expired or valid if the time is set.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExpiryChange {
    /// Kind of the key.
    pub kind: KeyKind,
    /// ID of the node or the key.
    pub id: u64,
    /// Name of the node, or prefix of the key.
    pub name: String,
    /// Expiry afterwards.
    pub expires_at: Option<Timestamp>,
    /// True if it is expired afterwards.
    pub is_expired: bool,
}

impl State {
    /// Returns the keys that become expired or valid if the time is set from `now` to `to`.
    pub fn expiry_changes(&self, now: Timestamp, to: Timestamp) -> Vec<ExpiryChange> {
        let mut txn = Txn::outside_log(self.clone(), now);
        let time_ms = to.unix_ms();
        if txn.reset_time(&ResetTime { time_ms }).is_err() {
            return Vec::new();
        }
        // A reset neither adds nor deletes these keys, so both lists have the same order.
        let pairs = self.expiries(now).zip(txn.state.expiries(to));
        let changed = pairs.filter(|(before, after)| before.is_expired != after.is_expired);
        changed.map(|(_, after)| after).collect()
    }

    /// Returns the keys of all nodes, the usable pre-auth keys, and the API keys.
    fn expiries(&self, now: Timestamp) -> impl Iterator<Item = ExpiryChange> {
        let key = |kind, id, name: &str, expires_at, is_expired| ExpiryChange {
            kind,
            id,
            name: name.to_owned(),
            expires_at,
            is_expired,
        };
        let nodes = self.nodes.values().map(move |node| {
            let name = &node.given_name;
            key(KeyKind::Node, node.id.0, name, node.expires_at, node.is_expired(now))
        });
        let pre_auth = self
            .pre_auth_keys
            .values()
            .filter(|auth_key| !auth_key.revoked && (auth_key.reusable || !auth_key.used))
            .map(move |auth_key| {
                key(
                    KeyKind::PreAuth,
                    auth_key.id,
                    &auth_key.prefix,
                    auth_key.expires_at,
                    auth_key.is_expired(now),
                )
            });
        let api = self.api_keys.values().map(move |api_key| {
            key(
                KeyKind::Api,
                api_key.id,
                &api_key.prefix,
                api_key.expires_at,
                api_key.is_expired(now),
            )
        });
        nodes.chain(pre_auth).chain(api)
    }
}

/// Step of the time to an earlier one.
#[derive(Clone, Copy)]
struct StepBack {
    from: Timestamp,
    to: Timestamp,
}

impl StepBack {
    /// Returns the time of a past event, which must not lie in the future.
    fn past(self, at: Timestamp) -> Timestamp {
        at.min(self.to)
    }

    /// Returns the creation time and the expiry of a key. A key that was created in the future
    /// moves back by the step, so that it keeps its lifetime.
    fn key(
        self,
        created_at: Timestamp,
        expires_at: Option<Timestamp>,
        is_ended: bool,
    ) -> (Timestamp, Option<Timestamp>) {
        let step = match created_at > self.to {
            true => self.from.saturating_since(self.to),
            false => Duration::ZERO,
        };
        let expiry = |at: Timestamp| match at > created_at {
            _ if is_ended => self.past(at),
            true => at.saturating_sub(step),
            // Expired from the start.
            false => self.past(at),
        };
        (created_at.saturating_sub(step), expires_at.map(expiry))
    }

    /// Returns true if something with this lifetime and expiry was issued in the future.
    fn is_issued_later(self, expires_at_ms: i64, lifetime: Duration) -> bool {
        expires_at_ms > self.to.saturating_add(lifetime).unix_ms()
    }
}

impl Txn<'_> {
    pub(crate) fn reset_time(&mut self, op: &ResetTime) -> OpResult {
        // Readers take the start of 1970 for the earliest time.
        let (from, to) = (self.now(), Timestamp::from_unix_ms(op.time_ms.max(0)));
        self.set_time = Some(to);
        if to < from {
            let step = StepBack { from, to };
            self.with_tailnet(|tailnet| {
                tailnet.announced_until = step.past(tailnet.announced_until)
            })?;
            self.move_nodes_back(step);
            self.move_keys_back(step);
            self.move_presence_back(step);
            self.forget_observation_after(to)?;
            self.truncate_running_time(to);
            self.move_grace_back(from.saturating_since(to));
            self.move_access_back(from.saturating_since(to));
            self.move_end_dates_back(to);
            self.move_inventories_back(to);
            self.move_webhooks_back(to);
            self.move_history_back(to);
            self.rewind_failback_delays(to);
            self.expire_logins_from_the_future(step);
            self.state.refresh_all_deadlines();
        }
        Ok(done(0))
    }

    fn move_nodes_back(&mut self, step: StepBack) {
        let life = self.state.node_expiry();
        for node in self.state.nodes.clone().values() {
            let (created_at, expires_at) =
                step.key(node.created_at, node.expires_at, node.expired_on_request);
            // The time of a later login is not stored; its expiry is one lifetime after it.
            let limit = |at: Timestamp| match life {
                Some(life) if at <= step.from.saturating_add(life) => {
                    at.min(step.to.saturating_add(life))
                }
                Some(_) | None => at,
            };
            let moved = Node {
                created_at,
                expires_at: expires_at.map(limit),
                last_seen: node.last_seen.map(|at| step.past(at)),
                ..(**node).clone()
            };
            if node.is_expired(step.from) != moved.is_expired(step.to) {
                self.announce_key_expiry(node.id);
            }
            self.put_node(moved);
        }
    }

    fn move_keys_back(&mut self, step: StepBack) {
        for key in self.state.pre_auth_keys.clone().values() {
            let (created_at, expires_at) =
                step.key(key.created_at, key.expires_at, key.expired_on_request);
            self.put(PreAuthKey {
                created_at,
                expires_at,
                ended_at: key.ended_at.map(|at| step.past(at)),
                revoked_at: key.revoked_at.map(|at| step.past(at)),
                ..(**key).clone()
            });
        }
        for key in self.state.api_keys.clone().values() {
            let (created_at, expires_at) =
                step.key(key.created_at, key.expires_at, key.expired_on_request);
            self.put(ApiKey {
                created_at,
                expires_at,
                last_used_at: key.last_used_at.map(|at| step.past(at)),
                ..(**key).clone()
            });
        }
        if let Some(mut keys) = self.state.token_keys().cloned() {
            keys.retired_at_ms = keys.retired_at_ms.min(step.to.unix_ms());
            self.put(keys);
        }
    }

    /// Lets the grace periods of ended map streams and dead replicas run from the new time.
    fn move_presence_back(&mut self, step: StepBack) {
        let own = self.state.is_first().then(|| self.state.replicas.clone());
        for replica in own.unwrap_or_default().values() {
            let ended = replica.ended.iter();
            self.put_replica(Replica {
                down_since: replica.down_since.map(|at| step.past(at)),
                removed_at: replica.removed_at.map(|at| step.past(at)),
                ended: ended.map(|(start, at)| (*start, step.past(*at))).collect(),
                ..(**replica).clone()
            });
        }
        for stream in self.state.map_streams.clone().values() {
            self.put(MapStream {
                opened_at: step.past(stream.opened_at),
                closed_at: stream.closed_at.map(|at| step.past(at)),
                // Clients that still take turns are found again.
                processes: Processes::default(),
                ..*stream
            });
        }
    }

    fn expire_logins_from_the_future(&mut self, step: StepBack) {
        let state = self.state.clone();
        for login in state.pending_logins.values() {
            if login.created_at > step.to {
                self.delete::<PendingLogin>(login.auth_id.clone());
            }
        }
        for check in state.ssh_checks().filter(|check| check.created_at > step.to) {
            self.delete::<SshCheck>(check.auth_id.clone());
        }
        for approval in state.ssh_approvals.values() {
            if approval.approved_at > step.to {
                self.delete::<SshApproval>(approval.login.clone());
            }
        }
        for sign_in in state.sign_ins.values() {
            if step.is_issued_later(sign_in.expires_at_ms, SIGN_IN_LIFE) {
                self.delete::<SignInRow>(sign_in.id.clone());
            }
        }
        for login in state.cli_logins.values() {
            if step.is_issued_later(login.expires_at_ms, CLI_LOGIN_LIFETIME) {
                self.delete::<CliLoginRow>(login.id.clone());
            }
        }
        for token in state.oauth_tokens() {
            if step.is_issued_later(token.expires_at_ms, OAUTH_TOKEN_LIFETIME) {
                self.delete::<OauthTokenRow>(token.prefix.clone());
            }
        }
        for (id, row) in &state.dns_challenges {
            let mut challenges = row.challenges.clone();
            for challenge in &mut challenges {
                if step.is_issued_later(challenge.expires_at_ms, CHALLENGE_LIFE) {
                    // Not deleted here: the publisher must also remove its DNS record.
                    challenge.expires_at_ms = step.to.unix_ms();
                }
            }
            self.put_dns_challenges(*id, challenges);
        }
    }
}

#[cfg(test)]
mod tests;
