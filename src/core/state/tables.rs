//! The state and its tables. Each table is declared once, here. The declaration provides the field
//! of [`State`], the stored rows, their loading, and `put` and `delete` for commands.
//! [`declare`] describes the syntax.
//!
//! Tags, keys and messages are the storage format: add new ones, but never change existing ones.

pub(crate) mod codec;
mod container;
pub(crate) mod convert;
mod declare;
pub(crate) mod difference;
pub(crate) mod index;
pub(crate) mod key;
pub(crate) mod load;
pub(crate) mod load_error;
mod purge;
pub(crate) mod query;
mod record;

use std::sync::Arc;

use hydrascale_machine::Row;
use hydrascale_proto::state::v1;
use hydrascale_types::{NodeId, ReplicaId, TailnetId, UserId};
use ipnet::IpNet;

pub(crate) use self::codec::Codec;
use self::container::{Container, InlineMap, Map, Optional, Single};
use self::declare::{first, mark, storage, tables};
use self::index::Index;
use self::load_error::RowError;
use self::record::Rules;
pub(crate) use self::record::{Direct, Loadable, Record, Storage, row_bytes};
use crate::access_history::ChangeKey;
use crate::cluster::derp_sources::DerpSources;
use crate::cluster::rows::ClusterRows;
use crate::credentials::creators::Creators;
use crate::dns::funnel_records::FunnelRecords;
use crate::lock::state::{LockUpdate, NodeLock};
use crate::names::reservations::Registry;
use crate::routes::routers::Primary;
use crate::services::ServiceRegion;
use crate::settings::Resolved;
use crate::stored::StoredBytes;
use crate::undo::{self, Journal};
use crate::{
    AccessHistory, AdditionalTailnets, ApiKey, AuditLog, Change, Directories, Entity, ExtraRecords,
    Lock, MapStream, Node, PendingLogin, PolicyVersion, PreAuthKey, Replica, Reviews, Service,
    Services, SshApproval, SshCheck, SshLogin, Tailnet, User, Users, Webhooks,
};

