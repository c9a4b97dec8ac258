//! Updates that a transcript cannot test, because they need a random id or a state that no command
//! creates.

use std::path::Path;

use hydrascale_api::testing::TestTailnet;
use hydrascale_proto::state::v1::{
    DnsOverrides, Nameserver, Nameservers, OverrideDns, SplitDns, SplitDomain,
};
use serde_json::{Value, json};

use super::forms::Replica;
use super::{call, serve, start_replica};

fn run(replica: &Replica, command: &str, input: &str) -> Value {
    let line = format!("hydrascale {command} -o json");
    let (code, out, err) = call(&replica.environment, &line, input);
    assert_eq!(code, 0, "{command}: {err}");
    serde_json::from_str(&out).unwrap()
}

#[test]
fn an_update_of_a_client_changes_only_the_given_properties() {
    let replica = Replica::start(start_replica);
    run(&replica, "policy set -f -", r#"{"tagOwners": {"tag:ci": []}}"#);
    let federated = "--issuer https://ci.example --subject job";
    for (group, trust) in [("oauth-clients", ""), ("federated-identities", federated)] {
        let create = format!("{group} create -s auth_keys -t tag:ci -d builds {trust}");
        let created = run(&replica, &create, "");
        let id = created["id"].as_str().unwrap();
        let update = |flags: &str| {
            let key = run(&replica, &format!("{group} update -i {id} {flags}"), "");
            json!([key["scopes"], key["tags"], key["description"]])
        };
        assert_eq!(update("-d ci"), json!([["auth_keys"], ["tag:ci"], "ci"]));
        assert_eq!(update("-s dns"), json!([["dns"], ["tag:ci"], "ci"]));
        assert_eq!(update("-t \"\""), json!([["dns"], null, "ci"]));
    }
}

#[test]
fn a_name_server_that_stays_keeps_its_option_for_exit_nodes() {
    let replica = Replica::start(async |socket: &Path| {
        let world = TestTailnet::new().await;
        let servers = vec![Nameserver { address: "10.0.0.1".to_owned(), use_with_exit_node: true }];
        let domains =
            vec![SplitDomain { domain: "corp.example".to_owned(), servers: servers.clone() }];
        let set = Some(DnsOverrides {
            global: Some(Nameservers { servers }),
            split: Some(SplitDns { domains }),
            ..Default::default()
        });
        world.propose(OverrideDns { set }).await;
        serve(world, socket);
    });
    run(&replica, "dns set nameservers 10.0.0.1,10.0.0.2", "");
    let dns = run(&replica, "dns set split Corp.example 10.0.0.1,10.0.0.2", "");
    let servers = json!([
        {"address": "10.0.0.1", "useWithExitNode": true},
        {"address": "10.0.0.2", "useWithExitNode": false},
    ]);
    assert_eq!(dns["nameservers"], servers);
    assert_eq!(dns["splitDNS"], json!({"corp.example": servers}));
}
