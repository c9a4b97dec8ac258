//! Limit on the silence of long connections to clients.

use std::time::Duration;

/// Longest time for which a replica sends nothing on a session or a relay connection. Common load
/// balancers close a connection after 30 s (Google Cloud) or 60 s (nginx, AWS) without data. The read
/// timeouts in `deploy/nginx.conf` and `deploy/Caddyfile` must be longer.
pub const SILENCE_MAX: Duration = Duration::from_secs(25);
