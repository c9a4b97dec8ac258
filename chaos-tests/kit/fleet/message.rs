//! Fields of `tailcfg.MapResponse` that the model predicts, decoded into a compact form.

use std::cell::RefCell;
use std::collections::{BTreeMap, HashMap};
use std::hash::{DefaultHasher, Hash, Hasher as _};
use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::rc::Rc;

use anyhow::Result;
use ipnet::IpNet;
use serde::de::{Error as _, IgnoredAny};
use serde::{Deserialize, Deserializer};

use crate::noise::with_json;

/// Number of decoded deltas that a thread keeps. Clients read a shared delta at similar times.
const DELTAS_KEPT: usize = 1024;

/// One message of a map stream. Go writes an empty list as `null`, so all lists are optional.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Message {
    #[serde(default)]
    pub(super) keep_alive: bool,
    pub(super) node: Option<OwnNode>,
    pub(super) peers: Option<Vec<Peer>>,
    pub(super) peers_changed: Option<Vec<Peer>>,
    pub(super) peers_removed: Option<Vec<u64>>,
    pub(super) peers_changed_patch: Option<Vec<Patch>>,
    pub(super) online_change: Option<BTreeMap<u64, bool>>,
    pub(super) packet_filter: Option<Vec<Rule>>,
    pub(super) packet_filters: Option<BTreeMap<String, Option<Vec<Rule>>>>,
}

impl Message {
    /// Decodes a compressed message. A delta with the same bytes as a recent one is not decoded
    /// again.
    pub(super) fn decode(packed: &[u8]) -> Result<Rc<Self>> {
        thread_local! {
            static DELTAS: RefCell<HashMap<Box<[u8]>, Rc<Message>>> = RefCell::default();
        }
        DELTAS.with_borrow_mut(|deltas| {
            if let Some(known) = deltas.get(packed) {
                return Ok(Rc::clone(known));
            }
            let message = Rc::new(with_json(packed, Self::from_json)?);
            if deltas.len() == DELTAS_KEPT {
                deltas.clear();
            }
            if message.node.is_none() {
                deltas.insert(packed.into(), Rc::clone(&message));
            }
            Ok(message)
        })
    }

    pub(super) fn from_json(json: &[u8]) -> Result<Self> {
        // One check of the whole text is faster than one for each string.
        Ok(serde_json::from_str(str::from_utf8(json)?)?)
    }

    /// Returns the new endpoints of all peers in a delta.
    pub(super) fn changed_endpoints(&self) -> impl Iterator<Item = Digest> {
        let nodes = self.peers_changed.iter().flatten();
        let patches = self.peers_changed_patch.iter().flatten();
        let patched = patches.filter_map(|patch| patch.endpoints);
        nodes.map(|peer| peer.endpoints).chain(patched)
    }
}

/// `tailcfg.Node` of the receiver.
#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct OwnNode {
    #[serde(rename = "ID")]
    pub(super) id: u64,
    pub(super) key: Digest,
    pub(super) addresses: Vec<String>,
}

/// `tailcfg.Node` of a peer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct Peer {
    #[serde(rename = "ID")]
    pub(super) id: u64,
    pub(super) key: Digest,
    /// First label of the name.
    #[serde(deserialize_with = "first_label")]
    pub(super) name: Digest,
    #[serde(deserialize_with = "set_or_empty")]
    pub(super) addresses: Digest,
    #[serde(deserialize_with = "set_or_empty")]
    pub(super) endpoints: Digest,
    pub(super) disco_key: Digest,
    #[serde(rename = "HomeDERP")]
    pub(super) home_derp: u32,
    pub(super) online: Option<bool>,
}

/// `tailcfg.PeerChange`.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct Patch {
    #[serde(rename = "NodeID")]
    pub(super) node_id: u64,
    pub(super) key: Option<Digest>,
    #[serde(deserialize_with = "set")]
    pub(super) endpoints: Option<Digest>,
    pub(super) disco_key: Option<Digest>,
    /// New home relay; 0 means unchanged.
    #[serde(rename = "DERPRegion")]
    pub(super) derp_region: u32,
    pub(super) online: Option<bool>,
}

