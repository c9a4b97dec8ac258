//! Renewal of logins that 0.1.0 has begun.

use hydrascale_proto::state::v1::DeleteTailnet;
use hydrascale_state::secret::AuthId;
use hydrascale_types::MachineKey;

use super::{ACME, Cluster, FIRST, create, with_node};
use crate::EndedLogin;

fn renews(cluster: &Cluster, login: EndedLogin<'_>) -> bool {
    login.may_renew(cluster.tailnets.get(ACME).unwrap(), cluster.tailnets.first())
}

#[test]
fn an_untagged_login_is_renewed_unless_its_device_may_be_from_another_tailnet() {
    let mut cluster = with_node();
    let id = AuthId::from_random([7; 12]);
    let machine = MachineKey::from_bytes([99; 32]);
    let unknown = EndedLogin { id: &id, machine, old_key: None, was_pending: false };
    let pending = EndedLogin { was_pending: true, ..unknown };
    assert!(renews(&cluster, pending));
    assert!(!renews(&cluster, unknown));

    let removed = cluster.ok(FIRST, create("other", "other.example.com"));
    cluster.ok(FIRST, DeleteTailnet { id: removed, force: true });
    assert!(!renews(&cluster, pending));

    let node = cluster.tailnets.get(ACME).unwrap().nodes().next().unwrap();
    let copied_key = EndedLogin { old_key: Some(node.node_key), ..unknown };
    assert!(!renews(&cluster, copied_key));
    assert!(renews(&cluster, EndedLogin { machine: node.machine_key, ..copied_key }));
}