tables! {
    /// State of the tailnet at one log position. Cloning is cheap: the maps are persistent, and
    /// clones share their rows.
    pub struct State {
        // Each table that is declared with `in` adds a field to these.
        users: Users,
        scim: Directories,
        audit: AuditLog,
        access_history: AccessHistory,
        reviews: Reviews,
        journal: Journal,
        webhooks: Webhooks,
        services: Services,
        lock: Lock,
        creators: Creators,
        registry: Registry,
        additional_tailnets: AdditionalTailnets,
        /// `None` in the first tailnet.
        cluster_rows: Option<Arc<ClusterRows>>,
        /// Values in effect; `None` before the tailnet exists.
        settings: Option<Arc<Resolved>>,
        index: Index,
        stored: StoredBytes,
    }

    // Rows are loaded in tag order, so a table comes after the tables to which it refers.
    0x01 tailnet: Tailnet, in Optional, marks by(mark_tailnet), index index_tailnet, writes Rules;
    0x08 running_time: v1::RunningTimeRow, in Optional, marks nothing, index index_running_time;
    0x10 users: User, key UserId = |row| row.id, marks key_in(users), writes Rules;
    0x20 replicas: Replica, key ReplicaId = |row| row.id, in Map, marks key_in(replicas),
        index index_replica, check validate_replica, writes Rules, stored_if is_first;
    0x30 nodes: Node, key NodeId = |row| row.id, in Map,
        marks by(mark_node), index index_node, check validate_node, writes Rules;
    0x40 pre_auth_keys: PreAuthKey, key u64 = |row| row.id, in Map,
        marks flag(keys), index index_pre_auth_key, check validate_pre_auth_key, entity AuthKey;
    0x50 api_keys: ApiKey, key u64 = |row| row.id, in Map,
        marks flag(keys), index index_api_key, check validate_api_key, entity ApiKey;
    0x60 pending_logins: PendingLogin, key String = |row| row.auth_id.clone(), in Map,
        marks key_in(pending_logins), index index_pending_login;
    0x70 map_streams: MapStream, key NodeId = |row| row.node_id, in InlineMap,
        marks by(mark_map_stream), index index_map_stream, check validate_map_stream;
    0x71 ephemeral_timers: v1::EphemeralTimerRow, key NodeId = |row| NodeId(row.node_id),
        in InlineMap, marks nothing, index index_ephemeral_timer, check validate_ephemeral_timer;
    0x80 policies: PolicyVersion, key u64 = |row| row.version, in Map, marks flag_on_put(policy);
    0x90 ssh_checks: SshCheck, key String = |row| row.auth_id.clone(), in Map,
        marks key_in(ssh_checks), index index_ssh_check;
    0xa0 ssh_approvals: SshApproval, key SshLogin = |row| row.login.clone(), in InlineMap,
        marks flag(ssh_approvals), index index_ssh_approval, check validate_ssh_approval;
    0xb0 extra_records: ExtraRecords, in Optional,
        marks flag(extra_records), index index_references;
    0xb2 reserved_tailnet_names: v1::ReservedTailnetNameRow, key String = |row| row.name.clone(),
        in Map, marks nothing;
    0xb3 additional_tailnets: v1::TailnetEntry, key TailnetId = |row| TailnetId(row.id),
        at additional_tailnets.rows, marks key_in(tailnets), index index_tailnet_entry;
    0xb4 alarms: v1::AlarmRow, key String = |row| row.subject.clone(), in Map, marks flag(alarms);
    0xb5 overrides: v1::OverridesRow, in Single, marks by(mark_overrides), index index_overrides;
    0xb6 refused_clients: v1::RefusedClientsRow, in Single, marks nothing;
    0xb7 funnel_records: FunnelRecords, key String = |row| row.name.clone(), in Map, marks nothing;
    0xb8 policy_references: v1::PolicyReferencesRow,
        at registry.policy, marks nothing, index index_policy_references;
    0xb9 reservations: v1::ReservationRow, key String = |row| row.name.clone(),
        at registry.reservations, marks by(mark_reservation);
    0xba creators: v1::CreatorRow, key String = |row| row.entity.clone(),
        at creators.rows, marks nothing, index index_creator;
    0xbb managed_sections: v1::ManagedSectionRow, key u64 = |row| row.section() as u64, in Map,
        marks nothing;
    0xbc serial_owners: v1::SerialOwnerRow, key String = |row| row.number.clone(), in InlineMap,
        marks nothing;
    0xc0 lock_updates: LockUpdate, key u64 = |row| row.position, marks flag(lock);
    0xc1 pending_lock: v1::PendingLockRow, marks flag(lock);
    0xc2 node_locks: NodeLock, key NodeId = |row| row.node_id,
        at lock.nodes, marks flag_on_put(lock), check validate_node_lock;
    0xc3 disabled_locks: v1::DisabledLockRow, key u64 = |row| row.number,
        at lock.disabled, marks flag(lock);
    0xc8 dns_challenges: v1::DnsChallengesRow, key NodeId = |row| NodeId(row.node_id), in Map,
        marks flag(dns_challenges);
    0xd0 routers: v1::RouterRow, key NodeId = |row| NodeId(row.node_id), in InlineMap,
        marks nothing, index index_router, check validate_router;
    0xd1 primaries: Primary, key IpNet = |row| row.prefix, in InlineMap,
        marks nothing, check validate_primary;
    0xd2 services: Service, key String = |row| row.name.clone(),
        at services.rows, marks flag(services), index index_service, check validate_service;
    0xd3 service_reports: v1::ReportServices, key NodeId = |row| NodeId(row.node_id),
        at services.reports, marks flag(services), index count_report_for_owner,
        check validate_service_report;
    0xd4 service_regions: ServiceRegion, key NodeId = |row| row.node_id,
        at services.regions, marks nothing, check validate_service_region;
    0xd5 withdrawals: v1::WithdrawalsRow, key String = |row| row.owner.clone(), in Map,
        marks nothing;
    0xd8 token_keys: v1::TokenKeysRow, in Optional, marks flag(keys);
    0xe0 derp_sources: DerpSources, in Single, marks flag(derp_sources), stored_if is_first;
    0xe1 access_history: v1::AccessHistoryRow, at access_history.extent, marks nothing;
    0xe2 access_changes: v1::AccessChangeRow, key ChangeKey = |row| ChangeKey::of(row),
        at access_history.changes, marks nothing, index index_access_change;
    0xe3 reviews: v1::ReviewRow, key u64 = |row| row.id, at reviews.rows, marks nothing;
    0xe4 review_items: v1::ReviewItemRow, key (u64, u64) = |row| (row.review_id, row.number),
        at reviews.items, marks nothing, check validate_review_item;
    0xe5 log_streams: v1::LogStreamRow, key String = |row| row.name.clone(), in Map,
        marks nothing, entity Stream;
    0xe6 log_cursors: v1::LogCursorRow, key String = |row| row.name.clone(), in InlineMap,
        marks nothing;
    0xe7 inventories: v1::InventoryRow, key String = |row| row.name.clone(), in Map,
        marks flag(inventories), index index_inventory, entity Inventory;
    0xe8 sign_ins: v1::SignInRow, key String = |row| row.id.clone(), in Map,
        marks nothing, index index_sign_in;
    0xe9 refresh_tokens: v1::RefreshTokenRow, key UserId = |row| UserId(row.user_id), in InlineMap,
        marks nothing, check validate_refresh_token;
    0xea stored_provider: v1::StoredProviderRow, in Optional, marks flag(keys);
    0xec scim_users: v1::ScimUserRow, key (String, u64) = |row| (row.provider.clone(), row.id),
        marks flag(scim);
    0xed scim_groups: v1::ScimGroupRow, key (String, u64) = |row| (row.provider.clone(), row.id),
        marks flag(scim);
    0xee scim_members: v1::ScimMemberRow,
        key (String, (u64, u64)) = |row| (row.provider.clone(), (row.group_id, row.user_id)),
        marks flag(scim), check validate_scim_member;
    0xef scim_logins: v1::ScimLoginRow,
        key (String, String) = |row| (row.provider.clone(), row.provider_id.clone()),
        marks flag(scim);
    0xf0 audit: v1::AuditRow, key u64 = |row| row.id,
        at audit.records, marks nothing, index index_audit_record;
    0xf1 cli_logins: v1::CliLoginRow, key String = |row| row.id.clone(), in Map, marks nothing;
    0xf2 journal: v1::JournalRow, key u64 = |row| row.id,
        at journal.rows, marks nothing, index index_journal, index_bytes undo::index_bytes;
    0xf3 stolen_nodes: v1::StolenNodeRow, key NodeId = |row| NodeId(row.node_id), in InlineMap,
        marks nothing;
    0xf4 acme: v1::AcmeRow, in Single, marks flag(acme);
    0xf5 restore: v1::RestoreRow, in Optional, marks nothing, index index_restore;
    0xf6 pending_nodes: v1::PendingNodesRow, key u64 = |row| row.block, in Map,
        marks by(mark_pending_nodes), index index_pending_nodes;
    0xf7 restore_parts: v1::RestorePartRow, key u64 = |row| row.number, in Map, marks nothing;
    0xf8 origins: v1::OriginRow, key String = |row| row.name.clone(), in InlineMap, marks nothing;
    0xf9 oauth_clients: v1::OauthClientRow, key String = |row| row.id.clone(), in Map,
        marks nothing, entity Client;
    0xfa oauth_tokens: v1::OauthTokenRow, key String = |row| row.prefix.clone(), in Map,
        marks nothing, index index_oauth_token;
    // This table has two row types: the counters are stored under the bare tag.
    0xfc webhooks: v1::WebhookCountersRow, marks nothing;
    0xfc webhooks: v1::WebhookRow, key u64 = |row| row.id,
        at webhooks.rows, marks nothing, index index_webhook;
    0xfd events: v1::EventRow, key (u64, u64) = |row| (row.webhook_id, row.number),
        marks nothing, check validate_event;
    0xfe node_marks: v1::NodeMarksRow, key NodeId = |row| NodeId(row.node_id),
        at webhooks.marks, marks by(mark_node_marks), index index_node_marks;
}

