//! Items that rules refer to by name: `groups`, `hosts`, `tagOwners` and `ipsets`.

use std::collections::BTreeMap;

use hydrascale_state::tag_problem;
use hydrascale_syntax::Position;
use hydrascale_syntax::hujson::{Kind, Member, Value};

use super::Text;
use super::decode::{Decoder, Fields};
use super::selectors::{NameError, SelectorContext, unambiguous};
use crate::selector::{LocatedSelector, Selector, parse_prefix};
use crate::sets::address_set::AddressSet;
use crate::sets::ranges::{covers_internet, internet};

/// Maximum number of address ranges in all ipsets together, about 12 MB. An ipset that names another
/// one includes all its ranges.
const IPSET_RANGES_MAX: usize = 250_000;
/// Maximum number of address ranges in all targets of ipsets together. A large ipset that is named
/// in a thousand lines adds nothing, but takes memory a thousand times.
const IPSET_RANGES_NAMED_MAX: usize = 1_000_000;
/// Maximum length of a chain of ipsets that name each other; each link uses stack space.
const IPSET_DEPTH_MAX: usize = 32;

/// Maximum length of a name in a message that can repeat for each item of a list.
const SHOWN_NAME_BYTES_MAX: usize = 256;

/// Ipsets that are not resolved yet, by name.
type PendingIpsets<'v> = BTreeMap<&'v str, &'v Member>;

