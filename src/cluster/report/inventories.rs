//! Warnings about inventories and serial numbers.

use hydrascale_findings::{Finding, FindingCode};
use hydrascale_proto::state::v1::InventoryRow;
use hydrascale_state::State;
use hydrascale_state::inventories::SerialStatus;
use hydrascale_types::Timestamp;

/// Returns the warnings of one tailnet.
pub fn inventory_warnings(state: &State, now: Timestamp) -> Vec<Finding> {
    state
        .inventories()
        .flat_map(|row| of_inventory(row, now))
        .flatten()
        .chain(of_serial_numbers(state))
        .collect()
}

fn of_inventory(row: &InventoryRow, now: Timestamp) -> [Option<Finding>; 2] {
    let subject = format!("inventory {}", row.name);
    let [synced, until] = [row.synced_at_ms, row.valid_until_ms].map(Timestamp::from_unix_ms);
    let is_late =
        row.synced_at_ms > 0 && until.saturating_since(now) < until.saturating_since(synced) / 4;
    let outdated = is_late.then(|| {
        let verb = if until > now { "expire" } else { "expired" };
        Finding::new(
            FindingCode::InventoryOutdated,
            &subject,
            format!("the attributes from the {subject} {verb} at {until}"),
        )
    });
    let held = (row.held > 0).then(|| {
        let problem = format!(
            "nodes that the {subject} no longer lists, or lists without some attributes: {}",
            row.held
        );
        Finding::new(FindingCode::InventoryRemovalHeld, &subject, problem)
    });
    [outdated, held]
}

/// Without an inventory, serial numbers have no effect.
fn of_serial_numbers(state: &State) -> Option<Finding> {
    const SUBJECT: &str = "serial numbers";
    state.inventories().next()?;
    if !state.settings()?.collects_serial_numbers {
        return Some(Finding::new(
            FindingCode::SerialNumbersOff,
            SUBJECT,
            "serial numbers are not collected, so inventories find no new nodes",
        ));
    }
    let is_duplicate = |flag| matches!(flag, SerialStatus::Duplicate | SerialStatus::Unconfirmed);
    let mut flagged =
        state.nodes().filter(|node| state.serial_flag(node).is_some_and(is_duplicate));
    let first = flagged.next()?;
    let others = match flagged.count() {
        0 => String::new(),
        count => format!(", and so do {count} more"),
    };
    let problem = format!(
        "node {} ({}) reports a serial number that does not belong to its device{others}",
        first.id, first.given_name
    );
    Some(Finding::new(FindingCode::SerialNumberDuplicated, SUBJECT, problem))
}
