//! Loading of the state from stored rows, at start and after a snapshot was installed. The rows
//! were written by apply, so an invalid row means damage or a program that is too old: the replica
//! stops.

mod lock;
mod scim;
mod services;
mod webhooks;

use std::sync::Arc;

use hydrascale_machine::{Bug, Row, is_planted};
use hydrascale_proto::state::v1::{
    AuditRow, CliLoginRow, CreatorRow, OauthClientRow, OauthTokenRow, OriginRow, PrimaryRow,
    RefreshTokenRow, ReservationRow, RouterRow, SignInRow, TailnetEntry,
};
use hydrascale_types::{NodeId, ReplicaId, TailnetId, UserId};
use prost::Message;

use super::derp_sources::DerpSources;
use super::load_error::{LoadError, RowError, hex};
use super::rows::Table;
use super::{Node, State, decode};

impl State {
    /// Rebuilds the state from all its rows, in key order.
    ///
    /// # Errors
    /// Fails at the first invalid row; the error names its table and key.
    pub fn load(rows: impl IntoIterator<Item = Row>) -> Result<Self, LoadError> {
        let mut loader = Loader::default();
        for row in rows {
            loader.push(DecodedRow::of(row))?;
        }
        Ok(loader.finish())
    }
}

/// Stored row after the part of its decoding that needs no other row, which need not run on the
/// thread of the [`Loader`]. Only nodes are decoded early: they are nearly all of the work.
#[derive(Debug)]
pub struct DecodedRow {
    row: Row,
    node: Option<Arc<Node>>,
}

impl DecodedRow {
    /// Decodes a row. [`Loader::push`] reports an invalid one.
    pub fn of(row: Row) -> Self {
        let is_node = table_of(&row) == Some(Table::Nodes);
        let node = is_node.then(|| decode_node(&row).ok()).flatten();
        Self { row, node }
    }
}

/// Builder of a [`State`] from single rows.
#[derive(Debug, Default)]
pub struct Loader {
    state: State,
}

impl From<State> for Loader {
    /// Continues with the result of [`State::of_further_tailnet`].
    fn from(state: State) -> Self {
        Self { state }
    }
}

impl Loader {
    /// Adds the next row; rows must come in key order.
    ///
    /// # Errors
    /// Fails if the row is invalid.
    pub fn push(&mut self, decoded: DecodedRow) -> Result<(), LoadError> {
        let row = &decoded.row;
        let table = table_of(row).ok_or_else(|| LoadError::UnknownTable { key: hex(row) })?;
        match table {
            Table::Tailnet => self.tailnet(row),
            Table::Users => self.user(row),
            Table::ScimUsers => self.scim_user(row),
            Table::ScimGroups => self.scim_group(row),
            Table::ScimMembers => self.scim_member(row),
            Table::ScimLogins => self.scim_login(row),
            Table::Replicas => self.replica(row),
            Table::Acme => self.acme(row),
            Table::DerpSources => self.derp_sources(row),
            Table::Nodes => self.node(row, decoded.node),
            Table::PreAuthKeys => self.pre_auth_key(row),
            Table::ApiKeys => self.api_key(row),
            Table::OauthClients => self.oauth_client(row),
            Table::OauthTokens => self.oauth_token(row),
            Table::Audit => self.audit(row),
            Table::CliLogins => self.cli_login(row),
            Table::PendingLogins => self.pending_login(row),
            Table::SignIns => self.sign_in(row),
            Table::RefreshTokens => self.refresh_token(row),
            Table::MapStreams => self.map_stream(row),
            Table::Origins => self.origin(row),
            Table::Routers => self.router(row),
            Table::Webhooks => self.webhook(row),
            Table::Events => self.event(row),
            Table::NodeMarks => self.node_marks(row),
            Table::Primaries => self.primary(row),
            Table::Services => self.service(row),
            Table::ServiceReports => self.service_report(row),
            Table::ServiceRegions => self.service_region(row),
            Table::Policies => self.policy(row),
            Table::SshChecks => self.ssh_check(row),
            Table::SshApprovals => self.ssh_approval(row),
            Table::ExtraRecords => self.extra_records(row),
            Table::FurtherTailnets => self.tailnet_entry(row),
            Table::Alarms => self.alarm(row),
            Table::Overrides => self.overrides(row),
            Table::RefusedClients => self.refused_clients(row),
            Table::FunnelRecords => self.funnel_records(row),
            Table::PolicyReferences => self.policy_references(row),
            Table::Reservations => self.reservation(row),
            Table::Creators => self.creator(row),
            Table::LockUpdates => self.lock_update(row),
            Table::PendingLock => self.pending_lock(row),
            Table::NodeLocks => self.node_lock(row),
            Table::DisabledLocks => self.disabled_lock(row),
            Table::DnsChallenges => self.dns_challenges(row),
            Table::TokenKeys => self.token_keys(row),
        }
        .map_err(|error| error.at(table, row))
    }

