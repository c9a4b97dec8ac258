//! Estimates of the memory that decoded messages use.
//!
//! Replicas refuse commands by these numbers, so they depend neither on the platform nor on the
//! size of a Rust type. An empty field costs nothing: adding a field changes no existing estimate.

use std::collections::BTreeSet;

use bytes::Bytes;

/// Value whose memory can be estimated. The build script implements it for the state's messages.
pub trait Footprint {
    /// Bytes that the value itself takes as an element of a list.
    const INLINE_BYTES: u64 = 128;

    /// Returns the bytes that the value has allocated.
    fn heap_bytes(&self) -> u64;
}

/// Returns the cost of an allocation of `length` bytes, including the allocator's overhead.
pub const fn allocation(length: usize) -> u64 {
    if length == 0 { 0 } else { length as u64 + 16 }
}

impl Footprint for String {
    const INLINE_BYTES: u64 = 32;

    fn heap_bytes(&self) -> u64 {
        allocation(self.len())
    }
}

impl Footprint for Bytes {
    const INLINE_BYTES: u64 = 32;

    fn heap_bytes(&self) -> u64 {
        allocation(self.len())
    }
}

impl<T: Footprint> Footprint for Option<T> {
    fn heap_bytes(&self) -> u64 {
        self.as_ref().map_or(0, T::heap_bytes)
    }
}

impl<T: Footprint> Footprint for Box<T> {
    fn heap_bytes(&self) -> u64 {
        T::INLINE_BYTES + T::heap_bytes(self)
    }
}

impl<T: Footprint> Footprint for [T] {
    fn heap_bytes(&self) -> u64 {
        self.iter().map(|item| T::INLINE_BYTES + item.heap_bytes()).sum()
    }
}

/// The nodes of a B-tree can be half empty.
impl<T: Footprint> Footprint for BTreeSet<T> {
    fn heap_bytes(&self) -> u64 {
        self.iter().map(|item| 2 * T::INLINE_BYTES + item.heap_bytes()).sum()
    }
}
