//! Passes the span of a proposal to the task that applies it, on the leader. Log entries have no
//! trace context, which would cost space on every replica.

use std::collections::BTreeMap;

use hydrascale_peer_proto::raft::v1::Proposal;
use parking_lot::Mutex;
use tracing::Span;

use crate::log::dedup::{ClientId, client_id};

/// Spans of the proposals that wait for their commit, by proposer and sequence number.
#[derive(Default)]
pub(crate) struct ProposerSpans(Mutex<BTreeMap<(ClientId, u64), Span>>);

impl ProposerSpans {
    /// Keeps the current span, if there is one, until the result is dropped.
    pub(crate) fn register(&self, proposal: &Proposal) -> Option<Registration<'_>> {
        let span = Span::current();
        if span.is_disabled() {
            return None;
        }
        let key = key_of(proposal)?;
        self.0.lock().insert(key, span);
        Some(Registration { spans: self, key })
    }

    /// Removes and returns the span of a proposal.
    pub(crate) fn take(&self, proposal: &Proposal) -> Option<Span> {
        self.0.lock().remove(&key_of(proposal)?)
    }
}

/// Removes the span of a proposal on drop, because the proposal may never be applied.
pub(crate) struct Registration<'a> {
    spans: &'a ProposerSpans,
    key: (ClientId, u64),
}

impl Drop for Registration<'_> {
    fn drop(&mut self) {
        self.spans.0.lock().remove(&self.key);
    }
}

fn key_of(proposal: &Proposal) -> Option<(ClientId, u64)> {
    Some((client_id(&proposal.client_id)?, proposal.seq))
}

#[cfg(test)]
mod tests {
    use tracing_subscriber::Registry;

    use super::*;

    #[test]
    fn a_span_is_kept_only_for_its_proposal_and_while_the_proposer_waits() {
        let _subscriber = tracing::subscriber::set_default(Registry::default());
        let spans = ProposerSpans::default();
        let proposal = |seq| Proposal { client_id: vec![1; 16].into(), seq, ..Proposal::default() };
        assert!(spans.register(&proposal(1)).is_none());

        let span = tracing::info_span!("propose").entered();
        let _waiting = spans.register(&proposal(2));
        drop(spans.register(&proposal(3)));
        assert!(spans.take(&proposal(3)).is_none());
        assert_eq!(spans.take(&proposal(2)).unwrap().id(), span.id());
    }
}
