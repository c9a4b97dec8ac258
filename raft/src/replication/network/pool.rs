//! Connections to other replicas, and calls on them.

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use futures::FutureExt as _;
use futures::future::{BoxFuture, join_all};
use hydrascale_peer_proto::raft::v1::{IdentifyReply, IdentifyRequest};
use hydrascale_rpc::peer_client::PeerClient;
use hydrascale_runtime::chain;
use hyper::rt;
use parking_lot::Mutex;
use rustls::ClientConfig;
use tokio::sync::watch;
use tonic::body::Body;
use tonic::codegen::{StdError, http};
use tonic::transport::{Endpoint, Uri};
use tonic::{Code, ConnectError, Request, Response, Status};
use tower::util::BoxCloneSyncService;
use tower::{Service, ServiceExt, service_fn};

use super::envelope::{PROGRESS, SEEN, progress_in};
use super::pacer::{Pacer, SendWindow};
use super::{AddressBook, Dialer, Envelope, Incarnations, MESSAGE_BYTES_MAX, Move, Refusal};
use crate::Fatal;
use crate::fatal_slot::FatalSlot;
use crate::log::records::ClusterRecords;
use crate::log::starts::Progress;
use crate::timing::Timing;
use crate::trust::tls::PeerName;

/// Connection that a call uses; there is one of each class per replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ConnectionClass {
    /// Small and urgent messages.
    Control,
    /// Log entries and forwarded commands.
    Log,
    /// Snapshots.
    Bulk,
    /// Application messages.
    Application,
}

/// One connection to another replica, as a tower service.
pub(crate) type PeerChannel =
    BoxCloneSyncService<http::Request<Body>, http::Response<Body>, ChannelError>;

/// Error of a call that failed in the transport.
#[derive(Debug, thiserror::Error)]
#[error("transport error")]
pub(crate) struct ChannelError(#[source] pub(crate) StdError);

/// Transport to the other replicas.
pub(crate) trait Transport: Send + Sync {
    /// Opens a channel to a replica; its connection is established at its first use.
    fn open(&self, target: u64, class: ConnectionClass) -> PeerChannel;

    /// Returns true if the host of replica `target` refuses connections to its port. A timeout does
    /// not count.
    fn is_refused(&self, target: u64) -> BoxFuture<'_, bool>;

    /// Searches for the replicas `targets` at the addresses `places`, and uses the address at which
    /// one is found from then on. A transport without addresses does nothing.
    fn search<'a>(
        &'a self,
        _targets: &'a [u64],
        _places: &'a BTreeSet<String>,
    ) -> BoxFuture<'a, ()> {
        Box::pin(async {})
    }

    /// Returns the id of the replica that listens at `addr`, if `tls` accepts its certificate.
    fn occupant<'a>(
        &'a self,
        _addr: &'a str,
        _tls: Arc<ClientConfig>,
    ) -> BoxFuture<'a, Option<u64>> {
        Box::pin(async { None })
    }

    /// Checks that `target` answers at the address that it has announced since it was last dialled.
    fn check_move(&self, _target: u64) -> BoxFuture<'_, ()> {
        Box::pin(async {})
    }
}

/// Connections to every other replica, established at their first use and re-established when lost.
#[derive(Clone)]
pub(crate) struct ConnectionPool(Arc<Inner>);

struct Inner {
    own: PeerName,
    advertised: String,
    transport: Arc<dyn Transport>,
    addresses: AddressBook,
    channels: Mutex<BTreeMap<u64, PeerChannels>>,
    incarnations: Incarnations,
    fatal: FatalSlot,
    records: Arc<ArcSwap<ClusterRecords>>,
}

struct PeerChannels {
    control: PeerChannel,
    log: PeerChannel,
    bulk: PeerChannel,
    application: PeerChannel,
    pacers: Pacers,
}

/// Kept when connections are replaced, because transfers continue on the old ones.
#[derive(Clone, Default)]
struct Pacers {
    log: Arc<Pacer>,
    bulk: Arc<Pacer>,
    /// See [`ConnectionPool::note_awaited`].
    awaited: watch::Sender<u64>,
}

