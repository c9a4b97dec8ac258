//! State of the company that the benchmarks use.

use bytes::Bytes;
use hydrascale_company::Company;
use hydrascale_proto::state::v1;
use hydrascale_types::NodeId;

use super::{Tailnet, auth_key, done_id, op, proof_of, registration_with};

impl Tailnet {
    /// Creates a company with its policy and approved routes. The IDs of its users and nodes are their
    /// numbers plus one.
    pub fn company(company: Company) -> Self {
        let mut net = Self::new();
        for role in company.roles() {
            let user_id = role.user().map(|name| done_id(&net.ok(op::create_user(&name))));
            let key = auth_key(&format!("{role:?}"), 0);
            net.ok(v1::CreatePreAuthKey { user_id, tags: role.tags(), ..key });
        }
        for number in company.nodes() {
            net.join_company(company, number);
        }
        net.ok(op::set_policy(&company.policy().to_string()));
        net.ok(op::requestable(Company::ON_CALL));
        net
    }

    /// Registers the node of a company with this number, and approves its routes.
    pub fn join_company(&mut self, company: Company, number: usize) -> NodeId {
        let role = company.role(number);
        let key = Bytes::copy_from_slice(blake3::hash(&number.to_le_bytes()).as_bytes());
        let mut hostinfo = role.hostinfo();
        hostinfo["Hostname"] = format!("node{number}").into();
        let node_id = done_id(&self.ok(v1::RegisterNode {
            machine_key: key.clone(),
            node_key: key,
            hostinfo_json: hostinfo.to_string().into(),
            ..registration_with(0, 0, proof_of(&format!("{role:?}")))
        }));
        let routes = role.routes();
        if !routes.is_empty() {
            self.ok(v1::SetApprovedRoutes { node_id, routes, keep: None });
        }
        NodeId(node_id)
    }
}