impl Decoder<'_> {
    pub(super) fn read_names(&mut self, fields: &Fields<'_>) {
        if let Some(value) = fields.get("groups") {
            self.groups(value);
        }
        if let Some(value) = fields.get("hosts") {
            self.hosts(value);
        }
        if let Some(value) = fields.get("ipsets") {
            self.ipsets(value);
        }
        if let Some(value) = fields.get("tagOwners") {
            self.tag_owners(value);
        }
        if let Some(value) = fields.get("postures") {
            self.postures(value);
        }
        self.default_posture(fields);
    }

    fn groups(&mut self, value: &Value) {
        for member in self.members(value) {
            let name = &member.key;
            if !name.starts_with("group:") {
                self.error(member.at, format!("group must start with 'group:', got: {name:?}"));
            }
            let users = self.group_members(member);
            self.names.groups.insert(name.clone(), users);
            self.names.group_lines.insert(name.clone(), member.at.line);
        }
    }

    fn group_members(&mut self, member: &Member) -> Vec<Text> {
        let name = shortened(&member.key);
        let items = match &member.value.kind {
            Kind::Array(items) => items.as_slice(),
            Kind::Null => &[],
            Kind::Bool(_) | Kind::Number(_) | Kind::String(_) | Kind::Object(_) => {
                let noun = member.value.noun();
                let message =
                    format!("group value must be an array of users: group {name:?} got {noun}");
                self.error(member.value.at, message);
                &[]
            }
        };
        let mut users = Vec::new();
        for item in items {
            let Some(user) = self.scalar(item) else {
                let noun = item.noun();
                self.error(item.at, format!("invalid group member type: {noun}"));
                continue;
            };
            match group_member(name, &user).and_then(|()| unambiguous(&user, self.users)) {
                Ok(()) => {
                    if !user.contains('@') {
                        self.bare_users.insert(user.clone());
                    }
                    users.push(Text { at: item.at, text: user });
                }
                Err(error) => self.error(item.at, error.to_string()),
            }
        }
        users
    }

    fn hosts(&mut self, value: &Value) {
        for member in self.members(value) {
            let name = &member.key;
            if name.is_empty() || name.contains(['@', ':']) {
                self.error(member.at, format!("invalid hostname: {name:?}"));
                continue;
            }
            if name.trim() != name || !matches!(Selector::parse(name), Ok(Selector::Host(_))) {
                let message = format!(
                    "host {name:?} cannot be used: a name must not be an address or \"*\", or have \
                     spaces around it"
                );
                self.warn(member.at, message);
            }
            let Some(address) = self.text(&member.value) else {
                continue;
            };
            match parse_prefix(&address.text) {
                Some(prefix) => {
                    self.names.hosts.insert(name.clone(), prefix);
                }
                None => self.error(
                    address.at,
                    format!(
                        "hostname contains invalid IP address: hostname {name:?} address {:?}",
                        address.text
                    ),
                ),
            }
        }
    }

    fn tag_owners(&mut self, value: &Value) {
        let members = self.members(value);
        // All tags first: an owner can be a tag that is defined later.
        for Member { at, key, .. } in members {
            let Some(name) = key.strip_prefix("tag:") else {
                self.error(*at, format!("tag must start with 'tag:', got: {key:?}"));
                continue;
            };
            if !name.starts_with(|c: char| c.is_ascii_alphabetic()) {
                let message =
                    format!("tagOwners[{key:?}]: tag names must start with a letter, after 'tag:'");
                self.error(*at, message);
            } else if let Some(message) = tag_warning(key) {
                self.warn(*at, message);
            }
            self.names.tag_owners.insert(key.clone(), Vec::new());
        }
        for member in members {
            let texts = self.each(&member.value, Self::text);
            let owners = texts
                .into_iter()
                .filter_map(|text| self.tag_owner(shortened(&member.key), text))
                .collect();
            if let Some(entry) = self.names.tag_owners.get_mut(&member.key) {
                *entry = owners;
            }
        }
    }

    fn tag_owner(&mut self, tag: &str, text: Text) -> Option<LocatedSelector> {
        if text.text.starts_with("tag:") && !self.names.tag_owners.contains_key(&text.text) {
            let message = format!("tag {tag:?} references undefined tag {:?}", text.text);
            self.error(text.at, message);
            return None;
        }
        self.selector(text, SelectorContext::Owner)
    }

    /// Resolves all ipsets. They can name each other; each is resolved once, when it is first
    /// named.
    fn ipsets(&mut self, value: &Value) {
        let mut pending = PendingIpsets::new();
        for member in self.members(value) {
            if member.key.starts_with("ipset:") {
                pending.insert(&member.key, member);
            } else {
                let message = format!("ipset must start with 'ipset:', got: {:?}", member.key);
                self.error(member.at, message);
            }
        }
        while let Some((_, member)) = pending.pop_first() {
            let set = self.ipset(member, &mut pending, 0);
            self.names.ipsets.insert(member.key.clone(), set);
        }
    }

    fn ipset(
        &mut self,
        member: &Member,
        pending: &mut PendingIpsets<'_>,
        depth: usize,
    ) -> AddressSet {
        let lines = self.each(&member.value, Self::text);
        let bare =
            |line: &Text| !line.text.starts_with("add ") && !line.text.starts_with("remove ");
        if lines.iter().any(bare) && lines.iter().any(|line| line.text.starts_with("remove ")) {
            let message = format!(
                "ipsets[{:?}]: targets without an operation must not be mixed with \"remove\"",
                member.key
            );
            self.error(member.value.at, message);
        }
        let mut edits = Vec::with_capacity(lines.len());
        let mut adds_internet = false;
        for line in lines {
            if self.ipset_ranges_named > IPSET_RANGES_NAMED_MAX {
                break;
            }
            let (removes, target) = match line.text.split_once(' ') {
                Some(("remove", target)) => (true, target.trim()),
                Some(("add", target)) => (false, target.trim()),
                _ => (false, line.text.as_str()),
            };
            let Some(addresses) =
                self.ipset_target(shortened(&member.key), line.at, target, pending, depth)
            else {
                continue;
            };
            let ranges = addresses.ranges().count();
            self.ipset_ranges_named = self.ipset_ranges_named.saturating_add(ranges);
            adds_internet |= !removes && self.names.internet_ipsets.contains(target);
            edits.push(Edit::of(removes, addresses));
        }
        adds_internet |=
            covers_internet(&AddressSet::union_of(edits.iter().map(|edit| &edit.adds)));
        let set = Edit::all(edits);
        if adds_internet && internet().ranges().any(|range| set.overlaps_range(range)) {
            self.names.internet_ipsets.insert(member.key.clone());
        }
        self.ipset_ranges = self.ipset_ranges.saturating_add(set.ranges().count());
        if self.ipset_ranges > IPSET_RANGES_MAX || self.ipset_ranges_named > IPSET_RANGES_NAMED_MAX
        {
            let message = format!(
                "ipsets have more than {IPSET_RANGES_MAX} address ranges in total, including those \
                 of the ipsets that they name"
            );
            self.error(member.at, message);
            return AddressSet::default();
        }
        set
    }

    fn ipset_target(
        &mut self,
        name: &str,
        at: Position,
        target: &str,
        pending: &mut PendingIpsets<'_>,
        depth: usize,
    ) -> Option<AddressSet> {
        if target == "autogroup:internet" {
            return Some(internet().clone());
        }
        if let Some(range) = AddressSet::parse_range(target) {
            return Some(range);
        }
        let found = match Selector::parse(target) {
            Ok(Selector::Prefix(prefix)) => Some(AddressSet::of([prefix])),
            Ok(Selector::Host(host)) => {
                let prefix = self.names.hosts.get(&host);
                prefix.map(|prefix| AddressSet::of([*prefix]))
            }
            Ok(Selector::IpSet(other)) => {
                if depth < IPSET_DEPTH_MAX
                    && let Some(member) = pending.remove(other.as_str())
                {
                    let set = self.ipset(member, pending, depth + 1);
                    self.names.ipsets.insert(other.clone(), set);
                }
                // An ipset that is being resolved is neither in `pending` nor in `names`: it is
                // part of a cycle.
                self.names.ipsets.get(&other).cloned()
            }
            _ => None,
        };
        if found.is_none() {
            let message = format!(
                "ipsets[{name:?}]: invalid target {target:?}: use an address, a range, a host, \
                 autogroup:internet or a defined ipset without a cycle"
            );
            self.error(at, message);
        }
        found
    }
}

