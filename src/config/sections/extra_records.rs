//! Additional DNS records: the list `dns.extra_records`, or the file `dns.extra_records_path`.

use std::net::IpAddr;

use hydrascale_netmap_config::ExtraRecord;
use hydrascale_state::{ALIAS, EXTRA_RECORDS_MAX, is_service_name};
use hydrascale_types::tailcfg::{self, DecodeError, DnsRecord};
use serde::Deserialize;
use serde::de::IgnoredAny;

use crate::address::{DomainError, parse_domain};

/// Additional DNS records of a file.
#[derive(Debug, PartialEq, Eq)]
pub struct ExtraRecordsFile {
    /// Records without duplicates, in the order of the file.
    pub records: Vec<ExtraRecord>,
    /// Number of records that were left out, because clients ignore their types.
    pub ignored: usize,
    /// Errors of the invalid records, which were left out as well.
    pub invalid: Vec<String>,
}

/// Keys of a record. Unlike the decoder of Tailscale's messages, serde refuses a repeated one.
#[derive(Deserialize)]
struct UniqueKeys {
    #[serde(rename = "name", alias = "Name")]
    _name: Option<IgnoredAny>,
    #[serde(rename = "type", alias = "Type")]
    _type: Option<IgnoredAny>,
    #[serde(rename = "value", alias = "Value")]
    _value: Option<IgnoredAny>,
}

impl ExtraRecordsFile {
    /// Parses a JSON list of records with `name`, `type` and `value`.
    ///
    /// # Errors
    /// See [`ExtraRecordsError`]. An invalid record is an error only if no valid one remains.
    pub fn parse(text: &str) -> Result<Self, ExtraRecordsError> {
        // An empty file was not written completely, and `null` is the output of a failed query.
        if !text.trim_start().starts_with('[') {
            return Err(ExtraRecordsError::NotAList);
        }
        let listed: Vec<DnsRecord> = tailcfg::decode(text.as_bytes())?;
        serde_json::from_str::<Vec<Option<UniqueKeys>>>(text).map_err(DecodeError::from)?;
        if listed.len() > EXTRA_RECORDS_MAX {
            return Err(ExtraRecordsError::TooMany(listed.len()));
        }
        let mut file = Self { records: Vec::new(), ignored: 0, invalid: Vec::new() };
        let mut errors = Vec::new();
        for record in &listed {
            match check_record(record) {
                Ok(Some(record)) if file.records.contains(&record) => {}
                Ok(Some(record)) => file.records.push(record),
                Ok(None) => file.ignored += 1,
                Err(error) => errors.push(error),
            }
        }
        file.invalid = errors.iter().map(ToString::to_string).collect();
        match errors.into_iter().next() {
            Some(error) if file.records.is_empty() => Err(error),
            Some(_) | None => Ok(file),
        }
    }
}

