//! Invariants of the product, which the simulation and the runs with real processes both check.
//!
//! [`check_state`], [`check_rows`] and [`check_stored`] need one state. A [`Monitor`] needs each
//! command of a log. [`revocation`] needs what clients have observed.

mod absence;
mod access;
mod access_history;
mod accounts;
mod address_pools;
mod audit;
mod batch;
mod bounds;
mod change;
mod creators;
mod credentials;
mod ephemeral;
mod events;
mod guests;
mod history;
mod ids;
mod inventories;
mod log_streams;
mod monitor;
mod operation;
mod paths;
mod preconditions;
mod reviews;
pub mod revocation;
mod routers;
mod rows;
mod running_time;
mod settings;
mod state;
mod undo;
mod violation;
mod work;

#[cfg(test)]
mod testing;

pub use self::bounds::{TableSize, table_sizes};
pub use self::monitor::{Monitor, Step};
pub use self::rows::{check_rows, check_stored};
pub use self::state::check_state;
pub use self::violation::{Invariant, Violation};
