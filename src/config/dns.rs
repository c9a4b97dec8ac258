//! DNS settings that are sent to clients.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use hydrascale_core::dns::{DnsConfig, ExtraRecord};
use hydrascale_core::tailcfg::DnsRecord;

use super::address::{DomainError, ServerUrl, parse_domain};
use super::error::Origin;
use super::extra_records::{ExtraRecordsError, check_record};
use super::reader::{Reader, Setting, scalars};
use super::tree::{Tree, Value};

/// Reads the `dns:` part. `has_records_file` is true if `dns.extra_records_path` is set.
pub(super) fn read(
    reader: &mut Reader<'_>,
    server_url: &ServerUrl,
    has_records_file: bool,
) -> DnsConfig {
    let base_domain = reader
        .parse("dns.base_domain", parse_domain)
        .unwrap_or_default();
    check_base_domain(reader, &base_domain, server_url);
    let global = reader.parse_list("dns.nameservers.global", parse_nameserver);
    DnsConfig {
        magic_dns: read_magic_dns(reader, &base_domain),
        override_local_dns: read_override(reader, global.is_empty()),
        base_domain,
        global,
        split: read_split(reader),
        search_domains: reader.parse_list("dns.search_domains", parse_domain),
        extra_records: read_extra_records(reader, has_records_file),
        extra_records_in_state: has_records_file,
        certificates: false,
    }
}

/// Checks that the host of `server_url` remains resolvable outside the tailnet.
fn check_base_domain(reader: &mut Reader<'_>, base_domain: &str, server_url: &ServerUrl) {
    let host = server_url.host();
    let covers = !base_domain.is_empty()
        && (host == base_domain || host.ends_with(&format!(".{base_domain}")));
    if covers && let Some(setting) = reader.setting("dns.base_domain") {
        reader.fail(setting.error(format!(
            "covers the host {host:?} of server_url, which nodes could then not resolve; choose \
             another domain"
        )));
    }
}

fn read_magic_dns(reader: &mut Reader<'_>, base_domain: &str) -> bool {
    let magic_dns = reader.bool("dns.magic_dns").unwrap_or(true);
    let given = reader
        .setting("dns.base_domain")
        .is_some_and(|s| s.text() != Some(""));
    if !magic_dns || !base_domain.is_empty() || given {
        return magic_dns;
    }
    if reader.is_legacy() {
        reader.notice("dns.magic_dns: off, because there is no base_domain");
        return false;
    }
    let problem = "is missing; set it (such as tailnet.example.com) or set dns.magic_dns to false";
    reader.fail_key("dns.base_domain", problem);
    true
}

fn read_override(reader: &mut Reader<'_>, no_nameservers: bool) -> bool {
    let override_local_dns = reader.bool("dns.override_local_dns").unwrap_or(true);
    let given = reader
        .setting("dns.nameservers.global")
        .is_some_and(|s| match s.value {
            Value::List(items) => !items.is_empty(),
            Value::Scalar(text) => !text.trim().is_empty(),
            Value::Null | Value::Map(_) => true,
        });
    if !override_local_dns || !no_nameservers || given {
        return override_local_dns;
    }
    if reader.is_legacy() {
        reader.notice("dns.override_local_dns: off, because there are no global nameservers");
        return false;
    }
    let problem = "is empty; add at least one resolver (such as 1.1.1.1) or set \
                   dns.override_local_dns to false";
    reader.fail_key("dns.nameservers.global", problem);
    true
}

/// Validates the address or URL of a name server, and returns the form that clients get.
pub fn parse_nameserver(text: &str) -> Result<String, &'static str> {
    let url = text
        .strip_prefix("https://")
        .or_else(|| text.strip_prefix("http://"))
        .is_some_and(|rest| !rest.is_empty() && !rest.contains(char::is_whitespace));
    if url || text.parse::<IpAddr>().is_ok() || text.parse::<SocketAddr>().is_ok() {
        Ok(text.to_owned())
    } else {
        Err("must be an IP address or an https:// URL of a resolver")
    }
}

/// Reads `dns.nameservers.split`: a mapping in the file, a JSON object in the environment.
fn read_split(reader: &mut Reader<'_>) -> BTreeMap<String, Vec<String>> {
    let Some(setting) = reader.setting("dns.nameservers.split") else {
        return BTreeMap::new();
    };
    let value = match (&setting.origin, &setting.value) {
        (Origin::Environment(_), Value::Scalar(text)) => {
            Tree::parse(text).map_or(Value::Null, |tree| tree.value)
        }
        (_, value) => value.clone(),
    };
    let Value::Map(entries) = value else {
        reader.fail(setting.error("must map domains to lists of resolvers"));
        return BTreeMap::new();
    };
    let mut split = BTreeMap::new();
    for entry in entries {
        match split_entry(&entry.key, &entry.tree.value) {
            Ok((domain, servers)) => drop(split.insert(domain, servers)),
            Err(problem) => {
                let key = format!("{}.{}", setting.key, entry.key);
                reader.fail(
                    Setting {
                        key,
                        ..setting.clone()
                    }
                    .error(problem),
                );
            }
        }
    }
    split
}

fn split_entry(domain: &str, value: &Value) -> Result<(String, Vec<String>), SplitError> {
    let domain = parse_domain(domain)?;
    let servers = scalars(value).ok_or(SplitError::NotAList)?;
    let servers = servers
        .into_iter()
        .map(|text| {
            parse_nameserver(&text).map_err(|expected| SplitError::Resolver { text, expected })
        })
        .collect::<Result<_, _>>()?;
    Ok((domain, servers))
}

/// Error in an entry of `dns.nameservers.split`.
#[derive(Debug, thiserror::Error)]
enum SplitError {
    #[error(transparent)]
    Domain(#[from] DomainError),
    #[error("must be a list of resolvers")]
    NotAList,
    #[error("{text:?} {expected}")]
    Resolver {
        text: String,
        expected: &'static str,
    },
}

fn read_extra_records(reader: &mut Reader<'_>, has_records_file: bool) -> Vec<ExtraRecord> {
    let Some(setting) = reader.setting("dns.extra_records") else {
        return Vec::new();
    };
    let Value::List(items) = &setting.value else {
        if setting.text() != Some("") {
            reader.fail(setting.error("must be a list of records with name, type and value"));
        }
        return Vec::new();
    };
    if has_records_file && !items.is_empty() {
        reader.fail(setting.error("excludes dns.extra_records_path; keep one of the two"));
    }
    let mut records = Vec::with_capacity(items.len());
    let mut ignored = 0;
    for item in items {
        match read_record(item) {
            Ok(Some(record)) => records.push(record),
            Ok(None) => ignored += 1,
            Err(problem) => {
                let mut error = setting.error(problem);
                if let Origin::File { line, .. } = &mut error.origin {
                    *line = item.line;
                }
                reader.fail(error);
            }
        }
    }
    if ignored > 0 {
        reader.notice(format!(
            "dns.extra_records: {ignored} left out: clients ignore other types than A and AAAA"
        ));
    }
    records
}

fn read_record(item: &Tree) -> Result<Option<ExtraRecord>, ExtraRecordsError> {
    let text = |key: &'static str| match item.find(key).map(|tree| &tree.value) {
        Some(Value::Scalar(text)) => Ok(text.clone()),
        Some(Value::Null | Value::List(_) | Value::Map(_)) | None => {
            Err(ExtraRecordsError::MissingField(key))
        }
    };
    check_record(&DnsRecord {
        name: text("name")?,
        r#type: text("type")?,
        value: text("value")?,
    })
}
