//! Result of a comparison that has found no evidence of tampering.

use std::collections::BTreeMap;
use std::fmt;

use hydrascale_types::Timestamp;
use serde::Serialize;

use crate::table::or_empty;
use crate::{counted, time};

/// Where the records of the log and of the copy are, and why some are in only one of them.
#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Agreement {
    pub(super) identical: Option<Span>,
    pub(super) not_yet_copied: Option<Span>,
    /// Records of the log that are older than the copy.
    pub(super) before_copy: Option<Span>,
    /// Records of the log for which the copy has only a notice.
    pub(super) not_delivered: Option<Span>,
    /// Records of the copy that retention has deleted from the log, by chain.
    pub(super) trimmed: BTreeMap<String, Option<Span>>,
    /// ID of the log's latest record of a trim.
    pub(super) last_trim: Option<u64>,
    /// Records of the copy, by the ID of the record of the restore.
    pub(super) lost_in_restores: BTreeMap<u64, Option<Span>>,
    /// Records of the copy that are newer than the exported file.
    pub(super) after_export: Option<Span>,
}

/// Some records, which need not be consecutive.
#[derive(Clone, Copy, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Span {
    pub(super) records: u64,
    pub(super) first_id: u64,
    pub(super) last_id: u64,
    first_time: Timestamp,
    last_time: Timestamp,
}

impl Span {
    pub(super) fn extend(span: &mut Option<Self>, id: u64, time: Timestamp) {
        let empty =
            Self { records: 0, first_id: id, last_id: id, first_time: time, last_time: time };
        let old = span.unwrap_or(empty);
        *span = Some(Self { records: old.records + 1, last_id: id, last_time: time, ..old });
    }
}

impl fmt::Display for Span {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [first, last] = [self.first_time, self.last_time].map(time::format);
        write!(f, "{} ({}", counted(self.records, "record"), self.first_id)?;
        match self.records {
            1 => write!(f, ", {first})"),
            _ => write!(f, " to {}, {first} to {last})", self.last_id),
        }
    }
}

impl Agreement {
    pub(crate) fn describe(&self) -> String {
        let mut lines = Vec::new();
        let mut add = |label: &str, span: &Option<Span>| {
            lines.extend(span.map(|span| format!("{label}: {span}")));
        };
        add("Identical in the log and the copy", &self.identical);
        add("Not yet copied", &self.not_yet_copied);
        for span in self.lost_in_restores.values() {
            add("LOST IN A RESTORE, only in the copy", span);
        }
        for (chain, span) in &self.trimmed {
            add(&format!("Deleted from {chain} by retention, only in the copy"), span);
        }
        if !self.trimmed.is_empty() {
            lines.push(format!(
                "These deletions are accepted because they are the oldest records of their chains, \
                 and record {} (audit.trim) covers them. Root on a replica can forge such a record, \
                 so compare the times with audit.max_age and audit.max_size_mib.",
                or_empty(self.last_trim)
            ));
        }
        lines.join("\n")
    }

    /// Returns what the comparison has accepted, but a person must check.
    pub(crate) fn warnings(&self) -> Vec<String> {
        let restores = self.lost_in_restores.iter().filter_map(|(id, span)| {
            Some(format!(
                "a restore has lost {}. Root on a replica can forge record {id} (audit.skip), so \
                 confirm that the restore took place, and read the lost records in the bucket",
                span.as_ref()?
            ))
        });
        let others = [
            (self.before_copy, "the copy starts after", "check why older objects are gone"),
            (
                self.not_delivered,
                "the copy has only a notice for",
                "the stream did not deliver them",
            ),
            (
                self.after_export,
                "the file ends before",
                "to rule out that the log's end was cut, run the command without a file",
            ),
        ];
        let others = others
            .into_iter()
            .filter_map(|(span, fact, advice)| Some(format!("{fact} {}; {advice}", span?)));
        restores.chain(others).collect()
    }
}
