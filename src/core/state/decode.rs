//! Decoding of stored messages into rows of the state.

use std::net::{Ipv4Addr, Ipv6Addr};
use std::sync::Arc;

use bytes::Bytes;
use hydrascale_proto::state::v1;
use hydrascale_types::tailcfg::DnsRecord;
use hydrascale_types::{
    DiscoKey, MachineKey, NodeId, NodeKey, RegionId, ReplicaId, Timestamp, UserId,
};

use super::attributes::NodeAttributes;
use super::convert::{endpoints_from_proto, relay_from_proto, settings_from_proto, timestamp};
use super::load_error::RowError;
use super::{
    ApiKey, ExtraRecords, MapStream, Node, PendingLogin, PolicyVersion, PreAuthKey, Processes,
    Replica, SshApproval, SshCheck, SshLogin, Tailnet, User, UserRole, hostinfo,
};

pub(super) fn tailnet(row: v1::TailnetRow) -> Result<Tailnet, RowError> {
    let settings = row.settings.as_ref().ok_or(RowError::Field("settings"))?;
    Ok(Tailnet {
        settings: settings_from_proto(settings).map_err(|_| RowError::Field("settings"))?,
        noise_private_key: row.noise_private_key,
        secret_pepper: array("secret_pepper", &row.secret_pepper)?,
        device_approval: row.device_approval,
        last_user_id: row.last_user_id,
        last_node_id: row.last_node_id,
        last_pre_auth_key_id: row.last_pre_auth_key_id,
        last_api_key_id: row.last_api_key_id,
        last_access_request_id: row.last_access_request_id,
        last_tailnet_id: row.last_tailnet_id,
        refresh_rounds: row.refresh_rounds,
        last_ipv4: optional(&row.last_ipv4, |ip| array("last_ipv4", ip).map(Ipv4Addr::from))?,
        last_ipv6: optional(&row.last_ipv6, |ip| array::<16>("last_ipv6", ip).map(Ipv6Addr::from))?,
        announced_until: Timestamp::from_unix_ms(row.now_ms),
        observed: row.observed,
    })
}

