//! State of the tailnet as the replicas list it, for comparison.

use std::{collections::BTreeMap, net::IpAddr};

use anyhow::{Context as _, Result, bail};
use serde_json::Value;

use super::replica::Replica;

/// Node in the output of `nodes list`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Node {
    /// Node id.
    pub id: String,
    /// Host name that the node reported.
    pub hostname: String,
    /// Node key.
    pub node_key: String,
    /// IPv4 and IPv6 address.
    pub addresses: Vec<IpAddr>,
    /// True if a replica has a map stream of the node.
    pub online: bool,
}

/// Everything that a replica lists, without values that depend on the time of the request.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Dump {
    pub(super) nodes: Value,
    users: Value,
    keys: Value,
    /// Hash of the complete state, including what is not listed.
    digest: Value,
}

impl Dump {
    /// Returns the first difference as text.
    pub(super) fn difference(&self, other: &Self) -> String {
        let pairs =
            [(&self.nodes, &other.nodes), (&self.users, &other.users), (&self.keys, &other.keys)];
        for (one, two) in pairs {
            let rows = |list: &Value| list.as_array().cloned().unwrap_or_default();
            let (one, two) = (rows(one), rows(two));
            if one.len() != two.len() {
                return format!("lists with {} and {} rows", one.len(), two.len());
            }
            if let Some((one, two)) = one.iter().zip(&two).find(|(one, two)| one != two) {
                return format!("{one}\n{two}");
            }
        }
        format!("digests {} and {}", self.digest, other.digest)
    }
}

pub(super) async fn dump(replica: &Replica) -> Result<Dump> {
    let mut nodes = replica.get("/node").await?["nodes"].take();
    // For a connected node this is the time of the request. The digest covers the stored value.
    for node in nodes.as_array_mut().into_iter().flatten() {
        if node["online"] == true {
            node["lastSeen"] = Value::Null;
        }
    }
    Ok(Dump {
        nodes,
        users: replica.get("/user").await?["users"].take(),
        keys: replica.get("/preauthkey").await?["preAuthKeys"].take(),
        digest: replica.get("/cluster/digest").await?,
    })
}

/// Parses the output of `nodes list`.
pub fn nodes_of(listed: &Value) -> Result<Vec<Node>> {
    listed.as_array().context("the output is not a list of nodes")?.iter().map(node_of).collect()
}

fn node_of(listed: &Value) -> Result<Node> {
    let text = |name: &str| -> Result<String> {
        let value = listed[name].as_str();
        Ok(value.with_context(|| format!("no {name} in {listed}"))?.to_owned())
    };
    let addresses: Result<Vec<IpAddr>> = listed["ipAddresses"]
        .as_array()
        .context("a node has no ipAddresses")?
        .iter()
        .map(|address| Ok(address.as_str().context("an address is not a string")?.parse()?))
        .collect();
    Ok(Node {
        id: text("id")?,
        hostname: text("name")?,
        node_key: text("nodeKey")?,
        addresses: addresses?,
        online: listed["online"].as_bool().unwrap_or_default(),
    })
}

/// Checks that every node has an IPv4 and an IPv6 address, and that no two nodes share one.
pub fn check_addresses(nodes: &[Node]) -> Result<()> {
    let mut owners: BTreeMap<IpAddr, &Node> = BTreeMap::new();
    for node in nodes {
        if node.addresses.len() != 2 {
            bail!(
                "node {} has addresses {:?}, expected one IPv4 and one IPv6 address",
                node.hostname,
                node.addresses
            );
        }
        for address in &node.addresses {
            if let Some(other) = owners.insert(*address, node) {
                bail!("nodes {} and {} share {address}", node.hostname, other.hostname);
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(hostname: &str, addresses: [&str; 2]) -> Node {
        Node {
            id: hostname.to_owned(),
            hostname: hostname.to_owned(),
            node_key: String::new(),
            addresses: addresses.iter().map(|text| text.parse().unwrap()).collect(),
            online: false,
        }
    }

    #[test]
    fn a_shared_address_is_found() {
        let one = node("one", ["100.64.0.1", "fd7a::1"]);
        let two = node("two", ["100.64.0.2", "fd7a::2"]);
        let same = node("same", ["100.64.0.3", "fd7a::2"]);
        check_addresses(&[one.clone(), two.clone()]).unwrap();
        let complaint = check_addresses(&[one, two, same]).unwrap_err().to_string();
        assert!(complaint.contains("fd7a::2"), "{complaint}");
    }
}
