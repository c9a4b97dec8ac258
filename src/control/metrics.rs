//! Metrics of the client port and its sessions.

use hydrascale_connections::Refusal;
use hydrascale_net::metrics::CounterBy;
use prometheus_client::encoding::{EncodeLabelSet, EncodeLabelValue};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;

/// Limits of [`super::limits`], as label values.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, EncodeLabelValue)]
pub enum Limit {
    /// [`Refusal::Connections`]
    Connections,
    /// [`Refusal::SourceConnections`]
    SourceConnections,
    /// [`Refusal::SourceRate`]
    SourceRate,
    /// Connections of a load balancer without a valid PROXY protocol header
    ProxyHeader,
    /// `ANONYMOUS_REQUESTS_MAX`
    AnonymousRequests,
    /// `HANDSHAKE_TIMEOUT`
    HandshakeTime,
    /// TLS handshakes that `handshake_rate` has delayed
    HandshakeRate,
    /// `BODY_BYTES_MAX` and `VERIFY_BODY_BYTES_MAX`
    BodyBytes,
    /// `BODY_TIMEOUT`
    BodyTime,
    /// `LARGE_BODIES_MAX`
    LargeBodies,
    /// `TAILNET_LARGE_BODIES_MAX`
    TailnetLargeBodies,
    /// `BODIES_PER_SESSION_MAX`
    BodiesPerSession,
    /// `REQUESTS_PER_SESSION_MAX`
    RequestsPerSession,
    /// `state::MAX_HOSTINFO_BYTES`, and `login_hostinfo::BYTES_MAX`
    HostinfoBytes,
    /// `state::MAX_PENDING_LOGINS`
    PendingLogins,
    /// `node.max_per_user` and `preauth_keys.max_nodes`
    Nodes,
    /// `IDLE_TIMEOUT`
    Idle,
    /// `LOGINS_PER_SECOND`
    Logins,
    /// Limits of `State::ssh_login_limit`
    PendingSshChecks,
    /// `LOGINS_PER_SECOND`, for SSH checks
    SshChecks,
    /// `SOURCE_LOGINS_PER_SECOND`
    SourceLogins,
    /// `IDENTITY_REQUESTS_PER_SECOND`
    IdentityRequests,
    /// `NODE_CHANGES_PER_SECOND`
    NodeChanges,
    /// `REFUSED_CLIENT_INTERVAL`
    RefusedClients,
    /// `AUDIENCE_BYTES_MAX`
    AudienceBytes,
    /// Limits of `NodeAttributes::updated`
    DeviceAttributes,
    /// `LOGIN_SOURCES_MAX`
    LoginSources,
    /// `SSH_REQUESTS_PER_SECOND`
    SshAsks,
    /// `QUEUE_DELAY_MAX`, `TLS_WAIT_MAX`, or a full queue of registrations
    Overload,
    /// `BARRIER_TIMEOUT`
    Barrier,
    /// `cluster.serve_without_quorum`
    StaleService,
    /// Refused clients that exceeded the limit of addresses diverted to other replicas
    Diversions,
    /// Map requests with a newer Tailnet Lock than this replica has
    StaleLock,
    /// `LOCK_REQUESTS_PER_MINUTE`
    LockRequests,
    /// `LOCK_SECRETS_PER_MINUTE` and `LOCK_SECRET_BYTES_MAX`
    LockSecrets,
    /// `LOCK_COMPUTATIONS_MAX`
    LockComputations,
    /// Limits of `lock::Authority`
    LockUpdates,
    /// `LOCK_KEY_WAIT`
    LockKeyWait,
    /// `AFFECTED_BYTES_MAX`
    AffectedBytes,
    /// `SHUT_DOWN_MAX`
    ShutDown,
    /// Limits of the HTTP/1 parser: head size, number of headers, head timeout.
    Http1,
}

impl From<Refusal> for Limit {
    fn from(refusal: Refusal) -> Self {
        match refusal {
            Refusal::Connections => Self::Connections,
            Refusal::SourceConnections => Self::SourceConnections,
            Refusal::SourceRate => Self::SourceRate,
        }
    }
}

/// Result of a Noise handshake.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, EncodeLabelValue)]
pub(super) enum Handshake {
    /// The session started.
    Done,
    /// The request was malformed.
    Malformed,
    /// The client has another server key, or sent corrupted bytes.
    Unauthentic,
    /// The connection ended between the 101 response and HTTP/2.
    Broken,
}

/// Reason for the end of a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, EncodeLabelValue)]
pub(super) enum SessionEnd {
    /// The client disconnected.
    Closed,
    /// The bytes were not HTTP/2 or not a Noise record, or the connection broke.
    Error,
    /// The client did not answer a ping.
    Silent,
    /// There was no request for a long time.
    Idle,
    /// This replica is draining.
    Drained,
    /// The session was anonymous, and was evicted or exceeded the rate of its source.
    Refused,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct RequestLabel {
    route: &'static str,
    status: u16,
}

hydrascale_net::metrics! {
    /// Counters and gauges of the client port.
    pub struct ControlMetrics {
        limits: CounterBy<Limit> = "client_limit_hits", "Requests or connections that reached a limit",
            CounterBy::new("limit").with(Limit::Connections);
        handshakes: CounterBy<Handshake> = "noise_handshakes", "Noise handshakes", CounterBy::new("result");
        session_ends: CounterBy<SessionEnd> = "noise_session_ends", "Ended Noise sessions",
            CounterBy::new("reason");
        requests: Family<RequestLabel, Counter> = "noise_requests", "Answered requests inside Noise sessions";
        pub(super) sessions: Gauge = "noise_sessions", "Open Noise sessions";
    }
}

impl ControlMetrics {
    pub(super) fn limit_hit(&self, limit: Limit) {
        self.limits.inc(limit);
    }

    pub(super) fn handshake(&self, result: Handshake) {
        self.handshakes.inc(result);
    }

    pub(super) fn session_end(&self, reason: SessionEnd) {
        self.session_ends.inc(reason);
    }

    pub(super) fn request(&self, route: &'static str, status: u16) {
        self.requests.get_or_create(&RequestLabel { route, status }).inc();
    }

    /// Returns how often a limit was reached.
    pub fn limit_hits(&self, limit: Limit) -> u64 {
        self.limits.get(limit)
    }
}
