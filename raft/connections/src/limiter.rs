//! Connection limiter of a listener, and the permits of its connections.

use std::fmt::Display;
use std::hash::{BuildHasher, Hash, RandomState};
use std::sync::atomic::{AtomicBool, AtomicU8, Ordering};
use std::sync::{Arc, Weak};
use std::thread::available_parallelism;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use crate::ledger::{CLOSING_HIGH, Id, Ledger, Principal};
use crate::rate::Rates;
use crate::recent::{AuthenticatedSources, LoggedSources};
use crate::rechecks::{Check, Rechecks};
use crate::{Limits, Refusal, Source, Tenant, Usage};

/// Number of requests that count as part of their connection: enough for a registration. Without
/// them, the connections of an office could use up its rate, and none would get further.
const PREPAID_REQUESTS: u8 = 3;

/// Minimum time between two handshakes or requests of strangers, and between two of their reads, per two processors.
pub(crate) const TURN: Duration = Duration::from_millis(1);

/// Maximum time for which listeners wait for evicted connections to close.
pub(crate) const PAUSE_MAX: Duration = Duration::from_millis(500);

/// Limits and open connections of a listener. Clones share them.
#[derive(Clone, Debug)]
pub struct ConnectionLimiter(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    listener: &'static str,
    limits: Limits,
    principals: RandomState,
    tables: Mutex<Tables>,
    logged: Mutex<LoggedSources>,
    turns: Semaphore,
    /// Separate, so that a handshake does not wait behind all open connections.
    read_turns: Semaphore,
}

#[derive(Debug, Default)]
struct Tables {
    ledger: Ledger,
    rates: Rates,
    authenticated: AuthenticatedSources,
    rechecks: Rechecks,
    last_id: Id,
    /// Start of the last pause, until the number of closing connections is low again.
    paused_at: Option<Instant>,
}

impl Tables {
    fn should_pause(&mut self, limits: Limits, now: Instant) -> bool {
        let usage = self.ledger.usage;
        if usage.closing < CLOSING_HIGH {
            self.paused_at = None;
            return false;
        }
        usage.reaches(limits) && now < *self.paused_at.get_or_insert(now) + PAUSE_MAX
    }

    fn is_stranger(&self, source: Source) -> bool {
        source.is_public() && !self.authenticated.contains(source)
    }

    /// Counts an action. Returns true if the source is not preferred.
    fn charge(&mut self, source: Source, now: Instant) -> Result<bool, Refusal> {
        let is_stranger = self.is_stranger(source);
        if is_stranger && !self.rates.try_charge(source, now) {
            return Err(Refusal::SourceRate);
        }
        Ok(is_stranger)
    }
}

impl ConnectionLimiter {
    /// Creates a limiter without connections; `listener` names it in the log.
    pub fn new(listener: &'static str, limits: Limits) -> Self {
        let turns = available_parallelism().map_or(1, |cores| cores.get().div_ceil(2));
        Self(Arc::new(Shared {
            listener,
            limits,
            principals: RandomState::new(),
            tables: Mutex::default(),
            logged: Mutex::default(),
            turns: Semaphore::new(turns),
            read_turns: Semaphore::new(turns),
        }))
    }

    /// Waits while the limiter is full and many evicted connections have yet to close. An accept
    /// loop calls this before [`Self::admit`], so that it cannot evict faster than connections close.
    /// Connections that never close cause only one short pause.
    pub async fn wait_for_closing(&self) {
        let should_pause = || self.0.tables.lock().should_pause(self.0.limits, Instant::now());
        while should_pause() {
            sleep(TURN).await;
        }
    }

    /// Admits an anonymous connection, which may evict another one.
    ///
    /// # Errors
    /// The connection must be closed. The refusal is already logged.
    pub fn admit(&self, source: Source) -> Result<Permit, Refusal> {
        let mut permit = Permit {
            limiter: self.clone(),
            id: 0,
            evicted: CancellationToken::new(),
            is_authenticated: AtomicBool::new(false),
            is_transferred: AtomicBool::new(false),
            prepaid: AtomicU8::new(PREPAID_REQUESTS),
            check: Mutex::default(),
        };
        self.change(source, |tables, now| {
            let is_stranger = tables.charge(source, now)?;
            let evicted = tables.ledger.make_room(self.0.limits, source, is_stranger, now)?;
            tables.last_id += 1;
            permit.id = tables.last_id;
            let evict = permit.evicted.clone();
            tables.ledger.insert(permit.id, source, is_stranger, evict, now);
            Ok(evicted)
        })?;
        Ok(permit)
    }