    /// Returns the state after the last row.
    pub fn finish(mut self) -> State {
        self.state.refresh_all_deadlines();
        self.state.refresh_references();
        if is_planted(Bug::IndexNotRebuilt) {
            self.state.index.oauth_tokens_by_client = Default::default();
        }
        self.state
    }

    fn tailnet(&mut self, row: &Row) -> Result<(), RowError> {
        let tailnet = decode::tailnet(message(row)?)?;
        check_key(row, &Table::Tailnet.name_key(""))?;
        self.state.tailnet = Some(Arc::new(tailnet));
        Ok(())
    }

    fn tailnet_entry(&mut self, row: &Row) -> Result<(), RowError> {
        let entry: Arc<TailnetEntry> = Arc::new(message(row)?);
        check_key(row, &Table::FurtherTailnets.id_key(entry.id))?;
        self.state.set_tailnet_entry(TailnetId(entry.id), Some(entry));
        Ok(())
    }

    fn user(&mut self, row: &Row) -> Result<(), RowError> {
        let user = decode::user(message(row)?)?;
        check_key(row, &Table::Users.id_key(user.id.0))?;
        self.state.set_user(user.id, Some(Arc::new(user)));
        Ok(())
    }

    fn replica(&mut self, row: &Row) -> Result<(), RowError> {
        let replica = decode::replica(message(row)?)?;
        check_key(row, &Table::Replicas.id_key(replica.id.0))?;
        let region = replica.region_id;
        if region.is_some_and(|region| self.state.index.replica_by_region.contains_key(&region)) {
            return Err(RowError::Conflict("region_id"));
        }
        self.state.set_replica(Arc::new(replica));
        Ok(())
    }

    fn acme(&mut self, row: &Row) -> Result<(), RowError> {
        self.state.acme = Arc::new(message(row)?);
        check_key(row, &Table::Acme.name_key(""))
    }

    fn derp_sources(&mut self, row: &Row) -> Result<(), RowError> {
        let sources = DerpSources::merge(message(row)?).ok_or(RowError::Field("sources"))?;
        check_key(row, &Table::DerpSources.name_key(""))?;
        self.state.derp_sources = Arc::new(sources);
        Ok(())
    }

    fn node(&mut self, row: &Row, decoded: Option<Arc<Node>>) -> Result<(), RowError> {
        let node = decoded.map_or_else(|| decode_node(row), Ok)?;
        if let Some((field, _)) = self.state.index.conflict(&node) {
            return Err(RowError::Conflict(field));
        }
        if !node.user_id.is_none_or(|id| self.has_user(id)) {
            return Err(RowError::Missing("user_id"));
        }
        self.state.set_node(node.id, Some(node));
        Ok(())
    }

    fn pre_auth_key(&mut self, row: &Row) -> Result<(), RowError> {
        let key = decode::pre_auth_key(message(row)?)?;
        check_key(row, &Table::PreAuthKeys.id_key(key.id))?;
        if self.state.index.pre_auth_key_by_prefix.contains_key(&key.prefix) {
            return Err(RowError::Conflict("prefix"));
        }
        if !key.user_id.is_none_or(|id| self.has_user(id)) {
            return Err(RowError::Missing("user_id"));
        }
        self.state.set_pre_auth_key(key.id, Some(Arc::new(key)));
        Ok(())
    }

    fn api_key(&mut self, row: &Row) -> Result<(), RowError> {
        let key = decode::api_key(message(row)?)?;
        check_key(row, &Table::ApiKeys.id_key(key.id))?;
        if self.state.index.api_key_by_prefix.contains_key(&key.prefix) {
            return Err(RowError::Conflict("prefix"));
        }
        self.state.set_api_key(key.id, Some(Arc::new(key)));
        Ok(())
    }

    fn oauth_client(&mut self, row: &Row) -> Result<(), RowError> {
        let client: Arc<OauthClientRow> = Arc::new(message(row)?);
        check_key(row, &Table::OauthClients.name_key(&client.id))?;
        self.state.oauth_clients.insert(client.id.clone(), client);
        Ok(())
    }

    fn oauth_token(&mut self, row: &Row) -> Result<(), RowError> {
        let token: OauthTokenRow = message(row)?;
        check_key(row, &Table::OauthTokens.name_key(&token.prefix))?;
        self.state.put_oauth_token(token);
        Ok(())
    }

    fn policy_references(&mut self, row: &Row) -> Result<(), RowError> {
        self.state.registry.policy = Arc::new(message(row)?);
        check_key(row, &Table::PolicyReferences.name_key(""))
    }

