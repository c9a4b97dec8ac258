//! Connection limits of a listener, and the errors that they cause.

/// Maximum numbers of connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Anonymous and authenticated connections together.
    pub connections: usize,
    /// Anonymous connections. One public source can have a quarter of them.
    pub anonymous: usize,
}

impl Limits {
    /// Limits of a host with plenty of memory and file descriptors. The anonymous connections are
    /// enough for the clients of a failed replica, which connect all at once.
    pub const MAX: Self = Self { connections: 60_000, anonymous: 4096 };

    /// Maximum number of evicted connections that have not closed yet. They need file descriptors in
    /// addition to [`Self::connections`].
    pub const CLOSING: usize = 128;

    pub(crate) const fn anonymous_per_source(self) -> usize {
        self.anonymous.div_ceil(4)
    }
}

/// Reason why a connection or a request is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// A limit of all sources is reached, and no connection can be evicted.
    #[error("this replica has too many connections; try again later")]
    Connections,
    /// The source has its share of the anonymous connections.
    #[error("too many connections without credentials from this address; try again later")]
    SourceConnections,
    /// The source has exceeded its rate.
    #[error("too many requests without credentials from this address; try again later")]
    SourceRate,
}
