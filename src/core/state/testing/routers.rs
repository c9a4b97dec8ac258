//! Subnet routers with as many routes as a node can have.

use hydrascale_proto::state::v1;
use hydrascale_proto::state::v1::command::Op;

use super::{proof_of, registration_with};

/// Returns the commands that register a router of a user with this many advertised routes, and
/// approve the last 1,024. The node must get the ID `node_id`. All such routers share their routes.
pub fn large_router(node_id: u64, user: &str, advertised: u16) -> [Op; 2] {
    let routes = Vec::from_iter(
        (0..advertised).map(|number| format!("10.{}.{}.0/24", number / 256, number % 256)),
    );
    let [.., device] = node_id.to_be_bytes();
    let register = v1::RegisterNode {
        hostinfo_json: serde_json::json!({ "RoutableIPs": routes }).to_string().into(),
        ..registration_with(device, device, proof_of(user))
    };
    let approved = routes.into_iter().rev().take(1024).collect();
    [register.into(), v1::SetApprovedRoutes { node_id, routes: approved, keep: None }.into()]
}
