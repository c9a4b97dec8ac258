//! Encoding of rows for storage. The key of a row is the tag byte of its table, followed by the
//! primary key. Tags and messages are the storage format: new ones are added, but existing ones
//! never change.

pub(super) mod lock;
pub(super) mod scim;
pub(super) mod services;
mod table;
pub(super) mod webhooks;

use std::collections::BTreeSet;
use std::net::IpAddr;

use hydrascale_machine::Row;
use hydrascale_proto::state::v1;
use ipnet::IpNet;
use prost::Message;

pub(super) use self::table::{Table, row};
use hydrascale_types::NodeId;
use hydrascale_types::tailcfg::DnsRecord;

use super::convert::{endpoints_to_proto, relay_to_proto, settings_to_proto};
use super::{
    ApiKey, ExtraRecords, MapStream, Node, PendingLogin, PolicyVersion, PreAuthKey, Replica,
    SshApproval, SshCheck, State, Tailnet, User,
};

impl State {
    /// Returns all rows in key order, equal to the stored rows after the same commands.
    pub fn rows(&self) -> impl Iterator<Item = Row> + '_ {
        let references = Some(&self.registry.policy).into_iter();
        let references = references.filter(|row| row.references.is_some());
        // A further tailnet only points to the replicas and the DERP sources.
        let replicas = self.replicas.values().filter(|_| self.is_first());
        let first = self.tailnet.iter().map(|row| tailnet(row));
        first
            .chain(self.users().map(|row| user(row)))
            .chain(replicas.map(|row| replica(row)))
            .chain(self.nodes.values().map(|row| node(row)))
            .chain(self.pre_auth_keys.values().map(|row| pre_auth_key(row)))
            .chain(self.api_keys.values().map(|row| api_key(row)))
            .chain(self.pending_logins.values().map(|row| pending_login(row)))
            .chain(self.map_streams.values().map(map_stream))
            .chain(self.policies.values().map(|row| policy(row)))
            .chain(self.ssh_checks.values().map(|row| ssh_check(row)))
            .chain(self.ssh_approvals.values().map(ssh_approval))
            .chain(self.extra_records.iter().map(|row| extra_records(row)))
            .chain(self.further_tailnets.iter().map(|row| tailnet_entry(row)))
            .chain(self.alarms().map(|(subject, text)| alarm(subject, text)))
            .chain(overrides(&self.overrides))
            .chain(refused_clients(&self.refused_clients))
            .chain(self.funnel_records.iter().map(funnel_records))
            .chain(references.map(|row| policy_references(row)))
            .chain(self.registry.reservations.values().map(|row| reservation(row)))
            .chain(self.creations().map(creator))
            .chain(lock::all(&self.lock))
            .chain(self.dns_challenges.iter().map(dns_challenges))
            .chain(self.routers.values().map(router))
            .chain(self.primaries.iter().map(|(net, id)| primary(*net, *id)))
            .chain(services::all(&self.services))
            .chain(self.token_keys().map(token_keys))
            .chain(derp_sources(&self.derp_sources.row).filter(|_| self.is_first()))
            .chain(self.sign_ins.values().map(sign_in))
            .chain(self.refresh_tokens.values().map(refresh_token))
            .chain(scim::all(&self.scim))
            .chain(self.audit.records.values().map(|row| audit(row)))
            .chain(self.cli_logins.values().map(|row| cli_login(row)))
            .chain(acme(&self.acme))
            .chain(self.origins().map(origin))
            .chain(self.oauth_clients().map(oauth_client))
            .chain(self.oauth_tokens().map(oauth_token))
            .chain(webhooks::all(&self.webhooks))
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
    Table::from_tag(*key.first()?).map(Table::name)
}

pub(super) fn tailnet(tailnet: &Tailnet) -> Row {
    let message = v1::TailnetRow {
        settings: Some(settings_to_proto(&tailnet.settings)),
        noise_private_key: tailnet.noise_private_key.clone(),
        secret_pepper: tailnet.secret_pepper.to_vec().into(),
        device_approval: tailnet.device_approval,
        last_user_id: tailnet.last_user_id,
        last_node_id: tailnet.last_node_id,
        last_pre_auth_key_id: tailnet.last_pre_auth_key_id,
        last_api_key_id: tailnet.last_api_key_id,
        last_access_request_id: tailnet.last_access_request_id,
        last_tailnet_id: tailnet.last_tailnet_id,
        refresh_rounds: tailnet.refresh_rounds.clone(),
        now_ms: tailnet.announced_until.unix_ms(),
        observed: tailnet.observed.clone(),
        last_ipv4: tailnet.last_ipv4.map(|ip| ip.octets().to_vec()).unwrap_or_default().into(),
        last_ipv6: tailnet.last_ipv6.map(|ip| ip.octets().to_vec()).unwrap_or_default().into(),
    };
    row(Table::Tailnet.name_key(""), &message)
}

