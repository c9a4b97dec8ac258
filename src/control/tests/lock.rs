//! Tests of Tailnet Lock.

mod tailnet;

use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::{self as pb};
use hydrascale_state::lock::testing::{
    add, by_auth_key, direct, genesis, key, loosely_rotated, remove, rotated,
};
use hydrascale_state::lock::{LOCK_ATTRIBUTE, disablement_value};
use hydrascale_state::testing::op;
use hydrascale_types::NodeId;
use serde_json::{Value, json};

use self::tailnet::{Device, LockDevices, hash, next_with, signed, submission, text};
use crate::limits::BODY_BYTES_MAX;
use crate::testing::TestClient;

fn policy(policy: &Value) -> Op {
    op::set_policy(&policy.to_string())
}

#[tokio::test]
async fn a_lock_is_started_only_with_a_role_or_the_attribute() {
    let tailnet = LockDevices::start().await;
    let begin = || json!({ "GenesisAUM": text(genesis(&[2], [7; 32]).bytes()) });
    assert_eq!(tailnet.member.ask("init/begin", begin()).await.0, 403);
    tailnet.server.cluster.ok(op::set_role(1, pb::UserRole::Member)).await;
    assert_eq!(tailnet.admin.ask("init/begin", begin()).await.0, 403);
    let grant = json!({ "nodeAttrs": [{ "target": ["bob@"], "attr": [LOCK_ATTRIBUTE] }] });
    tailnet.server.cluster.ok(policy(&grant)).await;
    tailnet.member.ok("init/begin", begin()).await;
    let for_support = json!({ "SupportDisablement": "AA==" });
    assert_eq!(tailnet.member.ask("init/finish", for_support).await.0, 400);
    let long = json!({ "Signatures": { "2": signed(2, 2) }, "More": "x".repeat(BODY_BYTES_MAX) });
    tailnet.member.ok("init/finish", long).await;
}

#[tokio::test]
async fn a_node_without_a_stored_lock_key_reports_it_once_when_it_returns() {
    let tailnet = LockDevices::start().await;
    let before = tailnet.server.cluster.applied_index();
    for _ in 0..2 {
        tailnet.member.register(json!({})).await;
    }
    assert_eq!(tailnet.server.cluster.applied_index(), before + 1);
    let request = json!({ "GenesisAUM": text(genesis(&[1], [7; 32]).bytes()) });
    let nodes = &tailnet.admin.ok("init/begin", request).await["NeedSignatures"];
    assert_eq!(nodes[0]["RotationPubkey"], Value::Null);
    assert_eq!(nodes[1]["RotationPubkey"], text(key(2).as_bytes()));
}

#[tokio::test]
async fn a_stream_has_the_head_and_only_valid_signatures() {
    let tailnet = LockDevices::start().await;
    let admin = &tailnet.admin;
    let mut frames = tailnet.member.map(None).await;
    assert_eq!(frames.next().await.unwrap()["TKAInfo"], Value::Null);
    let first = tailnet.lock([7; 32]).await;
    let map = next_with(&mut frames, "TKAInfo").await;
    assert_eq!(map["Node"]["CapMap"][LOCK_ATTRIBUTE], json!([]));
    assert_eq!(map["Node"]["KeySignature"], signed(1, 2));
    assert_eq!(map["Peers"][0]["KeySignature"], signed(1, 1));

    let added = add(&first, 6, &[1]);
    admin.ok("sync/send", submission(&added)).await;
    let delta = next_with(&mut frames, "TKAInfo").await;
    assert_eq!(delta, json!({ "TKAInfo": { "Head": hash(&added) } }));
    let offer = admin.ok("sync/offer", json!({ "Head": hash(&first) }));
    assert_eq!(offer.await["MissingAUMs"], json!([text(added.bytes())]));

    let removed = remove(&added, 1, &[6]);
    admin.ok("sync/send", submission(&removed)).await;
    let map = next_with(&mut frames, "Peers").await;
    assert_eq!(map["Peers"][0]["KeySignature"], Value::Null);
    let _online = admin.map(None).await;
    let about_locked_out = next_with(&mut frames, "PeersChangedPatch").await;
    assert_eq!(about_locked_out["TKAInfo"]["Head"], hash(&removed));
    admin.ok("sign", json!({ "Signature": signed(6, 1) })).await;
    let delta = next_with(&mut frames, "PeersChanged").await;
    assert_eq!(delta["PeersChanged"][0]["KeySignature"], signed(6, 1));
}

