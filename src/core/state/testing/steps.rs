//! What clients, administrators and replicas do to a tailnet, for tests that observe the effect.
//! A step that is refused has no effect, so that random sequences can use all steps.

use hydrascale_proto::state::v1;
use hydrascale_types::{NodeId, ReplicaId};

use super::op::{self, owned};
use super::{Tailnet, done_id, is_refused, key, proof_of, registration_with};

impl Tailnet {
    /// Registers a node of a user of the builder, or logs it in again with another node key.
    /// Returns `None` if this is refused.
    pub fn join(&mut self, device: u8, node_key: u8, user: &str) -> Option<NodeId> {
        let applied = self.apply(registration_with(device, node_key, proof_of(user)));
        (!is_refused(&applied)).then(|| NodeId(done_id(&applied)))
    }

    /// Applies an update of the node that its client sent.
    pub fn update(&mut self, node: NodeId, update: v1::UpdateNode) {
        let node_id = node.0;
        self.apply(v1::UpdateNode { node_id, ..update });
    }

    /// Stores the Hostinfo that the node's client sent.
    pub fn report(&mut self, node: NodeId, hostinfo: &str) {
        self.apply(op::report_hostinfo(node.0, hostinfo));
    }

    /// Opens a map stream of the node on a replica.
    pub fn connect(&mut self, node: NodeId, replica: u64) {
        self.apply(op::open_stream(node.0, replica, self.incarnation(replica)));
    }

    /// Closes the map stream of the node, if it has one.
    pub fn disconnect(&mut self, node: NodeId) {
        if let Some(stream) = self.state.map_stream(node) {
            let node_id = node.0;
            let stream_no = Some(stream.no.into());
            self.apply(v1::CloseMapStream { node_id, stream_no });
        }
    }

    /// Deletes the node.
    pub fn delete(&mut self, node: NodeId) {
        self.apply(op::delete_node(node.0));
    }

    /// Renames the node.
    pub fn rename(&mut self, node: NodeId, name: &str) {
        self.apply(op::rename_node(node.0, name));
    }

    /// Sets the key expiry of the node, relative to now; `None` means never.
    pub fn expire(&mut self, node: NodeId, in_ms: Option<i64>) {
        let at_ms = in_ms.map(|ms| self.now.unix_ms() + ms);
        self.apply(op::set_expiry(node.0, at_ms));
    }

    /// Replaces the tags of the node.
    pub fn tag(&mut self, node: NodeId, tags: &[&str]) {
        self.apply(op::set_tags(node.0, tags));
    }

    /// Replaces the approved routes of the node.
    pub fn set_routes(&mut self, node: NodeId, routes: &[&str]) {
        self.apply(op::set_routes(node.0, routes));
    }

    /// Sets the policy.
    pub fn set_policy(&mut self, text: &str) {
        self.apply(op::set_policy(text));
    }

    /// Suspends or restores a user.
    pub fn suspend(&mut self, user_id: u64, suspended: bool) {
        self.apply(op::suspend(user_id, suspended));
    }

    /// Starts or restarts a replica with the relay `r{id}.example.com`.
    pub fn start_replica(&mut self, id: u64) {
        self.apply(v1::ReplicaUp {
            replica_id: id,
            incarnation: self.incarnation(id) + 1,
            name: format!("r{id}"),
            level_min: 1,
            level_max: 1,
            relay: Some(v1::Relay {
                hostname: format!("r{id}.example.com"),
                ipv4: format!("192.0.2.{id}"),
                derp_port: 8443,
                public_key: key(9),
                ..Default::default()
            }),
            ..Default::default()
        });
    }

    /// Declares a replica dead.
    pub fn stop_replica(&mut self, id: u64) {
        self.apply(op::replica_down(id, self.incarnation(id)));
    }

    fn incarnation(&self, id: u64) -> u64 {
        let replica = self.state.replica(ReplicaId(id));
        replica.map_or(0, |replica| replica.incarnation)
    }

    /// Creates or replaces `svc:web`, which needs TCP port 80.
    pub fn put_service(&mut self, tags: &[&str]) {
        let definition = v1::ServiceDefinition {
            name: "svc:web".to_owned(),
            ports: owned(&["tcp:80"]),
            tags: owned(tags),
            ..Default::default()
        };
        self.apply(v1::PutService { definition: Some(definition), ..Default::default() });
    }

    /// Lets a node advertise `svc:web` with one port.
    pub fn advertise(&mut self, node: NodeId, port: &str, active: bool) {
        let service =
            v1::AdvertisedService { name: "svc:web".to_owned(), ports: owned(&[port]), active };
        self.apply(v1::ReportServices {
            node_id: node.0,
            hash: "hash".to_owned(),
            services: vec![service],
        });
    }

    /// Approves or refuses a host of `svc:web`.
    pub fn decide_host(&mut self, node: NodeId, approved: Option<bool>) {
        self.apply(v1::DecideServiceHost { name: "svc:web".to_owned(), node_id: node.0, approved });
    }

    /// Stores the result of a probe.
    pub fn probe(&mut self, node: NodeId, answers: bool) {
        let ids = |is_listed: bool| Vec::from_iter(is_listed.then_some(node.0));
        self.apply(v1::SetRouterHealth { failing: ids(!answers), healthy: ids(answers) });
    }

    /// Adds an alias, as the API does.
    pub fn add_alias(&mut self, name: &str, target: &str) {
        self.ok(v1::AddDnsRecord {
            name: name.to_owned(),
            kind: crate::ALIAS.to_owned(),
            value: target.to_owned(),
        });
    }

    /// Reports the only alias of the configuration, as the leader does.
    pub fn configure_alias(&mut self, name: &str, target: &str) {
        let aliases = vec![v1::ExtraRecord {
            name: name.to_owned(),
            kind: crate::ALIAS.to_owned(),
            value: target.to_owned(),
        }];
        self.ok(v1::ReserveNames { aliases, ..self.state.configured_names() });
    }

    /// Replaces all additional DNS records by one with an IPv4 address.
    pub fn set_extra_record(&mut self, name: &str, address: &str) {
        let current = self.state.extra_records();
        let replaces = current.map_or(0, |extra| extra.version);
        let record = v1::ExtraRecord {
            name: name.to_owned(),
            kind: "A".to_owned(),
            value: address.to_owned(),
        };
        self.apply(v1::SetExtraRecords { records: vec![record], replaces });
    }
}
