//! Setup of the process's tracing subscriber: log lines, and export of spans to OTLP if configured.

use std::io::IsTerminal as _;
use std::sync::OnceLock;

use hydrascale_config::{LogConfig, LogFormat, OtlpConfig};
use hydrascale_types::ReplicaId;
use opentelemetry_sdk::trace::SdkTracerProvider;
use tracing_subscriber::filter::{EnvFilter, LevelFilter};
use tracing_subscriber::fmt::MakeWriter;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::{SubscriberInitExt, TryInitError};
use tracing_subscriber::{Layer, Registry, reload};

use super::one_line::OneLine;
use super::output::{Flush, queued};
use super::replica_id::{JsonWithReplicaId, REPLICA_ID, TimeAndReplicaId};
use super::traces::{self, own_spans};

/// Layer that writes a line for each log event.
type Lines = Box<dyn Layer<Registry> + Send + Sync>;

/// Filter of the log lines of this process.
static FILTER: OnceLock<reload::Handle<EnvFilter, Registry>> = OnceLock::new();

/// Errors of the telemetry setup.
#[derive(Debug, thiserror::Error)]
pub enum TelemetryError {
    /// The process already has a subscriber.
    #[error("logging is already initialized")]
    Twice(#[source] TryInitError),
}

/// Owner of the trace exporter and the queued log lines, which are flushed on drop.
#[must_use]
pub struct Telemetry {
    provider: Option<SdkTracerProvider>,
    _queued_lines: Flush,
}

/// Initializes logs and traces for the whole process. Must be called inside a runtime if OTLP is
/// configured. An exporter that fails [`check_exporter`](super::check_exporter) is left out.
///
/// # Errors
/// See [`TelemetryError`].
pub fn init(
    log: &LogConfig,
    otlp: Option<&OtlpConfig>,
    replica_name: &str,
) -> Result<Telemetry, TelemetryError> {
    let (lines, guard) = match log.format {
        LogFormat::Json => {
            let (output, guard) = queued(std::io::stdout);
            (json_lines(output, &REPLICA_ID), guard)
        }
        // On a terminal, the environment variable NO_COLOR controls colors.
        LogFormat::Text => {
            let colors_allowed = std::io::stderr().is_terminal();
            let (output, guard) = queued(std::io::stderr);
            (text_lines(output, colors_allowed, &REPLICA_ID), guard)
        }
    };
    let provider = otlp.and_then(|config| traces::provider(config, replica_name).ok());
    let spans = provider.as_ref().map(own_spans);
    let (filter, handle) = reload::Layer::new(EnvFilter::new(directives(log.level)));
    tracing_subscriber::registry()
        .with(lines.with_filter(filter))
        .with(spans)
        .try_init()
        .map_err(TelemetryError::Twice)?;
    FILTER.get_or_init(|| handle);
    Ok(Telemetry { provider, _queued_lines: guard })
}

/// Changes the minimum level of log lines; does nothing before [`init`].
pub fn set_log_level(level: LevelFilter) {
    if let Some(filter) = FILTER.get() {
        // The subscriber of the process is never dropped.
        let _ = filter.reload(EnvFilter::new(directives(level)));
    }
}

fn json_lines<W>(writer: W, replica_id: &'static OnceLock<ReplicaId>) -> Lines
where
    W: for<'a> MakeWriter<'a> + Send + Sync + 'static,
{
    tracing_subscriber::fmt::layer::<Registry>()
        .json()
        .with_writer(OneLine { inner: writer, has_colors: false })
        .map_event_format(|format| JsonWithReplicaId { format, id: replica_id })
        .boxed()
}

fn text_lines<W>(writer: W, colors_allowed: bool, replica_id: &'static OnceLock<ReplicaId>) -> Lines
where
    W: for<'a> MakeWriter<'a> + Send + Sync + 'static,
{
    let layer = tracing_subscriber::fmt::layer::<Registry>()
        .with_timer(TimeAndReplicaId(replica_id))
        .with_writer(OneLine { inner: writer, has_colors: colors_allowed });
    if colors_allowed { layer.boxed() } else { layer.with_ansi(false).boxed() }
}

/// Returns the filter directives: the configured level for Hydrascale's own crates, whose targets
/// start with `hydrascale`, and at most WARN for libraries. The DNS library is silent: it warns of
/// each malformed query, which any host can send. The Raft library logs every failed request to a
/// dead replica, and its own normal stop as an error; the replica logs outages and fatal errors
/// itself, so that library is only heard at the level TRACE.
fn directives(level: LevelFilter) -> String {
    let libraries = level.min(LevelFilter::WARN);
    let raft = match level == LevelFilter::TRACE {
        true => libraries,
        false => LevelFilter::OFF,
    };
    format!("{libraries},hickory_proto=off,openraft={raft},hydrascale={level}")
}

impl Drop for Telemetry {
    fn drop(&mut self) {
        if let Some(provider) = self.provider.take()
            && let Err(error) = provider.shutdown()
        {
            tracing::debug!(%error, "cannot export remaining traces");
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::sync::Arc;

    use parking_lot::Mutex;

    use super::*;

    /// Output that stores the lines.
    #[derive(Clone, Default)]
    struct Output(Arc<Mutex<Vec<u8>>>);

    impl Write for Output {
        fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
            self.0.lock().write(bytes)
        }

        fn flush(&mut self) -> std::io::Result<()> {
            Ok(())
        }
    }

    impl Output {
        /// Returns the lines that `layer` writes for two events. `id` is set between them.
        fn of_two_events(&self, layer: Lines, id: &OnceLock<ReplicaId>) -> [String; 2] {
            let subscriber = tracing_subscriber::registry().with(layer);
            tracing::subscriber::with_default(subscriber, || {
                tracing::info!("first");
                id.set(ReplicaId(7)).unwrap();
                tracing::info!(path = "a", "second");
            });
            let text = String::from_utf8(self.0.lock().clone()).unwrap();
            let lines: Vec<String> = text.lines().map(str::to_owned).collect();
            lines.try_into().unwrap()
        }
    }

    #[test]
    fn text_lines_have_the_replica_id_once_it_is_known() {
        static ID: OnceLock<ReplicaId> = OnceLock::new();
        let output = Output::default();
        let writer = output.clone();
        let layer = text_lines(move || writer.clone(), false, &ID);
        let [first, second] = output.of_two_events(layer, &ID);
        assert!(!first.contains("replica.id"), "{first}");
        assert_eq!(second.split(' ').nth(1), Some("replica.id=7"), "{second}");
        assert!(second.ends_with("second path=\"a\""), "{second}");
    }

    #[test]
    fn malformed_dns_queries_do_not_fill_the_log() {
        let filter = EnvFilter::new(directives(LevelFilter::INFO));
        tracing::subscriber::with_default(tracing_subscriber::registry().with(filter), || {
            assert!(!tracing::enabled!(target: "hickory_proto::rr", tracing::Level::WARN));
            assert!(tracing::enabled!(target: "h2", tracing::Level::WARN));
        });
    }

    #[test]
    fn json_lines_have_the_replica_id_once_it_is_known() {
        static ID: OnceLock<ReplicaId> = OnceLock::new();
        let output = Output::default();
        let writer = output.clone();
        let layer = json_lines(move || writer.clone(), &ID);
        let lines = output.of_two_events(layer, &ID);
        let [first, second] =
            lines.map(|line| serde_json::from_str::<serde_json::Value>(&line).unwrap());
        assert_eq!(first["replica.id"], serde_json::Value::Null);
        assert_eq!(second["replica.id"], 7);
        assert_eq!(second["fields"]["message"], "second");
    }
}