#[tokio::test]
async fn bad_requests_get_typed_answers_and_write_nothing() {
    let (tailnet, first) = LockDevices::locked().await;
    tailnet.server.cluster.ok(policy(&json!({ "acls": [] }))).await;
    let before = tailnet.server.cluster.applied_index();
    let mut forged = add(&first, 2, &[1]).bytes().to_vec();
    *forged.last_mut().unwrap() ^= 1;
    let forged = json!({ "Head": "A".repeat(52), "MissingAUMs": [text(&forged)] });
    let indirect = text(by_auth_key(1, TestClient::node_key(2)).bytes());
    let of_key = json!({ "KeyID": text(key(1).as_bytes()) });
    for (path, request, status, part) in [
        ("init/finish", json!({}), 403, "role"),
        ("bootstrap", json!({ "Head": "x" }), 400, "Head"),
        ("bootstrap", json!({ "Head": hash(&first) }), 409, "enabled"),
        ("sync/offer", forged.clone(), 409, "local-disable"),
        ("sync/send", forged, 400, "MissingAUMs"),
        ("sync/send", submission(&add(&first, 2, &[2])), 403, "trust"),
        ("sign", json!({ "Signature": "AA==" }), 400, "Signature"),
        ("sign", json!({ "Signature": indirect }), 400, "direct"),
        ("sign", json!({ "Signature": signed(2, 2) }), 403, "trust"),
        ("sign", json!({ "Signature": signed(1, 9) }), 404, "no node"),
        ("sign", json!({ "Signature": signed(1, 2) }), 200, "{}"),
        ("disable", json!({}), 400, "DisablementSecret"),
        ("affected-sigs", json!({}), 400, "KeyID"),
        ("affected-sigs", of_key.clone(), 403, "role"),
    ] {
        let (got, body) = tailnet.member.ask(path, request).await;
        assert!(got == status && body.contains(part), "{path}: {got} {body}");
    }
    let stranger = Device::dial(&tailnet.server, 9).await;
    assert_eq!(stranger.ask("bootstrap", json!({})).await.0, 404);
    assert_eq!(tailnet.server.cluster.applied_index(), before);
    let affected = tailnet.admin.ok("affected-sigs", of_key.clone()).await;
    assert_eq!(affected["Signatures"], json!([signed(1, 1), signed(1, 2)]));
    let logout = json!({ "Expiry": "1970-01-01T00:02:03Z" });
    let response = tailnet.admin.register(logout).await;
    assert_eq!(response["NodeKeySignature"], Value::Null);
    assert_eq!(tailnet.admin.ask("affected-sigs", of_key).await.0, 403);
    let expired = tailnet.admin.register(json!({})).await;
    assert_eq!(expired["NodeKeySignature"], signed(1, 1));
}

#[tokio::test]
async fn a_node_that_is_locked_out_gets_no_certificate() {
    let (tailnet, _) = LockDevices::locked().await;
    let unsigned = Device::dial(&tailnet.server, 3).await;
    unsigned.register(json!({ "Auth": tailnet.auth_key })).await;
    for (device, is_locked_out) in [(&unsigned, true), (&tailnet.member, false)] {
        let request = json!({ "NodeKey": device.client.node_key });
        let (_, body) = device.session.post("/machine/set-dns", &request).await;
        assert_eq!(body.contains("Tailnet Lock"), is_locked_out, "{body}");
    }
}

