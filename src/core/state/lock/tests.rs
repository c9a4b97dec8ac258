//! Tests of updates, forks and signatures. The scenarios with the official client test that both
//! sides encode them equally.

use hydrascale_types::NodeKey;

use super::authority::{ADDITIONS_END, UPDATES_MAX};
use super::testing::{
    add, by_auth_key, checkpoint, direct, genesis, key, one_vote, remove, rotated, update,
};
use super::update::{Action, Content, Labels};
use super::{Authority, KeySignature, LockError, Update};

const VALUE: [u8; 32] = [7; 32];

fn node_key(byte: u8) -> NodeKey {
    NodeKey::from_bytes([byte; 32])
}

fn chain(updates: &[&Update]) -> Authority {
    let mut authority = Authority::new(updates[0].clone()).unwrap();
    for update in &updates[1..] {
        authority.push((*update).clone()).unwrap();
    }
    authority
}

/// Returns copies of a message: with one byte changed, cut short, and with a byte more.
fn damaged(bytes: &[u8]) -> Vec<Vec<u8>> {
    let mut all = vec![[bytes, &[0]].concat()];
    for at in 0..bytes.len() {
        let mut changed = bytes.to_vec();
        changed[at] ^= 1 << (at % 8);
        all.extend([changed, bytes[..at].to_vec()]);
    }
    all
}

#[test]
fn no_damaged_message_is_accepted() {
    let update = genesis(&[1, 2], VALUE);
    let signature = by_auth_key(1, node_key(1));
    assert_eq!((update.verify(), signature.verify()), (Ok(()), Ok(())));
    for bytes in damaged(update.bytes()) {
        assert!(Update::decode(&bytes).and_then(|decoded| decoded.verify()).is_err());
    }
    for bytes in damaged(signature.bytes()) {
        let decoded = KeySignature::decode(&bytes);
        assert!(decoded.and_then(|decoded| decoded.verify()).is_err());
    }
}

#[test]
fn an_update_that_clients_would_refuse_is_refused() {
    let first = genesis(&[1], VALUE);
    assert!(Update::decode(&first.content.encode(&[])).is_err());
    assert!(Authority::new(add(&first, 2, &[1])).is_err());
    assert!(Authority::new(update(None, checkpoint(&[1], VALUE), &[2])).is_err());
    let of_another_lock = update(Some(&first), checkpoint(&[1], [8; 32]), &[1]);
    for (update, text) in [
        (add(&first, 2, &[1, 2]), "not trusted"),
        (add(&first, 1, &[1]), "already in the lock"),
        (remove(&first, 2, &[1]), "not in the lock"),
        (remove(&first, 1, &[1]), "1 to 512 keys"),
        (add(&of_another_lock, 2, &[1]), "try again"),
        (of_another_lock, "another lock"),
    ] {
        let error = chain(&[&first]).push(update).unwrap_err().to_string();
        assert!(error.contains(text), "{error}");
    }
}

#[test]
fn a_fork_is_won_by_votes_then_by_removal_then_by_the_lower_hash() {
    let first = genesis(&[1, 2, 3, 4], VALUE);
    let three_votes = Action::ChangeKey(key(3), Some(3), Labels::new());
    let parent = update(Some(&first), three_votes, &[1]);
    let mut equals = [add(&parent, 5, &[1]), add(&parent, 6, &[1])];
    equals.sort_by_key(Update::hash);
    let [lower, higher] = equals;
    let ascending =
        [higher, lower, remove(&parent, 4, &[1]), add(&parent, 7, &[1, 2]), add(&parent, 8, &[3])];
    for (loser, winner) in ascending.iter().zip(&ascending[1..]) {
        let mut authority = chain(&[&first, &parent, loser, winner]);
        assert_eq!(authority.push(loser.clone()), Err(LockError::Outvoted));
        assert_eq!(authority, chain(&[&first, &parent, winner]));
    }
}

#[test]
fn a_revocation_replaces_the_updates_of_a_stolen_key_also_at_clients() {
    let first = genesis(&[1, 2, 3], VALUE);
    let by_thief = add(&first, 4, &[3]);
    let revocation = update(Some(&first), checkpoint(&[1, 2], VALUE), &[1, 2]);
    let mut authority = chain(&[&first, &by_thief, &revocation]);
    assert!(!authority.trusts(key(3)) && !authority.trusts(key(4)));
    let missing = authority.missing(&[by_thief.hash(), first.hash()].into());
    assert_eq!(missing, Some((first.hash(), vec![&revocation])));
    assert_eq!(authority.missing(&[by_thief.hash()].into()), None);
    assert_eq!(authority.push(by_thief), Err(LockError::Untrusted));
}

#[test]
fn a_long_chain_first_refuses_new_keys_and_then_all_but_forks() {
    let first = genesis(&[1, 2], VALUE);
    let mut authority = chain(&[&first]);
    let signer = key(1);
    let mut push = |action| {
        let parent = Some(authority.head());
        let bytes = Content { parent, action }.encode(&[(signer, [0; 64])]);
        authority.push(Update::decode(&bytes).unwrap())
    };
    while push(Action::Nothing).unwrap() + 1 < ADDITIONS_END {}
    assert_eq!(push(Action::AddKey(one_vote(3))), Err(LockError::Full));
    push(Action::RemoveKey(key(2))).unwrap();
    while push(Action::Nothing).unwrap() + 1 < UPDATES_MAX {}
    assert_eq!(push(Action::Nothing), Err(LockError::Full));
    assert_eq!(authority.push(remove(&first, 2, &[1])), Ok(1));
}

#[test]
fn only_the_rotation_key_extends_a_signature_up_to_the_depth_that_clients_write() {
    let mut signature = direct(1, node_key(1), 9);
    let by_another = rotated(&signature, 8, node_key(2));
    assert_eq!(by_another.verify(), Err(LockError::Forged));
    for byte in 2..=16 {
        signature = rotated(&signature, 9, node_key(byte));
    }
    assert_eq!(signature.verify(), Ok(()));
    assert_eq!(signature.node_key(), node_key(16));
    assert_eq!(signature.signer(), key(1));
    assert_eq!(signature.rotation_key(), Some(key(9)));
}