pub(super) fn tailnet_entry(entry: &v1::TailnetEntry) -> Row {
    row(Table::FurtherTailnets.id_key(entry.id), entry)
}

pub(super) fn user(user: &User) -> Row {
    let message = v1::UserRow {
        id: user.id.0,
        name: user.name.clone(),
        display_name: user.display_name.clone(),
        email: user.email.clone(),
        picture_url: user.picture_url.clone(),
        provider: user.provider.clone(),
        provider_id: user.provider_id.clone(),
        created_at_ms: user.created_at.unix_ms(),
        role: user.role.into(),
        imported: user.imported,
        access: user.access.clone(),
        claimed_name: user.claimed_name.clone(),
        claimed_email: user.claimed_email.clone(),
        awaited_issuer: user.awaited_issuer.clone(),
        is_linked: user.is_linked,
        denial: user.denial.into(),
        grace_until_ms: user.grace_until.map(|at| at.unix_ms()),
        groups: user.groups.iter().cloned().collect(),
        suspended_by: user.suspended_by.iter().map(|by| (*by).into()).collect(),
    };
    row(Table::Users.id_key(user.id.0), &message)
}

pub(super) fn node(node: &Node) -> Row {
    let message = v1::NodeRow {
        id: node.id.0,
        machine_key: node.machine_key.as_bytes().to_vec().into(),
        node_key: node.node_key.as_bytes().to_vec().into(),
        disco_key: node.disco_key.map(|key| key.as_bytes().to_vec()).unwrap_or_default().into(),
        user_id: node.user_id.map(|id| id.0),
        register_method: node.register_method.into(),
        hostname: node.hostname.clone(),
        given_name: node.given_name.clone(),
        name_is_chosen: node.name_is_chosen,
        funnel_name: node.funnel_name.to_string(),
        has_predecessor: node.has_predecessor,
        scheduled_expiry_ms: node.scheduled_expiry.map(|at| at.unix_ms()),
        ipv4: node.ipv4.map(|ip| ip.to_string()).unwrap_or_default(),
        ipv6: node.ipv6.map(|ip| ip.to_string()).unwrap_or_default(),
        hostinfo_json: node.hostinfo_json.to_vec().into(),
        endpoints: Some(endpoints_to_proto(&node.endpoints)),
        home_derp: node.home_derp.map_or(0, |id| u32::from(id.0)),
        capver: u32::from(node.capver),
        tags: node.tags.clone(),
        approved_routes: node.approved_routes.iter().map(ToString::to_string).collect(),
        pre_auth_key_id: node.pre_auth_key_id,
        ephemeral: node.ephemeral,
        expires_at_ms: node.expires_at.map(|at| at.unix_ms()),
        expired_on_request: node.expired_on_request,
        approval_revoked: node.approval_revoked,
        logged_out: node.logged_out,
        created_at_ms: node.created_at.unix_ms(),
        last_seen_ms: node.last_seen.map(|at| at.unix_ms()),
        routes_as_written: node.routes_as_written.clone(),
        routes_set_under: node.routes_set_under,
        withdrawn_routes: Vec::from_iter(node.withdrawn_routes.iter().map(ToString::to_string)),
        learned: node.learned.as_deref().map(Into::into),
        attributes: node.attributes.0.to_vec(),
        awaits_approval: node.awaits_approval,
        owner_suspended: node.owner_suspended,
    };
    row(Table::Nodes.id_key(node.id.0), &message)
}

pub(super) fn pre_auth_key(key: &PreAuthKey) -> Row {
    let message = v1::PreAuthKeyRow {
        id: key.id,
        prefix: key.prefix.clone(),
        secret_hash: key.secret_hash.to_vec().into(),
        user_id: key.user_id.map(|id| id.0),
        reusable: key.reusable,
        ephemeral: key.ephemeral,
        preapproved: key.preapproved,
        requests_no_tags: key.requests_no_tags,
        used: key.used,
        ended_at_ms: key.ended_at.map(|at| at.unix_ms()),
        revoked: key.revoked,
        revoked_at_ms: key.revoked_at.map(|at| at.unix_ms()),
        description: key.description.clone(),
        creator: key.creator.clone(),
        imported_hash: key.imported_hash.clone(),
        encrypted_key: key.encrypted_key.clone().into(),
        expires_at_ms: key.expires_at.map(|at| at.unix_ms()),
        expired_on_request: key.expired_on_request,
        created_at_ms: key.created_at.unix_ms(),
        tags: key.tags.clone(),
    };
    row(Table::PreAuthKeys.id_key(key.id), &message)
}

