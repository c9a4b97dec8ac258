//! Routes under `/dns`.

pub(crate) mod profiles;
mod warnings;

use std::net::IpAddr;

use hydrascale_api_types::dns::{
    self as endpoints, CreateRequest, RecordJson, RecordResponse, RecordsResponse, Source,
};
use hydrascale_api_types::{Empty, NoBody};
use hydrascale_config::parse_ascii_domain;
use hydrascale_netmap::dns::{
    DnsSettings, alias_addresses, alias_value, configured_records, node_by_name, service_by_name,
};
use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::{AddDnsRecord, DeleteDnsRecords};
use hydrascale_state::{ALIAS, Part, State, is_service_name, label_of};
use hydrascale_types::tailcfg::DnsRecord;

use self::warnings::alias_warning;
pub(crate) use self::warnings::{profile_warnings, record_notice, warnings};
use crate::call::Call;
use crate::error::{ApiError, ApiResult, ErrorKind};
use crate::routes::{Path, Routes};

const VALUES: &str = "value must be an IPv4 address for type A, an IPv6 address for AAAA, or the \
                      name of a node or svc:NAME for ALIAS";

pub(crate) fn routes() -> Routes {
    Routes::default()
        .serve(endpoints::LIST_DNS_RECORDS, list)
        .serve(endpoints::CREATE_DNS_RECORD, create)
        .serve(endpoints::DELETE_DNS_RECORDS, delete)
        .merge(profiles::routes())
}

async fn list(call: Call, _: Path<0>, _: NoBody) -> ApiResult<RecordsResponse> {
    let state = call.state();
    let dns = &call.streams().config().dns;
    let source = if dns.extra_records_in_state { Source::File } else { Source::Config };
    let configured =
        configured_records(dns, &state).into_iter().map(|record| show(&state, record, source));
    let added =
        state.added_dns_records().iter().map(|record| show(&state, record.clone(), Source::Api));
    Ok(RecordsResponse { records: configured.chain(added).collect() })
}

fn show(state: &State, record: DnsRecord, source: Source) -> RecordJson {
    let addresses = (record.r#type == ALIAS).then(|| {
        let target = state.alias_target(&record.value).into_iter();
        target.flat_map(alias_addresses).map(|address| address.to_string()).collect()
    });
    RecordJson { name: record.name, r#type: record.r#type, value: record.value, source, addresses }
}

pub(crate) async fn create(
    mut call: Call,
    _: Path<0>,
    body: CreateRequest,
) -> ApiResult<RecordResponse> {
    let state = call.state_for([]);
    let config = call.streams().config();
    let base_domain = &config.dns.base_domain;
    let record = parse_record(body, base_domain)?;
    call.depend_on(record.name.split('.').next().map(|label| Part::Label(label.to_owned())));
    if let Some(node) = node_by_name(&state, &record.name, base_domain) {
        let name = &record.name;
        let id = node.id;
        let detail = format!("{name} is the name of node {id}: choose another or rename the node");
        return Err(ApiError::new(ErrorKind::Conflict, detail).at("body.name"));
    }
    if let Some(service) = service_by_name(&state, &record.name, base_domain) {
        let detail = format!("{} is the name of {}: choose another", record.name, service.name);
        return Err(ApiError::new(ErrorKind::Conflict, detail).at("body.name"));
    }
    call.set_target(format!("name {}, value {}", record.name, record.value));
    let op = Op::AddDnsRecord(AddDnsRecord {
        name: record.name.clone(),
        kind: record.r#type.clone(),
        value: record.value.clone(),
    });
    call.propose(op).await?;
    let state = call.newest_state();
    let stale = alias_warning(&state, &record).map(|finding| finding.to_string());
    let unrouted =
        DnsSettings::of(&config.dns, &state).unrouted_record(base_domain, [record.name.as_str()]);
    Ok(RecordResponse {
        warnings: stale.into_iter().chain(unrouted).collect(),
        record: show(&state, record, Source::Api),
    })
}

/// Deletes the records of a name, or only the one with the address or the target in `value`.
async fn delete(call: Call, [name]: Path<1>, _: NoBody) -> ApiResult<Empty> {
    let params = call.params()?;
    let config = call.streams().config();
    let value = params.text("value").map(|text| {
        let parsed = parse_value(text, &config.dns.base_domain);
        parsed.ok_or_else(|| ApiError::bad_request(VALUES).at("query.value"))
    });
    let op = Op::DeleteDnsRecords(DeleteDnsRecords {
        name: parse_name(&name, "path.name")?,
        value: value.transpose()?.map(|(_, value)| value),
    });
    call.propose(op).await?;
    Ok(Empty {})
}