/// `tailcfg.FilterRule`.
#[derive(Debug, Deserialize)]
pub(super) struct Rule {
    #[serde(rename = "SrcIPs")]
    sources: Option<Vec<Source>>,
    #[serde(rename = "DstPorts")]
    destinations: Option<Vec<IgnoredAny>>,
}

impl Rule {
    /// Returns the addresses from which the rule accepts packets; none if it has no destination.
    pub(super) fn sources(&self) -> impl Iterator<Item = RangeInclusive<IpAddr>> {
        let accepts = self.destinations.as_ref().is_some_and(|all| !all.is_empty());
        let sources = self.sources.iter().flatten().filter(move |_| accepts);
        sources.map(|source| source.0.clone())
    }
}

/// Address, prefix, range `a-b`, or `*`.
#[derive(Debug)]
struct Source(RangeInclusive<IpAddr>);

impl Source {
    fn parse(text: &str) -> Result<Self> {
        Ok(Self(if text == "*" {
            // IPv4 addresses sort before IPv6 addresses.
            IpAddr::from([0; 4])..=IpAddr::from([u16::MAX; 8])
        } else if text.contains('/') {
            let prefix: IpNet = text.parse()?;
            prefix.network()..=prefix.broadcast()
        } else {
            let (first, last) = text.split_once('-').unwrap_or((text, text));
            first.parse()?..=last.parse()?
        }))
    }
}

impl<'de> Deserialize<'de> for Source {
    fn deserialize<D: Deserializer<'de>>(json: D) -> Result<Self, D::Error> {
        let text = <&str>::deserialize(json)?;
        Self::parse(text).map_err(|_| D::Error::custom(format!("invalid filter source {text:?}")))
    }
}

/// Hash that replaces a text or a set of texts. The default is the hash of the empty set.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Digest(u64);

impl Digest {
    pub(super) fn of(text: &str) -> Self {
        let mut hasher = DefaultHasher::new();
        text.hash(&mut hasher);
        Self(hasher.finish())
    }

    /// Returns a digest that does not depend on the order of the texts.
    pub(super) fn of_set(texts: &[impl AsRef<str>]) -> Self {
        let digests = texts.iter().map(|text| Self::of(text.as_ref()).0);
        Self(digests.fold(0, u64::wrapping_add))
    }
}

impl<'de> Deserialize<'de> for Digest {
    fn deserialize<D: Deserializer<'de>>(json: D) -> Result<Self, D::Error> {
        <&str>::deserialize(json).map(Self::of)
    }
}

fn first_label<'de, D: Deserializer<'de>>(json: D) -> Result<Digest, D::Error> {
    let name = <&str>::deserialize(json)?;
    Ok(Digest::of(name.split_once('.').map_or(name, |(label, _)| label)))
}

fn set<'de, D: Deserializer<'de>>(json: D) -> Result<Option<Digest>, D::Error> {
    let texts = Option::<Vec<&str>>::deserialize(json)?;
    Ok(texts.as_deref().map(Digest::of_set))
}

fn set_or_empty<'de, D: Deserializer<'de>>(json: D) -> Result<Digest, D::Error> {
    set(json).map(Option::unwrap_or_default)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_form_of_a_source_is_a_range() {
        for (text, inside, outside) in [
            ("100.64.0.1", "100.64.0.1", "100.64.0.2"),
            ("100.64.0.0/30", "100.64.0.3", "100.64.0.4"),
            ("100.64.0.1-100.64.0.9", "100.64.0.9", "100.64.0.0"),
            ("::/0", "fd7a::1", "100.64.0.1"),
        ] {
            let Source(range) = Source::parse(text).unwrap();
            assert!(range.contains(&inside.parse::<IpAddr>().unwrap()), "{text}");
            assert!(!range.contains(&outside.parse::<IpAddr>().unwrap()), "{text}");
        }
        assert!(Source::parse("everybody").is_err());
    }

    #[test]
    fn a_repeated_delta_is_decoded_once() {
        let decode = |json: &str| Message::decode(&zstd::encode_all(json.as_bytes(), 1).unwrap());
        let first = decode(r#"{"PeersRemoved":[1]}"#).unwrap();
        assert!(Rc::ptr_eq(&first, &decode(r#"{"PeersRemoved":[1]}"#).unwrap()));
        assert_eq!(decode(r#"{"PeersRemoved":[2]}"#).unwrap().peers_removed, Some(vec![2]));
    }
}
