//! Commands that restore one tailnet. Here the backup differs only in a DNS record, because the
//! other checks forbid going back. `simulation/restores.rs` restores whole earlier states.

use hydrascale_machine::FEATURE_LEVELS;
use hydrascale_proto::state::v1;
use hydrascale_state::{ApplyContext, Undelete};

use super::draw::{Draw, Drawn, Needs};

impl Draw<'_> {
    pub(super) fn recreate_tailnet(&self) -> Drawn<v1::RecreateTailnet> {
        let row = self.pick(self.state.reserved_tailnet_names()).ok_or(Needs("DeleteTailnet"))?;
        let entry = v1::TailnetEntry {
            id: row.tailnet_id,
            name: row.name.clone(),
            base_domain: format!("{}.ts.internal", row.name),
            ipv4_prefix: "100.64.0.0/10".to_owned(),
            ipv6_prefix: "fd7a:115c:a1e0::/48".to_owned(),
            ..Default::default()
        };
        Ok(v1::RecreateTailnet { entry: Some(entry) })
    }

    pub(super) fn stage_restore(&self) -> Drawn<v1::StageRestore> {
        let ctx = ApplyContext { index: 0, now: self.now, level: FEATURE_LEVELS.max };
        let mut live = self.state.clone();
        live.apply(&ctx, &v1::Command { op: Some(v1::Tick {}.into()) })
            .map_err(|_| Needs("Tick"))?;
        let mut backup = live.clone();
        let op = Some(self.add_dns_record()?.into());
        backup.apply(&ctx, &v1::Command { op }).map_err(|_| Needs("Tick"))?;
        let plan = live
            .plan_restore(&backup, self.now, &Undelete::default(), self.now, &|_| false)
            .map_err(|_| Needs("Tick"))?;
        let mut part = plan.commands(self.number()).0.swap_remove(0);
        if let Some(staged) = self.state.restore_in_progress().filter(|_| self.chance(50)) {
            part.restore_id = staged.restore_id;
            part.number = staged.parts;
        }
        Ok(part)
    }

    pub(super) fn commit_restore(&self) -> Drawn<v1::CommitRestore> {
        let staged = self.state.restore_in_progress().ok_or(Needs("StageRestore"))?;
        Ok(v1::CommitRestore { restore_id: staged.restore_id, parts: staged.parts })
    }
}
