//! Conversion of openraft's requests and responses to and from protobuf.

use hydrascale_peer_proto::raft::v1 as pb;
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, ConflictHint, TransferLeaderError,
    TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
};

use crate::log::codec::{
    CodecError, LogId, Vote, entry_from_proto, entry_to_proto, log_id_from_proto, log_id_to_proto,
    vote_from_proto, vote_to_proto,
};
use crate::log::type_config::TypeConfig;

pub(crate) fn append_to_proto(request: &AppendEntriesRequest<TypeConfig>) -> pb::AppendRequest {
    pb::AppendRequest {
        vote: Some(vote_to_proto(&request.vote)),
        prev_log_id: request.prev_log_id.as_ref().map(log_id_to_proto),
        entries: request.entries.iter().map(entry_to_proto).collect(),
        leader_commit: request.leader_commit.as_ref().map(log_id_to_proto),
    }
}

/// Decodes a request and checks an assumption of openraft: the indexes of the entries have no gap.
pub(crate) fn append_from_proto(
    request: pb::AppendRequest,
) -> Result<AppendEntriesRequest<TypeConfig>, CodecError> {
    let prev_log_id = request.prev_log_id.map(log_id_from_proto);
    let entries: Result<Vec<_>, _> = request.entries.into_iter().map(entry_from_proto).collect();
    let entries = entries?;
    let mut expected = prev_log_id.map_or(0, |id| id.index().saturating_add(1));
    for entry in &entries {
        if entry.log_id.index() != expected {
            return Err(CodecError::WrongIndex { key: expected, row: entry.log_id.index() });
        }
        expected = expected.saturating_add(1);
    }
    Ok(AppendEntriesRequest {
        vote: required_vote(request.vote, "append.vote")?,
        prev_log_id,
        entries,
        leader_commit: request.leader_commit.map(log_id_from_proto),
    })
}

pub(crate) fn append_reply_to_proto(result: &AppendResult<TypeConfig>) -> pb::AppendReply {
    let mut hint = None;
    let result = match result {
        Ok(matched) => pb::append_reply::Result::Matched(pb::Matched {
            log_id: matched.as_ref().map(log_id_to_proto),
        }),
        Err(AppendError::Conflict { log_id: conflict, hint: samples }) => {
            hint = samples.as_ref().map(|samples| pb::ConflictHint {
                log_ids: samples.log_ids.iter().map(log_id_to_proto).collect(),
            });
            pb::append_reply::Result::Conflict(log_id_to_proto(conflict))
        }
        Err(AppendError::HigherVote(vote)) => {
            pb::append_reply::Result::HigherVote(vote_to_proto(vote))
        }
    };
    pb::AppendReply { synced: 0, result: Some(result), hint }
}

pub(crate) fn append_reply_from_proto(
    reply: pb::AppendReply,
) -> Result<AppendResult<TypeConfig>, CodecError> {
    match reply.result.ok_or(CodecError::Missing("append_reply.result"))? {
        pb::append_reply::Result::Matched(matched) => Ok(Ok(matched.log_id.map(log_id_from_proto))),
        pb::append_reply::Result::Conflict(conflict) => {
            let hint = reply.hint.and_then(hint_from_proto);
            Ok(Err(AppendError::Conflict { log_id: log_id_from_proto(conflict), hint }))
        }
        pb::append_reply::Result::HigherVote(vote) => {
            Ok(Err(AppendError::HigherVote(vote_from_proto(vote))))
        }
    }
}

/// Ignores a hint that is not in the order that openraft assumes.
fn hint_from_proto(hint: pb::ConflictHint) -> Option<ConflictHint<TypeConfig>> {
    let log_ids: Vec<LogId> = hint.log_ids.into_iter().map(log_id_from_proto).collect();
    let is_ordered =
        log_ids.is_sorted_by(|first, next| first < next && first.index() < next.index());
    is_ordered.then(|| ConflictHint::new(log_ids))
}

pub(crate) fn vote_request_to_proto(request: &VoteRequest<TypeConfig>) -> pb::VoteRequest {
    pb::VoteRequest {
        vote: Some(vote_to_proto(&request.vote)),
        last_log_id: request.last_log_id.as_ref().map(log_id_to_proto),
        leadership_transfer: request.leadership_transfer_from.is_some(),
        transfer_from: request.leadership_transfer_from.as_ref().map(vote_to_proto),
    }
}