    fn reservation(&mut self, row: &Row) -> Result<(), RowError> {
        let stored: Arc<ReservationRow> = Arc::new(message(row)?);
        check_key(row, &Table::Reservations.name_key(&stored.name))?;
        let reservations = &mut self.state.registry.reservations;
        reservations.insert(stored.name.clone(), stored);
        Ok(())
    }

    fn creator(&mut self, row: &Row) -> Result<(), RowError> {
        let creation: CreatorRow = message(row)?;
        check_key(row, &Table::Creators.name_key(&creation.entity))?;
        self.state.creators.insert(creation);
        Ok(())
    }

    fn cli_login(&mut self, row: &Row) -> Result<(), RowError> {
        let login: Arc<CliLoginRow> = Arc::new(message(row)?);
        check_key(row, &Table::CliLogins.name_key(&login.id))?;
        self.state.cli_logins.insert(login.id.clone(), login);
        Ok(())
    }

    fn audit(&mut self, row: &Row) -> Result<(), RowError> {
        let record: AuditRow = message(row)?;
        check_key(row, &Table::Audit.id_key(record.id))?;
        self.state.audit.insert(record);
        Ok(())
    }

    fn overrides(&mut self, row: &Row) -> Result<(), RowError> {
        check_key(row, &Table::Overrides.name_key(""))?;
        self.state.overrides = Arc::new(message(row)?);
        Ok(())
    }

    fn origin(&mut self, row: &Row) -> Result<(), RowError> {
        let origin: OriginRow = message(row)?;
        check_key(row, &Table::Origins.name_key(&origin.name))?;
        self.state.origins.insert(origin.name.clone(), origin);
        Ok(())
    }

    fn token_keys(&mut self, row: &Row) -> Result<(), RowError> {
        check_key(row, &Table::TokenKeys.name_key(""))?;
        self.state.token_keys = Some(Arc::new(message(row)?));
        Ok(())
    }

    fn pending_login(&mut self, row: &Row) -> Result<(), RowError> {
        let login = decode::pending_login(message(row)?)?;
        check_key(row, &Table::PendingLogins.name_key(&login.auth_id))?;
        let auth_id = login.auth_id.clone();
        self.state.set_login(&auth_id, Some(Arc::new(login)));
        Ok(())
    }

    fn sign_in(&mut self, row: &Row) -> Result<(), RowError> {
        let sign_in: SignInRow = message(row)?;
        check_key(row, &Table::SignIns.name_key(&sign_in.id))?;
        self.state.set_sign_in(sign_in);
        Ok(())
    }

    fn refresh_token(&mut self, row: &Row) -> Result<(), RowError> {
        let token: RefreshTokenRow = message(row)?;
        let user = UserId(token.user_id);
        check_key(row, &Table::RefreshTokens.id_key(user.0))?;
        if !self.has_user(user) {
            return Err(RowError::Missing("user_id"));
        }
        self.state.refresh_tokens.insert(user, token);
        Ok(())
    }

    fn map_stream(&mut self, row: &Row) -> Result<(), RowError> {
        let stream = decode::map_stream(message(row)?)?;
        check_key(row, &Table::MapStreams.id_key(stream.node_id.0))?;
        if !self.has_node(stream.node_id) {
            return Err(RowError::Missing("node_id"));
        }
        if !self.has_replica(stream.replica) {
            return Err(RowError::Missing("replica_id"));
        }
        self.state.set_map_stream(stream.node_id, Some(stream));
        Ok(())
    }

    fn router(&mut self, row: &Row) -> Result<(), RowError> {
        let router: RouterRow = message(row)?;
        check_key(row, &Table::Routers.id_key(router.node_id))?;
        if !self.has_node(NodeId(router.node_id)) {
            return Err(RowError::Missing("node_id"));
        }
        self.state.routers.insert(NodeId(router.node_id), router);
        Ok(())
    }

    fn primary(&mut self, row: &Row) -> Result<(), RowError> {
        let PrimaryRow { prefix, node_id } = message(row)?;
        let prefix = prefix.parse().map_err(|_| RowError::Field("prefix"))?;
        check_key(row, &Table::Primaries.prefix_key(prefix))?;
        if !self.has_node(NodeId(node_id)) {
            return Err(RowError::Missing("node_id"));
        }
        self.state.primaries.insert(prefix, NodeId(node_id));
        Ok(())
    }

    fn policy(&mut self, row: &Row) -> Result<(), RowError> {
        let policy = decode::policy(message(row)?);
        check_key(row, &Table::Policies.id_key(policy.version))?;
        self.state.policies.insert(policy.version, Arc::new(policy));
        Ok(())
    }

    fn ssh_check(&mut self, row: &Row) -> Result<(), RowError> {
        let check = decode::ssh_check(message(row)?)?;
        check_key(row, &Table::SshChecks.name_key(&check.auth_id))?;
        let auth_id = check.auth_id.clone();
        self.state.set_ssh_check(&auth_id, Some(Arc::new(check)));
        Ok(())
    }