impl ConnectionPool {
    /// Creates the pool of the replica `own`, which other replicas reach at `advertised`. Requests
    /// have the feature level in `records`.
    pub(crate) fn new(
        own: PeerName,
        advertised: String,
        transport: Arc<dyn Transport>,
        addresses: AddressBook,
        incarnations: Incarnations,
        fatal: FatalSlot,
        records: Arc<ArcSwap<ClusterRecords>>,
    ) -> Self {
        let channels = Mutex::default();
        Self(Arc::new(Inner {
            own,
            advertised,
            transport,
            addresses,
            channels,
            incarnations,
            fatal,
            records,
        }))
    }

    /// Returns this replica's id.
    pub(crate) fn own_id(&self) -> u64 {
        self.0.own.replica_id
    }

    /// Returns the progress of this replica and of the others.
    pub(crate) fn incarnations(&self) -> &Incarnations {
        &self.0.incarnations
    }

    /// Stores the address of a replica from the membership.
    pub(crate) fn set_address(&self, replica: u64, addr: &str) {
        self.0.addresses.set_listed(replica, addr);
    }

    /// Returns the address at which a replica is dialled.
    pub(crate) fn address(&self, replica: u64) -> Option<String> {
        self.0.addresses.find(replica)
    }

    /// See [`AddressBook::pending_move`].
    pub(crate) fn pending_move(&self, replica: u64) -> Option<Move> {
        self.0.addresses.pending_move(replica)
    }

    /// See [`Transport::check_move`].
    pub(crate) async fn check_move(&self, target: u64) {
        self.0.transport.check_move(target).await;
    }

    /// See [`Transport::search`].
    pub(crate) async fn search(&self, targets: &[u64], places: &BTreeSet<String>) {
        self.0.transport.search(targets, places).await;
    }

    /// Returns true if the host of `target` refuses connections to its port.
    pub(crate) async fn is_refused(&self, target: u64) -> bool {
        self.0.transport.is_refused(target).await
    }

