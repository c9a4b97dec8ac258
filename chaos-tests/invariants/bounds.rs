//! Every table is bounded: by a limit, by a deadline, or by a decision of an administrator.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use hydrascale_machine::Row;
use hydrascale_proto::state::v1::RefusedClientsRow;
use hydrascale_state::{State, table_name};
use hydrascale_types::Timestamp;
use prost::Message;

use crate::Invariant::Bounded;
use crate::violation::require;
use crate::work::is_expensive;
use crate::{Step, Violation};

/// Longest time for which a policy can accept the approval of an SSH login.
const SSH_APPROVAL_LIFE: Duration = Duration::from_hours(168);
/// Number of rows whose deadlines one command can process: 1,000 deadlines, and up to five for a row.
const ROWS_WITHOUT_BACKLOG: usize = 200;
const WEBHOOKS_MAX: usize = 16;
const REFUSED_CLIENTS_MAX: usize = 32;
/// Maximum length of the queue of a webhook.
pub(crate) const QUEUED_EVENTS_MAX: usize = 20_000;

/// Size of a table.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TableSize {
    /// Number of rows.
    pub rows: usize,
    /// Size of all keys and values.
    pub bytes: usize,
}

/// Returns the sizes of the tables that have rows, by name.
pub fn table_sizes(rows: impl IntoIterator<Item = Row>) -> BTreeMap<&'static str, TableSize> {
    let mut sizes = BTreeMap::<_, TableSize>::new();
    for row in rows {
        let size = sizes.entry(table_name(&row.key).unwrap_or("unknown")).or_default();
        size.rows += 1;
        size.bytes += row.key.len() + row.value.len();
    }
    sizes
}

/// Returns the maximum number of rows of a table. A new table has none until it is listed here.
fn rows_max(state: &State, table: &str) -> usize {
    let providers = state.scim().iter().count();
    match table {
        "tailnet" | "acme" | "derp_sources" | "extra_records" | "overrides" | "pending_lock"
        | "token_keys" | "stored_provider" | "access_history" => 1,
        // 208 MiB, and each row counts at least 160 bytes.
        "access_changes" => 1_363_148,
        "reviews" => 256,
        "review_items" => 200_000,
        "log_streams" | "inventories" => 8,
        "managed_sections" => 9,
        "serial_owners" => 500_000,
        "log_cursors" => state.log_streams().count(),
        "map_streams" | "node_locks" | "node_marks" | "routers" => state.node_count(),
        "ephemeral_timers" | "service_reports" | "service_regions" => state.node_count(),
        "services" => 1000,
        // Each row has a range of 256 node IDs.
        "pending_nodes" => state.last_ids().node as usize / 256 + 1,
        // A subnet has this row only if it has two routers.
        "primaries" => state.nodes().map(|node| node.approved_routes.len()).sum::<usize>() / 2,
        "refresh_tokens" => state.users().count(),
        "disabled_locks" => 16,
        "alarms" => 64,
        "policies" => 100,
        "oauth_clients" => 512,
        "oauth_tokens" => 512 * state.oauth_clients().count(),
        "pending_logins" | "ssh_checks" => 1024,
        "lock_updates" => 1950,
        "sign_ins" => 2048,
        "ssh_approvals" => 4096,
        "dns_challenges" | "funnel_records" => 16_384,
        "refused_clients" | "policy_references" | "running_time" => 1,
        "stolen_nodes" => 10_000,
        // Stolen devices stay, and each has replaced a node.
        "reservations" => 10_000 + state.last_ids().node as usize,
        "restore" => 1,
        // 64 MiB, and each row counts at least 512 bytes.
        "journal" => 131_072,
        // They are limited in bytes, and deleted with their restore.
        "restore_parts" => state.restore_in_progress().map_or(0, |_| usize::MAX),
        // Each row belongs to an entity or to one of its creators, which `creators.rs` checks.
        "creators" => usize::MAX,
        // One row has the counters.
        "webhooks" => WEBHOOKS_MAX + 1,
        // Two more events can report gaps.
        "events" => (QUEUED_EVENTS_MAX + 2) * state.webhooks().iter().count(),
        "scim_groups" => 20_000 * providers,
        "additional_tailnets" => 100_000,
        "reserved_tailnet_names" => 1_000_000,
        "scim_users" => 100_000 * providers,
        "scim_members" => 1_000_000 * providers,
        // These have a retention, which the simulated year checks.
        "audit" | "pre_auth_keys" | "cli_logins" => usize::MAX,
        // These stay until an administrator deletes them, or record what one has done.
        "users" | "nodes" | "api_keys" | "replicas" | "origins" | "scim_logins" => usize::MAX,
        "withdrawals" => usize::MAX,
        _ => 0,
    }
}

