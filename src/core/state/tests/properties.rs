//! Property tests that need private parts of the state, or a model of their own. The simulation in
//! `chaos-tests` checks all other invariants over random histories.

mod access;

use std::collections::BTreeSet;

use proptest::prelude::*;

use crate::testing::{Tailnet, op};

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn the_index_has_the_lowest_free_number_of_each_label(
        steps in prop::collection::vec(
            (1..=6_u64, prop::option::weighted(0.9, "web(-1)?(-[1-3])?")),
            1..30,
        ),
    ) {
        let mut net = Tailnet::builder().user("alice").nodes(6).build();
        for (node, label) in steps {
            net.apply(match label {
                Some(label) => op::rename_node(node, &label),
                None => op::delete_node(node),
            });
            let labels: BTreeSet<_> = net.state.nodes().map(|other| &other.given_name).collect();
            for base in ["web", "web-1"] {
                let free = (1..).find(|number| !labels.contains(&format!("{base}-{number}")));
                prop_assert_eq!(Some(net.state.index.label_numbers.lowest_free(base)), free, "{}", base);
            }
        }
    }
}
