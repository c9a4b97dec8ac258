//! Network of a scenario: its namespace, its addresses, and faults of its links.

pub mod address;
pub mod blocked;
pub mod links;
pub mod netns;
pub mod proxy;
pub mod sites;