pub(crate) fn vote_request_from_proto(
    request: pb::VoteRequest,
) -> Result<VoteRequest<TypeConfig>, CodecError> {
    let vote = required_vote(request.vote, "vote_request.vote")?;
    let mut parsed = VoteRequest::new(vote, request.last_log_id.map(log_id_from_proto));
    parsed.leadership_transfer_from = request.transfer_from.map(vote_from_proto);
    Ok(parsed)
}

pub(crate) fn vote_reply_to_proto(reply: &VoteResponse<TypeConfig>) -> pb::VoteReply {
    pb::VoteReply {
        vote: Some(vote_to_proto(&reply.vote)),
        granted: reply.vote_granted,
        last_log_id: reply.last_log_id.as_ref().map(log_id_to_proto),
    }
}

pub(crate) fn vote_reply_from_proto(
    reply: pb::VoteReply,
) -> Result<VoteResponse<TypeConfig>, CodecError> {
    let vote = required_vote(reply.vote, "vote_reply.vote")?;
    Ok(VoteResponse::new(vote, reply.last_log_id.map(log_id_from_proto), reply.granted))
}

pub(crate) fn transfer_to_proto(
    request: &TransferLeaderRequest<TypeConfig>,
) -> pb::TransferLeaderRequest {
    pb::TransferLeaderRequest {
        from_leader: Some(vote_to_proto(request.from_leader())),
        to_replica: *request.to_node_id(),
        last_log_id: request.last_log_id().map(log_id_to_proto),
    }
}

pub(crate) fn transfer_from_proto(
    request: pb::TransferLeaderRequest,
) -> Result<TransferLeaderRequest<TypeConfig>, CodecError> {
    let vote = required_vote(request.from_leader, "transfer_leader.from_leader")?;
    let last = request.last_log_id.map(log_id_from_proto);
    Ok(TransferLeaderRequest::new(vote, request.to_replica, last))
}

pub(crate) fn transfer_reply_to_proto(
    reply: &TransferLeaderResponse<TypeConfig>,
) -> pb::TransferLeaderReply {
    let result = match reply {
        Ok(()) => pb::transfer_leader_reply::Result::Accepted(pb::TransferAccepted {}),
        Err(TransferLeaderError::VoteChanged { expected, actual }) => {
            pb::transfer_leader_reply::Result::VoteChanged(pb::VoteChanged {
                expected: Some(vote_to_proto(expected)),
                actual: Some(vote_to_proto(actual)),
            })
        }
        Err(TransferLeaderError::LogNotFlushed { expected, actual }) => {
            pb::transfer_leader_reply::Result::LogNotFlushed(pb::LogNotFlushed {
                expected: expected.as_ref().map(log_id_to_proto),
                actual: actual.as_ref().map(log_id_to_proto),
            })
        }
    };
    pb::TransferLeaderReply { result: Some(result) }
}

pub(crate) fn transfer_reply_from_proto(
    reply: pb::TransferLeaderReply,
) -> Result<TransferLeaderResponse<TypeConfig>, CodecError> {
    match reply.result.ok_or(CodecError::Missing("transfer_leader_reply.result"))? {
        pb::transfer_leader_reply::Result::Accepted(pb::TransferAccepted {}) => Ok(Ok(())),
        pb::transfer_leader_reply::Result::VoteChanged(changed) => {
            Ok(Err(TransferLeaderError::VoteChanged {
                expected: required_vote(changed.expected, "vote_changed.expected")?,
                actual: required_vote(changed.actual, "vote_changed.actual")?,
            }))
        }
        pb::transfer_leader_reply::Result::LogNotFlushed(missing) => {
            Ok(Err(TransferLeaderError::LogNotFlushed {
                expected: missing.expected.map(log_id_from_proto),
                actual: missing.actual.map(log_id_from_proto),
            }))
        }
    }
}

/// Decodes vote, last log id and size of an offered snapshot.
///
/// openraft panics on a snapshot whose last entry is newer than the vote that offers it; this
/// function rejects such a snapshot.
pub(crate) fn offer_from_proto(
    offer: pb::SnapshotOffer,
) -> Result<(Vote, Option<LogId>, u64), CodecError> {
    let vote = required_vote(offer.vote, "snapshot_offer.vote")?;
    let last = offer.last_log_id.map(log_id_from_proto);
    let leader = vote.leader_id;
    let beyond = last.is_some_and(|last| *last.committed_leader_id() > leader);
    if beyond || !vote.committed {
        return Err(CodecError::Missing("snapshot_offer.vote of the leader"));
    }
    Ok((vote, last, offer.size_bytes))
}