#[tokio::test]
async fn a_new_node_is_locked_out_unless_a_trusted_key_signed_its_auth_key() {
    let (tailnet, _) = LockDevices::locked().await;
    for (seed, signer, of_seed, locked_out) in [(3, 5, 3, false), (4, 6, 4, true), (5, 5, 9, true)]
    {
        let device = Device::dial(&tailnet.server, seed).await;
        let signature = text(by_auth_key(signer, TestClient::node_key(of_seed)).bytes());
        let request = json!({ "Auth": tailnet.auth_key, "NodeKeySignature": signature });
        device.register(request).await;
        assert_eq!(tailnet.locks_out(&device), locked_out, "{seed}");
    }
}

#[tokio::test]
async fn a_node_that_is_locked_out_gets_no_identity_token_and_no_sign_in() {
    let (tailnet, _) = LockDevices::locked().await;
    let unsigned = Device::dial(&tailnet.server, 3).await;
    unsigned.register(json!({ "Auth": tailnet.auth_key })).await;
    for (device, path, expected) in [
        (&unsigned, "/machine/id-token", 403),
        (&unsigned, "/machine/webclient/init/2/to/3", 403),
        (&tailnet.member, "/machine/webclient/init/3/to/2", 403),
        (&tailnet.member, "/machine/id-token", 200),
    ] {
        let request = json!({ "NodeKey": device.client.node_key, "Audience": "cloud" });
        let (status, body) = device.session.post(path, &request).await;
        assert_eq!(status, expected, "{path}: {body}");
    }
}

#[tokio::test]
async fn a_node_signs_its_next_key_with_its_own_lock_key() {
    for (by_web, signer) in [(false, 2), (true, 2), (false, 3), (true, 3)] {
        let (mut tailnet, _) = LockDevices::locked().await;
        let (old, new) = (TestClient::node_key(2), TestClient::node_key(20));
        tailnet.member.client.node_key = new;
        let mut request = json!({ "OldNodeKey": old });
        if by_web {
            let begun = tailnet.member.register(request.clone()).await;
            let url = begun["AuthURL"].as_str().unwrap();
            tailnet.server.approve(url, tailnet.user).await;
            request["Followup"] = json!(url);
        } else {
            request["Auth"] = tailnet.auth_key.clone();
        }
        let response = tailnet.member.register(request.clone()).await;
        assert_eq!(response["NodeKeySignature"], signed(1, 2));
        request["NodeKeySignature"] = json!(text(rotated(&direct(1, old, 2), signer, new).bytes()));
        let response = tailnet.member.register(request).await;
        assert_eq!(response["MachineAuthorized"], true);
        assert_eq!(tailnet.locks_out(&tailnet.member), signer != 2);
    }
}

#[tokio::test]
async fn a_replica_without_a_leader_serves_no_client_whose_lock_is_newer() {
    let tailnet = LockDevices::start().await;
    let without_lock = tailnet.server.lagging_sibling().await;
    without_lock.cluster.linearizable().await.unwrap();
    let first = tailnet.lock([7; 32]).await;
    tailnet.server.log.set_available(false);
    let unknown = add(&first, 6, &[1]);
    for (server, head) in [(&without_lock, &first), (&tailnet.server, &unknown)] {
        let device = Device::dial(server, 2).await;
        let request = device.client.map_request(json!({ "TKAHead": hash(head) }));
        let (status, body) = device.session.post("/machine/map", &request).await;
        assert!(status == 503 && body.contains("Tailnet Lock"), "{body}");
    }
    let map = tailnet.member.map(Some(&first)).await.next().await.unwrap();
    assert_eq!(map["TKAInfo"]["Head"], hash(&first));
}

#[tokio::test]
async fn the_secret_disables_the_lock_also_at_a_client_that_returns_under_the_next_one() {
    let tailnet = LockDevices::start().await;
    let (admin, member) = (&tailnet.admin, &tailnet.member);
    let first = tailnet.lock(disablement_value(b"right").unwrap()).await;
    let with = |secret: &[u8]| json!({ "DisablementSecret": text(secret) });
    assert_eq!(member.ask("disable", with(b"wrong")).await.0, 403);
    let limiter = tailnet.server.control.lock_limiter();
    while limiter.take_secret(NodeId(2)).is_ok() {}
    assert_eq!(member.ask("disable", with(b"right")).await.0, 429);
    admin.ok("disable", with(b"right")).await;

    tailnet.lock([8; 32]).await;
    let map = member.map(Some(&first)).await.next().await.unwrap();
    assert_eq!(map["TKAInfo"], json!({ "Disabled": true }));
    assert_eq!(map["Peers"], Value::Null);
    tailnet.server.log.set_available(false);
    let request = json!({ "Head": hash(&first) });
    assert_eq!(member.ok("bootstrap", request).await, with(b"right"));
}