impl State {
    /// Returns all rows in key order, equal to the stored rows after the same commands.
    pub fn rows(&self) -> impl Iterator<Item = Row> + '_ {
        let stored = TABLES.iter().filter(|table| (table.is_stored)(self));
        stored.flat_map(|table| (table.rows)(self))
    }

    /// Returns a hash over all rows; it is equal on replicas that applied the same commands.
    pub fn digest(&self) -> [u8; 32] {
        let mut hasher = blake3::Hasher::new();
        for row in self.rows() {
            for part in [&row.key, &row.value] {
                hasher.update(&(part.len() as u64).to_be_bytes());
                hasher.update(part);
            }
        }
        *hasher.finalize().as_bytes()
    }
}

/// Returns the name of the table to which the row with this key belongs.
pub fn table_name(key: &[u8]) -> Option<&'static str> {
    Table::of(key).map(|table| table.name)
}

/// Number of declarations above.
pub(crate) const TABLE_COUNT: usize = TAGS.len();

/// Returns the position of the first declaration with this tag.
const fn position_of(tag: u8) -> usize {
    let mut position = 0;
    while TAGS[position] != tag {
        position += 1;
    }
    position
}

/// Description of a table for code that handles all tables alike.
pub(crate) struct Table {
    tag: u8,
    pub(crate) name: &'static str,
    is_stored: fn(&State) -> bool,
    rows: fn(&State) -> Rows<'_>,
    /// Decodes and validates a stored row, and adds it to the state.
    pub(crate) load: fn(&mut State, &Row) -> Result<(), RowError>,
    unload: fn(&mut State, &Row) -> Result<(), RowError>,
}

type Rows<'a> = Box<dyn Iterator<Item = Row> + Send + 'a>;

impl Table {
    /// Returns the table at a [`Record::POSITION`].
    pub(crate) fn at(position: usize) -> &'static Self {
        &TABLES[position]
    }

    /// Returns the table of a stored key. Of two row types with one tag, the first has the bare tag.
    pub(crate) fn of(key: &[u8]) -> Option<&'static Self> {
        let (tag, rest) = key.split_first()?;
        let index = match rest {
            [] => TABLES.partition_point(|table| table.tag < *tag),
            _ => TABLES.partition_point(|table| table.tag <= *tag).checked_sub(1)?,
        };
        TABLES.get(index).filter(|table| table.tag == *tag)
    }
}

const _: () = {
    let mut index = 1;
    while index < TABLES.len() {
        let previous = &TABLES[index - 1];
        let table = &TABLES[index];
        let is_same = previous.tag == table.tag && previous.name.eq_ignore_ascii_case(table.name);
        assert!(previous.tag < table.tag || is_same, "table tags must be unique and ascending");
        assert!(table.tag != 0xff, "the tag 0xff starts the keys of additional tailnets");
        index += 1;
    }
};