    /// Returns a client on the connection of `class`; it connects at its first use.
    pub(crate) fn client(&self, target: u64, class: ConnectionClass) -> PeerClient<PeerChannel> {
        let mut channels = self.0.channels.lock();
        let peer =
            channels.entry(target).or_insert_with(|| self.channels_to(target, Pacers::default()));
        let channel = match class {
            ConnectionClass::Control => &peer.control,
            ConnectionClass::Log => &peer.log,
            ConnectionClass::Bulk => &peer.bulk,
            ConnectionClass::Application => &peer.application,
        };
        PeerClient::new(channel.clone())
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_BYTES_MAX)
    }

    /// Creates a request with its envelope.
    pub(crate) fn request<T>(&self, target: u64, message: T) -> Request<T> {
        let mut request = Request::new(message);
        let envelope = Envelope {
            cluster_id: self.0.own.cluster_id.clone(),
            from: self.0.own.replica_id,
            to: target,
            progress: self.0.incarnations.own(),
            seen: self.0.incarnations.seen(target),
            checked: self.0.incarnations.checked(target),
            level: self.0.records.load().level(),
            from_addr: self.0.advertised.clone(),
        };
        envelope.write(request.metadata_mut());
        request
    }

    /// Calls `target` on the connection of `class` and waits at most `timeout` for the response.
    ///
    /// # Errors
    /// See [`CallError`].
    pub(crate) async fn call<Q, R, F>(
        &self,
        target: u64,
        class: ConnectionClass,
        timeout: Duration,
        message: Q,
        method: impl FnOnce(PeerClient<PeerChannel>, Request<Q>) -> F,
    ) -> Result<R, CallError>
    where
        F: Future<Output = Result<Response<R>, Status>>,
    {
        let mut request = self.request(target, message);
        request.set_timeout(timeout);
        match tokio::time::timeout(timeout, method(self.client(target, class), request)).await {
            Ok(Ok(response)) => self.answer(target, response),
            Ok(Err(status)) => Err(self.classify_error(target, &status)),
            Err(_) => Err(CallError::TimedOut { timeout }),
        }
    }

    /// Requests identity and status of `target` on the control connection.
    ///
    /// # Errors
    /// See [`CallError`].
    pub(crate) async fn identify(
        &self,
        target: u64,
        timeout: Duration,
        request: IdentifyRequest,
    ) -> Result<IdentifyReply, CallError> {
        let method = |mut client: PeerClient<PeerChannel>, request| async move {
            client.identify(request).await
        };
        self.call(target, ConnectionClass::Control, timeout, request, method).await
    }

    /// Returns the message of a response if the latest start of `target` sent it.
    ///
    /// # Errors
    /// An older process responded; its response is ignored.
    pub(crate) fn answer<R>(&self, target: u64, response: Response<R>) -> Result<R, CallError> {
        self.start_of(target, &response)?;
        Ok(response.into_inner())
    }

    /// Returns the progress of the start of `target` that sent a response.
    ///
    /// # Errors
    /// The response does not name its start, it is not the latest, or its sender has seen another
    /// history of this replica.
    pub(crate) fn start_of<R>(
        &self,
        target: u64,
        response: &Response<R>,
    ) -> Result<Progress, CallError> {
        let metadata = response.metadata();
        let start = progress_in(metadata, PROGRESS).ok_or_else(|| CallError::Failed {
            reason: "the response does not name the sender's start".to_owned(),
        })?;
        let seen = progress_in(metadata, SEEN);
        if !self.0.incarnations.check_response(target, seen) {
            return Err(CallError::Failed { reason: Refusal::Disputed.to_string() });
        }
        self.observe_start(target, start)?;
        Ok(start)
    }

    /// Records a response of `target` with its progress.
    ///
    /// # Errors
    /// A later start has been seen, or this replica's directory went back in time.
    pub(crate) fn observe_start(&self, target: u64, start: Progress) -> Result<(), CallError> {
        let reason = if self.0.incarnations.went_back() {
            Refusal::WentBack.to_string()
        } else if !self.0.incarnations.observe(target, start) {
            format!("an earlier start of replica {target} responded")
        } else {
            return Ok(());
        };
        Err(CallError::Failed { reason })
    }

    /// Opens new connections with the current certificate for future calls; calls in progress end
    /// on the old connections. Replaces the connections of one replica at a time, and only after a
    /// successful call on the new ones, so that no call waits for a handshake.
    pub(crate) async fn redial(&self, timeout: Duration) {
        let targets: Vec<u64> = self.0.channels.lock().keys().copied().collect();
        for target in targets {
            let peer = self.channels_to(target, self.pacers(target));
            for channel in [&peer.control, &peer.log] {
                let mut request = self.request(target, IdentifyRequest::default());
                request.set_timeout(timeout);
                // A replica that does not respond is dialled at the next call.
                let mut client = PeerClient::new(channel.clone());
                let _ = tokio::time::timeout(timeout, client.identify(request)).await;
            }
            if let Some(before) = self.0.channels.lock().get_mut(&target) {
                *before = peer;
            }
        }
    }

    /// Returns the window of the entries and commands that are sent to `target`.
    pub(crate) fn log_window(&self, target: u64) -> SendWindow {
        self.pacers(target).log.window()
    }

    /// Returns the window of the snapshots that are sent to `target`.
    pub(crate) fn snapshot_window(&self, target: u64) -> SendWindow {
        self.pacers(target).bulk.window()
    }

    /// Records that a command or a read of `follower` waits until it learns that `index` is committed.
    pub(crate) fn note_awaited(&self, follower: u64, index: u64) {
        if let Some(peer) = self.0.channels.lock().get(&follower) {
            peer.pacers.awaited.send_modify(|awaited| *awaited = index.max(*awaited));
        }
    }

    /// Subscribes to the highest index of [`Self::note_awaited`].
    pub(super) fn awaited_by(&self, follower: u64) -> watch::Receiver<u64> {
        self.pacers(follower).awaited.subscribe()
    }

    fn pacers(&self, target: u64) -> Pacers {
        self.0.channels.lock().get(&target).map(|peer| peer.pacers.clone()).unwrap_or_default()
    }

    fn channels_to(&self, target: u64, pacers: Pacers) -> PeerChannels {
        let open = |class| self.0.transport.open(target, class);
        PeerChannels {
            control: open(ConnectionClass::Control),
            log: pacers.log.paced(open(ConnectionClass::Log)),
            bulk: pacers.bulk.paced(open(ConnectionClass::Bulk)),
            application: open(ConnectionClass::Application),
            pacers,
        }
    }

    /// Deletes the state of removed replicas.
    pub(crate) fn forget(&self, removed: &BTreeSet<u64>) {
        self.0.channels.lock().retain(|id, _| !removed.contains(id));
        self.0.incarnations.forget(removed);
        self.0.addresses.forget(removed);
    }

    /// Classifies a failed call. Reports a response that must stop this replica.
    pub(crate) fn classify_error(&self, target: u64, status: &Status) -> CallError {
        let seen = progress_in(status.metadata(), SEEN);
        let incarnations = &self.0.incarnations;
        incarnations.note_failed_call(target, progress_in(status.metadata(), PROGRESS));
        let agrees = incarnations.check_refusal(target, seen, Refusal::is_other_start(status));
        if Refusal::is_removed(status) && self.believes_removal() {
            self.0.fatal.report(Fatal::Removed);
        } else if Refusal::is_went_back(status) {
            incarnations.note(target, false);
        } else if Refusal::is_disputed(status) {
            incarnations.disputes().note_responder(target);
            if agrees && seen.is_some() {
                // Only the callee lacks something.
                incarnations.note(target, false);
            }
        }
        CallError::of(status)
    }

    /// Returns true if the word of one member is enough. A replica that has had a leader and knows
    /// nothing of its removal asks again when it has lost the leader (`core/exclusion.rs`).
    fn believes_removal(&self) -> bool {
        let records = self.0.records.load();
        !self.0.incarnations.is_established()
            || records.is_removed(self.own_id())
            || records.replacement_of(self.own_id()).is_some()
    }

    /// Returns true if `target` responds that the cluster has removed this replica. Keeps neither
    /// the connection nor anything else of the response, because `target` need not be a member.
    pub(crate) async fn reports_removal(&self, target: u64, timeout: Duration) -> bool {
        let mut client = PeerClient::new(self.0.transport.open(target, ConnectionClass::Control));
        let request = self.request(target, IdentifyRequest::default());
        let response = tokio::time::timeout(timeout, client.identify(request)).await;
        matches!(response, Ok(Err(status)) if Refusal::is_removed(&status))
    }

    /// See [`Transport::occupant`].
    pub(crate) async fn occupant(&self, addr: &str, tls: Arc<ClientConfig>) -> Option<u64> {
        self.0.transport.occupant(addr, tls).await
    }
}

