//! Read buffers, pooled per thread so that idle connections own none.

use std::cell::RefCell;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::BytesMut;

use crate::derp::limits::{POOLED_SLABS_MAX, READ_SLAB_BYTES};

thread_local! {
    static POOL: RefCell<Vec<Slab>> = const { RefCell::new(Vec::new()) };
}

/// Minimum free space for a read: an ordinary packet with its frame header.
const READ_BYTES_MIN: usize = 2048;

/// Next slab number.
static NEXT: AtomicU64 = AtomicU64::new(0);

/// Read buffer with a number that identifies the frames sliced from it.
#[derive(Debug)]
pub(super) struct Slab {
    /// Bytes read but not decoded yet.
    pub(super) buf: BytesMut,
    /// Slab number, unique in the process.
    pub(super) number: u64,
}

impl Slab {
    /// Takes the newest slab of this thread's pool that no frame references, or allocates one.
    pub(super) fn take() -> Self {
        let pooled = POOL.with_borrow_mut(|pool| {
            let is_free = |slab: &mut Self| slab.buf.try_reclaim(READ_SLAB_BYTES);
            let index = pool.iter_mut().rposition(is_free)?;
            Some(pool.remove(index))
        });
        pooled
            .filter(|slab| slab.buf.capacity() <= 2 * READ_SLAB_BYTES)
            .unwrap_or_else(|| Self::with_buffer(BytesMut::with_capacity(READ_SLAB_BYTES)))
    }

    /// Creates a slab that starts with bytes read elsewhere.
    pub(super) fn with_buffer(buf: BytesMut) -> Self {
        Self { buf, number: NEXT.fetch_add(1, Ordering::Relaxed) }
    }

    /// Returns the slab to the pool. Queued frames may still reference it. A full pool releases its
    /// oldest slab.
    pub(super) fn put(mut self) {
        self.buf.clear();
        POOL.with_borrow_mut(|pool| {
            if pool.len() >= POOLED_SLABS_MAX {
                pool.remove(0);
            }
            pool.push(self);
        });
    }

    /// Makes room for `missing` more bytes. Moves the undecoded bytes to a fresh slab if necessary.
    pub(super) fn reserve(&mut self, missing: usize) {
        let missing = missing.max(READ_BYTES_MIN);
        let spare = self.buf.capacity() - self.buf.len();
        if spare >= missing || self.buf.try_reclaim(missing.max(READ_SLAB_BYTES / 2)) {
            return;
        }
        let mut fresh = Self::take();
        fresh.buf.reserve(self.buf.len() + missing);
        fresh.buf.extend_from_slice(&self.buf);
        std::mem::replace(self, fresh).put();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slab_is_reused_unless_frames_point_into_it() {
        POOL.with_borrow_mut(Vec::clear);
        let mut slab = Slab::take();
        let number = slab.number;
        slab.buf.extend_from_slice(b"frame");
        let frame = slab.buf.split_to(5).freeze();
        slab.put();
        let mut slab = Slab::take();
        assert_ne!(slab.number, number, "the first one is still in use");
        assert_eq!(&frame[..], b"frame");
        let number = slab.number;
        slab.buf.extend_from_slice(b"other");
        slab.put();
        let slab = Slab::take();
        assert_eq!((slab.number, slab.buf.len()), (number, 0));
    }

    #[test]
    fn a_slab_is_reused_after_its_last_frame_was_sent() {
        POOL.with_borrow_mut(Vec::clear);
        let mut slab = Slab::take();
        let number = slab.number;
        slab.buf.extend_from_slice(b"frame");
        let frame = slab.buf.split_to(5).freeze();
        slab.put();
        drop(frame);
        assert_eq!(Slab::take().number, number);
    }

    #[test]
    fn the_pool_is_bounded() {
        let slabs: Vec<_> = (0..2 * POOLED_SLABS_MAX).map(|_| Slab::take()).collect();
        slabs.into_iter().for_each(Slab::put);
        assert_eq!(POOL.with_borrow(Vec::len), POOLED_SLABS_MAX);
    }

    #[test]
    fn room_for_a_long_frame_keeps_what_is_undecoded() {
        let mut slab = Slab::take();
        slab.buf.extend_from_slice(&vec![1; READ_SLAB_BYTES - 3]);
        let frame = slab.buf.split_to(READ_SLAB_BYTES - 5).freeze();
        slab.reserve(70_000);
        assert_eq!(&slab.buf[..], &[1, 1]);
        assert!(slab.buf.capacity() >= 70_002);
        assert_eq!(frame.len(), READ_SLAB_BYTES - 5);
    }
}
