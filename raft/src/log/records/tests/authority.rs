//! Tests of replacing and resealing the certificate authority.

use hydrascale_peer_proto::raft::v1::{
    AdvanceAuthority, RenewCertificates, ResealAuthority, RotateAuthority,
};
use sha2::{Digest, Sha256};

use super::*;
use crate::SealingKeys;

#[test]
fn the_authority_is_replaced_in_steps_that_may_be_asked_for_twice() {
    let mut records = ClusterRecords::default();
    records.apply(1, 0, &init("a"));
    let sha256 = |bytes: &[u8]| Bytes::copy_from_slice(&Sha256::digest(bytes));
    let old = records.cluster().unwrap().ca_certificate.clone();
    let rotate = |next: &'static [u8], replaces: &[u8]| Admin {
        op: Some(admin::Op::RotateAuthority(RotateAuthority {
            next_ca_certificate: Bytes::from_static(next),
            next_ca_private_key: Bytes::from_static(b"next key"),
            replaces_sha256: sha256(replaces),
            newest_join: 1,
        })),
    };
    let advance = |current: &[u8]| Admin {
        op: Some(admin::Op::AdvanceAuthority(AdvanceAuthority { current_sha256: sha256(current) })),
    };
    assert_eq!(records.apply(2, 0, &rotate(b"next", &old)).0.len(), 1);
    // A second request does not change the replacement in progress.
    assert!(records.apply(3, 0, &rotate(b"other", &old)).0.is_empty());
    assert_eq!(records.apply(4, 0, &advance(&old)).0.len(), 1);
    let cluster = records.cluster().unwrap();
    assert_eq!(cluster.ca_certificate.as_ref(), b"next");
    assert_eq!(cluster.ca_private_key.as_ref(), b"next key");
    assert_eq!(cluster.retired_ca_certificate, old);
    // A step that was proposed for the previous authority.
    assert!(records.apply(5, 0, &advance(&old)).0.is_empty());
    assert_eq!(records.apply(6, 0, &advance(b"next")).0.len(), 1);
    assert!(!is_replaced(records.cluster().unwrap()));
    assert!(records.apply(7, 0, &advance(b"next")).0.is_empty());
    assert!(records.apply(8, 0, &rotate(b"third", &old)).0.is_empty());
    // Renewal requests are stored in rows and loaded after a restart.
    let renew = Admin {
        op: Some(admin::Op::RenewCertificates(RenewCertificates { replica_ids: vec![1, 4] })),
    };
    let mut rows = BTreeMap::new();
    for write in records.apply(9, 0, &renew).0 {
        store(&mut rows, write);
    }
    let stored = rows.into_iter().map(|(key, value)| Row { key, value });
    let loaded = ClusterRecords::load(stored).unwrap();
    assert_eq!((loaded.renewal_of(4), loaded.renewal_of(2)), (9, 0));
}

fn rotate_op(next_key: Vec<u8>, newest_join: u64) -> Admin {
    admin(admin::Op::RotateAuthority(RotateAuthority {
        next_ca_certificate: Bytes::from_static(b"next"),
        next_ca_private_key: next_key.into(),
        replaces_sha256: Sha256::digest(b"certificate").to_vec().into(),
        newest_join,
    }))
}

#[test]
fn the_next_authoritys_key_is_refused_under_a_seal_that_was_changed_meanwhile() {
    let dir = tempfile::tempdir().unwrap();
    let keys = |name: &str| {
        let path = dir.path().join(name);
        SealingKeys::add_to_file(&path).unwrap();
        SealingKeys::read(&path).unwrap()
    };
    let (old, new) = (keys("old"), keys("new"));
    let sealed = |keys: &SealingKeys| keys.seal(keys.current(), "key", b"key").unwrap();
    let mut records = ClusterRecords::default();
    records.apply(1, 0, &init("a"));
    let reseal = |key: Vec<u8>, replaces: &[u8]| {
        admin(admin::Op::ResealAuthority(ResealAuthority {
            ca_private_key: key.into(),
            replaces_sha256: Sha256::digest(replaces).to_vec().into(),
        }))
    };
    let first = sealed(&old);
    result(records.apply(2, 0, &reseal(first.clone(), b"key")).1).unwrap();
    result(records.apply(3, 0, &reseal(sealed(&new), &first)).1).unwrap();
    for late in [sealed(&old), b"next key".to_vec()] {
        let reason = result(records.apply(4, 0, &rotate_op(late, 1)).1).unwrap_err();
        assert!(reason.contains("just resealed"), "{reason}");
    }
    result(records.apply(5, 0, &rotate_op(sealed(&new), 1)).1).unwrap();
    let current = records.cluster().unwrap().ca_private_key.clone();
    let reason = result(records.apply(6, 0, &reseal(sealed(&old), &current)).1).unwrap_err();
    assert!(reason.contains("being replaced"), "{reason}");
}

#[test]
fn no_replica_joins_while_the_authority_is_replaced_whichever_is_first() {
    let mut records = ClusterRecords::default();
    records.apply(1, 0, &init("a"));
    for id in ["t", "u"] {
        records.apply(2, 0, &create_op(id, 1000));
    }
    // The replacement was proposed before a replica joined.
    assert_eq!(records.newest_join(), 1);
    use_token(&mut records, 4, 0, "key").unwrap();
    let reason = result(records.apply(5, 0, &rotate_op(b"next key".to_vec(), 1)).1).unwrap_err();
    assert!(reason.contains("replica 2 has used its join token"), "{reason}");
    assert!(!is_replaced(records.cluster().unwrap()));
    let known = records.newest_join();
    result(records.apply(6, 0, &rotate_op(b"next key".to_vec(), known)).1).unwrap();
    let joined = result(records.apply(7, 0, &use_op("u", b"hash", "other")).1);
    assert!(joined.unwrap_err().contains("being replaced"));
    // The join token is used after the replacement, with a certificate of the old authority.
    for current in [&b"certificate"[..], b"next"] {
        let op = admin::Op::AdvanceAuthority(AdvanceAuthority {
            current_sha256: Sha256::digest(current).to_vec().into(),
        });
        records.apply(8, 0, &admin(op));
    }
    assert!(!is_replaced(records.cluster().unwrap()));
    let promised = |certificate: &[u8]| {
        let mut op = use_op("u", b"hash", "other");
        if let Some(admin::Op::UseJoinToken(op)) = &mut op.op {
            op.ca_sha256 = Sha256::digest(certificate).to_vec().into();
        }
        op
    };
    let late = result(records.apply(9, 0, &promised(b"certificate")).1);
    assert!(late.unwrap_err().contains("replaced in the meantime"));
    assert_eq!(result(records.apply(10, 0, &promised(b"next")).1), Ok(3));
}