pub(super) fn user(row: v1::UserRow) -> Result<User, RowError> {
    let role = UserRole::try_from(row.role).map_err(|_| RowError::Field("role"))?;
    let sources = row.suspended_by.into_iter().map(v1::SuspendedBy::try_from);
    let suspended_by: Result<_, _> = sources.collect();
    Ok(User {
        role,
        suspended_by: suspended_by.map_err(|_| RowError::Field("suspended_by"))?,
        imported: row.imported,
        access: row.access,
        claimed_name: row.claimed_name,
        claimed_email: row.claimed_email,
        awaited_issuer: row.awaited_issuer,
        is_linked: row.is_linked,
        denial: v1::RefreshDenial::try_from(row.denial).map_err(|_| RowError::Field("denial"))?,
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

pub(super) fn node(row: v1::NodeRow) -> Result<Node, RowError> {
    let none = v1::Endpoints::default();
    let endpoints = endpoints_from_proto(row.endpoints.as_ref().unwrap_or(&none));
    let routes = |texts: &[String]| {
        let routes: Result<Vec<_>, _> = texts.iter().map(|route| route.parse()).collect();
        routes.map_err(|_| RowError::Field("routes"))
    };
    let learned = row.learned.as_ref().map(crate::LearnedRoutes::try_from).transpose();
    Ok(Node {
        id: NodeId(row.id),
        machine_key: MachineKey::from_bytes(array("machine_key", &row.machine_key)?),
        node_key: NodeKey::from_bytes(array("node_key", &row.node_key)?),
        disco_key: optional(&row.disco_key, |key| {
            array("disco_key", key).map(DiscoKey::from_bytes)
        })?,
        user_id: row.user_id.map(UserId),
        register_method: row.register_method(),
        ipv4: address("ipv4", &row.ipv4)?,
        ipv6: address("ipv6", &row.ipv6)?,
        hostinfo: Arc::new(hostinfo::decode_or_default(&row.hostinfo_json).into()),
        hostinfo_json: row.hostinfo_json.as_ref().into(),
        endpoints: endpoints.map_err(|_| RowError::Field("endpoints"))?,
        home_derp: region("home_derp", row.home_derp)?,
        capver: u16::try_from(row.capver).map_err(|_| RowError::Field("capver"))?,
        approved_routes: routes(&row.approved_routes)?,
        withdrawn_routes: routes(&row.withdrawn_routes)?,
        routes_as_written: row.routes_as_written,
        routes_set_under: row.routes_set_under,
        learned: learned.map_err(|_| RowError::Field("learned"))?.map(Arc::new),
        attributes: NodeAttributes(row.attributes.into()),
        awaits_approval: row.awaits_approval,
        approval_revoked: row.approval_revoked,
        logged_out: row.logged_out,
        owner_suspended: row.owner_suspended,
        hostname: row.hostname,
        given_name: row.given_name,
        name_is_chosen: row.name_is_chosen,
        funnel_name: row.funnel_name.into(),
        has_predecessor: row.has_predecessor,
        scheduled_expiry: timestamp(row.scheduled_expiry_ms),
        tags: row.tags,
        pre_auth_key_id: row.pre_auth_key_id,
        ephemeral: row.ephemeral,
        expires_at: timestamp(row.expires_at_ms),
        expired_on_request: row.expired_on_request,
        created_at: Timestamp::from_unix_ms(row.created_at_ms),
        last_seen: timestamp(row.last_seen_ms),
    })
}

pub(super) fn pre_auth_key(row: v1::PreAuthKeyRow) -> Result<PreAuthKey, RowError> {
    Ok(PreAuthKey {
        id: row.id,
        prefix: row.prefix,
        secret_hash: array("secret_hash", &row.secret_hash)?,
        user_id: row.user_id.map(UserId),
        reusable: row.reusable,
        ephemeral: row.ephemeral,
        preapproved: row.preapproved,
        requests_no_tags: row.requests_no_tags,
        used: row.used,
        ended_at: timestamp(row.ended_at_ms),
        revoked: row.revoked,
        revoked_at: timestamp(row.revoked_at_ms),
        description: row.description,
        creator: row.creator,
        imported_hash: row.imported_hash,
        encrypted_key: row.encrypted_key.into(),
        expires_at: timestamp(row.expires_at_ms),
        expired_on_request: row.expired_on_request,
        created_at: Timestamp::from_unix_ms(row.created_at_ms),
        tags: row.tags,
    })
}

pub(super) fn api_key(row: v1::ApiKeyRow) -> Result<ApiKey, RowError> {
    Ok(ApiKey {
        id: row.id,
        prefix: row.prefix,
        secret_hash: array("secret_hash", &row.secret_hash)?,
        expires_at: timestamp(row.expires_at_ms),
        expired_on_request: row.expired_on_request,
        created_at: Timestamp::from_unix_ms(row.created_at_ms),
        last_used_at: timestamp(row.last_used_at_ms),
        scopes: row.scopes,
        description: row.description,
        creator: row.creator,
        is_session: row.is_session,
        is_link: row.is_link,
        imported_hash: row.imported_hash,
        owner_id: row.owner_id.map(UserId),
        user_id: row.user_id.map(UserId),
    })
}

pub(super) fn pending_login(row: v1::PendingLoginRow) -> Result<PendingLogin, RowError> {
    let login = row.login.ok_or(RowError::Field("login"))?;
    Ok(PendingLogin {
        auth_id: login.auth_id,
        machine_key: MachineKey::from_bytes(array("machine_key", &login.machine_key)?),
        node_key: NodeKey::from_bytes(array("node_key", &login.node_key)?),
        hostinfo_json: login.hostinfo_json.as_ref().into(),
        capver: u16::try_from(login.capver).map_err(|_| RowError::Field("capver"))?,
        ephemeral: login.ephemeral,
        requested_expiry: timestamp(login.requested_expiry_ms),
        created_at: Timestamp::from_unix_ms(row.created_at_ms),
        approved_node: row.approved_node_id.map(NodeId),
        rejected: row.rejected,
        source: login.source.parse().ok(),
    })
}

pub(super) fn map_stream(row: v1::MapStreamRow) -> Result<MapStream, RowError> {
    let no = row.stream_no.ok_or(RowError::Field("stream_no"))?;
    Ok(MapStream {
        node_id: NodeId(row.node_id),
        no: no.into(),
        replica: ReplicaId(row.replica_id),
        incarnation: row.incarnation,
        opened_at: Timestamp::from_unix_ms(row.opened_at_ms),
        closed_at: timestamp(row.closed_at_ms),
        processes: Processes {
            recent: Processes::padded(row.processes.into_iter()),
            has_returned: row.has_returned,
            duplicated_until: timestamp(row.duplicated_until_ms),
        },
    })
}

pub(super) fn policy(row: v1::PolicyRow) -> PolicyVersion {
    PolicyVersion {
        version: row.version,
        text: row.text,
        author: row.author,
        comment: row.comment,
        created_at: Timestamp::from_unix_ms(row.created_at_ms),
    }
}

pub(super) fn ssh_check(row: v1::SshCheckRow) -> Result<SshCheck, RowError> {
    let check = row.check.ok_or(RowError::Field("check"))?;
    Ok(SshCheck {
        auth_id: check.auth_id,
        src: NodeId(check.src_node_id),
        dst: NodeId(check.dst_node_id),
        local_user: check.local_user,
        created_at: Timestamp::from_unix_ms(row.created_at_ms),
        approved: row.approved,
    })
}

pub(super) fn ssh_approval(row: v1::SshApprovalRow) -> SshApproval {
    SshApproval {
        login: SshLogin {
            src: NodeId(row.src_node_id),
            dst: NodeId(row.dst_node_id),
            local_user: row.local_user,
        },
        approved_at: Timestamp::from_unix_ms(row.approved_at_ms),
        policy_version: row.policy_version,
    }
}

pub(super) fn extra_records(row: v1::ExtraRecordsRow) -> ExtraRecords {
    ExtraRecords {
        version: row.version,
        records: row.records.into_iter().map(extra_record).collect(),
        reserved_labels: row.reserved_labels.into_iter().collect(),
        reserved_addresses: row.reserved_addresses.into_iter().collect(),
        base_domain: row.base_domain,
        configured_aliases: Vec::from_iter(row.configured_aliases.into_iter().map(extra_record)),
        added: row.added.into_iter().map(extra_record).collect(),
    }
}

pub(super) fn extra_record(record: v1::ExtraRecord) -> DnsRecord {
    DnsRecord { name: record.name, r#type: record.kind, value: record.value }
}

pub(super) fn replica(row: v1::ReplicaRow) -> Result<Replica, RowError> {
    let relay = |field, relay: Option<v1::Relay>| {
        relay.as_ref().map(relay_from_proto).transpose().map_err(|_| RowError::Field(field))
    };
    let ended = row.ended.iter();
    Ok(Replica {
        id: ReplicaId(row.id),
        incarnation: row.incarnation,
        name: row.name,
        version: row.version,
        levels: (row.level_min, row.level_max),
        config_digest: row.config_digest,
        config: row.config,
        relay: relay("relay", row.relay)?,
        region_id: region("region_id", row.region_id)?,
        down_since: timestamp(row.down_since_ms),
        drained_since: timestamp(row.drained_since_ms),
        stopping: row.stopping,
        relay_silent: row.relay_silent,
        retired_relay: relay("retired_relay", row.retired_relay)?,
        removed_at: timestamp(row.removed_at_ms),
        ended: ended
            .map(|end| (end.incarnation, Timestamp::from_unix_ms(end.ended_at_ms)))
            .collect(),
    })
}

fn array<const N: usize>(field: &'static str, bytes: &[u8]) -> Result<[u8; N], RowError> {
    bytes.try_into().map_err(|_| RowError::Field(field))
}

fn optional<T>(
    bytes: &Bytes,
    read: impl FnOnce(&[u8]) -> Result<T, RowError>,
) -> Result<Option<T>, RowError> {
    if bytes.is_empty() { Ok(None) } else { read(bytes).map(Some) }
}

fn address<T: std::str::FromStr>(field: &'static str, text: &str) -> Result<Option<T>, RowError> {
    if text.is_empty() {
        return Ok(None);
    }
    text.parse().map(Some).map_err(|_| RowError::Field(field))
}

fn region(field: &'static str, id: u32) -> Result<Option<RegionId>, RowError> {
    let id = u16::try_from(id).map_err(|_| RowError::Field(field))?;
    Ok((id != 0).then_some(RegionId(id)))
}
