//! Names that the policy defines, and its lines about Funnel and services.

use std::collections::{BTreeMap, BTreeSet};

use hydrascale_state::{Service, State};

use crate::document::Document;
use crate::engine::Engine;
use crate::funnel::{FUNNEL, FUNNEL_INGRESS};
use crate::selector::Selector;
use crate::services::names_address;

/// What forms and lists need to know about a policy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PolicyNames {
    /// Keys of `tagOwners`.
    pub tags: Vec<String>,
    /// True if a tag needs no definition.
    pub defines_all_tags: bool,
    /// Keys of `groups`.
    pub groups: Vec<String>,
    /// Selectors of the nodes that may use Funnel.
    pub funnel: BTreeSet<String>,
    /// Tags of the ingresses.
    pub funnel_ingresses: BTreeSet<String>,
    /// Lines that name each service, one of its tags or one of its addresses.
    pub services: BTreeMap<String, BTreeSet<u32>>,
}

/// Returns the names of the policy in force. `engine` must be the engine of `state`.
pub fn policy_names(engine: &Engine, state: &State) -> PolicyNames {
    let document = engine.document();
    let targets = |attribute: &str| {
        let entries = document.node_attrs.iter().filter(|entry| entry.has(attribute));
        BTreeSet::from_iter(entries.flat_map(|entry| &entry.target).map(|to| to.text.clone()))
    };
    let mut funnel_ingresses = targets(FUNNEL_INGRESS);
    funnel_ingresses.retain(|target| target.starts_with("tag:"));
    let services = state.services().iter();
    PolicyNames {
        tags: document.names.tag_owners.keys().cloned().collect(),
        defines_all_tags: document.is_legacy,
        groups: document.names.groups.keys().cloned().collect(),
        funnel: targets(FUNNEL),
        funnel_ingresses,
        services: services
            .map(|service| (service.name.clone(), lines(document, service)))
            .collect(),
    }
}

fn lines(document: &Document, service: &Service) -> BTreeSet<u32> {
    let is_own = |name: &String| *name == service.name || service.tags.contains(name);
    let named = document.located_selectors().filter(|located| {
        let mut addresses = service.addresses.iter();
        matches!(&located.selector, Selector::Service(name) | Selector::Tag(name) if is_own(name))
            || addresses.any(|ip| names_address(&located.selector, *ip, &document.names))
    });
    let approvers = document.auto_approvers.services.iter().filter(|(name, _)| is_own(name));
    named.chain(approvers.flat_map(|(_, hosts)| hosts)).map(|located| located.at.line).collect()
}