/// Validates a record. Returns `None` for other types than `A`, `AAAA` and `ALIAS`, which clients
/// ignore. An absent type follows from the address. The name is converted to lower case, because
/// clients find no other.
pub(crate) fn check_record(record: &DnsRecord) -> Result<Option<ExtraRecord>, ExtraRecordsError> {
    let DnsRecord { name, r#type: wanted, value } = record;
    let wanted = wanted.to_ascii_uppercase();
    if !["", "A", "AAAA", ALIAS].contains(&wanted.as_str()) {
        return Ok(None);
    }
    let kind = match value.parse() {
        Ok(IpAddr::V4(_)) => "A",
        Ok(IpAddr::V6(_)) => "AAAA",
        Err(_) if wanted == ALIAS && (is_service_name(value) || parse_domain(value).is_ok()) => {
            ALIAS
        }
        Err(_) => "",
    };
    if kind.is_empty() || !wanted.is_empty() && wanted != kind {
        return Err(ExtraRecordsError::Value { name: name.clone(), value: value.clone() });
    }
    let name = parse_domain(name)
        .map_err(|problem| ExtraRecordsError::Name { name: name.clone(), problem })?;
    Ok(Some(ExtraRecord { name, kind: kind.to_owned(), value: value.clone() }))
}

/// Error in a list of records. Its text contains the remedy.
#[derive(Debug, thiserror::Error)]
pub enum ExtraRecordsError {
    /// The file does not start with `[`.
    #[error("the file is not a JSON list; use [] for no records")]
    NotAList,
    /// The file is not valid JSON, or a field has the wrong type.
    #[error(transparent)]
    Decode(#[from] DecodeError),
    /// The file has this number of records, which exceeds the limit.
    #[error("{0} records exceed the maximum of {EXTRA_RECORDS_MAX}; remove some")]
    TooMany(usize),
    /// A record in the configuration lacks this field.
    #[error("has a record without {0:?}; use {{name, type, value}}")]
    MissingField(&'static str),
    /// The value of a record is not an address of its type.
    #[error(
        "record {name:?} has the value {value:?}; use an IPv4 address for type A, an IPv6 address \
         for type AAAA, or the name of a node or svc:NAME for type ALIAS"
    )]
    Value {
        /// Name of the record.
        name: String,
        /// Invalid value.
        value: String,
    },
    /// The name of a record is not a domain name.
    #[error("record name {name:?} {problem}")]
    Name {
        /// Invalid name.
        name: String,
        /// Cause.
        problem: DomainError,
    },
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_alias_needs_its_type_and_a_name_as_its_value() {
        for (kind, value, is_valid) in [
            ("alias", "web", true),
            ("ALIAS", "Web.tn.example.org.", true),
            ("ALIAS", "svc:web", true),
            ("ALIAS", "100.64.0.1", false),
            ("ALIAS", "tag:web", false),
            ("", "web", false),
        ] {
            let text =
                format!(r#"[{{"name": "a.example", "type": "{kind}", "value": "{value}"}}]"#);
            assert_eq!(ExtraRecordsFile::parse(&text).is_ok(), is_valid, "{text}");
        }
    }

    #[test]
    fn a_key_that_a_record_has_twice_is_reported_with_its_line() {
        for key in ["value", "Value"] {
            let text = format!(
                "[{{\"name\": \"a.example\", \"value\": \"100.64.0.1\",\n\"{key}\": \"100.64.0.2\"}}]"
            );
            let error = ExtraRecordsFile::parse(&text).unwrap_err().to_string();
            assert!(error.contains("duplicate field `value` at line 2"), "{error}");
        }
    }

    #[test]
    fn a_file_for_headscale_gives_the_records_that_clients_use() {
        let text = r#"[
            {"name": "Wiki.tn.example.org.", "type": "A", "value": "100.64.0.9", "ttl": 60},
            {"name": "wiki.tn.example.org", "type": "a", "value": "100.64.0.9"},
            {"Name": "wiki.tn.example.org", "Value": "fd7a:115c:a1e0::9"},
            {"name": "wiki.tn.example.org", "type": "TXT", "value": "a \"note\""}
        ]"#;
        let record = |kind: &str, value: &str| ExtraRecord {
            name: "wiki.tn.example.org".to_owned(),
            kind: kind.to_owned(),
            value: value.to_owned(),
        };
        let expected = ExtraRecordsFile {
            records: vec![record("A", "100.64.0.9"), record("AAAA", "fd7a:115c:a1e0::9")],
            ignored: 1,
            invalid: Vec::new(),
        };
        assert_eq!(ExtraRecordsFile::parse(text).unwrap(), expected);
    }

    #[test]
    fn one_invalid_record_does_not_remove_the_others() {
        let text = r#"[{"name": "a.b", "value": "wiki"}, {"name": "c.d", "value": "10.0.0.1"}]"#;
        let file = ExtraRecordsFile::parse(text).unwrap();
        assert_eq!(file.records.len(), 1);
        assert!(matches!(&file.invalid[..], [error] if error.contains("a.b")));
    }

    #[test]
    fn a_file_that_is_half_written_or_wrong_is_an_error_and_never_an_empty_list() {
        let record = |name: &str, kind: &str, value: &str| {
            format!(r#"[{{"name": "{name}", "type": "{kind}", "value": "{value}"}}]"#)
        };
        let many = vec!["{}"; EXTRA_RECORDS_MAX + 1].join(",");
        for (text, expected) in [
            (String::new(), "use []"),
            ("null".to_owned(), "use []"),
            (r#"[{"name": "wiki"#.to_owned(), "EOF"),
            (record("a.b", "A", "fd7a::1"), "IPv4 address for type A"),
            (record("a.b", "AAAA", "100.64.0.9"), "IPv6"),
            (record("a.b", "A", "100.64.0"), "100.64.0"),
            (record("a b", "A", "100.64.0.9"), "must be a domain name"),
            (format!("[{many}]"), "maximum of 2048"),
        ] {
            let error = ExtraRecordsFile::parse(&text).unwrap_err().to_string();
            assert!(error.contains(expected), "{text}: {error}");
        }
        assert_eq!(ExtraRecordsFile::parse(" []\n").unwrap().records, []);
    }
}
