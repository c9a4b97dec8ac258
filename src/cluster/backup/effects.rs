//! Access that a restore gives and takes, computed as for the dry run of any other change.

use hydrascale_api_types::restore::TailnetEffects;
use hydrascale_explain::effects::Comparison;
use hydrascale_netmap::{NetmapConfig, NetmapInput};
use hydrascale_proto::state::v1::{Refusal, UpdateTailnet};
use hydrascale_raft::FEATURE_LEVELS;
use hydrascale_state::{ApplyContext, Authority, FIRST_TAILNET_NAME, RestorePlan, State};
use hydrascale_tailnets::Tailnets;
use hydrascale_types::{TailnetId, Timestamp};

use crate::Sandbox;

/// Returns the effects that [`crate::Cluster::restore_tailnet`] would have. This can take seconds.
///
/// # Errors
/// If the cluster would refuse the restore.
pub fn preview_restore(
    live: &Tailnets,
    backup: &State,
    plan: &RestorePlan,
    now: Timestamp,
) -> Result<TailnetEffects, Refusal> {
    let id = backup.id();
    let mut copy = sandbox(live, TailnetId::FIRST, now);
    if let Some(op) = live.recreation_of(backup) {
        copy.apply(op.into())?;
    }
    copy.enter(id);
    let was_deleted = copy.state().is_deleted();
    let (parts, commit) = plan.commands(0);
    for part in parts {
        copy.apply(part.into())?;
    }
    copy.apply(commit.into())?;
    copy.settle();
    copy.enter(TailnetId::FIRST);
    if was_deleted {
        copy.apply(UpdateTailnet { id: id.0, undelete: true, ..UpdateTailnet::default() }.into())?;
    }
    Ok(compare([live, &copy.tailnets()], id, now))
}

/// Compares two versions of a tailnet, each after the work that the leader would do next.
pub(super) fn compare(versions: [&Tailnets; 2], id: TailnetId, now: Timestamp) -> TailnetEffects {
    let mut is_settled = true;
    let [before, after] = versions.map(|tailnets| {
        let mut copy = sandbox(tailnets, id, now);
        is_settled &= copy.settle();
        NetmapInput::of(0, copy.state())
    });
    // The configuration file is not known here, so its default stands in.
    let mut config = NetmapConfig::default();
    config.dns.magic_dns = true;
    after.state.base_domain().clone_into(&mut config.dns.base_domain);
    let mut effects = Comparison::of(&before, &after, &config, now).effects(&Authority::UNLIMITED);
    effects.incomplete |= !is_settled;
    let name = after.state.entry().map_or(FIRST_TAILNET_NAME, |entry| entry.name.as_str());
    TailnetEffects { tailnet: name.to_owned(), effects }
}

fn sandbox(tailnets: &Tailnets, id: TailnetId, now: Timestamp) -> Sandbox {
    Sandbox::new(tailnets.clone(), id, ApplyContext { index: 0, now, level: FEATURE_LEVELS.max })
}

#[cfg(test)]
mod tests {
    use hydrascale_proto::state::v1::DeleteTailnet;
    use hydrascale_state::Undelete;

    use super::*;
    use crate::Cluster;
    use crate::testing::{Start as _, Tailnet, op};

    fn preview(first: &Cluster, backup: &State) -> TailnetEffects {
        let (live, now) = (first.tailnets(), first.now());
        let plan = live.plan_restore(backup, now, &Undelete::default(), now).unwrap();
        preview_restore(&live, backup, &plan, now).unwrap()
    }

    #[tokio::test]
    async fn the_preview_names_who_gains_access() {
        let policy = |ports| {
            op::set_policy(&format!(
                r#"{{"grants": [{{"src": ["ann@"], "dst": ["bob@"], "ip": [{ports}]}}]}}"#
            ))
        };
        let builder = Tailnet::builder().user("ann").nodes(1).user("bob").nodes(1);
        let (first, _control) = builder.with(policy(r#""tcp:22", "tcp:80""#)).start().await;
        let backup = first.state();
        first.ok(policy(r#""tcp:80""#)).await;
        let TailnetEffects { tailnet, effects } = preview(&first, &backup);
        let gained = &effects.gained.items[0].text;
        assert!(gained.contains("ann") && gained.contains("22"), "{gained}");
        assert_eq!((tailnet.as_str(), effects.lost.total), ("default", 0));
        assert_eq!(first.state().current_policy_version(), 2);
    }

    #[tokio::test]
    async fn the_restore_of_a_removed_tailnet_has_a_preview() {
        let (first, _control) = Tailnet::builder().start().await;
        let backup = first.create_tailnet("acme").await.state();
        first.ok(DeleteTailnet { id: backup.id().0, force: true }).await;
        assert_eq!(preview(&first, &backup).tailnet, "acme");
    }
}
