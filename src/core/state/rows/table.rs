//! Tables, and the keys of their rows.

use bytes::{BufMut, Bytes, BytesMut};
use hydrascale_machine::Row;
use ipnet::IpNet;
use prost::Message;

use crate::SshLogin;

/// Table of rows. The number is the first byte of the key. Rows are loaded in this order, so a
/// table comes after the tables to which it refers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum Table {
    Tailnet = 0x01,
    Users = 0x10,
    Replicas = 0x20,
    Nodes = 0x30,
    PreAuthKeys = 0x40,
    ApiKeys = 0x50,
    PendingLogins = 0x60,
    MapStreams = 0x70,
    Policies = 0x80,
    SshChecks = 0x90,
    SshApprovals = 0xa0,
    ExtraRecords = 0xb0,
    Alarms = 0xb4,
    Overrides = 0xb5,
    RefusedClients = 0xb6,
    FunnelRecords = 0xb7,
    LockUpdates = 0xc0,
    PendingLock = 0xc1,
    NodeLocks = 0xc2,
    DisabledLocks = 0xc3,
    DnsChallenges = 0xc8,
    Routers = 0xd0,
    Primaries = 0xd1,
    Services = 0xd2,
    ServiceReports = 0xd3,
    ServiceRegions = 0xd4,
    TokenKeys = 0xd8,
    DerpSources = 0xe0,
    SignIns = 0xe8,
    RefreshTokens = 0xe9,
    ScimUsers = 0xec,
    ScimGroups = 0xed,
    ScimMembers = 0xee,
    ScimLogins = 0xef,
    Audit = 0xf0,
    CliLogins = 0xf1,
    Acme = 0xf4,
    Origins = 0xf8,
    OauthClients = 0xf9,
    OauthTokens = 0xfa,
    Webhooks = 0xfc,
    Events = 0xfd,
    NodeMarks = 0xfe,
}

impl Table {
    const ALL: &[Self] = &[
        Self::Tailnet,
        Self::Users,
        Self::Replicas,
        Self::Nodes,
        Self::PreAuthKeys,
        Self::ApiKeys,
        Self::PendingLogins,
        Self::MapStreams,
        Self::Policies,
        Self::SshChecks,
        Self::SshApprovals,
        Self::ExtraRecords,
        Self::Alarms,
        Self::Overrides,
        Self::RefusedClients,
        Self::FunnelRecords,
        Self::LockUpdates,
        Self::PendingLock,
        Self::NodeLocks,
        Self::DisabledLocks,
        Self::DnsChallenges,
        Self::Routers,
        Self::Primaries,
        Self::Services,
        Self::ServiceReports,
        Self::ServiceRegions,
        Self::TokenKeys,
        Self::DerpSources,
        Self::SignIns,
        Self::RefreshTokens,
        Self::ScimUsers,
        Self::ScimGroups,
        Self::ScimMembers,
        Self::ScimLogins,
        Self::Audit,
        Self::CliLogins,
        Self::Acme,
        Self::Origins,
        Self::OauthClients,
        Self::OauthTokens,
        Self::Webhooks,
        Self::Events,
        Self::NodeMarks,
    ];

    pub(crate) fn from_tag(tag: u8) -> Option<Self> {
        Self::ALL.iter().copied().find(|table| *table as u8 == tag)
    }

    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Tailnet => "tailnet",
            Self::Users => "users",
            Self::Replicas => "replicas",
            Self::Nodes => "nodes",
            Self::PreAuthKeys => "pre_auth_keys",
            Self::ApiKeys => "api_keys",
            Self::OauthClients => "oauth_clients",
            Self::OauthTokens => "oauth_tokens",
            Self::Audit => "audit",
            Self::CliLogins => "cli_logins",
            Self::PendingLogins => "pending_logins",
            Self::MapStreams => "map_streams",
            Self::Policies => "policies",
            Self::SshChecks => "ssh_checks",
            Self::SshApprovals => "ssh_approvals",
            Self::ExtraRecords => "extra_records",
            Self::Alarms => "alarms",
            Self::Overrides => "overrides",
            Self::RefusedClients => "refused_clients",
            Self::FunnelRecords => "funnel_records",
            Self::LockUpdates => "lock_updates",
            Self::PendingLock => "pending_lock",
            Self::NodeLocks => "node_locks",
            Self::DisabledLocks => "disabled_locks",
            Self::Acme => "acme",
            Self::DnsChallenges => "dns_challenges",
            Self::Origins => "origins",
            Self::Routers => "routers",
            Self::Primaries => "primaries",
            Self::Services => "services",
            Self::ServiceReports => "service_reports",
            Self::ServiceRegions => "service_regions",
            Self::Webhooks => "webhooks",
            Self::Events => "events",
            Self::NodeMarks => "node_marks",
            Self::TokenKeys => "token_keys",
            Self::DerpSources => "derp_sources",
            Self::SignIns => "sign_ins",
            Self::RefreshTokens => "refresh_tokens",
            Self::ScimUsers => "scim_users",
            Self::ScimGroups => "scim_groups",
            Self::ScimMembers => "scim_members",
            Self::ScimLogins => "scim_logins",
        }
    }

    /// Returns the key of the row with this number.
    pub(crate) fn id_key(self, id: u64) -> Bytes {
        let mut key = BytesMut::with_capacity(9);
        key.put_u8(self as u8);
        key.put_u64(id);
        key.freeze()
    }

    /// Returns the key of the row for this prefix. Keys have the order of their prefixes.
    pub(crate) fn prefix_key(self, prefix: IpNet) -> Bytes {
        let (version, address) = match prefix {
            IpNet::V4(net) => (4, net.addr().octets().to_vec()),
            IpNet::V6(net) => (6, net.addr().octets().to_vec()),
        };
        [
            vec![self as u8, version],
            address,
            vec![prefix.prefix_len()],
        ]
        .concat()
        .into()
    }

    /// Returns the key of the row for this SSH login.
    pub(crate) fn ssh_login_key(self, login: &SshLogin) -> Bytes {
        let user = login.local_user.as_bytes();
        let mut key = BytesMut::with_capacity(17 + user.len());
        key.put_u8(self as u8);
        key.put_u64(login.src.0);
        key.put_u64(login.dst.0);
        key.put_slice(user);
        key.freeze()
    }

    /// Returns the key of the row with this name.
    pub(crate) fn name_key(self, name: &str) -> Bytes {
        let mut key = BytesMut::with_capacity(1 + name.len());
        key.put_u8(self as u8);
        key.put_slice(name.as_bytes());
        key.freeze()
    }
}

pub(crate) fn row(key: Bytes, message: &impl Message) -> Row {
    Row {
        key,
        value: message.encode_to_vec().into(),
    }
}
