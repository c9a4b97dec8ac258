//! Fuzz target of the messages between replicas.

use hydrascale_peer_proto::raft::v1 as pb;
use prost::Message;

use crate::membership::bootstrap::open_greeting;
use crate::membership::setup;
use crate::replication::network::message;
use crate::trust::tls::is_signed_by;
use crate::{JoinToken, SealingKeys};

/// Decodes the input as the message that its first byte selects. It must not panic.
pub fn fuzz(input: &[u8]) {
    let Some((kind, input)) = input.split_first() else {
        return;
    };
    match kind % 11 {
        0 => decode(input, message::append_from_proto),
        1 => decode(input, message::append_reply_from_proto),
        2 => decode(input, message::vote_request_from_proto),
        3 => decode(input, message::vote_reply_from_proto),
        4 => decode(input, message::transfer_from_proto),
        5 => decode(input, message::transfer_reply_from_proto),
        6 => decode(input, message::offer_from_proto),
        7 => decode(input, |request: pb::JoinRequest| request),
        8 => decode(input, |sealed| open_greeting(&SealingKeys::default(), &sealed)),
        9 => drop(String::from_utf8_lossy(input).parse::<JoinToken>()),
        _ => decode(input, |request: pb::SetupRequest| {
            let public_key = request.join.unwrap_or_default().public_key;
            is_signed_by(&public_key, setup::REQUEST.as_bytes(), &request.signature)
        }),
    }
}

fn decode<M: Message + Default, T>(input: &[u8], convert: impl FnOnce(M) -> T) {
    drop(M::decode(input).map(convert));
}
