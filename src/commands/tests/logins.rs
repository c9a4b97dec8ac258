//! Logins to several clusters and tailnets.

use hydrascale_api::testing::TestTailnet;
use serde_json::{Value, json};

use super::forms::Replica;
use super::{call, environment, serve, start_replica};

fn login(replica: &Replica) -> Value {
    let socket = replica.environment.variable("HEADSCALE_UNIX_SOCKET").unwrap();
    json!({"server": format!("unix://{socket}"), "api_key": "secret"})
}

#[test]
fn commands_go_to_the_cluster_of_the_current_login() {
    let [first, second] = [(); 2].map(|()| Replica::start(start_replica));
    let home = tempfile::tempdir().unwrap();
    let path = home.path().join("hydrascale/login.json");
    std::fs::create_dir(path.parent().unwrap()).unwrap();
    let variables = environment(&[("XDG_CONFIG_HOME", home.path().to_str().unwrap())]);
    let run = |line: &str| {
        let (code, out, err) = call(&variables, &format!("hydrascale {line}"), "");
        assert_eq!(code, 0, "{line}: {err}");
        out + &err
    };
    // Version 0.1.0 writes the file in this form.
    let mut file = login(&first);
    std::fs::write(&path, file.to_string()).unwrap();
    assert!(!run("users create dora").contains("Tailnet:"));

    file["others"] = json!([login(&second)]);
    std::fs::write(&path, file.to_string()).unwrap();
    assert!(!run("switch -o json").contains("secret"));
    run(&format!("switch {}", login(&second)["server"].as_str().unwrap()));
    assert!(!run("users list").contains("dora"));
    assert!(run("users create erin").contains("Tailnet: default"));

    assert!(run("logout").contains("Current login:"));
    assert!(run("users list").contains("dora"));
    assert!(run("users create frank").contains("Tailnet: default"));
    run("switch default");
    assert!(!run("users create gina").contains("Tailnet:"));
    run("logout");
    assert!(!path.exists());
}

#[test]
fn a_change_names_its_tailnet_if_the_cluster_has_several() {
    let replica = Replica::start(async |socket| {
        let world = TestTailnet::new().await;
        serve(world, socket);
    });
    let notes = |line: &str| call(&replica.environment, &format!("hydrascale {line}"), "").2;
    assert_eq!(notes("users create dora"), "");
    notes("tailnets create acme --base-domain acme.test");
    assert_eq!(notes("users create erin"), "Tailnet: default (this host)\n");
    assert_eq!(notes("users create frank -o json"), "");
    assert_eq!(notes("users list"), "");
}

#[test]
fn logout_keeps_the_logins_of_other_servers_and_tailnets() {
    let home = tempfile::tempdir().unwrap();
    let path = home.path().join("hydrascale/login.json");
    std::fs::create_dir(path.parent().unwrap()).unwrap();
    std::fs::write(&path, r#"{"server": "https://a.test", "api_key": "secret"}"#).unwrap();
    let dir = ("XDG_CONFIG_HOME", home.path().to_str().unwrap());
    for (address, line) in [("b.test", "logout"), ("a.test", "logout --tailnet acme")] {
        let variables = environment(&[dir, ("HEADSCALE_CLI_ADDRESS", address)]);
        let (_, out, err) = call(&variables, &format!("hydrascale {line}"), "");
        assert!(out == "Not logged in\n" && path.exists(), "{line}: {out}{err}");
    }
}