    /// Returns the name of the listener.
    pub fn listener(&self) -> &'static str {
        self.0.listener
    }

    /// Returns the limits.
    pub fn limits(&self) -> Limits {
        self.0.limits
    }

    /// Returns the current numbers of connections.
    pub fn usage(&self) -> Usage {
        self.0.tables.lock().ledger.usage
    }

    /// Returns true if authenticated connections leave no room for a new one.
    pub fn is_full(&self) -> bool {
        let ledger = &self.0.tables.lock().ledger;
        let authenticated = ledger.usage.authenticated;
        authenticated >= self.0.limits.connections && ledger.tenants.excess(authenticated).is_none()
    }

    /// Returns the tenant with the most authenticated connections, and their number.
    pub fn largest_tenant(&self) -> Option<(Tenant, usize)> {
        self.0.tables.lock().ledger.tenants.largest()
    }

    /// Checks the credentials of the next connections, and makes those with invalid ones anonymous.
    /// Call this at an interval. `has_changed` is true if a credential may have been revoked since
    /// the last call.
    pub fn recheck(&self, has_changed: bool) {
        let round = self.0.tables.lock().rechecks.next_round(has_changed);
        for permit in round.iter().filter_map(Weak::upgrade) {
            let check = permit.check.lock().clone();
            if permit.is_authenticated() && check.is_some_and(|Check(is_valid)| !is_valid()) {
                permit.revoke();
            }
        }
    }

    /// Returns true at most once per minute and source. Any host can cause a refusal, so its log
    /// line depends on this.
    pub fn may_log(&self, source: Source) -> bool {
        self.0.logged.lock().insert(source, Instant::now())
    }

    /// Logs a refusal: at info level if [`Self::may_log`] allows it, else at debug level.
    pub fn report(&self, source: Source, reason: &dyn Display) {
        let listener = self.0.listener;
        if self.may_log(source) {
            tracing::info!(listener, remote.addr = %source, %reason, "client refused");
        } else {
            tracing::debug!(listener, remote.addr = %source, %reason, "client refused");
        }
    }

    /// Waits until an unauthenticated client may be read again.
    pub(crate) async fn wait_read_turn(self) {
        let _turn = self.0.read_turns.acquire().await;
        sleep(TURN).await;
    }

    /// Runs a change that returns the source of an evicted connection, and logs outside the lock.
    fn change(
        &self,
        source: Source,
        change: impl FnOnce(&mut Tables, Instant) -> Result<Option<Source>, Refusal>,
    ) -> Result<(), Refusal> {
        let changed = change(&mut self.0.tables.lock(), Instant::now());
        let evicted = changed.inspect_err(|refusal| self.report(source, refusal))?;
        if let Some(evicted) = evicted {
            self.report(evicted, &"a connection was evicted to make room for another one");
        }
        Ok(())
    }

    #[cfg(test)]
    pub(crate) fn is_empty(&self) -> bool {
        self.0.tables.lock().ledger.is_empty()
    }
}

impl Default for ConnectionLimiter {
    fn default() -> Self {
        Self::new("default", Limits::MAX)
    }
}

/// Place of one connection in a limiter, until it is dropped.
#[derive(Debug)]
pub struct Permit {
    limiter: ConnectionLimiter,
    id: Id,
    evicted: CancellationToken,
    is_authenticated: AtomicBool,
    is_transferred: AtomicBool,
    prepaid: AtomicU8,
    check: Mutex<Option<Check>>,
}

impl Permit {
    /// Returns the limiter of this permit.
    pub const fn limiter(&self) -> &ConnectionLimiter {
        &self.limiter
    }

    /// Resolves when the connection must close to make room for another one. Cancel-safe.
    pub async fn evicted(&self) {
        self.evicted.cancelled().await;
    }

    /// Makes the owner close the connection, as after an eviction.
    pub fn close(&self) {
        self.evicted.cancel();
    }

    /// Runs `work` unless the connection is evicted first.
    pub async fn run<F: Future>(&self, work: F) -> Option<F::Output> {
        self.evicted.run_until_cancelled(work).await
    }

    /// Returns true if the connection is from a preferred source, and was not evicted.
    pub fn is_preferred(&self) -> bool {
        let tables = self.limiter.0.tables.lock();
        let source = tables.ledger.source(self.id);
        source.is_some_and(|source| !tables.is_stranger(source))
    }

    /// Waits until the handshake may start: at once if the source is preferred, else in the order
    /// of arrival. A burst of handshakes would delay all other tasks.
    ///
    /// # Errors
    /// The connection was evicted meanwhile.
    pub async fn wait_turn(&self) -> Result<(), Refusal> {
        if self.is_preferred() {
            return Ok(());
        }
        let turn = async {
            let _turn = self.limiter.0.turns.acquire().await;
            sleep(TURN).await;
        };
        self.run(turn).await.ok_or(Refusal::Connections)
    }

    /// Like [`Self::wait_turn`], for a request that [`Self::charge`] has allowed. The first ones of
    /// a connection do not wait.
    pub async fn wait_request_turn(&self) {
        if !self.is_authenticated() && self.prepaid.load(Ordering::Relaxed) == 0 {
            // The owner of the connection closes it after an eviction.
            let _ = self.wait_turn().await;
        }
    }

