//! Footprints of the rows that are not protobuf messages. Changing one needs a new feature level.
//!
//! Flags, numbers and times cost nothing, so expiring or suspending something never needs room.

use hydrascale_proto::footprint::{Footprint, allocation};
use hydrascale_types::tailcfg::DnsRecord;

use crate::cluster::derp_sources::DerpSources;
use crate::dns::funnel_records::FunnelRecords;
use crate::lock::state::{LockUpdate, NodeLock};
use crate::routes::routers::Primary;
use crate::services::ServiceRegion;
use crate::{
    ApiKey, ExtraRecords, HostinfoSummary, MapStream, Node, PendingLogin, PolicyVersion,
    PreAuthKey, Replica, Service, SshApproval, SshCheck, Tailnet, User,
};

/// Unit in which nodes are counted. An ordinary node fits into one block whatever it reports, so
/// it keeps working in a full tailnet.
pub(super) const NODE_BLOCK_BYTES: u64 = 8192;
/// Fixed fields and index entries of a node.
const NODE_BYTES: u64 = 1536;
/// An address, a prefix or an ID in a list or a set.
const ADDRESS_BYTES: u64 = 36;
/// An approved route, with its text and its entries in two indexes.
const APPROVED_ROUTE_BYTES: u64 = 192;
/// An approved route in the compiled policy, where each term and visibility class can have a bit
/// for it. This covers 32,768 of them.
const COMPILED_ROUTE_BYTES: u64 = 4096;
/// Number of routes of a node without that cost, so that an ordinary router fits into one block.
const ORDINARY_ROUTES: usize = 4;
/// Cost of a value that is kept both encoded and decoded, as a multiple of its encoding.
const DECODED_FACTOR: u64 = 3;
/// Cost of a user's groups, as a multiple of their size. Deleting a SCIM group copies and encodes
/// those of all its members in one log entry.
const GROUPS_FACTOR: u64 = 4;

/// Sums the heap bytes of these fields.
macro_rules! fields {
    ($row:ident: $($field:ident),*) => { 0 $(+ $row.$field.heap_bytes())* };
}

/// Implements [`Footprint`] for each type.
macro_rules! footprints {
    ($($type:ty => |$row:pat_param| $bytes:expr;)*) => {$(
        impl Footprint for $type {
            fn heap_bytes(&self) -> u64 {
                let $row = self;
                $bytes
            }
        }
    )*};
}

footprints! {
    ApiKey => |key| fields!(key: prefix, imported_hash, scopes, description, creator);
    DerpSources => |sources| DECODED_FACTOR * sources.row.heap_bytes();
    FunnelRecords => |records| records.name.heap_bytes() + addresses(records.addresses.len());
    LockUpdate => |row| DECODED_FACTOR * row.update.bytes().heap_bytes();
    MapStream => |_| 0;
    NodeLock => |lock| lock.signature.as_ref()
        .map_or(0, |signature| DECODED_FACTOR * signature.bytes().heap_bytes());
    PendingLogin => |login| login.auth_id.heap_bytes() + allocation(login.hostinfo_json.len());
    PolicyVersion => |policy| fields!(policy: text, author, comment);
    PreAuthKey => |key| fields!(key: prefix, imported_hash, description, tags, creator)
        + allocation(key.encrypted_key.len());
    Primary => |_| 0;
    Replica => |replica| fields!(replica: name, version, config_digest, config);
    ServiceRegion => |_| 0;
    SshApproval => |approval| approval.login.local_user.heap_bytes();
    SshCheck => |check| fields!(check: auth_id, local_user);
    // The row is small, and has no field that a tailnet can enlarge.
    Tailnet => |_| 0;
    User => |user| fields!(user: name, display_name, email, picture_url, provider, provider_id,
        access, claimed_name, claimed_email, awaited_issuer, exact_email, former_emails,
        former_accounts, guest)
        + GROUPS_FACTOR * user.groups.heap_bytes();
}

impl Footprint for Node {
    fn heap_bytes(&self) -> u64 {
        let approved = APPROVED_ROUTE_BYTES * self.approved_routes.len() as u64;
        let compiled = self.approved_routes.len().saturating_sub(ORDINARY_ROUTES) as u64;
        let learned = self.learned.as_deref();
        let bytes = NODE_BYTES
            + fields!(self: hostname, given_name, hostinfo, tags)
            + allocation(self.funnel_name.len())
            + allocation(self.hostinfo_json.len())
            + addresses(self.endpoints.len() + self.withdrawn_routes.len())
            + addresses(self.auto_approved.len() + self.declined_routes.len())
            + approved.max(self.routes_as_written.heap_bytes())
            + COMPILED_ROUTE_BYTES * compiled
            + learned.map_or(0, |known| addresses(known.routes.len()) + known.domains.heap_bytes())
            + self.serial_numbers.as_deref().map_or(0, Footprint::heap_bytes)
            + self.attributes.0.heap_bytes();
        bytes.next_multiple_of(NODE_BLOCK_BYTES)
    }
}

impl Footprint for HostinfoSummary {
    fn heap_bytes(&self) -> u64 {
        let location = self.location.as_deref();
        fields!(self: ipn_version, os, os_version, device_model, hostname, ssh_host_keys)
            + allocation(self.services_hash.len())
            + addresses(self.routable_ips.len())
            + Self::INLINE_BYTES * self.peer_api.len() as u64
            + location.map_or(0, |place| fields!(place: country, country_code, city, city_code))
    }
}

impl Footprint for Service {
    fn heap_bytes(&self) -> u64 {
        let annotation = |(name, value): (&String, &String)| {
            Self::INLINE_BYTES + name.heap_bytes() + value.heap_bytes()
        };
        fields!(self: name, display_name, comment, ports, tags)
            + self.annotations.iter().map(annotation).sum::<u64>()
            + addresses(self.addresses.len() + self.decisions.len())
    }
}

impl Footprint for ExtraRecords {
    fn heap_bytes(&self) -> u64 {
        let records = self.records.iter().chain(&self.added).chain(&self.configured_aliases);
        let bytes = |record: &DnsRecord| Self::INLINE_BYTES + fields!(record: name, value);
        records.map(bytes).sum::<u64>()
            + fields!(self: reserved_labels, reserved_addresses, base_domain)
    }
}

const fn addresses(count: usize) -> u64 {
    ADDRESS_BYTES * count as u64
}
