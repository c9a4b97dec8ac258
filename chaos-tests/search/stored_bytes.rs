//! Comparison of a tailnet's stored bytes, which are an estimate, with the memory that it uses.
//!
//! The allocator counts for the whole process, so this executable has only one test.

use std::alloc::System;

use hydrascale_company::Company;
use hydrascale_proto::state::v1::TrimJournal;
use hydrascale_state::testing::{Tailnet, op};
use stats_alloc::StatsAlloc;

#[global_allocator]
static ALLOCATOR: StatsAlloc<System> = StatsAlloc::system();

const NODES: usize = 500;
const ADMIN_KEY: u64 = 1;

#[test]
fn deleted_nodes_do_not_use_more_memory_than_the_journal_counts() {
    let mut net = Tailnet::company(Company::new(NODES));
    net.ok(op::api_key(ADMIN_KEY, None, &[]));
    for id in Vec::from_iter(net.state.nodes().map(|node| node.id.0)) {
        net.ok(op::with_key(ADMIN_KEY, op::delete_node(id)));
    }
    assert_eq!(net.state.deleted_nodes().count(), NODES);
    let (allocated, stored) = sizes(&mut net);

    while net.state.journal().next().is_some() {
        net.ok(TrimJournal { before_id: u64::MAX });
    }

    let (allocated_after, stored_after) = sizes(&mut net);
    let used = (allocated - allocated_after) / NODES;
    let counted = (stored - stored_after) / NODES;
    assert!(used <= counted, "a deleted node uses {used} bytes, but counts as {counted}");
}

/// Returns the bytes that the process has allocated and not freed, and the tailnet's stored bytes.
fn sizes(net: &mut Tailnet) -> (usize, usize) {
    drop(net.take_change());
    let stats = ALLOCATOR.stats();
    (stats.bytes_allocated - stats.bytes_deallocated, net.state.stored_bytes() as usize)
}
