//! Model of the names and addresses that carry rights, and of who held each of them last.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use hydrascale_state::State;
use hydrascale_types::UserId;

use super::given::Given;
use super::network::Network;
use super::oracle::{Change, Violation, require};
use super::policy::{POOLS, Policy, SOURCES};

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Name {
    Label(String),
    Address(IpAddr),
}

/// Node or service with a name.
#[derive(Clone)]
struct Holder {
    /// `node ID`, or the name of a service.
    object: String,
    user: Option<UserId>,
    tags: Vec<String>,
    /// True if others keep using the name after its holder is gone.
    is_public: bool,
    /// True if the attacker gave the name to this holder.
    is_from_attacker: bool,
}

#[derive(Default)]
pub(super) struct Names {
    holders: BTreeMap<Name, Holder>,
    /// Names that the policy or the DNS settings refer to, with the scope that decides about them.
    referenced: BTreeMap<Name, &'static str>,
    /// User whom the policy means by a source such as `bob@`.
    pub(super) users: BTreeMap<String, UserId>,
}

impl Names {
    /// Returns the addresses that are referred to, or else all that have or had a holder.
    pub(super) fn addresses(&self, is_referenced: bool) -> impl Iterator<Item = IpAddr> {
        let referenced = self.referenced.keys().filter(move |_| is_referenced);
        let names = referenced.chain(self.holders.keys().filter(move |_| !is_referenced));
        names.filter_map(|name| match name {
            Name::Address(address) => Some(*address),
            Name::Label(_) => None,
        })
    }

    /// Checks and notes the names that have got a new holder.
    pub(super) fn follow(
        &mut self,
        change: &Change<'_>,
        network: &Network,
        given: &Given,
    ) -> Result<(), Violation> {
        let had: BTreeSet<_> =
            held(change.before, network).map(|(name, holder)| (name, holder.object)).collect();
        for (name, mut holder) in held(change.after, network) {
            let last = self.holders.get(&name).filter(|last| last.object == holder.object);
            holder.is_from_attacker = last.is_some_and(|last| last.is_from_attacker);
            if change.is_by_attacker() && !had.contains(&(name.clone(), holder.object.clone())) {
                self.check(&name, &holder, change, given)?;
                holder.is_from_attacker = true;
            }
            self.holders.insert(name, holder);
        }
        let of_dns =
            network.dns_addresses().map(Name::Address).chain(network.dns_labels().map(Name::Label));
        self.referenced = of_dns.map(|name| (name, "dns")).collect();
        let policy = Policy::of(change.after);
        let of_policy = policy.addresses().map(|address| (Name::Address(address), "policy_file"));
        self.referenced.extend(of_policy);
        self.follow_users(change, given);
        Ok(())
    }

    fn check(
        &self,
        name: &Name,
        new: &Holder,
        change: &Change<'_>,
        given: &Given,
    ) -> Result<(), Violation> {
        let last = self.holders.get(name);
        let object = &new.object;

        let was_own = last.is_some_and(|last| {
            let has_its_tags =
                !last.tags.is_empty() && last.tags.iter().all(|tag| new.tags.contains(tag));
            last.is_from_attacker
                || has_its_tags
                || last.object == *object && last.user == new.user && last.tags == new.tags
                || given.may_own(change.after, last.user, &last.tags)
        });
        if was_own || given.has("policy_file") {
            return Ok(());
        }
        if let Some(scope) = self.referenced.get(name) {
            require!(given.has(scope), "name in {scope}: {object} has got {name:?}");
        }
        let is_service = object.starts_with("svc:");
        if is_service && given.administers("services") {
            return Ok(());
        }
        if let Some(last) = last.filter(|last| last.is_public) {
            return Err(format!("public name: {object} has got {name:?} of {}", last.object));
        }
        require!(object != "svc:planned", "name in policy_file: {object} was created");
        let Name::Address(address) = name else {
            return Ok(());
        };
        let pool = POOLS.iter().find(|(_, start)| address.to_string().starts_with(start));
        let is_foreign = pool.is_some_and(|(tag, _)| !given.has_tag(tag));
        require!(
            !is_foreign || given.administers("devices:core"),
            "pool: {object} has got {address}"
        );
        Ok(())
    }

    /// A name goes to its first user, and to another one only by the scope `policy_file`.
    fn follow_users(&mut self, change: &Change<'_>, given: &Given) {
        let may_give = !change.is_by_attacker() || given.has("policy_file");
        for user in change.after.users() {
            let is_changed = change.before.user(user.id) != Some(user);
            for name in [format!("{}@", user.name), user.email.clone()] {
                let name = name.to_lowercase();
                let is_free = !self.users.contains_key(&name) || may_give && is_changed;
                if is_free && SOURCES.contains(&name.as_str()) {
                    self.users.insert(name, user.id);
                }
            }
        }
    }
}

/// Returns the labels and addresses of all nodes and services.
fn held<'a>(state: &'a State, network: &'a Network) -> impl Iterator<Item = (Name, Holder)> + 'a {
    let nodes = state.nodes().flat_map(|node| {
        let holder = |is_public| Holder {
            object: format!("node {}", node.id),
            user: node.user_id,
            tags: node.tags.clone(),
            is_public,
            is_from_attacker: false,
        };
        let addresses = [node.ipv4.map(IpAddr::V4), node.ipv6.map(IpAddr::V6)];
        let mut names: Vec<_> = addresses
            .into_iter()
            .flatten()
            .map(|address| (Name::Address(address), holder(false)))
            .collect();
        names.push((Name::Label(node.given_name.clone()), holder(network.has_funnel(node.id))));
        names
    });
    let services = state.services().iter().flat_map(|service| {
        let holder = Holder {
            object: service.name.clone(),
            user: None,
            tags: service.tags.clone(),
            is_public: true,
            is_from_attacker: false,
        };
        let names = service
            .addresses
            .iter()
            .copied()
            .map(Name::Address)
            .chain([Name::Label(service.label().to_owned())]);
        names.map(move |name| (name, holder.clone()))
    });
    nodes.chain(services)
}
