//! Interface to name servers outside the cluster.

use std::collections::BTreeSet;
use std::net::IpAddr;

use futures::future::BoxFuture;

/// Time to live of challenges and of negative answers, in seconds. A wildcard certificate needs a
/// second value moments after the first was looked up.
pub(super) const CHALLENGE_TTL_S: u32 = 1;

/// Time to live of the addresses of a name with Funnel, in seconds. The ingress refuses a withdrawn
/// name at once, so this only delays a change of the addresses.
pub(super) const ADDRESS_TTL_S: u32 = 60;

/// Change of the A and AAAA records of a name.
#[derive(Clone, Copy, Debug)]
pub struct AddressUpdate<'a> {
    /// Name in lower case, without a dot at the end.
    pub name: &'a str,
    /// Addresses that the name must have.
    pub add: &'a BTreeSet<IpAddr>,
    /// Addresses that the name must not have.
    pub delete: &'a BTreeSet<IpAddr>,
}

/// TXT record of a challenge.
#[derive(Clone, Copy, Debug)]
pub struct TxtRecord<'a> {
    /// Name in lower case, without a dot at the end.
    pub name: &'a str,
    /// Text of the record.
    pub value: &'a str,
}

/// Failure of a provider with its remedy, for the operator. The text becomes an alarm, so it is the
/// same for all records.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct ProviderError(pub String);

/// Name servers outside the cluster. Every method can be repeated, and ends within a bounded time.
pub trait Provider: Send + Sync {
    /// Adds the record; other values of its name stay.
    fn add<'a>(&'a self, record: TxtRecord<'a>) -> BoxFuture<'a, Result<(), ProviderError>>;

    /// Waits until the authoritative servers answer with the record.
    fn wait_visible<'a>(
        &'a self,
        record: TxtRecord<'a>,
    ) -> BoxFuture<'a, Result<(), ProviderError>>;

    /// Deletes the record if it exists; other values of its name stay.
    fn delete<'a>(&'a self, record: TxtRecord<'a>) -> BoxFuture<'a, Result<(), ProviderError>>;

    /// Adds and deletes address records; other records of the name stay.
    fn update_addresses<'a>(
        &'a self,
        update: AddressUpdate<'a>,
    ) -> BoxFuture<'a, Result<(), ProviderError>>;
}
