use hydrascale_proto::state::v1::{
    ApproveNode, LogoutNode, RegisterNode, ReserveNames, SetDeviceApproval, Settings,
    UpdateSettings,
};
use hydrascale_types::NodeId;

use super::*;
use crate::testing::{Tailnet, done_id, key, proof_of, registration_with, settings};

const OLD: NodeId = NodeId(2);
const NEW: NodeId = NodeId(3);

fn pod(device: u8, user: &str) -> RegisterNode {
    RegisterNode {
        hostinfo_json: r#"{"Hostname":"pod"}"#.into(),
        ephemeral: true,
        ..registration_with(device, device, proof_of(user))
    }
}

fn join(net: &mut Tailnet, op: RegisterNode) {
    let id = NodeId(done_id(&net.ok(op)));
    net.connect(id, 1);
}

fn set_option(net: &mut Tailnet, reuses_names: bool) {
    let settings = Some(Settings { reuses_names, ..settings() });
    net.ok(UpdateSettings { settings });
}

/// Node 1 and the node of this registration have been connected for an hour.
fn tailnet_with(old: RegisterNode) -> Tailnet {
    let mut net = Tailnet::builder().user("bob").user("ann").nodes(1).build();
    set_option(&mut net, true);
    net.start_replica(1);
    net.connect(NodeId(1), 1);
    join(&mut net, old);
    net.pass(3_600_000);
    net
}

fn tailnet() -> Tailnet {
    tailnet_with(pod(2, "ann"))
}

/// Returns the ID of the node that has the label `pod` after this time.
fn holder_after(net: &mut Tailnet, seconds: i64) -> Option<NodeId> {
    net.pass(seconds * 1000);
    net.ok(ReuseNames::default());
    assert_eq!(net.state.due_successors(net.now).count(), 0);
    net.state.node_by_given_name("pod").map(|node| node.id)
}

#[test]
fn a_pod_that_joins_before_the_old_one_is_gone_gets_the_name_afterwards() {
    let mut net = tailnet();
    join(&mut net, pod(3, "ann"));
    assert_eq!(holder_after(&mut net, 30), Some(OLD));
    net.disconnect(OLD);
    assert_eq!(holder_after(&mut net, 9), Some(OLD));
    assert_eq!(holder_after(&mut net, 1), Some(NEW));
    let records = net.state.audit_log().before(u64::MAX).take(2);
    let changes = records
        .flat_map(|record| &record.changes)
        .map(|change| format!("{} {} {}", change.object, change.before, change.after));
    let expected = ["node 3 pod-1 pod", "node 2 pod pod-2"];
    assert_eq!(Vec::from_iter(changes), expected);
    net.connect(OLD, 1);
    assert_eq!(holder_after(&mut net, 600), Some(NEW));
}

#[test]
fn the_newest_of_several_pods_gets_the_name_and_only_with_the_option() {
    let mut net = tailnet();
    set_option(&mut net, false);
    net.disconnect(OLD);
    join(&mut net, pod(3, "ann"));
    join(&mut net, pod(4, "ann"));
    assert_eq!(holder_after(&mut net, 70), Some(OLD));
    set_option(&mut net, true);
    assert_eq!(holder_after(&mut net, 0), Some(NodeId(4)));
}

#[test]
fn the_name_of_a_pod_that_logs_out_goes_only_to_a_pod_of_its_owner() {
    for (user, expected) in [("ann", Some(NEW)), ("bob", None)] {
        let mut net = tailnet();
        join(&mut net, pod(3, user));
        net.ok(LogoutNode { machine_key: key(2), node_key: key(2) });
        assert_eq!(holder_after(&mut net, 0), expected);
    }
}

#[test]
fn the_aliases_of_a_replaced_pod_go_to_its_successor() {
    let changes: [fn(&mut Tailnet); 2] = [|net| net.disconnect(OLD), |net| net.delete(OLD)];
    for (end, is_configured) in
        changes.into_iter().flat_map(|change| [(change, true), (change, false)])
    {
        let mut net = tailnet();
        match is_configured {
            true => net.configure_alias("app.example", "pod"),
            false => net.add_alias("app.example", "pod"),
        }
        join(&mut net, pod(3, "ann"));
        end(&mut net);
        assert_eq!(holder_after(&mut net, 100), Some(NEW));
        assert!(net.state.dns_aliases().map(|alias| &alias.value).eq(["pod"]));
    }
}

#[test]
fn a_name_stays_with_another_owner_an_administrator_and_a_reservation() {
    let reserve = |net: &mut Tailnet| {
        net.ok(ReserveNames { labels: vec!["pod".to_owned()], ..ReserveNames::default() });
    };
    let changes: [fn(&mut Tailnet); 6] = [
        |net| net.tag(OLD, &["tag:a"]),
        |net| {
            net.tag(OLD, &["tag:a"]);
            net.tag(NEW, &["tag:a", "tag:b"]);
        },
        |net| net.rename(OLD, "pod"),
        |net| net.rename(NEW, "pod-1"),
        |net| net.expire(NEW, Some(0)),
        reserve,
    ];
    for change in changes {
        let mut net = tailnet();
        join(&mut net, pod(3, "ann"));
        change(&mut net);
        net.disconnect(OLD);
        assert_eq!(holder_after(&mut net, 100), Some(OLD));
    }
}

#[test]
fn both_nodes_must_be_ephemeral() {
    for ephemeral in [true, false] {
        let mut net = tailnet_with(RegisterNode { ephemeral, ..pod(2, "ann") });
        let new = RegisterNode { ephemeral: !ephemeral, ..pod(3, "ann") };
        join(&mut net, new);
        net.disconnect(OLD);
        assert_eq!(holder_after(&mut net, 100), Some(OLD));
        net.delete(OLD);
        assert_eq!(holder_after(&mut net, 0), None);
    }
}

#[test]
fn a_pod_that_awaits_approval_gets_the_name_with_its_approval() {
    let mut net = tailnet();
    net.ok(SetDeviceApproval { required: true });
    net.disconnect(OLD);
    join(&mut net, pod(3, "ann"));
    assert_eq!(holder_after(&mut net, 100), Some(OLD));
    assert_eq!(holder_after(&mut net, 100), None);
    net.ok(ApproveNode { node_id: NEW.0 });
    assert_eq!(holder_after(&mut net, 0), Some(NEW));
}

#[test]
fn after_an_outage_the_holder_has_a_minute_to_reconnect() {
    let mut net = tailnet();
    join(&mut net, pod(3, "ann"));
    net.stop_replica(1);
    assert_eq!(holder_after(&mut net, 50), Some(OLD));
    net.start_replica(1);
    net.connect(NEW, 1);
    assert_eq!(holder_after(&mut net, 59), Some(OLD));
    assert_eq!(holder_after(&mut net, 1), Some(NEW));
}

#[test]
fn a_short_absence_does_not_give_the_name_to_a_pod_that_has_run_beside_the_holder() {
    let mut net = tailnet();
    join(&mut net, pod(3, "ann"));
    net.pass(600_000);
    net.disconnect(OLD);
    assert_eq!(holder_after(&mut net, 59), Some(OLD));
    assert_eq!(holder_after(&mut net, 1), Some(NEW));
}

#[test]
fn of_two_pods_that_join_together_the_first_has_time_to_connect() {
    let mut net = tailnet();
    net.delete(OLD);
    net.ok(pod(3, "ann"));
    join(&mut net, pod(4, "ann"));
    assert_eq!(holder_after(&mut net, 9), Some(NEW));
}
