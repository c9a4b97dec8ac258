//! The group that a user could request to open a connection. It is found by granting groups in
//! copies of the state.

use std::sync::Arc;

use hydrascale_netmap::NodeContext;
use hydrascale_policy::explain::{Finding, Rulebook};
use hydrascale_state::{Change, Node};

use super::way::Way;

/// Returns a group that the owner of `source` may request, and with which `is_open` becomes true.
pub(super) fn opening_group(
    context: NodeContext<'_>,
    source: &Node,
    is_open: impl Fn(NodeContext<'_>) -> bool,
) -> Option<String> {
    let input = context.input;
    let user = input.state.user(source.user_id?)?;
    let groups = input.engine.requestable_by(&input.state, user);
    let opens = |count: usize| {
        let granted = Vec::from_iter(groups.iter().take(count).copied());
        let state = Arc::new(input.state.assuming_groups(&[(user.id, granted)].into()));
        let change = Change { users: [user.id].into(), ..Change::default() };
        let (copy, _) = input.follow(input.index, state, change);
        is_open(NodeContext { input: &copy, config: context.config, now: context.now })
    };
    if groups.is_empty() || !opens(groups.len()) {
        return None;
    }
    // More groups give more access, so a binary search needs few copies.
    let counts = Vec::from_iter(1..groups.len());
    groups.get(counts.partition_point(|count| !opens(*count))).map(|group| (*group).to_owned())
}

impl Way<'_> {
    /// Returns a requestable group with which the policy would allow a connection that it refuses.
    pub(super) fn missing_group(&self, finding: &Finding<'_>) -> Option<String> {
        if self.is_permitted(finding) {
            return None;
        }
        let source = self.context.input.state.node(self.src.node?)?;
        opening_group(self.context, source, |copy| {
            let engine = copy.input.engine.with_unauthorized(&copy.input.state);
            let rulebook = Rulebook::new(&engine, &copy.input.state);
            let granted = rulebook.find(self.src, self.dst, self.connection);
            Way::of(copy, self.src, self.dst, self.connection, &granted)
                .is_some_and(|way| way.is_permitted(&granted))
        })
    }

    fn is_permitted(&self, finding: &Finding<'_>) -> bool {
        !finding.allowing.is_empty() && !self.is_login_refused
    }
}
