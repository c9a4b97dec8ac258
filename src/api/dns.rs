//! Routes under `/dns`.

use std::net::IpAddr;

use axum::Json;
use axum::extract::{Path, State as AxumState};
use hydrascale_api_types::Empty;
use hydrascale_api_types::dns::{
    self as endpoints, CreateRequest, RecordJson, RecordResponse, RecordsResponse, Source,
};
use hydrascale_cluster::AuditEvent;
use hydrascale_config::parse_ascii_domain;
use hydrascale_netmap::dns::{configured_records, node_by_name, service_by_name};
use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::{AddDnsRecord, DeleteDnsRecords};
use hydrascale_types::tailcfg::DnsRecord;

use super::body::{JsonBody, Params};
use super::error::{ApiError, ErrorKind};
use super::routes::Routes;
use super::state::{ApiState, ReadState};

pub(super) fn routes() -> Routes {
    Routes::default()
        .serve(endpoints::LIST_DNS_RECORDS, list)
        .serve(endpoints::CREATE_DNS_RECORD, create)
        .serve(endpoints::DELETE_DNS_RECORDS, delete)
}

async fn list(
    AxumState(api): AxumState<ApiState>,
    ReadState(state): ReadState,
) -> Json<RecordsResponse> {
    let dns = &api.streams.config().dns;
    let source = if dns.extra_records_in_state {
        Source::File
    } else {
        Source::Config
    };
    let configured = configured_records(dns, &state).into_iter();
    let configured = configured.map(|record| RecordJson::new(record, source));
    let added = state.added_dns_records().iter();
    let added = added.map(|record| RecordJson::new(record.clone(), Source::Api));
    Json(RecordsResponse {
        records: configured.chain(added).collect(),
    })
}

async fn create(
    AxumState(api): AxumState<ApiState>,
    ReadState(state): ReadState,
    JsonBody(body): JsonBody<CreateRequest>,
) -> Result<Json<RecordResponse>, ApiError> {
    let record = parse_record(body)?;
    let config = api.streams.config();
    let base_domain = &config.dns.base_domain;
    if let Some(node) = node_by_name(&state, &record.name, base_domain) {
        let (name, id) = (&record.name, node.id);
        let detail = format!("{name} is the name of node {id}: choose another or rename the node");
        return Err(ApiError::new(ErrorKind::Conflict, detail).at("body.name"));
    }
    if let Some(service) = service_by_name(&state, &record.name, base_domain) {
        let detail = format!(
            "{} is the name of {}: choose another",
            record.name, service.name
        );
        return Err(ApiError::new(ErrorKind::Conflict, detail).at("body.name"));
    }
    AuditEvent::set_target(format!("name {}, value {}", record.name, record.value));
    let op = Op::AddDnsRecord(AddDnsRecord {
        name: record.name.clone(),
        kind: record.r#type.clone(),
        value: record.value.clone(),
    });
    api.cluster.propose(op).await?;
    Ok(Json(RecordResponse {
        record: RecordJson::new(record, Source::Api),
    }))
}

/// Deletes the records of a name, or only the one with the address in `value`.
async fn delete(
    AxumState(api): AxumState<ApiState>,
    Path(name): Path<String>,
    params: Params,
) -> Result<Json<Empty>, ApiError> {
    let value = params.parsed::<IpAddr>("value", "an IP address")?;
    let op = Op::DeleteDnsRecords(DeleteDnsRecords {
        name: parse_name(&name, "path.name")?,
        value: value.map(|address| address.to_string()),
    });
    api.cluster.propose(op).await?;
    Ok(Json(Empty {}))
}

fn parse_record(body: CreateRequest) -> Result<DnsRecord, ApiError> {
    let wanted = body.r#type.unwrap_or_default().to_ascii_uppercase();
    if !["", "A", "AAAA"].contains(&wanted.as_str()) {
        let detail = format!(
            "type {wanted:.16} is not supported, because Tailscale clients ignore all records but \
             A and AAAA: put it on a name server and list that in dns.nameservers.split"
        );
        return Err(ApiError::bad_request(detail).at("body.type"));
    }
    let (kind, address) = match (wanted.as_str(), body.value.parse()) {
        ("" | "A", Ok(address @ IpAddr::V4(_))) => ("A", address),
        ("" | "AAAA", Ok(address @ IpAddr::V6(_))) => ("AAAA", address),
        _ => {
            let detail = "value must be an IPv4 address for type A, or an IPv6 address for AAAA";
            return Err(ApiError::bad_request(detail).at("body.value"));
        }
    };
    Ok(DnsRecord {
        name: parse_name(&body.name, "body.name")?,
        r#type: kind.to_owned(),
        value: address.to_string(),
    })
}

fn parse_name(name: &str, location: &str) -> Result<String, ApiError> {
    parse_ascii_domain(name)
        .map_err(|problem| ApiError::bad_request(format!("name {problem}")).at(location))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use crate::testing::TestTailnet;

    #[tokio::test]
    async fn a_record_that_clients_cannot_use_is_refused_with_its_field() {
        let mut tailnet = TestTailnet::new().await;
        tailnet.node("ann", "web", &[]).await;
        for (name, kind, value, expected, field) in [
            ("a.example", "cname", "b.example", 400, "body.type"),
            ("_a._tcp.example", "SRV", "0 0 1 b", 400, "body.type"),
            ("a.example", "A", "fd7a::1", 400, "body.value"),
            ("a.example", "", "b.example", 400, "body.value"),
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
}
