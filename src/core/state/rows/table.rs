//! Tables, and the keys of their rows.

use bytes::{BufMut, Bytes, BytesMut};
use hydrascale_machine::Row;
use ipnet::IpNet;
use prost::Message;

use crate::SshLogin;

/// Defines [`Table`] from the variant, the tag and the name of each table.
macro_rules! tables {
    ($($table:ident = $tag:literal, $name:literal;)*) => {
        /// Table of rows. Its tag is the first byte of the key.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        #[repr(u8)]
        pub(crate) enum Table {
            $($table = $tag,)*
        }

        impl Table {
            pub(crate) const fn from_tag(tag: u8) -> Option<Self> {
                match tag {
                    $($tag => Some(Self::$table),)*
                    _ => None,
                }
            }

            pub(crate) const fn name(self) -> &'static str {
                match self {
                    $(Self::$table => $name,)*
                }
            }
        }
    };
}

// Rows are loaded in the order of the tags, so a table comes after the tables to which it refers.
// The tag 0xff starts the keys of further tailnets.
tables! {
    Tailnet = 0x01, "tailnet";
    Users = 0x10, "users";
    Replicas = 0x20, "replicas";
    Nodes = 0x30, "nodes";
    PreAuthKeys = 0x40, "pre_auth_keys";
    ApiKeys = 0x50, "api_keys";
    PendingLogins = 0x60, "pending_logins";
    MapStreams = 0x70, "map_streams";
    Policies = 0x80, "policies";
    SshChecks = 0x90, "ssh_checks";
    SshApprovals = 0xa0, "ssh_approvals";
    ExtraRecords = 0xb0, "extra_records";
    FurtherTailnets = 0xb3, "further_tailnets";
    Alarms = 0xb4, "alarms";
    Overrides = 0xb5, "overrides";
    RefusedClients = 0xb6, "refused_clients";
    FunnelRecords = 0xb7, "funnel_records";
    PolicyReferences = 0xb8, "policy_references";
    Reservations = 0xb9, "reservations";
    Creators = 0xba, "creators";
    LockUpdates = 0xc0, "lock_updates";
    PendingLock = 0xc1, "pending_lock";
    NodeLocks = 0xc2, "node_locks";
    DisabledLocks = 0xc3, "disabled_locks";
    DnsChallenges = 0xc8, "dns_challenges";
    Routers = 0xd0, "routers";
    Primaries = 0xd1, "primaries";
    Services = 0xd2, "services";
    ServiceReports = 0xd3, "service_reports";
    ServiceRegions = 0xd4, "service_regions";
    TokenKeys = 0xd8, "token_keys";
    DerpSources = 0xe0, "derp_sources";
    SignIns = 0xe8, "sign_ins";
    RefreshTokens = 0xe9, "refresh_tokens";
    ScimUsers = 0xec, "scim_users";
    ScimGroups = 0xed, "scim_groups";
    ScimMembers = 0xee, "scim_members";
    ScimLogins = 0xef, "scim_logins";
    Audit = 0xf0, "audit";
    CliLogins = 0xf1, "cli_logins";
    Acme = 0xf4, "acme";
    Origins = 0xf8, "origins";
    OauthClients = 0xf9, "oauth_clients";
    OauthTokens = 0xfa, "oauth_tokens";
    Webhooks = 0xfc, "webhooks";
    Events = 0xfd, "events";
    NodeMarks = 0xfe, "node_marks";
}

impl Table {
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
        [vec![self as u8, version], address, vec![prefix.prefix_len()]].concat().into()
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
    Row { key, value: message.encode_to_vec().into() }
}
