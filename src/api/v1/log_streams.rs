//! Routes under `/log-stream`.

#[cfg(test)]
mod tests;

use hydrascale_api_types::log_streams::{
    self as endpoints, DestinationFields, LogFormat, LogRecords, LogStreamJson, LogStreams,
    NewLogStream,
};
use hydrascale_api_types::{Empty, NoBody};
use hydrascale_delivery::{InvalidField, Receiver, failure_of, waiting_since};
use hydrascale_proto::state::v1::{
    DeleteLogStream, LogDestination, LogStreamRow, PutLogStream, StreamRecords,
};
use hydrascale_state::rights::{Area, Rights};
use hydrascale_state::{Entity, State, is_stream_name};
use hydrascale_types::Timestamp;
use reqwest::Url;

use super::holders::explain_stop;
use crate::call::Call;
use crate::error::{ApiError, ApiResult, ErrorKind};
use crate::routes::{Path, Routes};

/// Default period of a stream to S3, which would otherwise write an object for each record.
const BUCKET_PERIOD_MINUTES: u32 = 1;

pub(crate) fn routes() -> Routes {
    Routes::default()
        .serve(endpoints::LIST_LOG_STREAMS, list)
        .serve(endpoints::CREATE_LOG_STREAM, create)
        .serve(endpoints::UPDATE_LOG_STREAM, update)
        .serve(endpoints::DELETE_LOG_STREAM, delete)
}

async fn list(call: Call, _: Path<0>, _: NoBody) -> ApiResult<LogStreams> {
    let state = call.state();
    let streams = state.log_streams().map(|stream| render(&call, &state, stream));
    Ok(LogStreams { streams: streams.collect::<Result<_, _>>()? })
}

pub(crate) async fn create(
    mut call: Call,
    _: Path<0>,
    body: NewLogStream,
) -> ApiResult<LogStreamJson> {
    let NewLogStream { name, records, destination } = body;
    if !is_stream_name(&name) {
        let detail =
            "the name of a stream must have up to 63 lowercase letters, digits and hyphens";
        return Err(ApiError::bad_request(detail).at("body.name"));
    }
    if call.state().log_stream(&name).is_some() {
        let detail = format!("the log stream {name} exists: change it, or choose another name");
        return Err(ApiError::new(ErrorKind::Conflict, detail).at("body.name"));
    }
    let locate = |field: &str| format!("body.destination.{field}");
    let records = match records {
        LogRecords::Audit => StreamRecords::Audit,
        LogRecords::Connections => StreamRecords::Connections,
        LogRecords::Sessions => StreamRecords::Sessions,
    };
    save(&mut call, &name, records, merged(LogDestination::default(), destination), locate).await?;
    respond(&call, &name)
}

pub(crate) async fn update(
    mut call: Call,
    [name]: Path<1>,
    body: DestinationFields,
) -> ApiResult<LogStreamJson> {
    let state = call.state();
    let stream = find(&state, &name)?;
    let old = call.webhooks().decrypt_destination(&state, stream)?;
    let keeps_secret = body.secret.is_none();
    let new = merged(old.clone(), body);
    let locate = |field: &str| format!("body.{field}");
    if keeps_secret && !new.secret.is_empty() {
        let next = receiver(&call, new.clone()).map_err(|error| at_field(&error, locate))?;
        if !receiver(&call, old).is_ok_and(|known| known.has_server_of(&next)) {
            let detail = "the stored secret is never sent to another server: give the secret again";
            return Err(ApiError::bad_request(detail).at(locate("secret")));
        }
    }
    save(&mut call, &name, stream.records(), new, locate).await?;
    respond(&call, &name)
}

pub(crate) async fn delete(mut call: Call, [name]: Path<1>, _: NoBody) -> ApiResult<Empty> {
    call.set_target(format!("log stream {name:.64}"));
    call.propose(DeleteLogStream { name }).await?;
    Ok(Empty {})
}

pub(crate) fn default_period(format: LogFormat) -> u32 {
    if format == LogFormat::S3 { BUCKET_PERIOD_MINUTES } else { 0 }
}

/// Applies the given fields. Another format keeps only the URL and the authorities.
fn merged(old: LogDestination, fields: DestinationFields) -> LogDestination {
    let old = match fields.format.filter(|format| format.name() != old.format) {
        Some(format) => LogDestination {
            format: format.name().to_owned(),
            url: old.url,
            authority: old.authority,
            period_minutes: default_period(format),
            ..LogDestination::default()
        },
        None => old,
    };
    let or = |new: Option<String>, old: String| new.map_or(old, |text| text.trim().to_owned());
    LogDestination {
        format: old.format,
        url: or(fields.url, old.url),
        user: or(fields.user, old.user),
        secret: or(fields.secret, old.secret),
        authority: or(fields.ca_certificate, old.authority),
        compression: or(fields.compression, old.compression),
        period_minutes: fields.period_minutes.unwrap_or(old.period_minutes),
        bucket: or(fields.bucket, old.bucket),
        region: or(fields.region, old.region),
        prefix: or(fields.prefix, old.prefix),
    }
}

