//! Tells the cluster in use from its predecessors and drills, which share its location.

use hydrascale_cluster::backup::Contents;

use crate::{Backup, Newest};

impl Newest {
    /// Removes the backups of replaced clusters and of drills, and returns each with the reason.
    pub fn remove_obsolete(&mut self) -> Vec<(Backup, String)> {
        let all = Vec::from_iter(self.backups.values().map(|backup| backup.contents.clone()));
        let mut obsolete = Vec::new();
        for own in &all {
            if let Some(reason) = all.iter().find_map(|other| reason_to_skip(own, other))
                && let Some(backup) = self.backups.remove(&own.cluster_id)
            {
                obsolete.push((backup, reason));
            }
        }
        obsolete
    }
}

fn reason_to_skip(own: &Contents, other: &Contents) -> Option<String> {
    // A cluster that kept running after it was copied may still be the one in use.
    let is_replaced = other.ancestors.iter().any(|ancestor| {
        ancestor.cluster_id == own.cluster_id
            && !ancestor.via_drill
            && own.changed_at.unix_ms() <= ancestor.copied_at_ms
    });
    if is_replaced {
        return Some(format!("cluster {} has replaced it", other.cluster_id));
    }
    own.ancestors
        .iter()
        .any(|ancestor| ancestor.via_drill && continues(other, &ancestor.cluster_id))
        .then(|| "its cluster was created with --drill".to_owned())
}

/// Returns true if a backup is from this cluster, or from a descendant that is not a drill.
fn continues(backup: &Contents, cluster_id: &str) -> bool {
    backup.cluster_id == cluster_id
        || backup
            .ancestors
            .iter()
            .any(|ancestor| ancestor.cluster_id == cluster_id && !ancestor.via_drill)
}

#[cfg(test)]
mod tests {
    use hydrascale_cluster::backup::check;
    use hydrascale_raft::Ancestor;

    use super::*;
    use crate::tests::{BACKUP, CLUSTER};

    #[test]
    fn only_replaced_clusters_and_drills_are_skipped() {
        let origin = check(BACKUP).unwrap();
        let copy = |id: &str, delay_ms: i64, via_drill: bool| {
            let copied_at_ms = origin.changed_at.unix_ms() + delay_ms;
            let ancestor = Ancestor {
                cluster_id: CLUSTER.to_owned(),
                state_at_ms: 0,
                copied_at_ms,
                via_drill,
            };
            Contents { cluster_id: id.to_owned(), ancestors: vec![ancestor], ..origin.clone() }
        };
        for (one, other, expected) in [
            (origin.clone(), copy("successor", 1, false), [true, false]),
            (origin.clone(), copy("outlived", -1, false), [false, false]),
            (origin.clone(), copy("drill", 1, true), [false, true]),
            (copy("successor", 1, false), copy("later drill", 2, true), [false, true]),
            (copy("successor", 1, false), copy("sibling", 2, false), [false, false]),
        ] {
            let reasons = [reason_to_skip(&one, &other), reason_to_skip(&other, &one)];
            assert_eq!(reasons.map(|reason| reason.is_some()), expected, "{}", other.cluster_id);
        }
    }
}
