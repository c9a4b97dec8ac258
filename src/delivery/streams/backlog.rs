//! The records of a stream of connections or sessions, from its queue in the archive.

use std::collections::VecDeque;
use std::time::Duration;

use hydrascale_archive::{Error, Queue, Queued};
use hydrascale_types::Timestamp;

use crate::message::{self, Message};

/// The part of a queue that has been listed or read.
#[derive(Default)]
pub(super) struct Backlog {
    unread: VecDeque<Queued>,
    /// Objects that were read, with the number of their messages that have not arrived.
    read: VecDeque<(Queued, usize)>,
    messages: VecDeque<Message>,
}

impl Backlog {
    /// Deletes the objects that have arrived, and returns the next messages, unless they are all
    /// younger than `period`.
    pub(super) async fn next(
        &mut self,
        queue: &Queue<'_>,
        count_max: usize,
        period: Duration,
        now: Timestamp,
    ) -> Result<Vec<Message>, Error> {
        let arrived =
            self.read.iter().take_while(|(_, left)| *left == 0).map(|(queued, _)| queued.clone());
        let arrived = Vec::from_iter(arrived);
        queue.remove(&arrived).await?;
        self.read.drain(..arrived.len());
        if self.unread.is_empty() && self.read.is_empty() {
            let listed = queue.list().await?;
            if listed.first().is_some_and(|oldest| now.saturating_since(oldest.time) >= period) {
                self.unread = listed.into();
            }
        }
        while self.messages.len() < count_max
            && let Some(queued) = self.unread.front().cloned()
        {
            let records = queue.read(&queued).await?;
            self.unread.pop_front();
            self.read.push_back((queued, records.len()));
            self.messages.extend(records.into_iter().map(Message::of_queued));
        }
        Ok(message::batch(self.messages.iter().cloned(), count_max))
    }

    /// Forgets the first messages, which have arrived.
    pub(super) fn advance(&mut self, mut count: usize) {
        self.messages.drain(..count);
        for (_, left) in &mut self.read {
            let own = count.min(*left);
            *left -= own;
            count -= own;
        }
    }
}
