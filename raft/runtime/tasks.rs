//! Background tasks that run as long as their owner, a part of the replica.

use tokio::sync::Mutex;
use tokio::task::{JoinError, JoinSet};

/// Tasks that must run until their owner ends. A replica that has lost one must not appear healthy,
/// so the caller waits for [`Self::ended`].
#[derive(Debug)]
pub struct Tasks {
    owner: &'static str,
    running: Mutex<JoinSet<()>>,
}

impl Tasks {
    /// Creates the tasks of `owner`, a name for error messages.
    pub fn new(owner: &'static str, running: JoinSet<()>) -> Self {
        Self { owner, running: Mutex::new(running) }
    }

    /// Waits until a task has ended and returns the reason: it panicked, or returned unexpectedly.
    ///
    /// # Cancel safety
    /// This method is cancel-safe.
    pub async fn ended(&self) -> String {
        let owner = self.owner;
        match self.running.lock().await.join_next().await {
            Some(Err(error)) => format!("a background task of {owner} failed: {error}"),
            Some(Ok(())) | None => format!("a background task of {owner} ended"),
        }
    }
}

/// Returns the result of a task, or `None` if it was cancelled. Resumes the panic of a task that
/// panicked, so that its owner fails too.
pub fn joined<T>(result: Result<T, JoinError>) -> Option<T> {
    match result {
        Ok(given) => Some(given),
        Err(error) => match error.try_into_panic() {
            Ok(panic) => std::panic::resume_unwind(panic),
            Err(_) => None,
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_task_that_panics_or_ends_is_reported() {
        let mut running = JoinSet::new();
        running.spawn(std::future::pending());
        running.spawn(async { panic!("no more connections") });
        let tasks = Tasks::new("this test", running);
        let told = tasks.ended().await;
        assert!(told.contains("this test failed"), "{told}");
        assert!(told.contains("no more connections"), "{told}");
        tasks.running.lock().await.spawn(async {});
        assert!(tasks.ended().await.contains("of this test ended"));
    }
}
