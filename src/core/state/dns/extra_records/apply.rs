//! DNS records that clients get in addition to the names of the nodes.

use hydrascale_proto::state::v1::{
    AddDnsRecord, DeleteDnsRecords, Refusal, RefusalCode, ReserveNames, SetExtraRecords,
};
use hydrascale_types::tailcfg::DnsRecord;

use super::record_from_proto;
use crate::apply::result::{OpResult, done, invalid, refuse};
use crate::apply::txn::Txn;
use crate::{ALIAS, ExtraRecords, reason};

/// Maximum number of additional DNS records of a file, and of added ones. Every client gets all of
/// them with each change.
pub const EXTRA_RECORDS_MAX: usize = 2048;
/// Maximum size of an added record: two domain names and a type. All records share one row.
const RECORD_BYTES_MAX: usize = 520;

impl Txn<'_> {
    pub(crate) fn set_extra_records(&mut self, op: &SetExtraRecords) -> OpResult {
        check_count(op.records.len())?;
        let current = self.state.extra_records();
        let version = current.map_or(0, |extra| extra.version);
        if op.replaces != version {
            return Err(refuse(RefusalCode::Precondition, reason::dns_records_changed(version)));
        }
        let records: Vec<_> = op.records.iter().cloned().map(record_from_proto).collect();
        if current.is_some_and(|extra| extra.records == records) {
            return Ok(done(version));
        }
        self.put(ExtraRecords { version: version + 1, records, ..self.extra_records_row() });
        Ok(done(version + 1))
    }

    pub(crate) fn add_dns_record(&mut self, op: &AddDnsRecord) -> OpResult {
        let bytes = op.name.len() + op.kind.len() + op.value.len();
        if bytes > RECORD_BYTES_MAX {
            return Err(invalid(reason::text_too_long(bytes, RECORD_BYTES_MAX)));
        }
        let record =
            DnsRecord { name: op.name.clone(), r#type: op.kind.clone(), value: op.value.clone() };
        let mut row = self.extra_records_row();
        if !row.added.contains(&record) {
            row.added.push(record);
            check_count(row.added.len())?;
            self.put(row);
        }
        Ok(done(0))
    }

    pub(crate) fn delete_dns_records(&mut self, op: &DeleteDnsRecords) -> OpResult {
        let mut row = self.extra_records_row();
        row.added.retain(|record| {
            record.name != op.name
                || op.value.as_ref().is_some_and(|wanted| *wanted != record.value)
        });
        if row.added.len() == self.state.added_dns_records().len() {
            return Err(refuse(RefusalCode::NotFound, reason::dns_record_not_found()));
        }
        self.put(row);
        Ok(done(0))
    }

    /// Replaces the target of the added aliases that lead to a label.
    pub(crate) fn retarget_aliases(&mut self, old: &str, new: &str) {
        let mut row = self.extra_records_row();
        for record in &mut row.added {
            if record.r#type == ALIAS && record.value == old {
                new.clone_into(&mut record.value);
            }
        }
        if row.added != self.state.added_dns_records() {
            self.put(row);
        }
    }

    pub(crate) fn reserve_names(&mut self, op: &ReserveNames) -> OpResult {
        // Records have a maximum, and other names are far fewer.
        check_count(op.labels.len().max(op.addresses.len()).div_ceil(2))?;
        check_count(op.aliases.len())?;
        let old = self.extra_records_row();
        let row = ExtraRecords {
            configured_aliases: Vec::from_iter(op.aliases.iter().cloned().map(record_from_proto)),
            reserved_labels: op.labels.iter().cloned().collect(),
            reserved_addresses: op.addresses.iter().cloned().collect(),
            base_domain: op.base_domain.clone(),
            ..old.clone()
        };
        if row != old {
            self.put(row);
        }
        Ok(done(0))
    }

    fn extra_records_row(&self) -> ExtraRecords {
        self.state.extra_records.as_deref().cloned().unwrap_or_default()
    }
}

fn check_count(count: usize) -> Result<(), Refusal> {
    if count > EXTRA_RECORDS_MAX {
        return Err(invalid(reason::too_many_dns_records(count, EXTRA_RECORDS_MAX)));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use hydrascale_proto::state::v1::ExtraRecord;

    use super::*;
    use crate::State;
    use crate::testing::{Tailnet, done_id, refusal};

    fn set(values: &[&str], replaces: u64) -> SetExtraRecords {
        let record = |value: &&str| ExtraRecord {
            name: "wiki.tn.example.org".to_owned(),
            kind: "A".to_owned(),
            value: (*value).to_owned(),
        };
        SetExtraRecords { records: values.iter().map(record).collect(), replaces }
    }

    #[test]
    fn records_replace_the_version_that_was_read() {
        let mut net = Tailnet::new();
        let first = net.ok(set(&["100.64.0.9"], 0));
        assert!(first.change.extra_records);
        assert_eq!(done_id(&first), 1);
        assert_eq!(refusal(&net.apply(set(&[], 0))).0, RefusalCode::Precondition);
        let same = net.ok(set(&["100.64.0.9"], 1));
        assert!(same.change.is_empty() && same.writes.is_empty());
        assert_eq!(done_id(&net.ok(set(&["100.64.0.10"], 1))), 2);
        let value = |net: &Tailnet| net.state.extra_records().unwrap().records[0].value.clone();
        assert_eq!(value(&net), "100.64.0.10");
        net.ok(set(&[], 2));
        assert!(net.state.extra_records().unwrap().records.is_empty());
    }

    #[test]
    fn more_records_than_the_maximum_are_refused() {
        let mut net = Tailnet::new();
        let many = set(&["100.64.0.9"; EXTRA_RECORDS_MAX + 1], 0);
        assert_eq!(refusal(&net.apply(many)).0, RefusalCode::Invalid);
        net.ok(set(&["100.64.0.9"; EXTRA_RECORDS_MAX], 0));
    }

    #[test]
    fn long_records_cannot_make_each_addition_rewrite_megabytes() {
        let mut net = Tailnet::new();
        let alias = |length| AddDnsRecord {
            name: "a".repeat(253),
            kind: ALIAS.into(),
            value: "b".repeat(length),
        };
        net.ok(alias(253));
        assert_eq!(refusal(&net.apply(alias(3584))).0, RefusalCode::Invalid);
    }

    #[test]
    fn added_records_stand_beside_those_of_the_file_and_neither_deletes_the_other() {
        let mut net = Tailnet::new();
        let counts = |state: &State| {
            let of_file = &state.extra_records().unwrap().records;
            (state.added_dns_records().len(), of_file.len())
        };
        let name = "wiki.tn.example.org";
        for value in ["100.64.0.1", "100.64.0.2"] {
            net.ok(AddDnsRecord { name: name.into(), kind: "A".into(), value: value.into() });
        }
        net.ok(set(&["100.64.0.2", "100.64.0.3"], 0));
        assert_eq!(counts(&net.state), (2, 2));
        let delete = DeleteDnsRecords { name: name.into(), value: None };
        net.ok(delete.clone());
        assert_eq!(counts(&net.state), (0, 2));
        let text = "no such DNS record was added; `dns list` shows the source of each record";
        assert_eq!(refusal(&net.apply(delete)).1, text);
    }
}