impl Transport for Dialer {
    fn open(&self, target: u64, class: ConnectionClass) -> PeerChannel {
        let dialer = self.clone();
        let connector = service_fn(move |_: Uri| {
            let dialer = dialer.clone();
            async move { dialer.dial(target).await }
        });
        // The caller may be on another runtime, for which heartbeats must not wait.
        let _entered = self.runtime.enter();
        channel(class, self.timing, connector)
    }

    fn is_refused(&self, target: u64) -> BoxFuture<'_, bool> {
        Box::pin(self.refuses_connection(target))
    }

    fn search<'a>(&'a self, targets: &'a [u64], places: &'a BTreeSet<String>) -> BoxFuture<'a, ()> {
        Box::pin(join_all(places.iter().map(|place| self.search_at(targets, place))).map(drop))
    }

    fn occupant<'a>(&'a self, addr: &'a str, tls: Arc<ClientConfig>) -> BoxFuture<'a, Option<u64>> {
        Box::pin(self.certified_id_at(addr, tls))
    }

    fn check_move(&self, target: u64) -> BoxFuture<'_, ()> {
        Box::pin(self.try_new_address(target))
    }
}

/// Creates a channel on connections from `connector`; the first one is opened at its first use. The
/// connector chooses the address and verifies the peer; the URI passed to it is only a placeholder.
pub(crate) fn channel<C>(class: ConnectionClass, timing: Timing, connector: C) -> PeerChannel
where
    C: Service<Uri> + Send + 'static,
    C::Response: rt::Read + rt::Write + Send + Unpin,
    C::Future: Send,
    StdError: From<C::Error>,
{
    let channel = Endpoint::from_static("http://replica")
        .initial_stream_window_size(stream_window(class))
        .initial_connection_window_size(stream_window(class).saturating_mul(4))
        .http2_keep_alive_interval(KEEP_ALIVE_INTERVAL)
        .keep_alive_timeout(timing.keep_alive())
        .keep_alive_while_idle(true)
        .connect_with_connector_lazy(connector);
    BoxCloneSyncService::new(channel.map_err(|error| ChannelError(error.into())))
}

