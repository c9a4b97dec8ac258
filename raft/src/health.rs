//! Health: whether a write through a replica commits, and which replica should lead. Pure code; the
//! checks that feed it are in `replication/core/checks.rs`.

mod cooldown;
mod distance;
mod evidence;
mod lag;
mod outage;
mod placement;
mod probation;
mod step;
#[cfg(test)]
mod tests;
mod view;

pub(crate) use self::cooldown::Cooldown;
pub(crate) use self::distance::Distance;
pub(crate) use self::evidence::Evidence;
pub(crate) use self::lag::Lag;
pub use self::outage::{Outage, Scope};
pub(crate) use self::placement::{Comparison, Placement};
pub(crate) use self::step::{Progress, Step};
pub(crate) use self::view::{Report, Shortfall, View};
