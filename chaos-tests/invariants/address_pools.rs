//! A node that gets an IPv4 address gets it from the pools that its command names.

use hydrascale_proto::state::v1::AddressPools;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_types::NodeId;
use ipnet::Ipv4Net;

use crate::Invariant::Pools;
use crate::Violation;
use crate::operation::Operation;
use crate::violation::require;

/// Checks an accepted operation.
pub(crate) fn check(operation: &Operation<'_>, found: &mut Vec<Violation>) {
    let of_login = if let Op::RegisterNode(op) = operation.op {
        op.address_pools.as_ref()
    } else {
        operation.approval().and_then(|op| op.address_pools.as_ref())
    };
    if let Some((pools, id)) = of_login.zip(operation.done) {
        check_node(operation, NodeId(id), pools, found);
    }
    if let Op::BackfillAddresses(op) = operation.op {
        for node in operation.after.nodes() {
            let groups = op.pools.iter().filter(|group| group.node_ids.contains(&node.id.0));
            if let Some(pools) = groups.filter_map(|group| group.pools.as_ref()).next_back() {
                check_node(operation, node.id, pools, found);
            }
        }
    }
}

fn check_node(
    operation: &Operation<'_>,
    id: NodeId,
    pools: &AddressPools,
    found: &mut Vec<Violation>,
) {
    let old = operation.before.node(id).and_then(|node| node.ipv4);
    let new = operation.after.node(id).and_then(|node| node.ipv4);
    let Some(ip) = new.filter(|_| new != old) else {
        return;
    };
    let containing = |texts: &[String]| -> Vec<Ipv4Net> {
        let pools = texts.iter().filter_map(|text| text.parse::<Ipv4Net>().ok());
        pools.filter(|pool| pool.contains(&ip)).collect()
    };
    let own = match pools.own.is_empty() {
        true => {
            Vec::from_iter(operation.after.settings().and_then(|settings| settings.ipv4_prefix))
        }
        false => containing(&pools.own),
    };
    let smallest = |pools: &[Ipv4Net]| pools.iter().map(Ipv4Net::prefix_len).max();
    require!(
        found,
        Pools,
        !own.is_empty() && smallest(&own) >= smallest(&containing(&pools.others)),
        "node {id} got {ip} despite {pools:?}"
    );
    require!(
        found,
        Pools,
        pools.policy_version == operation.before.current_policy_version(),
        "node {id} got {ip} from the pools of another version of the policy"
    );
}

#[cfg(test)]
mod tests {
    use hydrascale_state::testing::op;

    use super::*;
    use crate::testing::Monitored;

    #[test]
    fn an_address_outside_the_pool_in_another_pool_or_of_another_policy_is_reported() {
        let with = |own: &[&str], others: &[&str], policy_version| {
            let Op::RegisterNode(mut op) = op::register(2, "ann") else { unreachable!() };
            op.address_pools = Some(AddressPools {
                own: own.iter().map(ToString::to_string).collect(),
                others: others.iter().map(ToString::to_string).collect(),
                policy_version,
            });
            Op::RegisterNode(op)
        };
        for op in
            [with(&["100.81.0.0/16"], &[], 0), with(&[], &["100.64.0.0/24"], 0), with(&[], &[], 1)]
        {
            Monitored::new().apply(op.clone());
            assert_eq!(Monitored::new().pretend(op, op::register(2, "ann")), [Pools]);
        }
    }
}