/// Combined effect of some lines of an ipset on the result of the lines before them.
#[derive(Default)]
struct Edit {
    adds: AddressSet,
    removes: AddressSet,
}

impl Edit {
    fn of(is_removal: bool, addresses: AddressSet) -> Self {
        let mut edit = Self::default();
        if is_removal {
            edit.removes = addresses;
        } else {
            edit.adds = addresses;
        }
        edit
    }

    fn then(&self, next: &Self) -> Self {
        Self {
            adds: self.adds.minus(&next.removes).union(&next.adds),
            removes: self.removes.union(&next.removes),
        }
    }

    /// Returns the result of all lines. Combines neighbours first: line by line, each would cost as
    /// much as all before it.
    fn all(mut edits: Vec<Self>) -> AddressSet {
        while edits.len() > 1 {
            let mut lines = edits.into_iter();
            let mut joined = Vec::with_capacity(lines.len().div_ceil(2));
            while let Some(one) = lines.next() {
                joined.push(match lines.next() {
                    Some(next) => one.then(&next),
                    None => one,
                });
            }
            edits = joined;
        }
        edits.pop().unwrap_or_default().adds
    }
}

/// Returns a warning if this server or clients refuse the name of a tag.
pub(crate) fn tag_warning(tag: &str) -> Option<String> {
    if let Some(error) = tag_problem(tag) {
        return Some(format!("no node can have {tag:?}: {error}"));
    }
    let name = tag.strip_prefix("tag:")?;
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || c == '-';
    (!name.chars().all(is_allowed)).then(|| {
        format!(
            "no client can request {tag:?}: --advertise-tags allows only letters, digits and \
             dashes; an administrator or a pre-auth key can set it"
        )
    })
}

fn shortened(name: &str) -> &str {
    &name[..name.floor_char_boundary(SHOWN_NAME_BYTES_MAX)]
}

fn group_member(group: &str, user: &str) -> Result<(), NameError> {
    if user.starts_with("group:") && !user.contains('@') {
        return Err(NameError::NestedGroup { group: group.to_owned(), user: user.to_owned() });
    }
    // Old policies name users without `@`.
    if !user.contains('@') && (user.is_empty() || user.contains(':')) {
        return Err(NameError::UserWithoutAt { user: user.to_owned() });
    }
    Ok(())
}