fn required_vote(vote: Option<pb::Vote>, field: &'static str) -> Result<Vote, CodecError> {
    vote.map(vote_from_proto).ok_or(CodecError::Missing(field))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use prost::Message;

    use super::*;
    use crate::testing::log_id;

    proptest! {
        #[test]
        fn no_bytes_panic_the_decoders(bytes: Vec<u8>) {
            if let Ok(message) = pb::AppendRequest::decode(bytes.as_slice())
                && let Ok(request) = append_from_proto(message)
            {
                let again = append_from_proto(append_to_proto(&request)).unwrap();
                prop_assert_eq!(again.to_string(), request.to_string());
            }
            let _ = pb::AppendReply::decode(bytes.as_slice()).map(append_reply_from_proto);
            let _ = pb::VoteRequest::decode(bytes.as_slice())
                .map(vote_request_from_proto);
            let _ = pb::VoteReply::decode(bytes.as_slice()).map(vote_reply_from_proto);
            let _ = pb::TransferLeaderRequest::decode(bytes.as_slice()).map(transfer_from_proto);
            let _ = pb::TransferLeaderReply::decode(bytes.as_slice()).map(transfer_reply_from_proto);
            let _ = pb::SnapshotOffer::decode(bytes.as_slice()).map(offer_from_proto);
        }
    }

    #[test]
    fn a_conflict_keeps_its_hint_only_if_it_is_ordered() {
        let conflict = |log_ids: Option<Vec<LogId>>| {
            Err(AppendError::Conflict {
                log_id: log_id(3, 90),
                hint: log_ids.map(ConflictHint::new),
            })
        };
        let received =
            |log_ids| append_reply_from_proto(append_reply_to_proto(&conflict(log_ids))).unwrap();
        for log_ids in [None, Some(vec![]), Some(vec![log_id(1, 5), log_id(2, 9)])] {
            assert_eq!(received(log_ids.clone()), conflict(log_ids));
        }
        assert_eq!(received(Some(vec![log_id(1, 9), log_id(2, 5)])), conflict(None));
    }

    #[test]
    fn a_transfer_names_the_leader_that_started_it() {
        let former = Vote::new_committed(1, 1);
        let mut request = VoteRequest::new(Vote::new(2, 3), None);
        request.leadership_transfer_from = Some(former);
        let sent = vote_request_to_proto(&request);
        assert_eq!(vote_request_from_proto(sent).unwrap().leadership_transfer_from, Some(former));
    }

    #[test]
    fn an_append_with_a_gap_or_without_a_vote_is_refused() {
        let entry = |index| pb::Entry {
            log_id: Some(pb::LogId { term: 1, replica_id: 1, index }),
            payload: Some(pb::entry::Payload::Blank(pb::Blank {})),
        };
        let vote = pb::Vote { term: 1, replica_id: 1, committed: true };
        let append = |vote, indexes: &[u64]| pb::AppendRequest {
            vote,
            prev_log_id: None,
            entries: indexes.iter().copied().map(entry).collect(),
            leader_commit: None,
        };
        assert!(append_from_proto(append(Some(vote), &[0, 1])).is_ok());
        let gap = append_from_proto(append(Some(vote), &[0, 2]));
        assert!(matches!(gap, Err(CodecError::WrongIndex { key: 1, row: 2 })));
        let voteless = append_from_proto(append(None, &[0]));
        assert!(matches!(voteless, Err(CodecError::Missing("append.vote"))));
    }

    #[test]
    fn a_snapshot_beyond_its_leaders_vote_is_refused() {
        let offer = |term, committed| pb::SnapshotOffer {
            vote: Some(pb::Vote { term: 2, replica_id: 1, committed }),
            last_log_id: Some(pb::LogId { term, replica_id: 1, index: 9 }),
            size_bytes: 1,
        };
        assert!(offer_from_proto(offer(2, true)).is_ok());
        assert!(offer_from_proto(offer(3, true)).is_err());
        assert!(offer_from_proto(offer(2, false)).is_err());
    }
}
