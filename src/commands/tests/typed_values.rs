//! Names, lists, addresses, times and durations as people type them.

use axum::Json;
use axum::extract::Request;
use axum::http::Uri;
use axum::middleware::{Next, from_fn};
use axum::response::IntoResponse as _;
use clap::Command;
use hydrascale_api::Access;
use hydrascale_api::testing::TestTailnet;
use hydrascale_cli::program::{tree, trim_lists};
use hydrascale_proto::state::v1::import_step::Change;
use serde_json::json;
use tokio::runtime::Runtime;

use super::examples::{office, run};
use super::forms::Replica;
use super::{call, environment, serve, serve_router, serve_with_keys};

fn start() -> Replica {
    Replica::start(async |socket| serve(office().await, socket))
}

/// Returns all commands of the program, each with the words that select it.
pub(super) fn commands() -> Vec<(String, Command)> {
    let mut all = vec![(String::new(), tree::<crate::Command>("hydrascale"))];
    let mut next = 0;
    while let Some((path, command)) = all.get(next).cloned() {
        all.extend(command.get_subcommands().map(|sub| {
            (format!("{path} {}", sub.get_name()).trim_start().to_owned(), sub.clone())
        }));
        next += 1;
    }
    all
}

#[test]
fn every_list_of_every_command_may_have_spaces_after_its_commas() {
    let mut root = tree::<crate::Command>("hydrascale");
    root.build();
    let mut count = 0;
    for (path, command) in commands() {
        for list in command.get_arguments().filter(|arg| arg.get_value_delimiter().is_some()) {
            let mut starts = Vec::from_iter(list.is_positional().then(String::new));
            let names = list.get_long().map(|long| format!("--{long}")).into_iter();
            for name in names.chain(list.get_short().map(|short| format!("-{short}"))) {
                starts.extend([format!("{name} "), format!("{name}=")]);
            }
            for start in starts {
                let argv = |items: &str| super::split(&format!("h {path} {start}{items}"));
                assert_eq!(trim_lists(&root, argv("a,␣b␣,␣c,")), argv("a,b,c"));
                count += 1;
            }
        }
    }
    assert!(count > 50, "{count}");
}

