//! Values that a reload of the configuration can replace while the replica runs.

use std::sync::Arc;

use tokio::sync::watch;

/// Shared value that can be replaced. All clones see the new value.
#[derive(Debug)]
pub struct Reloadable<T>(watch::Sender<Arc<T>>);

impl<T> Reloadable<T> {
    /// Returns the current value.
    pub fn get(&self) -> Arc<T> {
        Arc::clone(&self.0.borrow())
    }

    /// Subscribes to the changes from now on.
    pub fn subscribe(&self) -> watch::Receiver<Arc<T>> {
        self.0.subscribe()
    }

    /// Replaces the value, and notifies the subscribers.
    pub fn replace(&self, value: T) {
        self.0.send_replace(Arc::new(value));
    }

    /// Replaces the value if it differs.
    pub fn set(&self, value: T)
    where
        T: PartialEq,
    {
        if *self.get() != value {
            self.replace(value);
        }
    }

    /// Runs `task` with the current value. At each change the task is dropped, if it still runs, and
    /// started with the new value. Never returns.
    pub async fn run<F: Future<Output = ()>>(self, task: impl Fn(Arc<T>) -> F) {
        let mut values = self.subscribe();
        loop {
            let running = task(Arc::clone(&values.borrow_and_update()));
            let running = async {
                running.await;
                std::future::pending().await
            };
            tokio::select! {
                () = running => {}
                _ = values.changed() => {}
            }
        }
    }
}

impl<T> From<T> for Reloadable<T> {
    fn from(value: T) -> Self {
        Self(watch::Sender::new(Arc::new(value)))
    }
}

impl<T: Default> Default for Reloadable<T> {
    fn default() -> Self {
        T::default().into()
    }
}

impl<T> Clone for Reloadable<T> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::mpsc;

    use super::*;

    #[tokio::test]
    async fn a_task_starts_again_only_for_another_value() {
        let value = Reloadable::from(1);
        let (started, mut starts) = mpsc::channel(4);
        let task = move |number: Arc<i32>| {
            let started = started.clone();
            async move { started.send(*number).await.unwrap() }
        };
        let _running = tokio::spawn(value.clone().run(task));
        assert_eq!(starts.recv().await, Some(1));
        value.set(1);
        tokio::task::yield_now().await;
        value.set(2);
        assert_eq!(starts.recv().await, Some(2));
    }
}
