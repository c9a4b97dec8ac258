//! Inventories from a stand-in for Fleet, and from files.

use std::path::Path;

use axum::Router;
use hydrascale_api::Access;
use hydrascale_cli::program::EXAMPLES;
use hydrascale_delivery::{Destinations, InventoryPoller};
use hydrascale_proto::state::v1::ReportSerialNumbers;
use hydrascale_state::testing::op;

use super::examples::{office, run};
use super::forms::Replica;
use super::{listen, serve_router};

const CLEAN: &str =
    "Serial number,User,Encrypted\nC02AB1,alice,true\nPF3X9,bob,false\nR90K2,,true\n";

/// Returns a replica whose nodes `laptop` and `phone` have serial numbers, and the URL of Fleet.
fn start() -> (Replica, String) {
    let mut url = String::new();
    let replica = Replica::start(async |socket: &Path| {
        url = listen(Router::new().fallback(r#"{"hosts": [{"hardware_serial": "C02AB1"}]}"#)).await;
        let world = office().await;
        world.propose(op::change_setting("posture.collect_serial_numbers", Some(1))).await;
        for (node_id, number) in [(1, "C02AB1"), (2, "PF3X9")] {
            world
                .propose(ReportSerialNumbers {
                    node_id,
                    numbers: vec![number.to_owned()],
                    is_disabled: false,
                })
                .await;
        }
        let mut state = world.api_state(Access::LocalTrust);
        state.webhooks.destinations =
            Destinations::new(vec!["127.0.0.1/32".parse().unwrap()].into());
        tokio::spawn(
            InventoryPoller { cluster: world.cluster.clone(), options: state.webhooks.clone() }
                .run(),
        );
        serve_router(world, hydrascale_api::router(state), socket);
    });
    (replica, url)
}

#[test]
fn the_examples_of_inventories_succeed() {
    let ((replica, url), dir) = (start(), tempfile::tempdir().unwrap());
    let file = dir.path().join("devices.csv");
    std::fs::write(&file, CLEAN).unwrap();
    let commands = ["inventories", "nodes posture confirm", "nodes posture import"];
    for example in
        EXAMPLES.lines().filter(|line| commands.iter().any(|start| line.starts_with(start)))
    {
        let line = example
            .replace("devices.csv", file.to_str().unwrap())
            .replace("https://fleet.example.com", &url);
        run(&replica, &line).unwrap();
    }
    let attributes = run(&replica, "nodes posture list laptop").unwrap();
    assert!(
        attributes.contains("assets:encrypted") && !attributes.contains("fleet:"),
        "{attributes}"
    );
    let found = run(&replica, "nodes list --serial pf3x9").unwrap();
    assert!(found.contains("phone") && !found.contains("laptop"), "{found}");
}

#[test]
fn an_import_lists_unmatched_rows_and_an_ambiguous_file_changes_nothing() {
    let ((replica, _), dir) = (start(), tempfile::tempdir().unwrap());
    let file = dir.path().join("devices.csv");
    let import = |text: &str| {
        std::fs::write(&file, text).unwrap();
        run(&replica, &format!("nodes posture import {} --force", file.display()))
    };
    let stored = || {
        ["laptop", "phone"]
            .map(|node| run(&replica, &format!("nodes posture list {node}")).unwrap())
    };
    let listed = import(CLEAN).unwrap();
    assert!(listed.contains("R90K2") && !listed.contains("PF3X9"), "{listed}");
    let expected = stored();

    import("\u{feff}Assets;;\r\n\r\nSERIAL NUMBER;user;ENCRYPTED\r\nc02ab1;Alice;TRUE\r\n;;\r\npf3x9;Bob;FALSE\r\n").unwrap();
    assert_eq!(stored(), expected);
    let error = import(&format!("{CLEAN}PF3X9,bob,true\n")).unwrap_err();
    assert!(error.contains("PF3X9"), "{error}");
    assert_eq!(stored(), expected);
}
