//! The `audit streams` commands.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use clap::builder::{PossibleValuesParser, TypedValueParser as _};
use clap::{Args, Subcommand};
use hydrascale_api_types::log_streams::{
    CREATE_LOG_STREAM, DELETE_LOG_STREAM, DestinationFields, LIST_LOG_STREAMS, LogFormat,
    LogRecords, LogStreamJson, NewLogStream, UPDATE_LOG_STREAM,
};
use hydrascale_config::BucketConfig;

use crate::client::FieldFlags;
use crate::columns::variant;
use crate::context::Context;
use crate::table::{Table, or_empty};
use crate::targets::{Kind, for_each};
use crate::time;

/// Time that a change gets in addition to `cli.timeout`, because the replica tests the receiver.
const TEST_TIME: Duration = Duration::from_secs(30);

const FORMATS: [&str; 9] =
    ["json", "splunk", "elastic", "datadog", "syslog", "s3", "axiom", "cribl", "panther"];

const FLAGS: FieldFlags = &[
    ("format", "--format"),
    ("url", "--url"),
    ("user", "--user"),
    ("secret", "--secret-file"),
    ("caCertificate", "--ca-file"),
    ("compression", "--compression"),
    ("periodMinutes", "--period"),
    ("bucket", "--bucket"),
    ("prefix", "--bucket"),
    ("region", "--region"),
];

const STREAMS: Kind<LogStreamJson> = Kind {
    noun: "stream",
    command: "audit streams",
    has_id: |stream, text| stream.name == text,
    name: |stream| stream.name.as_str(),
};

/// The `audit streams` commands.
#[derive(Debug, Subcommand)]
pub enum StreamsCommand {
    /// List streams, with their progress and failures
    List {
        /// Show only the streams with these names
        #[arg(value_name = "NAME")]
        names: Vec<String>,
    },
    /// Test a receiver, and stream records to it; the audit log starts with its oldest record
    #[command(mut_arg("format", |format| format.required(true)))]
    Create {
        /// Name and receiver.
        #[command(flatten)]
        stream: StreamArgs,
        /// What the stream carries; sessions are described without their content
        #[arg(long, default_value = "audit")]
        #[arg(value_parser = PossibleValuesParser::new(["audit", "connections", "sessions"])
            .try_map(|name| serde_json::from_value::<LogRecords>(name.into())))]
        records: LogRecords,
    },
    /// Change the given settings of a stream, and test its receiver
    #[command(mut_group("Receiver", |flags| flags.required(true)))]
    Set(StreamArgs),
    /// Delete streams
    Delete {
        /// Names of the streams
        #[arg(required = true, value_name = "NAME")]
        names: Vec<String>,
    },
}

/// Arguments of `audit streams create` and `audit streams set`.
#[derive(Debug, Args)]
pub struct StreamArgs {
    /// Name of the stream: lowercase letters, digits and hyphens
    name: String,
    #[command(flatten)]
    receiver: Box<Receiver>,
}

#[derive(Debug, Args)]
struct Receiver {
    /// Protocol of the receiver
    #[arg(long, value_parser = PossibleValuesParser::new(FORMATS)
        .try_map(|name| LogFormat::from_name(&name).context("is not a format")))]
    format: Option<LogFormat>,
    /// HTTPS endpoint; tls://HOST:PORT for syslog; for s3, the endpoint unless it is Amazon's
    #[arg(long)]
    url: Option<String>,
    /// Bucket and directory for s3, as s3://BUCKET/PREFIX
    #[arg(long, value_name = "URL", value_parser = parse_bucket)]
    bucket: Option<(String, String)>,
    /// Region of the bucket [default: us-east-1]
    #[arg(long)]
    region: Option<String>,
    /// User for Basic authentication; for s3, the ID of the access key
    #[arg(long, value_name = "NAME")]
    user: Option<String>,
    /// File with the token, password or secret access key, or - to ask or read standard input
    /// [default: - with --format, --url or --user, except for syslog]
    #[arg(long, value_name = "FILE")]
    secret_file: Option<PathBuf>,
    /// Send no secret, and do not ask for one
    #[arg(long, conflicts_with = "secret_file")]
    no_secret: bool,
    /// PEM file with the certificate authorities to trust, or "" for those of the system
    #[arg(long, value_name = "FILE")]
    ca_file: Option<String>,
    /// Compression of the records
    #[arg(long, value_parser = ["none", "gzip", "zstd"])]
    compression: Option<String>,
    /// Collect records for this time, from 1m to 1d, or 0 to send them at once [default: 1m for s3,
    /// else 0]
    #[arg(long, value_name = "DURATION", value_parser = parse_minutes)]
    period: Option<u32>,
}

