//! Reports and map streams of nodes, and the commands of administrators on nodes.

use std::net::Ipv4Addr;

use bytes::Bytes;
use hydrascale_policy::ParsedPolicy;
use hydrascale_proto::state::v1::{self, AttributeKind};
use hydrascale_state::Node;
use serde_json::json;

use super::draw::{DAY_MS, Draw, Drawn, HOSTS, MINUTE_MS, Needs, SUBNETS};

const EXIT_ROUTES: [&str; 2] = ["0.0.0.0/0", "::/0"];
/// Operating system, its version, and the device model.
const SYSTEMS: [(&str, &str, &str); 5] = [
    ("linux", "6.8.0", ""),
    ("linux", "5.15.0", "Raspberry Pi 4"),
    ("macOS", "14.5.0", "Mac14,2"),
    ("windows", "10.0.22631", ""),
    ("iOS", "17.5.1", "iPhone15,2"),
];

impl Draw<'_> {
    pub(super) fn capver(&self) -> u32 {
        self.one_of([113, 125, 130])
    }

    /// Returns a Hostinfo. A known node usually keeps its name, its system and its routes.
    pub(super) fn hostinfo(&self, known: Option<&Node>, tags: &[String], has_net: bool) -> Bytes {
        let kept = || known.filter(|_| self.chance(75));
        let hostname = kept().map_or_else(|| self.text(&HOSTS), |node| node.hostname.clone());
        let routes = kept().map_or_else(|| self.routes(), advertised);
        let (os, os_version, model) = match kept().map(|node| &*node.hostinfo) {
            Some(old) => (&*old.os, &*old.os_version, &*old.device_model),
            None => self.one_of(SYSTEMS),
        };
        let port = self.one_of([40_001, 40_001, 40_002]);
        let mut hostinfo = json!({
            "IPNVersion": self.one_of(["1.80.3", "1.88.1", "1.88.1", "1.89.12"]),
            "OS": os,
            "OSVersion": os_version,
            "DeviceModel": model,
            "Hostname": hostname,
            "RoutableIPs": routes,
            "RequestTags": tags,
            "Services": [{"Proto": "peerapi4", "Port": port}, {"Proto": "tcp", "Port": 22}],
            "sshHostKeys": self.texts(30, &["ssh-ed25519 AAAAC3NzaC1lZDI1NTE5"]),
            "AppConnector": self.chance(10),
            "ShieldsUp": self.chance(5),
            "IngressEnabled": port == 40_001,
        });
        if has_net {
            hostinfo["NetInfo"] = json!({"PreferredDERP": self.region(), "WorkingUDP": true});
        }
        hostinfo.to_string().into()
    }

    fn routes(&self) -> Vec<String> {
        if self.chance(50) {
            return Vec::new();
        }
        let mut routes = self.texts(45, &SUBNETS);
        if self.chance(30) {
            routes.extend(EXIT_ROUTES.map(String::from));
        }
        routes
    }

    fn region(&self) -> u32 {
        let own = self.state.replicas().filter_map(|replica| replica.region_id);
        self.one_of(own.map(|id| id.0.into()).chain([0, 1, 900]))
    }

    pub(super) fn endpoints(&self) -> v1::Endpoints {
        let port = self.one_of([41_641, 41_642]);
        let all = [
            (format!("192.168.1.{}:{port}", self.range(2..6)), 1),
            (format!("203.0.113.{}:{port}", self.range(2..6)), 2),
            (format!("[2001:db8::7]:{port}"), 1),
        ];
        let (addresses, types) = self.subset(70, all).into_iter().unzip();
        v1::Endpoints { addresses, types }
    }

    pub(super) fn update_node(&self) -> Drawn<v1::UpdateNode> {
        let node = self.node()?;
        let hostinfo = self.maybe(50, || self.hostinfo(Some(node), &[], self.chance(60)));
        let webhooks = self.state.webhooks();
        Ok(v1::UpdateNode {
            node_id: self.id([node.id.0], "RegisterNode")?,
            disco_key: self.maybe(40, || self.bytes()).unwrap_or_default(),
            endpoints: self.maybe(60, || self.endpoints()),
            hostinfo_json: hostinfo.unwrap_or_default(),
            home_derp: self.maybe(30, || self.region()),
            capver: self.maybe(20, || self.capver()),
            replica_id: self.replica_id().unwrap_or_default(),
            known_stream: self.known_stream(node),
            ip_forwarding_off: webhooks.ip_forwarding_update(node.id, self.chance(30)),
        })
    }

    pub(super) fn store_paths(&self) -> Drawn<v1::StorePaths> {
        let reports = (0..self.range(1..4)).map(|_| self.path_report());
        Ok(v1::StorePaths { reports: reports.collect::<Drawn<_>>()? })
    }

    /// Returns a report whose version is close to the stored version or to the node's map stream.
    fn path_report(&self) -> Drawn<v1::PathReport> {
        let node = self.node()?;
        let stored = node.paths_version;
        let opened = self.state.map_stream(node.id).map_or(0, |stream| stream.no.index);
        let key_owner = if self.chance(10) { self.node()? } else { node };
        Ok(v1::PathReport {
            node_id: self.id([node.id.0], "RegisterNode")?,
            node_key: Bytes::copy_from_slice(key_owner.node_key.as_bytes()),
            replica_id: self.replica_id().unwrap_or_default(),
            incarnation: self.range(0..4),
            version: Some(v1::PathsVersion {
                index: self.one_of([stored.index, opened, opened.saturating_sub(1)]),
                counter: stored.counter.saturating_sub(1).saturating_add(self.range(0..5)),
            }),
            endpoints: self.maybe(80, || self.endpoints()),
            home_derp: self.region(),
            disco_key: self.maybe(40, || self.bytes()).unwrap_or_default(),
        })
    }

    fn known_stream(&self, node: &Node) -> Option<v1::MapStreamNo> {
        let newest = self.state.map_stream(node.id).map(|stream| stream.no);
        self.maybe(90, || newest.unwrap_or_default().into())
    }

    pub(super) fn open_map_stream(&self) -> Drawn<v1::OpenMapStream> {
        let successor = self
            .pick(self.state.nodes().filter(|node| node.has_predecessor))
            .filter(|_| self.chance(50));
        let node = successor.map_or_else(|| self.node(), Ok)?;
        let replica = self.replica()?;
        Ok(v1::OpenMapStream {
            node_id: self.id([node.id.0], "RegisterNode")?,
            replica_id: replica.id.0,
            incarnation: replica.incarnation,
            known: self.known_stream(node),
            // Two processes that alternate make the node a duplicate.
            process: self.range(0..3),
        })
    }

    pub(super) fn close_map_stream(&self) -> Drawn<v1::CloseMapStream> {
        let streams = self.state.map_streams();
        let own = streams.filter(|stream| self.is_invented(stream.replica));
        let stream = self.pick(own).ok_or(Needs("OpenMapStream"))?;
        Ok(v1::CloseMapStream { node_id: stream.node_id.0, stream_no: Some(stream.no.into()) })
    }

    pub(super) fn delete_node(&self) -> Drawn<v1::DeleteNode> {
        let node_id = self.node_id()?;
        Ok(v1::DeleteNode { node_id })
    }

    pub(super) fn prune_nodes(&self) -> Drawn<v1::PruneNodes> {
        let mut node_ids = self.subset(70, self.state.nodes().map(|node| node.id.0));
        node_ids.push(self.node_id()?);
        let times = [MINUTE_MS, DAY_MS, DAY_MS, DAY_MS, 30 * DAY_MS];
        Ok(v1::PruneNodes {
            node_ids,
            not_seen_ms: self.maybe(70, || self.one_of(times)),
            trusts_last_seen: self.chance(40),
            replica_id: 0,
        })
    }

    pub(super) fn observe_nodes(&self) -> Drawn<v1::ObserveNodes> {
        let stream = self.state.map_streams().next();
        stream.map(|_| v1::ObserveNodes {}).ok_or(Needs("OpenMapStream"))
    }

    pub(super) fn rename_node(&self) -> Drawn<v1::RenameNode> {
        Ok(v1::RenameNode {
            node_id: self.node_id()?,
            given_name: self.text(&[self.one_of(HOSTS), "web-2", "mine", "db-1"]),
            follows_hostname: self.chance(10),
        })
    }

    /// Without a node that is due, the command is sometimes replaced by a step towards one.
    pub(super) fn reuse_names(&self) -> Drawn<v1::ReuseNames> {
        let is_due = self.state.due_successors(self.now).next().is_some();
        match is_due || self.chance(50) {
            true => Ok(v1::ReuseNames::default()),
            false => Err(Needs(self.one_of(["RegisterNode", "OpenMapStream"]))),
        }
    }

    pub(super) fn move_node(&self) -> Drawn<v1::MoveNode> {
        let node = self.prefer(self.state.nodes(), |node| !node.is_tagged(), "RegisterNode")?;
        Ok(v1::MoveNode {
            node_id: self.id([node.id.0], "RegisterNode")?,
            user_id: self.user_id()?,
        })
    }

    pub(super) fn set_node_expiry(&self) -> Drawn<v1::SetNodeExpiry> {
        Ok(v1::SetNodeExpiry {
            node_id: self.node_id()?,
            expires_at_ms: self.one_of([None, Some(0), Some(self.expiry_ms())]),
            renewable: self.chance(20),
        })
    }

    pub(super) fn set_node_tags(&self) -> Drawn<v1::SetNodeTags> {
        Ok(v1::SetNodeTags {
            node_id: self.node_id()?,
            tags: self.maybe(95, || self.tags()).unwrap_or_default(),
            keep: self.maybe(15, || v1::KeepOthers { except: self.tags() }),
        })
    }

    /// Returns one of the addresses that sequential allocation assigns first.
    pub(super) fn ipv4(&self) -> Ipv4Addr {
        Ipv4Addr::new(100, 64, 0, self.range(0..40))
    }

    pub(super) fn set_node_ipv4(&self) -> Drawn<v1::SetNodeIpv4> {
        Ok(v1::SetNodeIpv4 { node_id: self.node_id()?, address: self.ipv4().to_bits() })
    }

    pub(super) fn set_node_attributes(&self) -> Drawn<v1::SetNodeAttributes> {
        let (kind, name, values) = self.one_of([
            (AttributeKind::Reported, "self:healthy", ["true", "false"]),
            (AttributeKind::Assigned, "self:healthy", ["true", "false"]),
            (AttributeKind::Assigned, "custom:tier", ["1", "3"]),
            (AttributeKind::Assigned, "custom:tier", ["2", "5"]),
            (AttributeKind::Capability, "example.com/cap/x", ["[]", "[1]"]),
            (AttributeKind::Capability, "router-priority", ["[1]", "[2]"]),
        ]);
        let expires = kind == AttributeKind::Assigned && self.chance(40);
        let update = v1::Attribute {
            kind: kind.into(),
            name: name.into(),
            json: self.maybe(80, || self.text(&values)).unwrap_or_default(),
            expires_at_ms: expires.then(|| self.expiry_ms()),
        };
        Ok(v1::SetNodeAttributes { node_id: self.node_id()?, updates: vec![update] })
    }

    pub(super) fn approve_node(&self) -> Drawn<v1::ApproveNode> {
        let node_id = match self.pick(self.state.waiting_nodes()) {
            Some(node) => node.id.0,
            None => self.node_id()?,
        };
        Ok(v1::ApproveNode { node_id })
    }

    pub(super) fn revoke_node_approval(&self) -> Drawn<v1::RevokeNodeApproval> {
        let node_id = self.node_id()?;
        Ok(v1::RevokeNodeApproval { node_id })
    }

    fn router(&self) -> Drawn<&Node> {
        let nodes = self.state.nodes().map(|node| &**node);
        self.prefer(nodes, |node| !node.hostinfo.routable_ips.is_empty(), "UpdateNode")
    }

    pub(super) fn set_approved_routes(&self) -> Drawn<v1::SetApprovedRoutes> {
        let node = self.router()?;
        let mut routes = self.subset(85, advertised(node));
        routes.extend(self.texts(5, &["10.2.0.0/16", "10.1.2.3/24", "no route"]));
        Ok(v1::SetApprovedRoutes {
            node_id: self.id([node.id.0], "RegisterNode")?,
            routes,
            keep: self.maybe(15, || v1::KeepOthers { except: self.subset(40, advertised(node)) }),
        })
    }

    pub(super) fn approve_routes(&self) -> Drawn<v1::ApproveRoutes> {
        let node = self.router()?;
        let policy = self.state.policy().ok_or(Needs("SetPolicy"))?;
        let permissions = ParsedPolicy::of(self.state, None).permissions();
        let routes = permissions
            .map(|permissions| permissions.open_routes(self.state, node))
            .unwrap_or_default();
        Ok(v1::ApproveRoutes {
            node_id: node.id.0,
            routes: routes.iter().map(ToString::to_string).collect(),
            policy_version: policy.version,
            user_id: node.user_id.map(|id| id.0),
            tags: node.tags.clone(),
            withdrawn: Vec::from_iter(
                node.approved_routes.first().filter(|_| self.chance(20)).map(ToString::to_string),
            ),
            revertible: self.chance(50),
        })
    }

    pub(super) fn set_learned_routes(&self) -> Drawn<v1::SetLearnedRoutes> {
        let node = self.router()?;
        let policy = self.state.policy().ok_or(Needs("SetPolicy"))?;
        Ok(v1::SetLearnedRoutes {
            node_id: node.id.0,
            policy_version: policy.version,
            domains: self.texts(60, &["a.example", "*.b.example"]),
            learned: self.subset(50, advertised(node)),
            withdrawn: self.subset(30, advertised(node)),
        })
    }

    pub(super) fn set_router_health(&self) -> Drawn<v1::SetRouterHealth> {
        let routers = self.state.nodes().filter(|node| !node.approved_routes.is_empty());
        let probed = self.subset(70, routers.map(|node| node.id.0));
        let (failing, healthy) = probed.into_iter().partition(|_| self.chance(40));
        Ok(v1::SetRouterHealth { failing, healthy })
    }

    pub(super) fn backfill_addresses(&self) -> Drawn<v1::BackfillAddresses> {
        let permissions = ParsedPolicy::of(self.state, None).permissions();
        Ok(v1::BackfillAddresses {
            entropy: self.number(),
            pools: permissions.unwrap_or_default().backfill_pools(self.state),
        })
    }
}

pub(super) fn advertised(node: &Node) -> Vec<String> {
    let routes = node.hostinfo.routable_ips.iter();
    routes.map(ToString::to_string).collect()
}