#[test]
fn lists_are_trimmed_and_other_texts_are_not() {
    let line = "preauthkeys create --tags tag:ci,␣tag:db --description a,␣b -o json-line";
    let key = run(&start(), line).unwrap();
    assert!(key.contains(r#"["tag:ci","tag:db"]"#) && key.contains("a, b"), "{key}");
}

#[test]
fn a_user_is_found_in_every_spelling_that_only_one_user_has() {
    let replica = start();
    for text in ["alice", "alice@", "ALICE", "Alice@", "id:1", "name:alice"] {
        let nodes = run(&replica, &format!("nodes list -u {text}")).unwrap();
        assert!(nodes.contains("laptop") && !nodes.contains("phone"), "{text}: {nodes}");
        run(&replica, &format!("preauthkeys create -u {text}")).unwrap();
        run(&replica, &format!("nodes prune --not-seen 90d --user {text} --dry-run")).unwrap();
        run(&replica, &format!("access report --user {text}")).unwrap();
    }
    for text in ["alice", "alice@", "ALICE", "Alice@"] {
        let answer = run(&replica, &format!("policy explain {text} PHONE -o json-line"));
        assert!(answer.as_ref().is_ok_and(|json| json.contains("laptop")), "{answer:?}");
    }
    run(&replica, "auth register hskey-authreq-0123456789abcdef01234567 -u BOB@").unwrap();
    assert!(run(&replica, "nodes list -u bob").unwrap().contains("tablet"));
    run(&replica, "users create Alice").unwrap();
    assert!(run(&replica, "nodes list -u alice@").unwrap().contains("laptop"));
    for command in ["nodes list -u", "access report --user"] {
        let error = run(&replica, &format!("{command} ALICE")).unwrap_err();
        assert!(error.contains("write id:1 or id:8"), "{error}");
    }
    assert!(run(&replica, "policy explain ALICE phone").unwrap_err().contains("several users"));
}

/// Returns a tailnet in which user 3 is named `1`, and user 4 `1001`.
async fn with_numbers_as_names() -> TestTailnet {
    let mut world = TestTailnet::new().await;
    world.node("ann", "laptop", &[]).await;
    world.node("bob", "phone", &[]).await;
    // Only an import creates such names. These are a `UserRow`'s first two fields: ID and name.
    for row in [&b"\x08\x03\x12\x011"[..], b"\x08\x04\x12\x041001"] {
        world.cluster.import_row(Change::User(row.to_vec().into())).await;
    }
    world
}

#[test]
fn a_number_that_is_an_id_and_a_name_is_not_resolved() {
    let replica = Replica::start(async |socket| {
        let world = with_numbers_as_names().await;
        // Only an imported node has a number as its name. Here, `1` is a second name of the phone.
        let rename = async |mut request: Request, next: Next| {
            match request.uri().to_string().as_str() {
                "/api/v1/node?name=1" => {
                    *request.uri_mut() = Uri::from_static("/api/v1/node?name=phone")
                }
                "/api/v1/number/1" => {
                    return Json(json!({"namesUser": true, "namesNode": true})).into_response();
                }
                _ => {}
            }
            next.run(request).await
        };
        let router = world.router(Access::LocalTrust).layer(from_fn(rename));
        serve_router(world, router, socket);
    });
    for command in [
        "nodes list -u",
        "users delete",
        "preauthkeys create -u",
        "nodes expire",
        "access report -u",
    ] {
        let error = run(&replica, &format!("{command} 1")).unwrap_err();
        assert!(error.contains("write id:1 or name:1"), "{error}");
    }
    for (line, field) in [
        ("users show id:1", r#""name":"ann""#),
        ("users show name:1", r#""id":"3""#),
        ("users show 1001", r#""id":"4""#),
        ("nodes list -u id:1", "laptop"),
        ("nodes show id:1", "laptop"),
        ("nodes show -i 1", "laptop"),
        ("nodes show name:1", r#""name":"bob""#),
        ("access report -u id:1", "laptop"),
        ("access report -u 1001", r#""name":"1001""#),
        ("policy explain id:1 id:2", "laptop"),
        ("policy explain phone id:1:22", "laptop"),
    ] {
        let shown = run(&replica, &format!("{line} -o json-line")).unwrap();
        assert!(shown.contains(field), "{line}: {shown}");
    }
    for text in ["name:1", "1001"] {
        assert!(!run(&replica, &format!("nodes list -u {text}")).unwrap().contains("laptop"));
    }
}

#[test]
fn a_key_that_cannot_read_users_gets_no_silent_choice_either() {
    let server = Runtime::new().unwrap();
    let key = server.block_on(async {
        let world = with_numbers_as_names().await;
        let body = json!({"scopes": ["auth_keys", "devices:core:read"], "lifetimeMs": 60_000});
        let key = world.ok("POST", "/apikey", body).await["apiKey"].as_str().unwrap().to_owned();
        let address = serve_with_keys(world).await;
        environment(&[("HYDRASCALE_CLI_ADDRESS", &address), ("HYDRASCALE_CLI_API_KEY", &key)])
    });
    for command in ["preauthkeys list -u", "nodes list -u"] {
        let run = |user: &str| call(&key, &format!("hydrascale {command} {user}"), "");
        assert!(run("1").2.contains("write id:1 or name:1"), "{command}");
        assert_eq!(run("id:1").0, 0, "{command}");
    }
    assert_eq!(call(&key, "hydrascale preauthkeys list -u 2", "").0, 0);
    assert_eq!(call(&key, "hydrascale nodes list -u name:1", "").0, 0);
}

#[test]
fn a_replica_is_selected_by_id_or_by_name() {
    for text in ["id:2", "name:local-2"] {
        let result = run(&start(), &format!("cluster remove {text} --force")).unwrap();
        assert!(result.contains("local-2"), "{result}");
    }
    let error = run(&start(), "cluster remove name:2 --force").unwrap_err();
    assert!(error.contains("there is no replica"), "{error}");
}

#[test]
fn a_deleted_object_is_selected_by_id_or_by_name() {
    let replica = Replica::start(async |socket| serve(with_numbers_as_names().await, socket));
    run(&replica, "users delete name:1 --force").unwrap();
    let error = run(&replica, "users undelete 1").unwrap_err();
    assert!(error.contains("write id:1 or name:1"), "{error}");
    let preview = run(&replica, "users undelete name:1 --dry-run").unwrap_or_else(|error| error);
    assert!(preview.contains("user 3"), "{preview}");
    for text in ["id:2", "name:phone"] {
        run(&replica, "nodes delete phone --force").unwrap();
        assert!(run(&replica, "nodes restore name:2").unwrap_err().contains("no deleted node"));
        run(&replica, &format!("nodes restore {text} --force")).unwrap();
    }
}

#[test]
fn an_email_is_stored_as_one_address_or_refused() {
    let replica = start();
    let create = |number: usize, email: &str| {
        run(&replica, &format!("users create user{number} --email {email} -o json-line"))
    };
    let pasted =
        ["Ana␣<ana@a.test>", "\"Li,␣Ana\"␣<ana@a.test>", "␣ana@a.test␣", "mailto:ana@a.test"];
    for (number, email) in pasted.into_iter().enumerate() {
        let user = create(number, email).unwrap();
        assert!(user.contains(r#""email":"ana@a.test""#), "{email}: {user}");
    }
    for email in [
        "ana",
        "ana\u{200b}@a.test",
        "ana@",
        "ana@a.test.",
        "a@a.test,␣b@a.test",
        "a@a.test,␣B␣<b@a.test>",
    ] {
        assert!(create(9, email).unwrap_err().contains("is not one email address"), "{email}");
    }
}

#[test]
fn minutes_are_spelled_out_where_months_may_be_meant() {
    let replica = start();
    for (line, is_spelled) in [
        ("settings set node.expiry 6m", true),
        ("apikeys create --expiration 6m", true),
        ("settings set node.ephemeral.inactivity_timeout 6m", false),
    ] {
        let (code, _, err) = call(&replica.environment, &format!("hydrascale {line}"), "");
        assert_eq!((code, err.contains("is 6 minutes")), (0, is_spelled), "{line}: {err}");
    }
}

#[test]
fn a_start_in_the_future_is_an_error() {
    let replica = start();
    for command in ["undo --actor alice", "audit list"] {
        let error = run(&replica, &format!("{command} --since 2999-01-05␣12:26")).unwrap_err();
        assert!(error.contains("UTC is in the future"), "{error}");
    }
}