#[tokio::test]
async fn a_client_that_returns_without_a_leader_does_not_stay_unlocked() {
    let (tailnet, first) = LockDevices::locked().await;
    let member = &tailnet.member;
    let removed = remove(&first, 5, &[1]);
    tailnet.admin.ok("sync/send", submission(&removed)).await;
    tailnet.server.log.set_available(false);
    let response = member.ok("bootstrap", json!({})).await;
    assert_eq!(response["GenesisAUM"], text(first.bytes()));
    let offer = member.ok("sync/offer", json!({ "Head": hash(&first) }));
    assert_eq!(offer.await["MissingAUMs"], json!([text(removed.bytes())]));
    let newer = submission(&add(&removed, 6, &[1]));
    assert_eq!(member.ask("sync/offer", newer).await.0, 503);
}

#[tokio::test]
async fn a_peer_cannot_bring_back_the_signature_of_a_key_that_is_being_removed() {
    let (tailnet, first) = LockDevices::locked().await;
    let (admin, member) = (&tailnet.admin, &tailnet.member);
    let by = |signer, seed| json!({ "Signature": signed(signer, seed) });
    admin.ok("sign", by(5, 1)).await;
    assert_eq!(member.ask("sign", by(1, 1)).await.0, 403);
    let removed = remove(&first, 1, &[5]);
    admin.ok("sync/send", submission(&removed)).await;
    assert!(!tailnet.locks_out(admin) && tailnet.locks_out(member));
    member.ok("sign", by(5, 2)).await;
    assert!(!tailnet.locks_out(member));
}

#[tokio::test]
async fn no_node_locks_out_another_by_using_its_node_keys() {
    let (mut tailnet, _) = LockDevices::locked().await;
    let node_key = TestClient::node_key;
    let second = rotated(&direct(1, node_key(2), 2), 2, node_key(20));
    assert!(tailnet.rotate(&second).await);
    let mut other = Device::dial(&tailnet.server, 3).await;
    other.client.node_key = node_key(2);
    other.register(json!({ "Auth": tailnet.auth_key })).await;
    assert!(tailnet.locks_out(&other));
    assert!(tailnet.rotate(&rotated(&second, 2, node_key(21))).await);
    let of_admin = rotated(&second, 2, node_key(1));
    assert!(!tailnet.rotate(&rotated(&of_admin, 2, node_key(22))).await);
}

#[tokio::test]
async fn a_rotation_that_clients_refuse_is_not_stored() {
    let (mut tailnet, _) = LockDevices::locked().await;
    let (old, new) = (TestClient::node_key(2), TestClient::node_key(20));
    let signature = loosely_rotated(&direct(1, old, 2), 2, new);
    assert_eq!(signature.verify(), Ok(()));
    assert!(!tailnet.rotate(&signature).await);
}

#[tokio::test]
async fn only_an_administrator_sends_signatures_without_a_rate_limit() {
    let (tailnet, _) = LockDevices::locked().await;
    let limiter = tailnet.server.control.lock_limiter();
    let request = || json!({ "Signature": signed(1, 2) });
    while limiter.take_request(NodeId(1)).is_ok() {}
    tailnet.admin.ok("sign", request()).await;
    // On a slow machine, the limit may allow another request in the meantime.
    for _ in 0..10 {
        while limiter.take_request(NodeId(2)).is_ok() {}
        if tailnet.member.ask("sign", request()).await.0 == 429 {
            return;
        }
    }
    panic!("no request was refused");
}
