//! Disk work outside of the runtime's threads.

use tokio::task::JoinHandle;

/// Runs `work` on a thread where it may block. A simulation has only one thread and runs `work` as
/// a task.
pub(crate) fn run<T, F>(work: F) -> JoinHandle<T>
where
    T: Send + 'static,
    F: FnOnce() -> T + Send + 'static,
{
    #[cfg(any(test, feature = "testing"))]
    if let Some(world) = crate::world::current() {
        let delay = world.work_delay();
        return tokio::spawn(async move {
            tokio::time::sleep(delay).await;
            work()
        });
    }
    tokio::task::spawn_blocking(work)
}
