//! Wakes the clients that wait for an interactive login or an SSH check when it is decided, on any
//! replica.
//!
//! One task reads all changes, so that a thousand waiting clients cost nothing while others
//! register.

use std::collections::BTreeMap;
use std::sync::Arc;

use hydrascale_cluster::{Applied, AppliedChange, Cluster};
use hydrascale_runtime::tasks::Tasks;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::sync::broadcast::Receiver;
use tokio::sync::broadcast::error::RecvError;
use tokio::sync::futures::Notified;
use tokio::task::JoinSet;

/// Registry of the clients that wait for a login.
pub(super) struct LoginWatch {
    waiting: Arc<Waiting>,
    tasks: Tasks,
}

#[derive(Default)]
struct Waiting {
    by_id: Mutex<BTreeMap<String, AwaitedLogin>>,
}

/// Login with waiting clients.
#[derive(Default)]
struct AwaitedLogin {
    notify: Arc<Notify>,
    waiters: usize,
}

/// Registration of a waiting client; dropping it removes the registration.
pub(super) struct LoginWaiter {
    waiting: Arc<Waiting>,
    auth_id: String,
    notify: Arc<Notify>,
}

impl LoginWatch {
    /// Starts the task that follows the cluster's changes.
    pub(super) fn spawn(cluster: &Cluster) -> Self {
        let waiting = Arc::new(Waiting::default());
        let mut tasks = JoinSet::new();
        tasks.spawn(follow(cluster.subscribe(), Arc::clone(&waiting)));
        Self { waiting, tasks: Tasks::new("the login watch", tasks) }
    }

    /// Resolves when logins are no longer followed, which only a fault causes; returns the fault.
    pub(super) async fn ended(&self) -> String {
        self.tasks.ended().await
    }

    /// Registers a client that waits for a login.
    pub(super) fn subscribe(&self, auth_id: &str) -> LoginWaiter {
        let mut by_id = self.waiting.by_id.lock();
        let login = by_id.entry(auth_id.to_owned()).or_default();
        login.waiters += 1;
        LoginWaiter {
            waiting: Arc::clone(&self.waiting),
            auth_id: auth_id.to_owned(),
            notify: Arc::clone(&login.notify),
        }
    }
}

impl LoginWaiter {
    /// Resolves when the login has changed since the future was enabled.
    pub(super) fn decided(&self) -> Notified<'_> {
        self.notify.notified()
    }
}

impl Drop for LoginWaiter {
    fn drop(&mut self) {
        let mut by_id = self.waiting.by_id.lock();
        let Some(login) = by_id.get_mut(&self.auth_id) else {
            return;
        };
        login.waiters -= 1;
        if login.waiters == 0 {
            by_id.remove(&self.auth_id);
        }
    }
}

impl Waiting {
    fn wake<'a>(&self, ids: impl Iterator<Item = &'a String>) {
        let by_id = self.by_id.lock();
        for login in ids.filter_map(|id| by_id.get(id)) {
            login.notify.notify_waiters();
        }
    }

    fn wake_all(&self) {
        for login in self.by_id.lock().values() {
            login.notify.notify_waiters();
        }
    }
}

async fn follow(mut changes: Receiver<Arc<Applied>>, waiting: Arc<Waiting>) {
    loop {
        match changes.recv().await {
            Ok(applied) => match &applied.change {
                AppliedChange::Change(change) => {
                    waiting.wake(change.pending_logins.iter().chain(&change.ssh_checks));
                }
                AppliedChange::Reset => waiting.wake_all(),
            },
            Err(RecvError::Lagged(_)) => waiting.wake_all(),
            Err(RecvError::Closed) => return,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_who_wait_for_one_login_leave_nothing_behind() {
        let watch = LoginWatch {
            waiting: Arc::default(),
            tasks: Tasks::new("the login watch", JoinSet::new()),
        };
        let (first, second) = (watch.subscribe("a"), watch.subscribe("a"));
        // Keeps both references alive: only the number of waiting clients may count.
        let kept = (Arc::clone(&first.notify), Arc::clone(&second.notify));
        drop(first);
        assert_eq!(watch.waiting.by_id.lock().len(), 1);
        drop(second);
        assert!(watch.waiting.by_id.lock().is_empty());
        drop(kept);
    }
}