fn stream_window(class: ConnectionClass) -> u32 {
    match class {
        ConnectionClass::Control => 64 << 10,
        ConnectionClass::Log | ConnectionClass::Bulk | ConnectionClass::Application => 1 << 20,
    }
}

/// Error of a call.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum CallError {
    /// The connection failed: nothing was sent.
    #[error("not connected: {reason}")]
    NotConnected {
        /// Cause.
        reason: String,
    },
    /// The receiver rejected the request without reading the message.
    #[error("rejected: {reason}")]
    Refused {
        /// Reason.
        reason: String,
    },
    /// The receiver is overloaded and did not process the message.
    #[error("too busy: {reason}")]
    Busy {
        /// Reason that the receiver returned.
        reason: String,
    },
    /// No response in time: the message may have been processed.
    #[error("no response within {timeout:?}")]
    TimedOut {
        /// Timeout.
        timeout: Duration,
    },
    /// The connection or the receiver failed: the message may have been processed.
    #[error("failed: {reason}")]
    Failed {
        /// Cause.
        reason: String,
    },
}

impl CallError {
    /// Returns true if the receiver certainly did not process the message.
    pub(crate) fn is_unprocessed(&self) -> bool {
        match self {
            Self::NotConnected { .. } | Self::Refused { .. } | Self::Busy { .. } => true,
            Self::TimedOut { .. } | Self::Failed { .. } => false,
        }
    }

    fn of(status: &Status) -> Self {
        if let Some(error) = connect_error(status) {
            return Self::NotConnected { reason: chain(error) };
        }
        let reason = status.message().to_owned();
        match status.code() {
            Code::FailedPrecondition | Code::InvalidArgument | Code::Unimplemented => {
                Self::Refused { reason }
            }
            Code::ResourceExhausted => Self::Busy { reason },
            Code::Ok
            | Code::Cancelled
            | Code::Unknown
            | Code::DeadlineExceeded
            | Code::NotFound
            | Code::AlreadyExists
            | Code::PermissionDenied
            | Code::Aborted
            | Code::OutOfRange
            | Code::Internal
            | Code::Unavailable
            | Code::DataLoss
            | Code::Unauthenticated => Self::Failed { reason },
        }
    }
}

fn connect_error(status: &Status) -> Option<&(dyn Error + 'static)> {
    let mut cause = status.source();
    while let Some(error) = cause {
        if error.is::<ConnectError>() {
            // `ConnectError` only repeats the text of its source.
            return error.source().or(Some(error));
        }
        cause = error.source();
    }
    None
}

/// HTTP/2 pings detect dead connections, also for the other replica (`replica/silence.rs`). The
/// interval does not depend on the multiplier, because that replica may have a smaller one. It
/// exceeds that of the link checks, so the log connection needs no pings.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_millis(2200);

#[cfg(test)]
mod tests {
    use std::future::ready;

    use hyper_util::rt::TokioIo;
    use tokio::io::duplex;
    use tokio::time::timeout;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_starved_replica_keeps_its_connection_with_a_high_multiplier() {
        for (multiplier, is_closed) in [(1, true), (10, false)] {
            let (stream, _silent_peer) = duplex(64 << 10);
            let mut unused = Some(TokioIo::new(stream));
            let connector = service_fn(move |_: Uri| ready(unused.take().ok_or("dialled twice")));
            let connection = channel(ConnectionClass::Control, Timing::new(multiplier), connector);
            let mut client = PeerClient::new(connection);
            let call =
                timeout(Duration::from_secs(20), client.identify(IdentifyRequest::default()));
            assert_eq!(call.await.is_ok(), is_closed, "multiplier {multiplier}");
        }
    }
}
