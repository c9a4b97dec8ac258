//! Decisions of administrators, which a credential that is limited to users or tags cannot undo.

use hydrascale_proto::state::v1::command::Op;
use hydrascale_types::NodeId;
use ipnet::IpNet;

use super::caller::States;
use crate::reason::{self, Reason};
use crate::routes::set::RouteSet;
use crate::tables::difference::differing;
use crate::{Authority, Node};

/// Returns the decision about a node that a limited caller has undone. The lifetime of keys in the
/// settings is such a decision, too. A deleted node could return as a new one, without its decisions.
pub(crate) fn undone_for_node(
    caller: &Authority,
    id: NodeId,
    states: States<'_>,
) -> Option<Reason> {
    let old = states.0.node(id).filter(|_| caller.is_limited())?;
    let new = states.1.node(id).map(AsRef::as_ref);
    let expires_later = |new: &Node| {
        let is_later = |at| new.expires_at.is_none_or(|new| new > at);
        old.expires_at.is_some_and(is_later)
    };
    if (old.owner_suspended || old.is_pending) && new.is_some_and(|new| !new.has_owner_of(old)) {
        Some(reason::limit_keeps_suspension(id))
    } else if new.is_some_and(expires_later) {
        Some(reason::limit_keeps_expiry(id))
    } else if old.approval_revoked && new.is_none_or(|new| !new.awaits_approval) {
        Some(reason::limit_keeps_revocation(id))
    } else if old.name_is_chosen && new.is_some_and(|new| new.given_name != old.given_name) {
        Some(reason::limit_keeps_name(id))
    } else {
        let route = approved_again(old, new?)?;
        Some(reason::limit_keeps_withdrawal(id, route))
    }
}

/// Returns a withdrawn route that a newly approved one overlaps.
fn approved_again(old: &Node, new: &Node) -> Option<IpNet> {
    let is_new = |route: &&IpNet| old.approved_routes.binary_search(route).is_err();
    let gained = RouteSet::from_iter(new.approved_routes.iter().filter(is_new).copied());
    let mut withdrawn = old.withdrawn_routes.iter().copied();
    withdrawn.find(|route| gained.overlaps(*route))
}

/// Checks the services that an operation has changed or names: their tags, and the refusals of
/// their hosts.
pub(crate) fn check_services(
    caller: &Authority,
    op: &Op,
    states: States<'_>,
) -> Result<(), Reason> {
    let (before, after) = (&states.0.services, &states.1.services);
    let named = named_service(op);
    let mut names = differing(&before.rows, &after.rows, PartialEq::eq);
    names.extend(named.map(str::to_owned));
    for name in &names {
        let (old, new) = (before.get(name), after.get(name));
        let is_outside =
            old.into_iter().chain(new).any(|service| !caller.includes(None, &service.tags));
        if is_outside && named == Some(name.as_str()) {
            return Err(reason::limit_excludes_service(name, caller.limit_text()));
        }
        let tags = new.iter().flat_map(|service| &service.tags);
        let gained = tags.filter(|tag| old.is_none_or(|old| !old.tags.contains(tag)));
        if let Some(reason) = caller.lack(&Authority::of_owner(None, gained.cloned()), states.1) {
            return Err(reason);
        }
        let refused =
            old.iter().flat_map(|service| &service.decisions).filter(|decision| !*decision.1);
        let mut undone = refused
            .filter(|(id, _)| new.and_then(|service| service.decisions.get(id)) != Some(&false));
        if let Some((id, _)) = undone.next().filter(|_| caller.is_limited()) {
            return Err(reason::limit_keeps_refusal(id, name));
        }
    }
    Ok(())
}

#[expect(clippy::wildcard_enum_match_arm, reason = "few commands name a service")]
fn named_service(op: &Op) -> Option<&str> {
    match op {
        Op::PutService(op) => Some(&op.definition.as_ref()?.name),
        Op::DeleteService(op) => Some(&op.name),
        Op::DecideServiceHost(op) => Some(&op.name),
        _ => None,
    }
}
