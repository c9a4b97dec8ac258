//! Random operations and histories of a tailnet.

use bytes::Bytes;
use hydrascale_proto::state::v1;
use hydrascale_proto::state::v1::command::Op;
use proptest::prelude::*;

use crate::secret::{SecretKind, hash_secret};
use crate::testing::{Key, PEPPER, registration, replica, settings};

fn proof(number: u8) -> v1::PreAuthKeyProof {
    let hash = hash_secret(&PEPPER, SecretKind::PreAuthKey, &[number]);
    v1::PreAuthKeyProof {
        prefix: format!("{number:012x}"),
        secret_hash: Bytes::copy_from_slice(&hash),
    }
}

fn auth_id(number: u8) -> String {
    format!("hskey-authreq-{number:024x}")
}

fn hostinfo() -> impl Strategy<Value = Bytes> {
    let names = vec!["web", "Web.local", "db", "", "\u{65e5}", "localhost"];
    let name = prop::sample::select(names);
    let home = prop::option::of(899_u16..903);
    let routes = prop::sample::select(vec!["", r#","RoutableIPs":["10.0.0.0/8"]"#]);
    (name, home, routes).prop_map(|(name, home, routes)| {
        let net = home.map(|home| format!(r#","NetInfo":{{"PreferredDERP":{home}}}"#));
        let net = net.unwrap_or_default();
        let model = if home.is_some() { "db" } else { "" };
        Bytes::from(format!(
            r#"{{"Hostname":"{name}","DeviceModel":"{model}"{routes}{net}}}"#
        ))
    })
}

fn user_op() -> impl Strategy<Value = Op> {
    let name = prop::sample::select(vec!["alice", "bob", "carol", "x"]);
    let id = 0..4_u64;
    prop_oneof![
        name.clone().prop_map(|name| {
            Op::CreateUser(v1::CreateUser {
                name: name.into(),
                ..Default::default()
            })
        }),
        (id.clone(), name).prop_map(|(user_id, name)| {
            Op::RenameUser(v1::RenameUser {
                user_id,
                name: name.into(),
            })
        }),
        id.prop_map(|user_id| Op::DestroyUser(v1::DestroyUser { user_id })),
    ]
}

fn key_op() -> impl Strategy<Value = Op> {
    let number = 0..6_u8;
    let create = (
        number,
        prop::option::of(1..3_u64),
        any::<(bool, bool, bool)>(),
        any::<bool>(),
    );
    let create = create.prop_map(|(number, user_id, (reusable, ephemeral, tagged), long)| {
        let proof = proof(number);
        Op::CreatePreAuthKey(v1::CreatePreAuthKey {
            prefix: proof.prefix,
            secret_hash: proof.secret_hash,
            user_id,
            reusable,
            ephemeral,
            expires_at_ms: Some(if long { i64::MAX } else { 1_700_000_100_000 }),
            tags: if tagged { vec!["tag:a".into()] } else { vec![] },
            preapproved: number == 0,
            ..Default::default()
        })
    });
    let key_id = 0..6_u64;
    prop_oneof![
        4 => create,
        1 => (key_id.clone(), any::<bool>()).prop_map(|(key_id, revoke)| {
            Op::ExpirePreAuthKey(v1::ExpirePreAuthKey { key_id, revoke })
        }),
        1 => key_id.prop_map(|key_id| Op::DeletePreAuthKey(v1::DeletePreAuthKey { key_id })),
    ]
}

fn register_op() -> impl Strategy<Value = Op> {
    let parts = (
        1..6_u8,
        1..8_u8,
        0..6_u8,
        any::<bool>(),
        hostinfo(),
        any::<u64>(),
    );
    parts.prop_map(
        |(device, node_key, key, ephemeral, hostinfo_json, entropy)| {
            let key = Key {
                id: 0,
                proof: proof(key),
            };
            Op::RegisterNode(v1::RegisterNode {
                ephemeral,
                hostinfo_json,
                entropy,
                ..registration(device, node_key, &key)
            })
        },
    )
}

fn login_op() -> impl Strategy<Value = Op> {
    let start = (0..5_u8, 1..6_u8, 1..8_u8, hostinfo(), any::<bool>());
    let start = start.prop_map(|(number, device, node_key, hostinfo_json, ephemeral)| {
        Op::StartLogin(v1::StartLogin {
            auth_id: auth_id(number),
            machine_key: vec![device; 32].into(),
            node_key: vec![node_key; 32].into(),
            hostinfo_json,
            capver: 130,
            ephemeral,
            requested_expiry_ms: None,
            ..Default::default()
        })
    });
    let approve = (0..5_u8, 1..4_u64, any::<u64>()).prop_map(|(number, user_id, entropy)| {
        Op::ApproveLogin(v1::ApproveLogin {
            auth_id: auth_id(number),
            user_id,
            method: 2,
            expires_at_ms: None,
            entropy,
            tag_grant: None,
            address_pools: None,
        })
    });
    let reject = (0..5_u8).prop_map(|number| {
        Op::RejectLogin(v1::RejectLogin {
            auth_id: auth_id(number),
        })
    });
    let logout = (1..6_u8, 1..8_u8).prop_map(|(device, node_key)| {
        Op::LogoutNode(v1::LogoutNode {
            machine_key: vec![device; 32].into(),
            node_key: vec![node_key; 32].into(),
        })
    });
    prop_oneof![3 => start, 3 => approve, 1 => reject, 1 => logout]
}

fn ssh_op() -> impl Strategy<Value = Op> {
    let start = (0..5_u8, 1..5_u64, 1..5_u64).prop_map(|(number, src_node_id, dst_node_id)| {
        Op::StartSshCheck(v1::StartSshCheck {
            auth_id: auth_id(number),
            src_node_id,
            dst_node_id,
            local_user: "root".into(),
        })
    });
    let decide = (0..5_u8, any::<bool>()).prop_map(|(number, approved)| {
        Op::DecideSshCheck(v1::DecideSshCheck {
            auth_id: auth_id(number),
            approved,
        })
    });
    prop_oneof![start, decide]
}

fn identity_op() -> impl Strategy<Value = Op> {
    let parts = (1..5_u64, 0..3, "[ab]", "[12]?", any::<Option<i64>>());
    let set = parts.prop_map(|(node_id, kind, name, json, expires_at_ms)| {
        let updates = vec![v1::Attribute {
            kind,
            name,
            json,
            expires_at_ms,
        }];
        Op::SetNodeAttributes(v1::SetNodeAttributes { node_id, updates })
    });
    let start = (0..5_u8, 1..5_u64, 1..5_u64).prop_map(|(number, src_node_id, dst_node_id)| {
        Op::StartWebClientCheck(v1::StartWebClientCheck {
            auth_id: auth_id(number),
            src_node_id,
            dst_node_id,
        })
    });
    let key = Some(v1::TokenKey::default());
    let init = Just(Op::InitTokenKey(v1::InitTokenKey { key }));
    let retire = any::<bool>().prop_map(|revoke| Op::RetireTokenKey(v1::RetireTokenKey { revoke }));
    prop_oneof![3 => set, 2 => start, 1 => init, 1 => retire]
}

fn node_op() -> impl Strategy<Value = Op> {
    let id = 0..10_u64;
    let name = prop::sample::select(vec!["web", "mine", "web-1", "a b", "localhost"]);
    prop_oneof![
        id.clone()
            .prop_map(|node_id| Op::DeleteNode(v1::DeleteNode { node_id })),
        (id.clone(), name).prop_map(|(node_id, name)| {
            Op::RenameNode(v1::RenameNode {
                node_id,
                given_name: name.into(),
            })
        }),
        (id.clone(), prop::option::of(0..200_000_i64)).prop_map(|(node_id, at)| {
            let expires_at_ms = at.map(|at| 1_700_000_000_000 + at);
            Op::SetNodeExpiry(v1::SetNodeExpiry {
                node_id,
                expires_at_ms,
            })
        }),
        (id.clone(), 1..4_u64)
            .prop_map(|(node_id, user_id)| Op::MoveNode(v1::MoveNode { node_id, user_id })),
        id.clone().prop_map(|node_id| {
            Op::SetNodeTags(v1::SetNodeTags {
                node_id,
                tags: vec!["tag:b".into()],
            })
        }),
        id.clone().prop_map(|node_id| {
            Op::SetApprovedRoutes(v1::SetApprovedRoutes {
                node_id,
                routes: vec!["::/0".into(), "10.0.0.0/8".into()],
            })
        }),
        (id.clone(), prop::option::of(0..4_u64)).prop_map(|(node_id, user_id)| {
            Op::ApproveRoutes(v1::ApproveRoutes {
                node_id,
                routes: vec!["10.0.0.0/8".into()],
                policy_version: 1,
                user_id,
                tags: vec![],
            })
        }),
        (id.clone(), hostinfo()).prop_map(|(node_id, hostinfo_json)| {
            Op::UpdateNode(v1::UpdateNode {
                node_id,
                hostinfo_json,
                ..Default::default()
            })
        }),
        (id, 0..3_u8).prop_map(|(node_id, key)| {
            let disco_key = vec![key; 32].into();
            Op::UpdateNode(v1::UpdateNode {
                node_id,
                disco_key,
                ..Default::default()
            })
        }),
    ]
}

fn presence_op() -> impl Strategy<Value = Op> {
    let (node, id, incarnation) = (1..10_u64, 1..4_u64, 1..4_u64);
    prop_oneof![
        4 => (node.clone(), id.clone(), incarnation.clone(), prop::option::of(1..60_u64), 0..3_u64).prop_map(
            |(node_id, replica_id, incarnation, known, process)| {
                let known = known.map(|index| v1::MapStreamNo { index, position: 0 });
                Op::OpenMapStream(v1::OpenMapStream { node_id, replica_id, incarnation, known, process })
            }
        ),
        1 => (node.clone(), node.clone()).prop_map(|(failing, healthy)| {
            Op::SetRouterHealth(v1::SetRouterHealth { failing: vec![failing], healthy: vec![healthy] })
        }),
        2 => (node, 1..60_u64).prop_map(|(node_id, index)| {
            let stream_no = Some(v1::MapStreamNo { index, position: 0 });
            Op::CloseMapStream(v1::CloseMapStream { node_id, stream_no })
        }),
        3 => (id.clone(), incarnation.clone(), any::<bool>()).prop_map(
            |(id, incarnation, relay)| {
                let mut up = replica(id, incarnation);
                up.relay = up.relay.filter(|_| relay);
                Op::ReplicaUp(up)
            }
        ),
        1 => (id.clone(), incarnation, any::<bool>(), prop::option::of(0..30_000_u64)).prop_map(
            |(replica_id, incarnation, late, silence_ms)| {
                let last_heard_ms = late.then_some(1_700_000_000_000);
                Op::ReplicaDown(v1::ReplicaDown { replica_id, incarnation, last_heard_ms, silence_ms })
            }
        ),
        1 => (id.clone(), 1..4_u64).prop_map(|(replica_id, incarnation)| {
            Op::ReplicaStopping(v1::ReplicaStopping { replica_id, incarnation })
        }),
        1 => (id.clone(), any::<bool>()).prop_map(|(replica_id, drained)| {
            Op::DrainReplica(v1::DrainReplica { replica_id, drained })
        }),
        1 => id.prop_map(|replica_id| Op::RemoveReplica(v1::RemoveReplica { replica_id })),
    ]
}

fn tailnet_op() -> impl Strategy<Value = Op> {
    let random = any::<bool>().prop_map(|random_allocation| {
        let wanted = v1::Settings {
            random_allocation,
            node_expiry_ms: 50_000,
            ..settings()
        };
        Op::UpdateSettings(v1::UpdateSettings {
            settings: Some(wanted),
        })
    });
    let policy = prop::sample::select(vec!["{}", "{ }"]).prop_map(|text| {
        Op::SetPolicy(v1::SetPolicy {
            text: text.into(),
            ..Default::default()
        })
    });
    let extra_records = (0..3_u64, 0..2_u8).prop_map(|(replaces, last)| {
        let record = v1::ExtraRecord {
            name: "wiki.example.org".into(),
            kind: "A".into(),
            value: format!("100.64.0.{last}"),
        };
        Op::SetExtraRecords(v1::SetExtraRecords {
            records: vec![record],
            replaces,
        })
    });
    prop_oneof![
        3 => Just(Op::Tick(v1::Tick {})),
        1 => policy,
        1 => extra_records,
        1 => prop::sample::subsequence(vec!["web".to_owned(), "db-1".to_owned()], 0..=2)
            .prop_map(|labels| Op::ReserveLabels(v1::ReserveLabels { labels })),
        1 => random,
        1 => any::<u64>()
            .prop_map(|entropy| Op::BackfillAddresses(v1::BackfillAddresses { entropy, pools: Vec::new() })),
    ]
}

/// Generates any operation but a batch and the first command of a tailnet.
pub(super) fn any_op() -> impl Strategy<Value = Op> {
    prop_oneof![
        2 => user_op(),
        2 => super::users::authorization_op(),
        3 => key_op(),
        2 => super::admin::admin_op(),
        6 => register_op(),
        2 => super::import::import_op(),
        4 => login_op(),
        3 => super::lock::lock_op(),
        4 => super::scim::scim_op(),
        2 => ssh_op(),
        2 => super::webhooks::webhook_op(),
        2 => super::sign_ins::sign_in_op(),
        1 => super::acme::acme_op(),
        1 => super::dns::dns_op(),
        2 => super::overrides::override_op(),
        2 => identity_op(),
        4 => node_op(),
        1 => derp_op(),
        5 => presence_op(),
        1 => tailnet_op(),
    ]
}

fn derp_op() -> impl Strategy<Value = Op> {
    let maps = vec![
        r#"{"1":{},"900":{}}"#,
        r#"{"1":null}"#,
        r#"{"901":{}}"#,
        "[",
    ];
    let source = prop::sample::select(maps).prop_map(|json| v1::DerpSource {
        name: "derp.yaml".into(),
        regions_json: json.into(),
    });
    prop::collection::vec(source, 0..3)
        .prop_map(|sources| Op::SetDerpSources(v1::SetDerpSources { sources }))
}

/// Generates operations, each with the time that passes before it.
pub(super) fn history() -> impl Strategy<Value = Vec<(i64, Op)>> {
    let pause = prop_oneof![3 => Just(0), 3 => 0..5_000_i64, 1 => 0..200_000_i64];
    prop::collection::vec((pause, any_op()), 1..60)
}
