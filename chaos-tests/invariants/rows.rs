//! Invariants of the stored rows.

use hydrascale_machine::Row;
use hydrascale_state::{State, table_name};
use hydrascale_types::NodeId;

use crate::Invariant::{References, Reload};
use crate::violation::require;
use crate::{Violation, audit, bounds, check_state};

/// Tables whose key is the ID of a node, and whose rows end with the node.
const NODE_TABLES: [&str; 4] = ["map_streams", "routers", "node_locks", "node_marks"];

/// Checks that the stored rows, in key order, are those of the state and rebuild it with its indexes
/// and deadlines. Also checks the chains of the audit log and the limits of the tables.
pub fn check_rows(state: &State, rows: impl IntoIterator<Item = Row>) -> Vec<Violation> {
    let mut found = Vec::new();
    let stored: Vec<Row> = rows.into_iter().collect();
    let own: Vec<Row> = state.rows().collect();
    let mut places = 0..stored.len().max(own.len());
    if let Some(place) = places.find(|place| stored.get(*place) != own.get(*place)) {
        let [stored, own] = [&stored, &own].map(|rows| rows.get(place).map(describe));
        require!(
            found,
            Reload,
            false,
            "the stored row {stored:?} differs from the state's row {own:?}"
        );
    }
    for row in &stored {
        if table_name(&row.key).is_some_and(|table| NODE_TABLES.contains(&table)) {
            let id = row.key[1..].try_into().map(u64::from_be_bytes);
            let exists = id.is_ok_and(|id| state.node(NodeId(id)).is_some());
            require!(found, References, exists, "the node of the row {} is missing", describe(row));
        }
    }
    bounds::check_tables(state, &stored, &mut found);
    audit::check_chains(state, &mut found);
    match State::load(stored) {
        Ok(loaded) => {
            require!(
                found,
                Reload,
                loaded.stored_bytes() == state.stored_bytes(),
                "apply has counted {} stored bytes, but the rows have {}",
                state.stored_bytes(),
                loaded.stored_bytes()
            );
            require!(
                found,
                Reload,
                loaded == *state,
                "the loaded state differs from the applied state"
            );
        }
        Err(error) => found.push(unloadable(&error)),
    }
    found
}

/// Checks all that the rows of a backup or a snapshot can show without their log.
pub fn check_stored(rows: Vec<Row>) -> Vec<Violation> {
    match State::load(rows.iter().cloned()) {
        Ok(state) => [check_state(&state), check_rows(&state, rows)].concat(),
        Err(error) => vec![unloadable(&error)],
    }
}

fn unloadable(error: &dyn std::error::Error) -> Violation {
    Violation { invariant: Reload, detail: format!("the rows cannot be loaded: {error}") }
}

/// Leaves out the value, which can be a secret.
fn describe(row: &Row) -> String {
    let table = table_name(&row.key).unwrap_or("unknown table");
    format!("{table} {}", row.key.escape_ascii())
}

#[cfg(test)]
mod tests {
    use hydrascale_proto::state::v1::UpdateNode;
    use hydrascale_proto::state::v1::command::Op;
    use hydrascale_state::testing::op;

    use super::*;
    use crate::testing::{Monitored, invariants};

    #[test]
    fn rows_of_another_state_and_damaged_rows_are_reported() {
        let one = Monitored::new().state;
        let other = Monitored::new().with(op::create_user("bob")).state;
        assert_eq!(check_stored(one.rows().collect()), []);
        assert_eq!(invariants(check_rows(&one, other.rows())), [Reload]);
        let without_users = one.rows().filter(|row| table_name(&row.key) != Some("users"));
        assert_eq!(invariants(check_stored(without_users.collect())), [Reload]);
    }

    #[test]
    fn a_row_that_outlives_its_node_is_reported() {
        let mut net = Monitored::new().with(Op::UpdateNode(UpdateNode {
            node_id: 1,
            ip_forwarding_off: Some(true),
            ..UpdateNode::default()
        }));
        let marks = net.state.rows().last();
        net.apply(op::delete_node(1));
        let found = check_stored(net.state.rows().chain(marks).collect());
        assert!(invariants(found).contains(&References));
    }
}
