//! Share of a tailnet in the processors, for its blocking work.

use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::task::JoinHandle;

use super::blocking::spawn_blocking;

/// A share is this fraction of one processor.
const SHARES_PER_PROCESSOR: u32 = 10;
/// Time whose share can be used at once after a pause.
const BURST: Duration = Duration::from_secs(1);
/// Maximum time after its last work for which a tailnet is beyond its share.
const EXCESS_MAX: Duration = Duration::from_secs(3);

/// Provides threads with a low priority. They are separate, because a thread cannot raise its
/// priority again. Without the runtime or the permission, the priority stays the same.
static LOW_PRIORITY: LazyLock<Option<Runtime>> = LazyLock::new(|| {
    Builder::new_current_thread()
        .thread_name("low-priority")
        .on_thread_start(lower_priority)
        .build()
        .ok()
});

/// Sets the nice value of this thread to 15. Beside a normal thread, it then gets 3 % of a processor.
fn lower_priority() {
    // On other systems, this would apply to the whole process.
    #[cfg(target_os = "linux")]
    let _ = rustix::process::setpriority_process(None, 15);
}

/// Runs blocking work. Work beyond the share has a low priority, so that it uses only processors
/// that others do not need. The default has no limit. Clones have the same share.
#[derive(Clone, Default)]
pub struct CpuShare {
    /// Time up to which the share is used.
    used_until: Option<Arc<Mutex<Instant>>>,
}

impl CpuShare {
    /// Creates a share of a tenth of a processor.
    pub fn limited() -> Self {
        let used_until = Some(Arc::new(Mutex::new(Instant::now())));
        Self { used_until }
    }

    /// Runs `work` like [`spawn_blocking`].
    pub fn spawn<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> JoinHandle<T> {
        let Some(used_until) = self.used_until.clone() else {
            return spawn_blocking(work);
        };
        let is_beyond = *used_until.lock() > Instant::now() + BURST;
        let runtime = Handle::current();
        let counted = move || {
            let _entered = runtime.enter();
            let start = Instant::now();
            let result = work();
            let mut until = used_until.lock();
            let now = Instant::now();
            let used = (now - start) * SHARES_PER_PROCESSOR;
            *until = (now.max(*until) + used).min(now + BURST + EXCESS_MAX);
            result
        };
        match is_beyond.then(|| LOW_PRIORITY.as_ref()).flatten() {
            Some(threads) => threads.spawn_blocking(counted),
            None => spawn_blocking(counted),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_work_beyond_the_share_has_a_low_priority() {
        let is_low = || std::thread::current().name() == Some("low-priority");
        let heavy = CpuShare::limited();
        let light = CpuShare::limited();
        *heavy.used_until.as_ref().unwrap().lock() += Duration::from_hours(1);
        assert!(heavy.spawn(is_low).await.unwrap());
        assert!(!light.spawn(is_low).await.unwrap());
        assert!(!CpuShare::default().spawn(is_low).await.unwrap());
    }
}
