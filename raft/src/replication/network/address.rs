//! Addresses of the replicas.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use parking_lot::RwLock;

/// Addresses by replica id. The address that a replica reports on an authenticated connection takes
/// precedence over the one in the membership, which may be older. A wrong address cannot lead to a
/// wrong replica, because certificates name replicas, not addresses.
#[derive(Clone, Debug, Default)]
pub(crate) struct AddressBook(Arc<RwLock<BTreeMap<u64, Addresses>>>);

#[derive(Clone, Debug, Default)]
struct Addresses {
    reported: Option<String>,
    listed: Option<String>,
    /// Address at which the replica was reached last.
    working: Option<String>,
    /// Address that failed while `working` led to the replica.
    wrong: Option<String>,
}

impl Addresses {
    fn announced(&self) -> Option<&String> {
        self.reported.as_ref().or(self.listed.as_ref())
    }

    fn is_wrong(&self) -> bool {
        self.wrong.is_some() && self.wrong.as_ref() == self.announced()
    }
}

/// Announced address of a replica that was last reached at another one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Move {
    pub(crate) from: String,
    pub(crate) to: String,
    /// True if the replica answered only at `from` when both were tried.
    pub(crate) has_failed: bool,
}

impl AddressBook {
    /// Stores the address of `replica` from the membership or from the list received when joining.
    pub(crate) fn set_listed(&self, replica: u64, addr: &str) {
        self.update(replica, addr, |addresses| &mut addresses.listed);
    }

    /// Stores the address that `replica` reported itself, or at which it was found.
    pub(crate) fn set_reported(&self, replica: u64, addr: &str) {
        self.update(replica, addr, |addresses| &mut addresses.reported);
    }

    /// Stores the address at which `replica` has just presented its certificate.
    pub(crate) fn set_working(&self, replica: u64, addr: &str) {
        self.update(replica, addr, |addresses| &mut addresses.working);
    }

    /// Stores an address at which `replica` does not answer although it runs; `None` if there is
    /// none.
    pub(crate) fn set_wrong(&self, replica: u64, addr: Option<String>) {
        if let Some(addresses) = self.0.write().get_mut(&replica) {
            addresses.wrong = addr;
        }
    }

    /// Returns the address to dial for `replica`.
    pub(crate) fn find(&self, replica: u64) -> Option<String> {
        let book = self.0.read();
        let addresses = book.get(&replica)?;
        match addresses.is_wrong() {
            true => addresses.working.clone(),
            false => addresses.announced().cloned(),
        }
    }

    /// Returns the change of the address of `replica`, until it was reached at the new one.
    pub(crate) fn pending_move(&self, replica: u64) -> Option<Move> {
        let book = self.0.read();
        let addresses = book.get(&replica)?;
        let (from, to) = (addresses.working.as_ref()?, addresses.announced()?);
        (from != to).then(|| Move {
            from: from.clone(),
            to: to.clone(),
            has_failed: addresses.is_wrong(),
        })
    }

    /// Deletes the addresses of removed replicas.
    pub(crate) fn forget(&self, removed: &BTreeSet<u64>) {
        self.0.write().retain(|replica, _| !removed.contains(replica));
    }

    fn update(
        &self,
        replica: u64,
        addr: &str,
        field: impl Fn(&mut Addresses) -> &mut Option<String>,
    ) {
        if addr.is_empty() {
            return;
        }
        // Most calls repeat the known address; this check avoids the write lock.
        let known = self.0.read().get(&replica).cloned();
        if known.is_some_and(|mut known| field(&mut known).as_deref() == Some(addr)) {
            return;
        }
        *field(self.0.write().entry(replica).or_default()) = Some(addr.to_owned());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_from_the_replica_itself_overrides_the_membership() {
        let book = AddressBook::default();
        book.set_listed(1, "old:1");
        assert_eq!(book.find(1).as_deref(), Some("old:1"));
        book.set_reported(1, "new:1");
        book.set_listed(1, "older:1");
        assert_eq!(book.find(1).as_deref(), Some("new:1"));
        assert_eq!(book.find(2), None);
        book.forget(&BTreeSet::from([1]));
        assert_eq!(book.find(1), None);
    }
}