    fn ssh_approval(&mut self, row: &Row) -> Result<(), RowError> {
        let approval = decode::ssh_approval(message(row)?);
        check_key(row, &Table::SshApprovals.ssh_login_key(&approval.login))?;
        if !self.has_node(approval.login.src) {
            return Err(RowError::Missing("src_node_id"));
        }
        self.state.put_ssh_approval(approval);
        Ok(())
    }

    fn alarm(&mut self, row: &Row) -> Result<(), RowError> {
        let hydrascale_proto::state::v1::AlarmRow { subject, text } = message(row)?;
        check_key(row, &Table::Alarms.name_key(&subject))?;
        self.state.alarms.insert(subject, text);
        Ok(())
    }

    fn refused_clients(&mut self, row: &Row) -> Result<(), RowError> {
        check_key(row, &Table::RefusedClients.name_key(""))?;
        self.state.refused_clients = Arc::new(message(row)?);
        Ok(())
    }

    fn funnel_records(&mut self, row: &Row) -> Result<(), RowError> {
        let hydrascale_proto::state::v1::FunnelRecordsRow { name, addresses } = message(row)?;
        check_key(row, &Table::FunnelRecords.name_key(&name))?;
        let addresses: Result<_, _> = addresses.iter().map(|text| text.parse()).collect();
        let addresses = addresses.map_err(|_| RowError::Field("addresses"))?;
        self.state.funnel_records.insert(name, addresses);
        Ok(())
    }

    fn extra_records(&mut self, row: &Row) -> Result<(), RowError> {
        let extra = decode::extra_records(message(row)?);
        check_key(row, &Table::ExtraRecords.name_key(""))?;
        self.state.extra_records = Some(Arc::new(extra));
        Ok(())
    }

    fn dns_challenges(&mut self, row: &Row) -> Result<(), RowError> {
        let stored: hydrascale_proto::state::v1::DnsChallengesRow = message(row)?;
        let id = NodeId(stored.node_id);
        check_key(row, &Table::DnsChallenges.id_key(id.0))?;
        self.state.dns_challenges.insert(id, stored.challenges);
        Ok(())
    }

    fn has_user(&self, id: UserId) -> bool {
        self.state.user(id).is_some()
    }

    fn has_node(&self, id: NodeId) -> bool {
        self.state.nodes.contains_key(&id)
    }

    fn has_replica(&self, id: ReplicaId) -> bool {
        self.state.replicas.contains_key(&id)
    }
}

fn table_of(row: &Row) -> Option<Table> {
    row.key.first().copied().and_then(Table::from_tag)
}

fn decode_node(row: &Row) -> Result<Arc<Node>, RowError> {
    let node = decode::node(message(row)?)?;
    check_key(row, &Table::Nodes.id_key(node.id.0))?;
    Ok(Arc::new(node))
}

fn message<M: Message + Default>(row: &Row) -> Result<M, RowError> {
    M::decode(row.value.clone()).map_err(RowError::Decode)
}

fn check_key(row: &Row, expected: &[u8]) -> Result<(), RowError> {
    if row.key == expected { Ok(()) } else { Err(RowError::Field("id")) }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::testing::Tailnet;

    #[test]
    fn an_unknown_table_is_named() {
        let row = Row { key: Bytes::from_static(&[0xff, 1]), value: Bytes::new() };
        let error = State::load([row]).unwrap_err();
        assert_eq!(error.to_string(), "row ff01 belongs to an unknown table: upgrade this replica");
    }

    #[test]
    fn damaged_rows_name_table_and_key() {
        let net = Tailnet::populated();
        for row in net.rows() {
            let mut damaged = row.clone();
            damaged.value = Bytes::from_static(&[0xff]);
            let name = Table::from_tag(row.key[0]).unwrap().name();
            let message = State::load([damaged]).unwrap_err().to_string();
            assert!(message.starts_with(name), "{message}");
        }
    }

    #[test]
    fn a_row_under_the_wrong_key_is_refused() {
        let net = Tailnet::populated();
        let mut rows = net.rows();
        let last = rows.iter_mut().find(|row| row.key[0] == Table::Nodes as u8).unwrap();
        last.key = Table::Nodes.id_key(77);
        assert!(matches!(State::load(rows), Err(LoadError::Field { table: "nodes", .. })));
    }

    #[test]
    fn a_row_whose_referent_is_missing_is_refused() {
        let net = Tailnet::populated();
        for table in [Table::Users, Table::Nodes, Table::Replicas] {
            let rows = net.rows().into_iter().filter(|row| row.key[0] != table as u8);
            assert!(matches!(State::load(rows), Err(LoadError::Missing { .. })), "{table:?}");
        }
    }
}
