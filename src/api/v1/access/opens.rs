//! What a group opens, in a few lines for its approvers.

use hydrascale_netmap::NetmapInput;
use hydrascale_policy::explain::{ReportRow, Truncated, group_access};
use hydrascale_types::Timestamp;

/// Returns a line for each destination of the rules for a group; at least one line.
pub(super) fn lines(input: &NetmapInput, group: &str, now: Timestamp) -> Vec<String> {
    match group_access(&input.engine, &input.state, group, now) {
        Ok(rows) if rows.is_empty() => vec!["nothing at present".to_owned()],
        Ok(rows) => rows.iter().map(line).collect(),
        Err(_) => vec!["too much to list: ask an administrator for an access report".to_owned()],
    }
}

fn line(row: &ReportRow) -> String {
    let Truncated { shown: mut hosts, more } = Truncated::of(&row.hosts, String::clone);
    hosts.extend((more > 0).then(|| format!("and {more} more")));
    // An approver may have no right to read the policy, and the value of a capability can be secret.
    let ports = Vec::from_iter(row.ports.iter().filter_map(|port| port.split(' ').next()));
    let parts = [
        ("hosts", hosts.join(", ")),
        ("ports", ports.join(", ")),
        ("SSH as", row.ssh_users.join(", ")),
    ];
    let present = parts.iter().filter(|(_, list)| !list.is_empty());
    let details = Vec::from_iter(present.map(|(label, list)| format!("{label} {list}")));
    format!("{} ({})", row.destination, details.join("; "))
}
