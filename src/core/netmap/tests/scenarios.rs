//! Scripts with the messages that clients get: `testdata/*.txt` next to this directory.
//!
//! Lines that start with `>` are commands, the other lines are their output. After an intended
//! change of the output, `UPDATE_GOLDENS=1 cargo test -p hydrascale-netmap tests::scenarios`
//! rewrites the files; review the diff.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use hydrascale_proto::state::v1 as pb;
use hydrascale_state::testing::{endpoints, key, op};
use hydrascale_types::NodeId;
use hydrascale_types::tailcfg::MapResponse;
use serde_json::Value;

use crate::testing::{Netmaps, full_map};
use crate::{Encoding, NetmapInput};

/// State of a running scenario. Nodes are named by their device number.
struct Scenario {
    net: Netmaps,
    devices: BTreeMap<u8, NodeId>,
    printed: String,
}

impl Scenario {
    fn run(&mut self, command: &str) {
        let mut words = command.split_whitespace();
        let verb = words.next().unwrap();
        let (_, rest) = command.trim().split_once(' ').unwrap_or_default();
        match verb {
            "register" => return self.register(&words.collect::<Vec<_>>()),
            "policy" => return self.net.set_policy(rest),
            "record" => {
                let (name, address) = rest.split_once(' ').unwrap();
                return self.net.set_extra_record(name, address);
            }
            "resolver" => return self.net.config.dns.global.push(rest.to_owned()),
            _ => {}
        }
        let number: u64 = words.next().unwrap().parse().unwrap();
        let args: Vec<_> = words.collect();
        let first = args.first().copied().unwrap_or_default();
        match verb {
            "pass" => return drop(self.net.tick_after(i64::try_from(number).unwrap() * 1000)),
            "replica-up" => return self.net.start_replica(number),
            "replica-down" => return self.net.stop_replica(number),
            "rename-user" => return drop(self.net.apply(op::rename_user(number, first))),
            _ => {}
        }
        let id = self.devices[&u8::try_from(number).unwrap()];
        let net = &mut self.net;
        match verb {
            "report" => net.update(id, report(&args)),
            "open" => net.connect(id, first.parse().unwrap()),
            "close" => net.disconnect(id),
            "delete" => net.delete(id),
            "rename" => net.rename(id, first),
            "tag" => net.tag(id, &args),
            "approve" => net.set_routes(id, &args),
            "expire" if first == "never" => net.expire(id, None),
            "expire" => net.expire(id, Some(first.parse::<i64>().unwrap() * 1000)),
            "map" => self.print_map(id),
            "delta" => self.print_delta(&[number.to_string().as_str()], &args),
            _ => panic!("unknown command {command:?}"),
        }
    }

    fn register(&mut self, args: &[&str]) {
        let [device, user, node_key] = args else { panic!("register DEVICE USER KEY") };
        let device = device.parse().unwrap();
        let id = self.net.join(device, node_key.parse().unwrap(), user).unwrap();
        self.devices.insert(device, id);
    }

    fn print_map(&mut self, id: NodeId) {
        let now = self.net.now;
        let state = Arc::new(self.net.state.clone());
        let input = Arc::new(NetmapInput::of(self.net.index, state));
        let message = full_map(&input, &self.net.config, id, now, Encoding::Raw);
        self.print(&message);
    }

    /// Prints the messages that some nodes get for all changes since the last delta.
    fn print_delta(&mut self, first: &[&str], rest: &[&str]) {
        let delta = self.net.take_delta();
        for device in first.iter().chain(rest) {
            writeln!(self.printed, "to {device}:").unwrap();
            let id = self.devices[&device.parse().unwrap()];
            let viewer = delta.netmap_input().state.node(id).unwrap();
            let plan = delta.plan(viewer.id);
            match delta.message(&self.net.config, viewer, &plan) {
                Some(message) => self.print(&message),
                None => self.printed.push_str("  nothing\n"),
            }
        }
    }

    /// Prints one line per field, and one line per item of the long lists.
    fn print(&mut self, message: &MapResponse) {
        let json = serde_json::to_string(message).unwrap();
        let fields: BTreeMap<String, Value> = serde_json::from_str(&json).unwrap();
        for (name, value) in fields {
            if let Some(items) = value.as_array().filter(|_| name.starts_with("Peers")) {
                for item in items {
                    writeln!(self.printed, "  {name}[] {item}").unwrap();
                }
            } else {
                writeln!(self.printed, "  {name} {value}").unwrap();
            }
        }
    }
}

/// Parses `endpoints=A,B disco=N home=R capver=N hostinfo=JSON`.
fn report(args: &[&str]) -> pb::UpdateNode {
    let mut update = pb::UpdateNode::default();
    for (name, value) in args.iter().map(|arg| arg.split_once('=').unwrap()) {
        match name {
            "endpoints" => {
                update.endpoints = Some(endpoints(&value.split(',').collect::<Vec<_>>()))
            }
            "disco" => update.disco_key = key(value.parse().unwrap()),
            "home" => update.home_derp = Some(value.parse().unwrap()),
            "capver" => update.capver = Some(value.parse().unwrap()),
            "hostinfo" => update.hostinfo_json = value.to_owned().into(),
            _ => panic!("unknown report {name:?}"),
        }
    }
    update
}

fn replay(script: &str) -> String {
    let mut scenario =
        Scenario { net: Netmaps::new(), devices: BTreeMap::new(), printed: String::new() };
    for line in script.lines().filter(|line| line.starts_with(['>', '#'])) {
        writeln!(scenario.printed, "{line}").unwrap();
        if let Some(command) = line.strip_prefix('>') {
            scenario.run(command);
        }
    }
    scenario.printed
}

fn check(name: &str) {
    let dir: PathBuf = [env!("CARGO_MANIFEST_DIR"), "testdata"].iter().collect();
    check_file(&dir.join(name));
}

fn check_file(path: &Path) {
    let golden = std::fs::read_to_string(path).unwrap();
    let replayed = replay(&golden);
    if std::env::var_os("UPDATE_GOLDENS").is_some() {
        std::fs::write(path, replayed).unwrap();
        return;
    }
    for (number, (expected, got)) in golden.lines().zip(replayed.lines()).enumerate() {
        assert_eq!(got, expected, "{} line {}", path.display(), number + 1);
    }
    assert_eq!(golden.lines().count(), replayed.lines().count(), "{}", path.display());
}

#[test]
fn first_map() {
    check("first_map.txt");
}

#[test]
fn life_of_a_peer() {
    check("life_of_a_peer.txt");
}

#[test]
fn routes() {
    check("routes.txt");
}

#[test]
fn own_node() {
    check("own_node.txt");
}

#[test]
fn nextdns() {
    check("nextdns.txt");
}

#[test]
fn extra_records() {
    check("extra_records.txt");
}

#[test]
fn relays() {
    check("relays.txt");
}