/// Tests a destination and stores it. `locate` returns the place of a field in the request.
pub(crate) async fn save(
    call: &mut Call,
    name: &str,
    records: StreamRecords,
    destination: LogDestination,
    locate: impl Fn(&str) -> String,
) -> ApiResult<()> {
    call.set_target(format!("log stream {name}"));
    let state = call.state();
    if state.log_stream(name).is_some_and(|row| row.records() != records) {
        let detail = format!("the log stream {name} carries other records: delete it first");
        return Err(ApiError::new(ErrorKind::Conflict, detail));
    }
    let old = state.log_stream(name).map(|row| call.webhooks().decrypt_destination(&state, row));
    if let Some(Ok(old)) = old {
        call.extend_target(&changed_fields(&old, &destination));
    }
    let encrypted_destination = call.webhooks().encrypt_destination(&state, &destination)?;
    let receiver = receiver(call, destination).map_err(|error| at_field(&error, &locate))?;
    let summary = receiver.summary();
    if call.tests_servers() {
        Box::pin(receiver.test(call.now())).await.map_err(|reason| {
            let detail = format!("the test of {summary} failed, so nothing was saved: {reason}");
            ApiError::bad_request(detail).at(locate("url"))
        })?;
    }
    call.propose(PutLogStream {
        name: name.to_owned(),
        encrypted_destination,
        summary,
        records: records.into(),
    })
    .await?;
    Ok(())
}

/// Names the fields that differ, for the audit log, which must not have their values.
fn changed_fields(old: &LogDestination, new: &LogDestination) -> String {
    let fields = [
        ("format", old.format != new.format),
        ("URL", old.url != new.url),
        ("user", old.user != new.user),
        ("secret", old.secret != new.secret),
        ("authorities", old.authority != new.authority),
        ("compression", old.compression != new.compression),
        ("period", old.period_minutes != new.period_minutes),
        (
            "bucket",
            (&old.bucket, &old.region, &old.prefix) != (&new.bucket, &new.region, &new.prefix),
        ),
    ];
    let names = Vec::from_iter(fields.into_iter().filter(|field| field.1).map(|field| field.0));
    if names.is_empty() { "unchanged".to_owned() } else { format!("new {}", names.join(" and ")) }
}

fn receiver(call: &Call, destination: LogDestination) -> Result<Receiver, InvalidField> {
    Receiver::new(destination, &call.webhooks().destinations, call.state().base_domain())
}

fn at_field(error: &InvalidField, locate: impl Fn(&str) -> String) -> ApiError {
    ApiError::bad_request(error.to_string()).at(locate(error.field))
}

pub(crate) fn find<'a>(state: &'a State, name: &str) -> ApiResult<&'a LogStreamRow> {
    let missing = || ApiError::not_found(format!("there is no log stream named {name:.64}"));
    state.log_stream(name).ok_or_else(missing)
}

fn respond(call: &Call, name: &str) -> ApiResult<LogStreamJson> {
    let state = call.newest_state();
    render(call, &state, find(&state, name)?)
}

pub(crate) fn render(
    call: &Call,
    state: &State,
    stream: &LogStreamRow,
) -> ApiResult<LogStreamJson> {
    let mut stored = call.webhooks().decrypt_destination(state, stream)?;
    // Some receivers take their token in the path.
    if !call.caller().rights().covers(Rights::write(Area::Audit))
        && let Ok(mut url) = Url::parse(&stored.url)
        && (url.path().len() > 1 || url.query().is_some())
    {
        url.set_path("/***");
        url.set_query(None);
        stored.url = url.into();
    }
    let entity = Entity::Stream(stream.name.clone());
    Ok(LogStreamJson {
        name: stream.name.clone(),
        records: match stream.records() {
            StreamRecords::Audit => LogRecords::Audit,
            StreamRecords::Connections => LogRecords::Connections,
            StreamRecords::Sessions => LogRecords::Sessions,
        },
        summary: stream.summary.clone(),
        has_secret: !stored.secret.is_empty(),
        destination: DestinationFields {
            format: LogFormat::from_name(&stored.format),
            url: Some(stored.url),
            user: Some(stored.user),
            secret: None,
            ca_certificate: Some(stored.authority),
            compression: Some(stored.compression),
            period_minutes: Some(stored.period_minutes),
            bucket: Some(stored.bucket),
            region: Some(stored.region),
            prefix: Some(stored.prefix),
        },
        created_at: Timestamp::from_unix_ms(stream.created_at_ms),
        last_record: match stream.records() == StreamRecords::Audit {
            true => state.log_cursor(&stream.name).to_string(),
            false => String::new(),
        },
        waiting_since: waiting_since(state, &stream.name),
        failure: failure_of(state, &entity).map(str::to_owned),
        paused: state.exceeds_holder(&entity).then(|| explain_stop(state, &entity)),
    })
}
