//! The paths of a node change only by a newer report with its key.

use hydrascale_proto::state::v1::command::Op;
use hydrascale_state::{Node, Paths};

use crate::operation::Operation;
use crate::violation::require;
use crate::{Invariant, Violation};

/// Checks an accepted operation.
pub(crate) fn check(operation: &Operation<'_>, found: &mut Vec<Violation>) {
    // An import replaces whole rows.
    if matches!(operation.op, Op::ImportRows(_)) {
        return;
    }
    for new in operation.after.nodes() {
        let Some(old) = operation.before.node(new.id) else {
            continue;
        };
        let is_valid = match new.paths_version == old.paths_version {
            true => !old.paths_version.is_set() || Paths::of(old) == Paths::of(new),
            false => new.paths_version > old.paths_version && is_reported(operation, new),
        };
        require!(
            found,
            Invariant::Paths,
            is_valid,
            "the paths of node {} changed from {:?} to {:?} without a valid newer report",
            new.id,
            old.paths_version,
            new.paths_version
        );
    }
}

fn is_reported(operation: &Operation<'_>, node: &Node) -> bool {
    let Op::StorePaths(op) = operation.op else {
        return false;
    };
    let stream = operation.before.map_stream(node.id);
    let later_stream = stream.filter(|stream| stream.no.index > node.paths_version.index);
    op.reports.iter().any(|report| {
        report.node_id == node.id.0
            && report.node_key[..] == node.node_key.as_bytes()[..]
            && report.version == Some(node.paths_version.into())
            && later_stream.is_none_or(|stream| {
                stream.replica.0 == report.replica_id && stream.incarnation <= report.incarnation
            })
    })
}
