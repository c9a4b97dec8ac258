//! Faults injected into a cluster under test: processes are killed and paused, links cut and
//! slowed, clocks changed, disks filled, files damaged, directories replaced by old copies, and
//! replicas added and removed.
//!
//! A [`Nemesis`] draws a [`Fault`], which is pure data; the [`Executor`] injects and removes it.

mod executor;
mod fault;
mod kind;
mod topology;

pub use executor::Executor;
pub use fault::{ChurnStep, Damage, DamageKind, Fault, FileKind, Rollback};
pub use kind::{Failure, Nemesis};
