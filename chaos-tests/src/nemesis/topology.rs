//! Network partitions. Pure.

use hydrascale_kit::network::links::BlockedPairs;

/// Blocks the network between two groups in both directions.
pub(super) fn separate(one: &[usize], two: &[usize]) -> BlockedPairs {
    let pairs = one.iter().flat_map(|a| two.iter().map(move |b| (*a, *b)));
    pairs.flat_map(|(a, b)| [(a, b), (b, a)]).collect()
}

/// Isolates the first replica of `order`.
pub(super) fn isolate(order: &[usize]) -> BlockedPairs {
    let (one, others) = order.split_at(order.len().min(1));
    separate(one, others)
}

/// Separates the smaller half of `order`, which comes first, from the larger one.
pub(super) fn halves(order: &[usize]) -> BlockedPairs {
    let (minority, majority) = order.split_at(order.len().saturating_sub(1) / 2);
    separate(minority, majority)
}

/// Blocks everything to the first replica of `order`. It can still send.
pub(super) fn block_inbound(order: &[usize]) -> BlockedPairs {
    let (one, others) = order.split_at(order.len().min(1));
    let pairs = one.iter().flat_map(|to| others.iter().map(move |from| (*from, *to)));
    pairs.collect()
}

/// Blocks everything from the first replica of `order`. It can still receive.
pub(super) fn block_outbound(order: &[usize]) -> BlockedPairs {
    block_inbound(order).into_iter().map(|(from, to)| (to, from)).collect()
}

/// Connects the first replica of `order` only to the second one, the bridge. The bridge belongs to
/// the only majority whose members all reach each other; the remaining replicas are isolated. With
/// four or more replicas, the first one has no majority any more, but its heartbeats keep the
/// bridge from noticing that. The other members need the bridge to elect a leader, so without a
/// remedy there is none (databendlabs/openraft, issue 2080). With three replicas, the first one
/// keeps its majority.
pub(super) fn bridge(order: &[usize]) -> BlockedPairs {
    let majority = order.len() / 2 + 1;
    all_but(order, |one, two| {
        let (first, second) = (one.min(two), one.max(two));
        let is_among_majority = first > 0 && second <= majority;
        second == 1 || is_among_majority
    })
}

/// Connects each replica only to its neighbours in `order`. With five replicas, each one sees a
/// different majority. A ring of three would block nothing, so there the last replica does not
/// reach the first.
pub(super) fn ring(order: &[usize]) -> BlockedPairs {
    let len = order.len();
    all_but(order, |one, two| {
        let distance = one.abs_diff(two);
        distance <= 1 || (len > 3 && distance == len - 1)
    })
}

/// Blocks all pairs of replicas except those whose positions in `order` satisfy `is_near`.
fn all_but(order: &[usize], is_near: impl Fn(usize, usize) -> bool) -> BlockedPairs {
    let mut blocked = BlockedPairs::new();
    for (one, a) in order.iter().enumerate() {
        for (two, b) in order.iter().enumerate() {
            if one != two && !is_near(one, two) {
                blocked.insert((*a, *b));
            }
        }
    }
    blocked
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns for each replica the number of replicas that it can exchange messages with,
    /// including itself.
    fn reachable(blocked: &BlockedPairs, size: usize) -> Vec<usize> {
        let is_open =
            |one, other| !blocked.contains(&(one, other)) && !blocked.contains(&(other, one));
        let count = |one| (0..size).filter(|other| is_open(one, *other)).count();
        (0..size).map(count).collect()
    }

    #[test]
    fn halves_leave_a_majority_of_any_size() {
        assert_eq!(reachable(&halves(&[0, 1, 2, 3, 4]), 5), [2, 2, 3, 3, 3]);
        assert_eq!(reachable(&halves(&[2, 0, 1]), 3), [2, 2, 1]);
        assert_eq!(reachable(&isolate(&[1, 0, 2]), 3), [2, 1, 2]);
    }

    #[test]
    fn one_way_cuts_have_a_direction() {
        assert_eq!(block_inbound(&[1, 0, 2]), BlockedPairs::from([(0, 1), (2, 1)]));
        assert_eq!(block_outbound(&[1, 0, 2]), BlockedPairs::from([(1, 0), (1, 2)]));
    }

    #[test]
    fn in_a_ring_of_five_each_replica_sees_another_majority() {
        assert_eq!(reachable(&ring(&[3, 1, 4, 0, 2]), 5), [3; 5]);
        assert_eq!(reachable(&ring(&[0, 1, 2]), 3), [2, 3, 2]);
    }

    #[test]
    fn the_only_majority_needs_the_bridge_that_the_first_one_reaches() {
        let blocked = bridge(&[2, 0, 1, 3, 4]);
        assert_eq!(reachable(&blocked, 5), [4, 3, 2, 3, 1]);
        assert!(!blocked.contains(&(2, 0)) && !blocked.contains(&(1, 3)));
        assert_eq!(reachable(&bridge(&[0, 1, 2, 3]), 4), [2, 4, 3, 3]);
        assert_eq!(reachable(&bridge(&[1, 0, 2]), 3), [3, 2, 2]);
    }
}
