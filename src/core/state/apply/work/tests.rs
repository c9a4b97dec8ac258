use hydrascale_machine::CONVERTIBLE_LEVEL_MIN;
use hydrascale_proto::state::v1::{self, Command};

use crate::ApplyContext;
use crate::testing::{Tailnet, large_router, proof_of, refusal, registration_with};

fn routers(count: u64) -> Vec<Command> {
    let ops = (1..=count).flat_map(|id| large_router(id, "alice", 1024));
    ops.map(|op| Command { op: Some(op) }).collect()
}

#[test]
fn a_batch_of_expensive_operations_takes_several_entries() {
    let mut net = Tailnet::builder().user("alice").build();
    assert!(net.apply_all(routers(12)) > 1);
    assert_eq!(net.state.nodes().flat_map(|node| node.active_routes()).count(), 12 * 1024);
}

#[test]
fn the_conversion_of_a_data_directory_runs_a_batch_to_its_end() {
    let mut net = Tailnet::builder().user("alice").build();
    let ctx = ApplyContext { index: net.index + 1, now: net.now, level: CONVERTIBLE_LEVEL_MIN };
    let op = Some(v1::Batch { commands: routers(12) }.into());
    net.state.apply(&ctx, &Command { op }).unwrap();
    assert_eq!(net.state.node_count(), 12);
}

#[test]
fn large_routers_that_go_offline_together_take_several_entries() {
    let mut net = Tailnet::builder().user("alice").build();
    net.apply_all(routers(28));
    net.start_replica(1);
    let open = |id| Command { op: Some(crate::testing::op::open_stream(id, 1, 1)) };
    net.apply_all((1..=28).map(open).collect());
    net.stop_replica(1);
    net.tick_after(30_000);
    assert!((1..28).contains(&net.state.map_streams().count()));
    net.tick_after(0);
    net.tick_after(0);
    assert_eq!(net.state.map_streams().count(), 0);
}

#[test]
fn a_quadratic_search_for_an_address_is_refused_with_its_limit() {
    let mut net = Tailnet::builder().user("alice").build();
    let others = (0..20_000).map(|number| format!("100.64.{}.{}/32", number / 256, number % 256));
    let address_pools = Some(v1::AddressPools { others: others.collect(), ..Default::default() });
    let applied =
        net.apply(v1::RegisterNode { address_pools, ..registration_with(1, 1, proof_of("alice")) });
    let (_, message) = refusal(&applied);
    assert!(message.contains("exceeds the operation_steps budget: usage 100"), "{message}");
    assert_eq!(net.state.node_count(), 0);
}