pub(crate) fn check_tables(state: &State, rows: &[Row], found: &mut Vec<Violation>) {
    let lists = rows.iter().filter(|row| table_name(&row.key) == Some("refused_clients"));
    for list in lists.filter_map(|row| RefusedClientsRow::decode(row.value.clone()).ok()) {
        let devices: BTreeSet<_> = list.clients.iter().map(|client| &client.machine_key).collect();
        require!(
            found,
            Bounded,
            devices.len() == list.clients.len() && devices.len() <= REFUSED_CLIENTS_MAX,
            "the list of refused clients has {} entries for {} devices",
            list.clients.len(),
            devices.len()
        );
    }
    for (table, TableSize { rows, .. }) in table_sizes(rows.iter().cloned()) {
        let max = rows_max(state, table);
        require!(
            found,
            Bounded,
            rows <= max,
            "table {table} has {rows} rows, but its limit is {max}"
        );
    }
}

/// Returns true if due deadlines are left, because one command processes only a limited number.
pub(crate) fn has_backlog(state: &State, now: Timestamp) -> bool {
    state.next_deadline().is_some_and(|at| at <= now)
}

/// Checks that a command on a small state leaves no deadline that is due.
pub(crate) fn check_backlog(step: &Step<'_>, now: Timestamp, found: &mut Vec<Violation>) {
    require!(
        found,
        Bounded,
        !has_backlog(step.after, now)
            || step.before.rows().count() > ROWS_WITHOUT_BACKLOG
            || is_expensive(step.before),
        "the deadline {:?} is still due at {now}",
        step.after.next_deadline()
    );
}

/// Checks that the leader will propose a tick no later than any row must be deleted.
pub(crate) fn check_deadlines(state: &State, now: Timestamp, found: &mut Vec<Violation>) {
    let Some(settings) = state.settings().filter(|_| !has_backlog(state, now)) else {
        return;
    };
    let next = state.next_deadline();
    let mut check = |what: &str, end: Timestamp| {
        require!(
            found,
            Bounded,
            next.is_some_and(|next| next <= end),
            "{what} must be deleted at {end}, but the next deadline is {next:?}"
        );
    };
    for login in state.pending_logins() {
        check("a login", login.created_at.saturating_add(settings.login_ttl));
    }
    for login in state.ssh_checks() {
        check("an SSH login", login.created_at.saturating_add(settings.login_ttl));
    }
    for approval in state.ssh_approvals() {
        check("an SSH approval", approval.approved_at.saturating_add(SSH_APPROVAL_LIFE));
    }
    for sign_in in state.sign_ins() {
        check("a sign-in", Timestamp::from_unix_ms(sign_in.expires_at_ms));
    }
    for closed_at in state.map_streams().filter_map(|stream| stream.closed_at) {
        check("a map stream", closed_at.saturating_add(settings.stream_grace));
    }
}

#[cfg(test)]
mod tests {
    use hydrascale_proto::state::v1::ResetTime;
    use hydrascale_proto::state::v1::command::Op;
    use hydrascale_state::testing::op;

    use super::*;
    use crate::check_stored;
    use crate::testing::{Monitored, invariants};

    #[test]
    fn a_table_above_its_limit_is_reported() {
        let mut net = Monitored::new();
        let mut rows = BTreeMap::new();
        for version in 0..=100 {
            net.apply(op::set_policy(&version.to_string()));
            rows.extend(net.state.rows().map(|row| (row.key.clone(), row)));
        }
        assert_eq!(check_stored(net.state.rows().collect()), []);
        assert_eq!(invariants(check_stored(rows.into_values().collect())), [Bounded]);
    }

    #[test]
    fn a_refused_client_that_is_listed_twice_is_reported() {
        use hydrascale_proto::state::v1::{RecordRefusedClient, RefusedClient};
        let client = Some(RefusedClient { machine_key: vec![1; 32].into(), ..Default::default() });
        let net = Monitored::new().with(Op::RecordRefusedClient(RecordRefusedClient { client }));
        let twice = |row: &mut RefusedClientsRow| row.clients.extend_from_within(..);
        let state = crate::testing::edited(&net.state, "refused_clients", twice);
        assert_eq!(invariants(check_stored(state.rows().collect())), [Bounded]);
    }

    #[test]
    fn a_deadline_that_a_command_leaves_due_is_reported() {
        let mut net = Monitored::new().with(crate::testing::start_login());
        let with_login = net.state.clone();
        let reset = Op::ResetTime(ResetTime { time_ms: 1 << 42 });
        let found = net.forge(reset, |after, _| *after = with_login);
        assert!(found.contains(&Bounded), "{found:?}");
    }
}
