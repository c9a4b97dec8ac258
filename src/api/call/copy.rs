//! Copy of the state that takes the place of the cluster in a dry run.

use std::sync::{Arc, OnceLock};

use axum::http::{HeaderMap, Uri};
use hydrascale_cluster::{Attempt, ProposeError, Sandbox};
use hydrascale_netmap::NetmapInput;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::{Done, Refusal};
use hydrascale_types::Timestamp;
use parking_lot::Mutex;

use super::Call;
use crate::blocking::run_blocking;
use crate::caller::Caller;

/// State of one dry run.
pub(crate) struct StateCopy {
    /// State before the request.
    pub(crate) original: Sandbox,
    original_input: OnceLock<Arc<NetmapInput>>,
    current: Mutex<Sandbox>,
    /// Accepted commands since the last [`Self::take_commands`].
    commands: Mutex<Vec<Op>>,
    /// True if the commands are proposed afterwards.
    is_rehearsal: bool,
}

impl Call {
    /// Returns the same call, whose commands and reads now go to a copy of the state, and that copy.
    pub(crate) async fn on_copy(&self) -> (Self, Arc<StateCopy>) {
        let copy = self.copy_of(self.api.cluster.sandbox().await, false);
        let attempt = Attempt::current(&self.api.cluster, copy.original.state());
        (Self { attempt, copy: Some(Arc::clone(&copy)), ..self.clone() }, copy)
    }

    fn copy_of(&self, original: Sandbox, is_rehearsal: bool) -> Arc<StateCopy> {
        let running = self.api.streams.newest_netmap_input();
        let (changed_at, newest) = self.changed();
        // Commands that change no netmap give a new state, but no new input.
        let original_input =
            if Arc::ptr_eq(&newest, &original.state()) && running.index == changed_at {
                OnceLock::from(running)
            } else {
                OnceLock::new()
            };
        let current = Mutex::new(original.clone());
        Arc::new(StateCopy {
            original,
            original_input,
            current,
            commands: Mutex::default(),
            is_rehearsal,
        })
    }

    /// Returns a copy of the state on which handlers run one after the other, so that their commands
    /// can be proposed as one.
    pub(crate) async fn rehearsal(&self) -> Arc<StateCopy> {
        match &self.copy {
            Some(copy) => self.copy_of(copy.current(), false),
            None => self.copy_of(self.api.cluster.sandbox().await, true),
        }
    }

    /// Returns the call for the next handler of a rehearsal.
    pub(crate) fn next_on(&self, copy: &Arc<StateCopy>) -> Self {
        let attempt = Attempt::current(&self.api.cluster, copy.current().state());
        Self { attempt, copy: Some(Arc::clone(copy)), uri: Uri::default(), ..self.clone() }
    }

    /// Returns a call with all rights, on a copy of the state. The caller must learn nothing from its
    /// handlers but what it may read.
    pub(crate) async fn on_unlimited_copy(&self) -> Self {
        Self { caller: Caller::local(None, &HeaderMap::new()), ..self.on_copy().await.0 }
    }

    /// Returns true if the handler's settings for another server will be stored, and so need a test.
    pub(crate) fn tests_servers(&self) -> bool {
        self.copy.as_ref().is_none_or(|copy| copy.is_rehearsal)
    }

    /// Returns true if the commands of this call change only a copy of the state.
    pub(crate) const fn is_dry_run(&self) -> bool {
        self.copy.is_some()
    }
}

impl StateCopy {
    /// Returns the state with the commands of the request.
    pub(crate) fn current(&self) -> Sandbox {
        self.current.lock().clone()
    }

    pub(super) fn record(&self, command: Op) {
        self.commands.lock().push(command);
    }

    /// Returns the commands that were accepted since the last call.
    pub(crate) fn take_commands(&self) -> Vec<Op> {
        std::mem::take(&mut self.commands.lock())
    }

    /// Returns the netmap input before the request. Call it on a blocking thread.
    pub(crate) fn original_input(&self) -> &NetmapInput {
        self.original_input.get_or_init(|| Arc::new(NetmapInput::of(0, self.original.state())))
    }

    /// Applies a command at the time `now`, on a blocking thread.
    pub(crate) async fn apply(
        self: &Arc<Self>,
        now: Timestamp,
        command: impl FnOnce(&mut Sandbox) -> Result<Done, Refusal> + Send + 'static,
    ) -> Result<Done, ProposeError> {
        let copy = Arc::clone(self);
        let applied = run_blocking(move || {
            let mut sandbox = copy.current.lock();
            sandbox.advance(now);
            command(&mut sandbox)
        });
        let result = applied
            .await
            .map_err(|error| ProposeError::Unavailable { reason: error.to_string() })?;
        result.map_err(ProposeError::Refused)
    }
}