pub(super) fn api_key(key: &ApiKey) -> Row {
    let message = v1::ApiKeyRow {
        id: key.id,
        prefix: key.prefix.clone(),
        secret_hash: key.secret_hash.to_vec().into(),
        expires_at_ms: key.expires_at.map(|at| at.unix_ms()),
        expired_on_request: key.expired_on_request,
        created_at_ms: key.created_at.unix_ms(),
        last_used_at_ms: key.last_used_at.map(|at| at.unix_ms()),
        scopes: key.scopes.clone(),
        description: key.description.clone(),
        creator: key.creator.clone(),
        is_session: key.is_session,
        is_link: key.is_link,
        imported_hash: key.imported_hash.clone(),
        owner_id: key.owner_id.map(|id| id.0),
        user_id: key.user_id.map(|id| id.0),
    };
    row(Table::ApiKeys.id_key(key.id), &message)
}

pub(super) fn oauth_client(client: &v1::OauthClientRow) -> Row {
    row(Table::OauthClients.name_key(&client.id), client)
}

pub(super) fn oauth_token(token: &v1::OauthTokenRow) -> Row {
    row(Table::OauthTokens.name_key(&token.prefix), token)
}

pub(super) fn creator(creation: &v1::CreatorRow) -> Row {
    row(Table::Creators.name_key(&creation.entity), creation)
}

pub(super) fn reservation(reservation: &v1::ReservationRow) -> Row {
    row(Table::Reservations.name_key(&reservation.name), reservation)
}

pub(super) fn policy_references(references: &v1::PolicyReferencesRow) -> Row {
    row(Table::PolicyReferences.name_key(""), references)
}

pub(super) fn cli_login(login: &v1::CliLoginRow) -> Row {
    row(Table::CliLogins.name_key(&login.id), login)
}

pub(super) fn audit(record: &v1::AuditRow) -> Row {
    row(Table::Audit.id_key(record.id), record)
}

pub(super) fn overrides(overrides: &v1::OverridesRow) -> Option<Row> {
    (overrides.encoded_len() > 0).then(|| row(Table::Overrides.name_key(""), overrides))
}

pub(super) fn origin(origin: &v1::OriginRow) -> Row {
    row(Table::Origins.name_key(&origin.name), origin)
}

pub(super) fn token_keys(keys: &v1::TokenKeysRow) -> Row {
    row(Table::TokenKeys.name_key(""), keys)
}

pub(super) fn sign_in(sign_in: &v1::SignInRow) -> Row {
    row(Table::SignIns.name_key(&sign_in.id), sign_in)
}

pub(super) fn refresh_token(token: &v1::RefreshTokenRow) -> Row {
    row(Table::RefreshTokens.id_key(token.user_id), token)
}

pub(super) fn pending_login(login: &PendingLogin) -> Row {
    let message = v1::PendingLoginRow {
        login: Some(v1::StartLogin {
            auth_id: login.auth_id.clone(),
            machine_key: login.machine_key.as_bytes().to_vec().into(),
            node_key: login.node_key.as_bytes().to_vec().into(),
            hostinfo_json: login.hostinfo_json.to_vec().into(),
            capver: u32::from(login.capver),
            ephemeral: login.ephemeral,
            source: login.source.map(|ip| ip.to_string()).unwrap_or_default(),
            requested_expiry_ms: login.requested_expiry.map(|at| at.unix_ms()),
        }),
        created_at_ms: login.created_at.unix_ms(),
        approved_node_id: login.approved_node.map(|id| id.0),
        rejected: login.rejected,
    };
    row(Table::PendingLogins.name_key(&login.auth_id), &message)
}

pub(super) fn map_stream(stream: &MapStream) -> Row {
    let processes = stream.processes;
    let message = v1::MapStreamRow {
        node_id: stream.node_id.0,
        stream_no: Some(stream.no.into()),
        replica_id: stream.replica.0,
        incarnation: stream.incarnation,
        opened_at_ms: stream.opened_at.unix_ms(),
        closed_at_ms: stream.closed_at.map(|at| at.unix_ms()),
        processes: processes.recent.into_iter().filter(|it| *it != 0).collect(),
        has_returned: processes.has_returned,
        duplicated_until_ms: processes.duplicated_until.map(|at| at.unix_ms()),
    };
    row(Table::MapStreams.id_key(stream.node_id.0), &message)
}

pub(super) fn router(router: &v1::RouterRow) -> Row {
    row(Table::Routers.id_key(router.node_id), router)
}

pub(super) fn primary(prefix: IpNet, id: NodeId) -> Row {
    let message = v1::PrimaryRow { prefix: prefix.to_string(), node_id: id.0 };
    row(Table::Primaries.prefix_key(prefix), &message)
}

