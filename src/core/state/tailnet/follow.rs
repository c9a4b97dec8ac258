//! Effect of the cluster's commands on an additional tailnet.

use std::sync::Arc;

use hydrascale_proto::state::v1::{self, Refusal, ReserveNames, ResetTime, TailnetEntry};
use hydrascale_types::Timestamp;

use crate::apply::Applied;
use crate::apply::result::{OpResult, done};
use crate::apply::txn::{ApplyContext, Txn};
use crate::tables::convert::settings_from_proto;
use crate::{Settings, State, Tailnet};

/// A time in November 2023, before the first release.
const BEFORE_ALL_TAILNETS: Timestamp = Timestamp::from_unix_ms(1_700_000_000_000);

impl State {
    /// Brings an additional tailnet in line with the rows of the cluster in `first`, and with the
    /// time that the cluster's command has set. The first call creates the tailnet's rows.
    /// `followers` is the number of tailnets that share the work limit of the log entry.
    pub fn follow(
        &mut self,
        ctx: &ApplyContext,
        first: &Self,
        entry: &Arc<TailnetEntry>,
        set_time: Option<Timestamp>,
        followers: usize,
    ) -> Applied {
        let mut txn = Txn::new(self.clone(), ctx);
        txn.work.restart(followers);
        txn.state.point_to(first, entry);
        txn.change.settings |= self.has_other_limits_than(entry);
        if self.entry() != Some(entry) {
            txn.change.tailnets.insert(self.id());
        }
        let result = txn.run_step("", |txn, _| {
            let result = txn.follow(self, first, set_time);
            if followers > 1 {
                // Even one deadline can cost far more than the share, so ticks process them.
                txn.work.spend_all();
            }
            result
        });
        txn.announce_resplit_routers(self);
        txn.start_history_of_new_tailnet(self);
        txn.commit(self, result)
    }
}

impl Txn<'_> {
    fn follow(&mut self, before: &State, first: &State, set_time: Option<Timestamp>) -> OpResult {
        if let Some(entry) = self.state.entry().filter(|_| self.state.tailnet.is_none()) {
            self.init_additional_tailnet(&Arc::clone(entry), first)?;
        }
        if before.is_closed() != self.state.is_closed() {
            // Each node gets the authorization that follows from the entry.
            self.follow_suspension(self.state.nodes.keys().copied().collect());
        }
        for replica in before.replicas() {
            self.forgive_routers_near(replica);
        }
        if let Some((old, new)) = before.entry().zip(self.state.entry())
            && old.providers.iter().any(|provider| !new.providers.contains(provider))
        {
            // The new rules decide who can sign in again, and with which role.
            self.delete_api_keys(|key| key.is_session && key.user_id.is_some());
        }
        self.audit_sign_in_rules(before)?;
        if let Some(time) = set_time {
            self.reset_time(&ResetTime { time_ms: time.unix_ms() })?;
        }
        Ok(done(0))
    }

    fn init_additional_tailnet(&mut self, entry: &TailnetEntry, first: &State) -> OpResult {
        let id = self.state.id();
        let of_first = first.secret_pepper().copied().unwrap_or_default();
        let material = [&of_first[..], &id.0.to_be_bytes()].concat();
        // Stored hashes depend on the exact text of this context.
        let pepper = blake3::derive_key("hydrascale pepper of a further tailnet", &material);
        let tailnet = Tailnet::new(id, settings_of(entry)?, pepper);
        self.put_tailnet(tailnet);
        if entry.is_recreated && self.keeps_history() {
            // The age of the removed tailnet is unknown, and restores may have raised its IDs.
            self.skip_audit_ids(self.now().saturating_since(BEFORE_ALL_TAILNETS));
        }
        self.reserve_names(&ReserveNames {
            base_domain: entry.base_domain.clone(),
            ..ReserveNames::default()
        })
    }
}

/// Returns the settings of an additional tailnet: its prefixes, and the defaults of a configuration
/// file.
pub(crate) fn settings_of(entry: &TailnetEntry) -> Result<Settings, Refusal> {
    Ok(settings_from_proto(&v1::Settings {
        ipv4_prefix: entry.ipv4_prefix.clone(),
        ipv6_prefix: entry.ipv6_prefix.clone(),
        ..v1::Settings::from(&Settings::default())
    })?)
}
