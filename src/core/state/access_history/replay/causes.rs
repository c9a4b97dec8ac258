//! Descriptions of changes, for the rows of a report.

use hydrascale_proto::state::v1::{AccessChange, AccessRequest, NodeInputs, UserInputs};
use hydrascale_types::{NodeId, UserId};

use super::rewind::Inputs;
use crate::rights::authority::role_text;

/// One input that has changed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReplayCause {
    /// The user who has changed, or who owns the node.
    pub user: Option<UserId>,
    /// The node that has changed.
    pub node: Option<NodeId>,
    /// What has happened, such as `policy version 12`.
    pub text: String,
    /// ID of the audit record, which retention may have deleted.
    pub record: Option<u64>,
    /// Actor of the audit record; empty if time has passed or a client has reported something.
    pub author: String,
    /// Comment of a policy.
    pub reason: String,
}

/// Describes a change that has the old values, the policy first and nodes last.
pub(super) fn describe(change: &AccessChange, now: &Inputs) -> Vec<ReplayCause> {
    let cause = |text: String| ReplayCause {
        text,
        record: Some(change.record_id).filter(|id| *id != 0),
        author: change.actor.clone(),
        ..ReplayCause::default()
    };
    let policy = change.policy.iter().map(|_| ReplayCause {
        reason: now.policy.comment.clone(),
        ..cause(format!("policy version {}", now.policy.version))
    });
    let tailnet = change.tailnet.iter().map(|old| match [old.is_closed, now.tailnet.is_closed] {
        [false, true] => cause("tailnet suspended".to_owned()),
        [true, false] => cause("suspension of the tailnet lifted".to_owned()),
        [false, false] | [true, true] => cause("settings changed".to_owned()),
    });
    let services = change.services.iter().map(|old| cause(format!("{} changed", old.name)));
    let users = change.users.iter().map(|old| ReplayCause {
        user: Some(UserId(old.id)),
        ..cause(of_user(old.inputs.as_ref(), now.users.get(&UserId(old.id))))
    });
    let nodes = change.nodes.iter().filter_map(|version| {
        let (old, new) = (version.inputs.as_ref(), now.nodes.get(&NodeId(version.id)));
        let node = new.or(old)?;
        Some(ReplayCause {
            user: node.user_id.or_else(|| old?.user_id).map(UserId),
            node: Some(NodeId(version.id)),
            ..cause(format!("node {} {}", node.name, of_node(old, new)))
        })
    });
    policy.chain(tailnet).chain(services).chain(users).chain(nodes).collect()
}

fn of_user(old: Option<&UserInputs>, new: Option<&UserInputs>) -> String {
    let (old, new) = match (old, new) {
        (Some(old), Some(new)) => (old, new),
        (None, _) => return "user created".to_owned(),
        (_, None) => return "user deleted".to_owned(),
    };
    let only_in = |one: &UserInputs, other: &UserInputs| {
        let is_kept =
            |request: &&AccessRequest| other.access.iter().any(|kept| kept.id == request.id);
        one.access.iter().find(|request| !is_kept(request)).map(|request| request.group.clone())
    };
    if old.is_suspended != new.is_suspended {
        if new.is_suspended { "user suspended" } else { "suspension lifted" }.to_owned()
    } else if let Some(group) = only_in(new, old) {
        format!("temporary access to {group} granted")
    } else if let Some(group) = only_in(old, new) {
        format!("temporary access to {group} revoked")
    } else if old.groups != new.groups {
        "groups changed at the identity provider".to_owned()
    } else if old.role != new.role {
        format!("role changed to {}", role_text(new.role.try_into().unwrap_or_default()))
    } else {
        "user changed".to_owned()
    }
}

fn of_node(old: Option<&NodeInputs>, new: Option<&NodeInputs>) -> &'static str {
    match (old, new) {
        (None, _) => "added",
        (_, None) => "deleted",
        (Some(old), Some(new)) if (old.user_id, &old.tags) != (new.user_id, &new.tags) => {
            if new.tags.is_empty() { "moved to another user" } else { "got other tags" }
        }
        (Some(old), Some(new)) if old.awaits_approval != new.awaits_approval => {
            if new.awaits_approval { "lost its approval" } else { "approved" }
        }
        (Some(old), Some(new)) if old.is_locked_out != new.is_locked_out => {
            if new.is_locked_out {
                "locked out by Tailnet Lock"
            } else {
                "admitted by Tailnet Lock"
            }
        }
        (Some(old), Some(new)) if new.is_logged_out && !old.is_logged_out => {
            "logged out or expired"
        }
        (Some(old), Some(new)) if old.routes != new.routes => "got other routes",
        (Some(old), Some(new)) if old.expires_at_ms != new.expires_at_ms || old.is_logged_out => {
            "logged in or got a new expiry"
        }
        (Some(old), Some(new)) if old.posture != new.posture => "changed its posture",
        (Some(_), Some(_)) => "renamed or readdressed",
    }
}
