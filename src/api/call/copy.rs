//! Copy of the state that takes the place of the cluster in a dry run.

use std::sync::{Arc, OnceLock};

use hydrascale_cluster::{Attempt, ProposeError, Sandbox};
use hydrascale_netmap::NetmapInput;
use hydrascale_proto::state::v1::{Done, Refusal};
use hydrascale_types::Timestamp;
use parking_lot::Mutex;

use super::Call;
use crate::blocking::run_blocking;

/// State of one dry run.
pub(crate) struct StateCopy {
    /// State before the request.
    pub(crate) original: Sandbox,
    original_input: OnceLock<Arc<NetmapInput>>,
    current: Mutex<Sandbox>,
}

impl Call {
    /// Returns the same call, whose commands and reads now go to a copy of the state, and that copy.
    pub(crate) async fn on_copy(&self) -> (Self, Arc<StateCopy>) {
        let original = self.api.cluster.sandbox().await;
        let state = original.state();
        let running = self.api.streams.newest_netmap_input();
        let original_input = if Arc::ptr_eq(&running.state, &state) {
            OnceLock::from(running)
        } else {
            OnceLock::new()
        };
        let current = Mutex::new(original.clone());
        let copy = Arc::new(StateCopy { original, original_input, current });
        let attempt = Attempt::current(&self.api.cluster, state);
        (Self { attempt, copy: Some(Arc::clone(&copy)), ..self.clone() }, copy)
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
