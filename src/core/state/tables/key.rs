//! Encoding of primary keys.

use std::net::IpAddr;

use bytes::Bytes;
use hydrascale_types::{NodeId, ReplicaId, TailnetId, UserId};
use ipnet::IpNet;

use crate::SshLogin;

/// Primary key of a table. Encoded keys must sort in the same order as the keys themselves.
pub(crate) trait Key: Clone + Ord {
    /// Estimated memory of a row's fixed fields, its key and its index entries.
    const ENTRY_BYTES: u64 = 512;

    /// Returns the number of bytes that [`Self::write`] appends.
    fn size(&self) -> usize;

    fn write(&self, out: &mut Vec<u8>);

    /// Returns the tag, followed by the encoded key.
    fn with_tag(&self, tag: u8) -> Bytes {
        // With spare capacity, the conversion would need a second allocation.
        let mut out = Vec::with_capacity(1 + self.size());
        out.push(tag);
        self.write(&mut out);
        out.into()
    }

    /// Returns true if `stored` equals [`Self::with_tag`]. Common keys compare without allocating.
    fn is_stored_as(&self, tag: u8, stored: &[u8]) -> bool {
        self.with_tag(tag) == stored
    }
}

impl Key for () {
    /// An empty single row and an absent one must count the same.
    const ENTRY_BYTES: u64 = 0;

    fn size(&self) -> usize {
        0
    }

    fn write(&self, _: &mut Vec<u8>) {}
}

impl Key for u64 {
    fn size(&self) -> usize {
        size_of::<Self>()
    }

    fn write(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.to_be_bytes());
    }
}

macro_rules! id_keys {
    ($($id:ty),*) => {$(
        impl Key for $id {
            fn size(&self) -> usize {
                self.0.size()
            }

            fn write(&self, out: &mut Vec<u8>) {
                self.0.write(out);
            }

            fn is_stored_as(&self, tag: u8, stored: &[u8]) -> bool {
                stored.strip_prefix(&[tag]) == Some(self.0.to_be_bytes().as_slice())
            }
        }
    )*};
}

id_keys!(NodeId, ReplicaId, TailnetId, UserId);

impl Key for String {
    fn size(&self) -> usize {
        self.len()
    }

    fn write(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(self.as_bytes());
    }

    fn is_stored_as(&self, tag: u8, stored: &[u8]) -> bool {
        stored.strip_prefix(&[tag]) == Some(self.as_bytes())
    }
}

impl<K: Key> Key for (u64, K) {
    fn size(&self) -> usize {
        self.0.size() + self.1.size()
    }

    fn write(&self, out: &mut Vec<u8>) {
        self.0.write(out);
        self.1.write(out);
    }
}

/// A zero byte terminates the string, which therefore must not contain one.
impl<K: Key> Key for (String, K) {
    fn size(&self) -> usize {
        self.0.size() + 1 + self.1.size()
    }

    fn write(&self, out: &mut Vec<u8>) {
        self.0.write(out);
        out.push(0);
        self.1.write(out);
    }
}

/// The IP version, the address and the prefix length.
impl Key for IpNet {
    fn size(&self) -> usize {
        2 + usize::from(self.max_prefix_len() / 8)
    }

    fn write(&self, out: &mut Vec<u8>) {
        match self.addr() {
            IpAddr::V4(ip) => out.extend([4].into_iter().chain(ip.octets())),
            IpAddr::V6(ip) => out.extend([6].into_iter().chain(ip.octets())),
        }
        out.push(self.prefix_len());
    }
}

impl Key for SshLogin {
    fn size(&self) -> usize {
        self.src.size() + self.dst.size() + self.local_user.size()
    }

    fn write(&self, out: &mut Vec<u8>) {
        self.src.write(out);
        self.dst.write(out);
        self.local_user.write(out);
    }
}
