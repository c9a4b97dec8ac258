//! Tests of data directories with and without an identity.

use std::os::unix::fs::PermissionsExt;

use time::OffsetDateTime;
use zeroize::Zeroizing;

use super::*;
use crate::trust::tls::{PeerName, Tls};

#[test]
fn a_directory_with_an_identity_cannot_be_claimed_again() {
    let temp = tempfile::tempdir().unwrap();
    let dir = settled(temp.path());
    assert_eq!(dir.identity().unwrap().unwrap().replica_id, 1);
    assert!(dir.credentials().is_ok());
    assert!(matches!(dir.claim(), Err(InitError::InUse { replica: ReplicaId(1), .. })));
}

#[test]
fn the_authoritys_key_is_there_until_the_cluster_has_it() {
    let temp = tempfile::tempdir().unwrap();
    let dir = settled(temp.path());
    let identity = dir.identity().unwrap().unwrap();
    let bootstrap = dir.bootstrap(&identity).unwrap().unwrap();
    let certificate = CertificateDer::from(bootstrap.ca_certificate.to_vec());
    assert!(
        Authority::load(certificate, Zeroizing::new(bootstrap.ca_private_key.to_vec())).is_ok()
    );
    dir.forget_bootstrap().unwrap();
    assert_eq!(dir.bootstrap(&identity).unwrap(), None);
}

#[test]
fn a_directory_with_foreign_files_is_refused_and_an_interrupted_start_is_not() {
    let temp = tempfile::tempdir().unwrap();
    let dir = DataDir::new(temp.path().join("new"));
    dir.claim().unwrap();
    dir.joining_key("t").unwrap();
    dir.claim().unwrap();
    std::fs::write(dir.path().join("notes.txt"), "mine").unwrap();
    assert!(matches!(dir.claim(), Err(InitError::NotEmpty { .. })));
}

#[test]
fn a_repeated_join_uses_the_same_key_even_with_another_token() {
    let temp = tempfile::tempdir().unwrap();
    let dir = DataDir::new(temp.path());
    dir.claim().unwrap();
    let first = dir.joining_key("t").unwrap().public_key();
    assert_eq!(dir.joining_key("t").unwrap().public_key(), first);
    assert_eq!(dir.joining_key("u").unwrap().public_key(), first);
}

#[test]
fn a_join_removes_all_files_of_an_interrupted_init() {
    let temp = tempfile::tempdir().unwrap();
    let dir = DataDir::new(temp.path());
    let ca_key = temp.path().join(CA_KEY);
    dir.claim().unwrap();
    // Before the first attempt to join, and between two with the same token.
    for _ in 0..2 {
        std::fs::write(&ca_key, "left behind").unwrap();
        dir.claim().unwrap();
        dir.joining_key("t").unwrap();
        assert!(!ca_key.exists());
    }
}

#[test]
fn only_the_first_replica_begins_a_cluster() {
    let temp = tempfile::tempdir().unwrap();
    let dir = settled(temp.path());
    let first = dir.identity().unwrap().unwrap();
    let joined = Identity { replica_id: 7, ..first.clone() };
    assert!(dir.bootstrap(&first).unwrap().is_some());
    assert_eq!(dir.bootstrap(&joined).unwrap(), None);
}

fn settled(path: &Path) -> DataDir {
    let dir = DataDir::new(path);
    dir.claim().unwrap();
    let now = OffsetDateTime::now_utc();
    let authority = Authority::create("c", now).unwrap();
    let key = ReplicaKey::create().unwrap();
    let name = PeerName::new("c", 1);
    let certificate = authority.sign(&name, &key.public_key(), now).unwrap();
    let identity = Identity {
        cluster_id: "c".to_owned(),
        replica_id: FIRST_REPLICA,
        peers: Vec::new(),
        has_store: false,
        removed: false,
        expect: 0,
    };
    dir.settle_first(&identity, &authority, &key, &certificate).unwrap();
    dir
}

#[test]
fn renewed_credentials_take_the_place_of_all_parts_of_the_old_ones() {
    let temp = tempfile::tempdir().unwrap();
    let dir = settled(temp.path());
    let now = OffsetDateTime::now_utc();
    let authority = Authority::create("c", now).unwrap();
    let key = ReplicaKey::create().unwrap();
    let name = PeerName::new("c", 1);
    let old = dir.credentials().unwrap();
    let renewed = Credentials {
        certificate: authority.sign(&name, &key.public_key(), now).unwrap(),
        authority: authority.certificate().clone(),
        also_trusted: vec![old.authority.clone()],
        key,
        renewed_at: 7,
        as_of: 9,
    };
    dir.renew(&renewed).unwrap();
    let read = dir.credentials().unwrap();
    assert_eq!(read.certificate, renewed.certificate);
    assert_eq!(read.trusted().count(), 2);
    assert_eq!(read.key.public_key(), renewed.key.public_key());
    assert_eq!((read.renewed_at, read.as_of), (7, 9));
    assert!(
        Tls::new(&read, std::sync::Arc::new(rustls::time_provider::DefaultTimeProvider)).is_ok()
    );
    // The old files are removed, and only the owner can read the new one.
    assert!(!temp.path().join(KEY).exists() && !temp.path().join(CA_KEY).exists());
    let about = std::fs::metadata(temp.path().join(RENEWED)).unwrap();
    assert_eq!(about.permissions().mode() & 0o777, 0o600);
}

#[test]
fn a_directory_that_could_not_be_filled_has_no_identity_left() {
    let temp = tempfile::tempdir().unwrap();
    let dir = settled(temp.path());
    let unfinished = dir.begin_restore().unwrap();
    // A file in place of the database directory makes the removal fail; the identity is removed
    // first.
    std::fs::write(temp.path().join("db"), "no directory").unwrap();
    unfinished.discard().unwrap_err();
    assert_eq!(dir.identity().unwrap(), None);
    std::fs::remove_file(temp.path().join("db")).unwrap();
    assert!(matches!(dir.claim(), Err(InitError::HalfRestored { .. })));
    dir.claim_for_restore().unwrap();
}