pub(crate) fn parse_record(body: CreateRequest, base_domain: &str) -> ApiResult<DnsRecord> {
    let wanted = body.r#type.unwrap_or_default().to_ascii_uppercase();
    if !["", "A", "AAAA", ALIAS].contains(&wanted.as_str()) {
        let detail = format!(
            "type {wanted:.16} is not supported, because Tailscale clients ignore all records but \
             A and AAAA: use type ALIAS for a node or a service, or put the record on a name \
             server and list that in dns.nameservers.split"
        );
        return Err(ApiError::bad_request(detail).at("body.type"));
    }
    let parsed = parse_value(&body.value, base_domain)
        .filter(|(kind, _)| wanted.is_empty() || wanted == *kind);
    let (kind, value) = parsed.ok_or_else(|| ApiError::bad_request(VALUES).at("body.value"))?;
    Ok(DnsRecord { name: parse_name(&body.name, "body.name")?, r#type: kind.to_owned(), value })
}

/// Returns the type that a value has, and its stored form.
fn parse_value(text: &str, base_domain: &str) -> Option<(&'static str, String)> {
    if let Ok(address) = text.parse::<IpAddr>() {
        let kind = if address.is_ipv4() { "A" } else { "AAAA" };
        return Some((kind, address.to_string()));
    }
    let value = alias_value(text, base_domain);
    let is_label = label_of(&value) == value && value.parse::<u64>().is_err();
    (is_label || is_service_name(&value)).then_some((ALIAS, value))
}

fn parse_name(name: &str, location: &str) -> ApiResult<String> {
    parse_ascii_domain(name)
        .map_err(|problem| ApiError::bad_request(format!("name {problem}")).at(location))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use crate::testing::TestTailnet;

    #[tokio::test]
    async fn an_alias_without_a_target_has_a_warning_that_stays_in_the_status() {
        let mut tailnet = TestTailnet::new().await;
        tailnet.node("ann", "web", &[]).await;
        let alias = |value: &str| json!({ "name": "git.example", "value": value });
        let added = tailnet.ok("POST", "/dns/record", alias("Web")).await;
        assert_eq!(added["record"]["addresses"], json!(["100.64.0.1"]));
        assert!(!added["warnings"].to_string().contains("alias"), "{added}");
        let added = tailnet.ok("POST", "/dns/record", alias("svc:git")).await;
        assert!(added["warnings"].to_string().contains("svc:git"), "{added}");

        tailnet.call("DELETE", "/dns/record/git.example?value=svc:git", None).await;
        tailnet.call("DELETE", "/node/1", None).await;
        let (_, status) = tailnet.call("GET", "/cluster/status", None).await;
        let warnings = status["warnings"].to_string();
        assert!(warnings.contains("or delete the record"), "{status}");
        assert!(!warnings.contains("svc:git"), "{warnings}");
    }

    #[tokio::test]
    async fn a_record_that_clients_cannot_use_is_refused_with_its_field() {
        let mut tailnet = TestTailnet::new().await;
        tailnet.node("ann", "web", &[]).await;
        for (name, kind, value, expected, field) in [
            ("a.example", "cname", "b.example", 400, "body.type"),
            ("_a._tcp.example", "SRV", "0 0 1 b", 400, "body.type"),
            ("a.example", "A", "fd7a::1", 400, "body.value"),
            ("a.example", "", "b.example", 400, "body.value"),
            ("a.example", "ALIAS", "10.0.0.1", 400, "body.value"),
            ("a.example", "A", "web", 400, "body.value"),
            ("a.example", "", "7", 400, "body.value"),
            ("a.example", "", "tag:web", 400, "body.value"),
            ("*.example", "A", "10.0.0.1", 400, "body.name"),
            ("\u{e4}.example", "A", "10.0.0.1", 400, "body.name"),
            ("", "A", "10.0.0.1", 400, "body.name"),
            ("Web.", "A", "10.0.0.1", 409, "body.name"),
        ] {
            let record = json!({ "name": name, "type": kind, "value": value });
            let (status, body) = tailnet.call("POST", "/dns/record", Some(record)).await;
            assert_eq!(status, expected, "{body}");
            assert_eq!(body["errors"][0]["location"], field);
        }
    }

    #[tokio::test]
    async fn a_record_outside_the_routed_domains_has_a_warning_and_a_notice() {
        let tailnet = TestTailnet::new().await;
        let record = json!({"name": "wiki.example", "value": "10.0.0.1"});
        let added = tailnet.ok("POST", "/dns/record", record).await;
        assert!(added["warnings"].to_string().contains("override local DNS"), "{added}");
        let (_, status) = tailnet.call("GET", "/cluster/status", None).await;
        assert!(status["notices"].to_string().contains("wiki.example"), "{status}");
    }
}