    /// Counts a request from `source`. If that is not the source of the connection, because a proxy
    /// has named a client, the connection becomes an anonymous one of `source`.
    ///
    /// # Errors
    /// The request must be refused, and the connection closed. The refusal is already logged.
    pub fn charge(&self, source: Source) -> Result<(), Refusal> {
        self.limiter.change(source, |tables, now| {
            if tables.ledger.source(self.id) == Some(source) {
                match self.prepaid.load(Ordering::Relaxed).checked_sub(1) {
                    Some(left) => self.prepaid.store(left, Ordering::Relaxed),
                    None => return tables.charge(source, now).map(|_| None),
                }
                return Ok(None);
            }
            let is_stranger = tables.charge(source, now)?;
            self.make_anonymous(tables, source, is_stranger, now)
        })
    }

    /// Records that the credentials of the client are no longer valid. The connection becomes
    /// anonymous, or is evicted if there is no room for that.
    pub fn revoke(&self) {
        if !self.is_authenticated() {
            return;
        }
        let Some(source) = self.limiter.0.tables.lock().ledger.source(self.id) else {
            return;
        };
        let _ = self.limiter.change(source, |tables, now| {
            self.make_anonymous(tables, source, tables.is_stranger(source), now)
        });
    }

    /// Moves the connection into a share. Returns the source of the connection that this evicts.
    fn make_anonymous(
        &self,
        tables: &mut Tables,
        source: Source,
        is_stranger: bool,
        now: Instant,
    ) -> Result<Option<Source>, Refusal> {
        tables.ledger.source(self.id).ok_or(Refusal::Connections)?;
        // First, so that the connection does not evict itself or count twice.
        tables.ledger.close(self.id);
        self.is_authenticated.store(false, Ordering::Relaxed);
        // It can no longer be evicted, so it must not stay.
        let evicted = tables
            .ledger
            .make_room(self.limiter.0.limits, source, is_stranger, now)
            .inspect_err(|_| self.close())?;
        tables.ledger.remove(self.id);
        let evict = self.evicted.clone();
        tables.ledger.insert(self.id, source, is_stranger, evict, now);
        Ok(evicted)
    }

    /// Records that the client has proved to be `principal`, which makes its source preferred. The
    /// connection stays anonymous if the principal has too many.
    pub fn authenticate(&self, principal: impl Hash) {
        self.authenticate_in(None, principal);
    }

    /// Like [`Self::authenticate`], for a principal that may belong to a tenant. Returns false if the
    /// principal has too many connections. The caller must close the connection when it is
    /// [evicted](Self::evicted), and when its credential is revoked.
    pub fn authenticate_in(&self, tenant: Option<Tenant>, principal: impl Hash) -> bool {
        let principal = Principal { tenant, hash: self.limiter.0.principals.hash_one(principal) };
        let mut tables = self.limiter.0.tables.lock();
        self.prefer_source(&mut tables);
        let is_counted = tables.ledger.authenticate(self.id, principal, &self.evicted);
        self.is_authenticated.fetch_or(is_counted, Ordering::Relaxed);
        is_counted
    }

    /// Like [`Self::authenticate_in`], but [`ConnectionLimiter::recheck`] makes the connection anonymous once
    /// `is_valid` returns false. That function must be cheap, and must not own this permit.
    pub fn authenticate_while(
        self: &Arc<Self>,
        tenant: Option<Tenant>,
        principal: impl Hash,
        is_valid: impl Fn() -> bool + Send + Sync + 'static,
    ) {
        let mut check = self.check.lock();
        if self.authenticate_in(tenant, principal)
            && check.replace(Check(Arc::new(is_valid))).is_none()
        {
            self.limiter.0.tables.lock().rechecks.permits.insert(self.id, Arc::downgrade(self));
        }
    }

    /// Returns true if the connection is authenticated.
    pub fn is_authenticated(&self) -> bool {
        self.is_authenticated.load(Ordering::Relaxed)
    }

    /// Moves the connection to the limiter `to`, as an anonymous one of the same source. This permit
    /// no longer counts afterwards, even if `to` refuses the connection.
    ///
    /// # Errors
    /// The connection must be closed: it was evicted, or `to` has no room.
    pub fn transfer(&self, to: &ConnectionLimiter) -> Result<Self, Refusal> {
        let mut tables = self.limiter.0.tables.lock();
        let source = tables.ledger.source(self.id).ok_or(Refusal::Connections)?;
        tables.ledger.remove(self.id);
        drop(tables);
        self.is_transferred.store(true, Ordering::Relaxed);
        to.admit(source)
    }

    /// Returns true if reads must wait for their turn.
    pub(crate) fn is_paced(&self) -> bool {
        let is_transferred = self.is_transferred.load(Ordering::Relaxed);
        !(is_transferred || self.is_authenticated() || self.is_preferred())
    }

    fn prefer_source(&self, tables: &mut Tables) {
        if let Some(source) = tables.ledger.source(self.id).filter(|source| source.is_public()) {
            tables.authenticated.insert(source, Instant::now());
        }
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let mut tables = self.limiter.0.tables.lock();
        // The connection may have lasted for weeks, and its client reconnects now.
        if self.is_authenticated() {
            self.prefer_source(&mut tables);
        }
        tables.ledger.remove(self.id);
        tables.rechecks.permits.remove(&self.id);
    }
}