pub(super) fn policy(policy: &PolicyVersion) -> Row {
    let message = v1::PolicyRow {
        version: policy.version,
        text: policy.text.clone(),
        author: policy.author.clone(),
        comment: policy.comment.clone(),
        created_at_ms: policy.created_at.unix_ms(),
    };
    row(Table::Policies.id_key(policy.version), &message)
}

pub(super) fn ssh_check(check: &SshCheck) -> Row {
    let message = v1::SshCheckRow {
        check: Some(v1::StartSshCheck {
            auth_id: check.auth_id.clone(),
            src_node_id: check.src.0,
            dst_node_id: check.dst.0,
            local_user: check.local_user.clone(),
        }),
        created_at_ms: check.created_at.unix_ms(),
        approved: check.approved,
    };
    row(Table::SshChecks.name_key(&check.auth_id), &message)
}

/// Returns `None` for an empty message, which is not stored.
pub(super) fn derp_sources(message: &v1::DerpSourcesRow) -> Option<Row> {
    (message.encoded_len() > 0).then(|| row(Table::DerpSources.name_key(""), message))
}

pub(super) fn ssh_approval(approval: &SshApproval) -> Row {
    let message = v1::SshApprovalRow {
        src_node_id: approval.login.src.0,
        dst_node_id: approval.login.dst.0,
        local_user: approval.login.local_user.clone(),
        approved_at_ms: approval.approved_at.unix_ms(),
        policy_version: approval.policy_version,
    };
    row(Table::SshApprovals.ssh_login_key(&approval.login), &message)
}

pub(super) fn acme(message: &v1::AcmeRow) -> Option<Row> {
    (message.encoded_len() > 0).then(|| row(Table::Acme.name_key(""), message))
}

pub(super) fn refused_clients(list: &v1::RefusedClientsRow) -> Option<Row> {
    (!list.clients.is_empty()).then(|| row(Table::RefusedClients.name_key(""), list))
}

pub(super) fn funnel_records((name, addresses): (&String, &BTreeSet<IpAddr>)) -> Row {
    let message = v1::FunnelRecordsRow {
        name: name.clone(),
        addresses: addresses.iter().map(ToString::to_string).collect(),
    };
    row(Table::FunnelRecords.name_key(name), &message)
}

pub(super) fn alarm(subject: &str, text: &str) -> Row {
    let message = v1::AlarmRow { subject: subject.to_owned(), text: text.to_owned() };
    row(Table::Alarms.name_key(subject), &message)
}

pub(super) fn extra_record(record: &DnsRecord) -> v1::ExtraRecord {
    v1::ExtraRecord {
        name: record.name.clone(),
        kind: record.r#type.clone(),
        value: record.value.clone(),
    }
}

pub(super) fn extra_records(extra: &ExtraRecords) -> Row {
    let message = v1::ExtraRecordsRow {
        version: extra.version,
        records: extra.records.iter().map(extra_record).collect(),
        reserved_labels: extra.reserved_labels.iter().cloned().collect(),
        reserved_addresses: extra.reserved_addresses.iter().cloned().collect(),
        base_domain: extra.base_domain.clone(),
        configured_aliases: extra.configured_aliases.iter().map(extra_record).collect(),
        added: extra.added.iter().map(extra_record).collect(),
    };
    row(Table::ExtraRecords.name_key(""), &message)
}

pub(super) fn dns_challenges((node, challenges): (&NodeId, &Vec<v1::DnsChallenge>)) -> Row {
    let message = v1::DnsChallengesRow { node_id: node.0, challenges: challenges.clone() };
    row(Table::DnsChallenges.id_key(node.0), &message)
}

pub(super) fn replica(replica: &Replica) -> Row {
    let ended = replica.ended.iter().map(|(incarnation, at)| v1::EndedIncarnation {
        incarnation: *incarnation,
        ended_at_ms: at.unix_ms(),
    });
    let message = v1::ReplicaRow {
        id: replica.id.0,
        incarnation: replica.incarnation,
        name: replica.name.clone(),
        version: replica.version.clone(),
        level_min: replica.levels.0,
        level_max: replica.levels.1,
        config_digest: replica.config_digest.clone(),
        config: replica.config.clone(),
        relay: replica.relay.as_ref().map(relay_to_proto),
        region_id: replica.region_id.map_or(0, |id| u32::from(id.0)),
        down_since_ms: replica.down_since.map(|at| at.unix_ms()),
        drained_since_ms: replica.drained_since.map(|at| at.unix_ms()),
        stopping: replica.stopping,
        relay_silent: replica.relay_silent,
        retired_relay: replica.retired_relay.as_ref().map(relay_to_proto),
        removed_at_ms: replica.removed_at.map(|at| at.unix_ms()),
        ended: ended.collect(),
    };
    row(Table::Replicas.id_key(replica.id.0), &message)
}
