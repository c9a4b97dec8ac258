//! Arguments of `hydrascale agent`.

use std::net::SocketAddr;
use std::num::NonZeroU32;
use std::path::PathBuf;
use std::time::Duration;

use hydrascale_sidecar::DEFAULT_SOCKET;
use hydrascale_types::parse_go_duration;
use tracing::level_filters::LevelFilter;

/// The server allows a node one request a second.
const INTERVAL_MIN: Duration = Duration::from_secs(1);
/// Longest period of a report, and the period while the server limits the uploads.
pub(crate) const INTERVAL_MAX: Duration = Duration::from_mins(15);

/// Settings of an agent.
#[derive(Clone, Debug, clap::Args)]
pub struct AgentArgs {
    /// Socket of this host's tailscaled
    #[arg(long, value_name = "PATH", default_value = DEFAULT_SOCKET)]
    pub(crate) tailscaled_socket: PathBuf,
    /// Directory for the reports that the server has not confirmed yet
    #[arg(long, value_name = "DIR", default_value = "/var/lib/hydrascale-agent")]
    pub(crate) state_dir: PathBuf,
    /// Maximum size of these reports, in MiB; beyond it, the oldest are dropped
    #[arg(long, value_name = "MIB", default_value = "256")]
    pub(crate) spool_size: NonZeroU32,
    /// Period of a report, from 1s to 15m
    #[arg(long, value_name = "DURATION", default_value = "60s", value_parser = parse_interval)]
    pub(crate) interval: Duration,
    /// TCP address for /metrics and /health
    #[arg(long, value_name = "ADDRESS", default_value = "127.0.0.1:9093")]
    pub(crate) metrics_listen: SocketAddr,
    /// Minimum level of log lines: error, warn, info or debug
    #[arg(long, value_name = "LEVEL", default_value = "info")]
    pub log_level: LevelFilter,
}

#[derive(Debug, thiserror::Error)]
#[error("expected a duration from 1s to 15m, such as 60s")]
struct IntervalError;

fn parse_interval(text: &str) -> Result<Duration, IntervalError> {
    let interval = parse_go_duration(text).ok();
    interval
        .filter(|interval| (INTERVAL_MIN..=INTERVAL_MAX).contains(interval))
        .ok_or(IntervalError)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_interval_has_bounds() {
        assert_eq!(parse_interval("1m30s").ok(), Some(Duration::from_secs(90)));
        for text in ["", "0", "60", "999ms", "16m", "-5s"] {
            assert!(parse_interval(text).is_err(), "{text}");
        }
    }
}