impl Receiver {
    fn fields(self, context: &mut Context<'_, '_>) -> anyhow::Result<DestinationFields> {
        let ca_certificate = match self.ca_file.as_deref() {
            None => None,
            Some("") => Some(String::new()),
            Some(path) => Some(read("--ca-file", Path::new(path))?),
        };
        let secret = self.secret(context)?;
        let (bucket, prefix) = self.bucket.unzip();
        Ok(DestinationFields {
            format: self.format,
            url: self.url,
            user: self.user,
            secret,
            ca_certificate,
            compression: self.compression,
            period_minutes: self.period,
            bucket,
            region: self.region,
            prefix,
        })
    }

    fn secret(&self, context: &mut Context<'_, '_>) -> anyhow::Result<Option<String>> {
        if self.no_secret {
            return Ok(Some(String::new()));
        }
        let is_syslog = self.format == Some(LogFormat::Syslog)
            || self.url.as_ref().is_some_and(|url| url.starts_with("tls://"));
        let is_new = self.format.is_some() || self.url.is_some() || self.user.is_some();
        let text = match &self.secret_file {
            Some(path) if path != "-" => read("--secret-file", path)?,
            Some(_) => context.out.ask_secret("Token, password or secret key:")?,
            None if is_syslog || !is_new => return Ok(None),
            None => context.out.ask_secret("Token, password or secret key (empty to skip):")?,
        };
        let secret = Some(text.trim().to_owned()).filter(|secret| !secret.is_empty());
        ensure!(
            secret.is_some() || self.secret_file.is_none(),
            "--secret-file: the secret is empty"
        );
        Ok(secret)
    }
}

pub(super) async fn run(
    command: StreamsCommand,
    context: &mut Context<'_, '_>,
) -> anyhow::Result<()> {
    let api = context.api()?.waiting_longer(TEST_TIME);
    let (verb, stream) = match command {
        StreamsCommand::List { names } => return list(&names, context).await,
        StreamsCommand::Delete { names } => return delete(names, context).await,
        StreamsCommand::Create { stream: StreamArgs { name, receiver }, records } => {
            let body = NewLogStream { name, records, destination: receiver.fields(context)? };
            ("Created", api.send_flags(&CREATE_LOG_STREAM.call([]), &body, FLAGS).await?)
        }
        StreamsCommand::Set(StreamArgs { name, receiver }) => {
            let body = receiver.fields(context)?;
            ("Changed", api.send_flags(&UPDATE_LOG_STREAM.call([&name]), &body, FLAGS).await?)
        }
    };
    context.warn(stream.paused.as_slice());
    context.out.result(&format!("{verb} stream {}: {}", stream.name, stream.summary), &stream)
}

async fn list(names: &[String], context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let mut streams = context.api()?.call(LIST_LOG_STREAMS.call([])).await?.streams;
    STREAMS.retain(&mut streams, names)?;
    context.warn(&Vec::from_iter(streams.iter().filter_map(|stream| stream.paused.clone())));
    let mut table = Table::new(&["Name", "Records", "Receiver", "Last record"]);
    for stream in &streams {
        let records = variant(stream.records).concat();
        table.row(
            [&stream.name, &records, &stream.summary, &stream.last_record]
                .map(|text| text.as_str().into()),
        );
    }
    table.optional_column("Waiting since", &streams, |stream| time::shown(stream.waiting_since));
    table.optional_column("Failure", &streams, |stream| or_empty(stream.failure.as_ref()));
    context.out.list(&table, &streams)
}

async fn delete(names: Vec<String>, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let mut streams = context.api()?.call(LIST_LOG_STREAMS.call([])).await?.streams;
    STREAMS.retain(&mut streams, &names)?;
    let found = Vec::from_iter(streams.into_iter().map(|stream| stream.name));
    for_each(found, context, async |name, context| {
        if !context.confirm(&format!("Delete stream {name}?"), "Stream not deleted")? {
            return Ok(());
        }
        let response = context.api()?.call(DELETE_LOG_STREAM.call([&name])).await?;
        context.out.result(&format!("Deleted stream {name}"), &response)
    })
    .await
}

/// The error omits the path, which may be a secret that was given by mistake.
fn read(flag: &str, path: &Path) -> anyhow::Result<String> {
    hydrascale_runtime::text::read(path).with_context(|| format!("cannot read the file of {flag}"))
}

fn parse_bucket(url: &str) -> anyhow::Result<(String, String)> {
    let (bucket, prefix) = BucketConfig::split_url(url).context("use s3://BUCKET/PREFIX")?;
    Ok((bucket.to_owned(), prefix.trim_matches('/').to_owned()))
}

fn parse_minutes(text: &str) -> anyhow::Result<u32> {
    let ms = time::lifetime_ms(time::parse_duration(text)?);
    ensure!(ms.is_multiple_of(60_000), "use whole minutes, such as 5m");
    Ok(u32::try_from(ms / 60_000).unwrap_or(u32::MAX))
}
