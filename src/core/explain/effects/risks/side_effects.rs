//! Risks that are easy to overlook, because they are not what a change is for.

use std::collections::BTreeSet;

use hydrascale_state::rights::Area;
use hydrascale_state::{State, UserRole};
use hydrascale_types::{NodeId, UserId};

use super::{Check, summary};
use crate::effects::access::Direction;
use crate::effects::nodes::NodeEvent;
use crate::effects::view::View;

impl View<'_> {
    pub(super) fn side_effects(&self) -> Vec<Check> {
        let reader = self.reader;
        let [before, after] = reader.states;
        let enabled = self.nodes.iter().filter(|(event, _)| *event == NodeEvent::Enabled);
        let readmitted = enabled.map(|(_, id)| *id).filter(|id| self.all.was_expired(*id));
        let loses_expiry = |id: &NodeId| {
            let nodes = before.node(*id).zip(after.node(*id)).filter(|_| reader.sees(*id));
            nodes.is_some_and(|(old, new)| old.expires_at.is_some() && new.expires_at.is_none())
        };
        let unlimited = after.differing_nodes(before).into_iter().filter(loses_expiry);
        let loses_owner = reader.reads(Area::Users) && has_owner(before) && !has_owner(after);
        let no_owner =
            "the tailnet loses its last owner, and only an operator can name another one";
        vec![
            ("last_owner", loses_owner.then(|| no_owner.to_owned())),
            ("bystander", self.bystander_risk()),
            (
                "readmitted",
                summary(readmitted, |id| {
                    format!(
                        "{} has expired, and gets access again without a login",
                        reader.node_name(id)
                    )
                }),
            ),
            (
                "expiry_removed",
                summary(unlimited, |id| {
                    format!("the key of {} no longer expires", reader.node_name(id))
                }),
            ),
        ]
    }

    /// Names the users who lose access although neither they, their nodes nor the policy change.
    fn bystander_risk(&self) -> Option<String> {
        let reader = self.reader;
        if self.all.changes_policy() || !reader.reads(Area::Users) || !reader.reads(Area::Policy) {
            return None;
        }
        let [before, after] = reader.states;
        let is_unchanged = |id: &UserId| before.user(*id) == after.user(*id);
        let [old, new] = &self.all.inputs;
        let displaced = old.engine.displaced_users(&new.engine).into_iter().filter(is_unchanged);
        let rows = self.steady_rows(Direction::Lost, false);
        let cohorts = BTreeSet::from_iter(
            rows.iter().flat_map(|row| self.steady(&row.from)).map(|(number, _)| number),
        );
        let sources = self.all.access.cohorts.nodes(&Vec::from_iter(cohorts)).into_iter();
        let unchanged =
            sources.filter_map(|id| before.node(id).filter(|node| after.node(id) == Some(node)));
        let owners = unchanged.filter_map(|node| node.user_id.filter(|_| !node.is_tagged()));
        let by_name = summary(displaced, |id| {
            format!(
                "{} loses access, because the name that the policy uses then matches several users",
                reader.user_name(id)
            )
        });
        by_name.or_else(|| {
            summary(BTreeSet::from_iter(owners).into_iter().filter(is_unchanged), |id| {
                format!("{} loses access as a side effect", reader.user_name(id))
            })
        })
    }
}

fn has_owner(state: &State) -> bool {
    state.users().any(|user| user.role == UserRole::Owner && user.is_confirmed())
}
