//! The part of a term's meaning that comes from the file alone.

use hydrascale_syntax::Position;

use crate::document::{Names, Text};
use crate::plan::term::{Term, fixed_addresses, is_internet};
use crate::posture::Posture;
use crate::selector::Selector;
use crate::sets::address_set::AddressSet;

/// Values of the names in a term. A term with equal definitions in two files has the same result.
#[derive(Debug, PartialEq)]
pub(super) struct Definition {
    /// Addresses that are the same in every tailnet.
    pub(super) addresses: AddressSet,
    pub(super) is_internet: bool,
    /// Postures of which a node must meet one; absent: no condition.
    pub(super) postures: Option<Vec<Posture>>,
    /// True if the addresses depend on which nodes meet the postures, so that a change of one node can
    /// affect others.
    pub(super) has_posture_addresses: bool,
    /// Members of a group that the file defines, from [`joined`].
    members: Option<Vec<u8>>,
}

impl Definition {
    pub(super) fn of(term: &Term, names: &Names) -> Self {
        let addresses = fixed_addresses(term, names);
        let named = named_postures(term);
        let postures = named.iter().filter_map(|name| names.postures.get(name));
        let members = match term {
            Term::Named(Selector::Group(name), _) => names.groups.get(name),
            Term::Named(..) | Term::Subnets | Term::ExitNodes | Term::ServiceHosts(..) => None,
        };
        Self {
            has_posture_addresses: addresses.is_some() && !named.is_empty(),
            addresses: addresses.unwrap_or_default(),
            is_internet: is_internet(term, names),
            postures: (!named.is_empty()).then(|| postures.map(without_positions).collect()),
            members: members.map(|all| joined(all)),
        }
    }
}

/// Copies names into one allocation. Each ends with a byte that cannot occur in UTF-8.
fn joined(members: &[Text]) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(members.iter().map(|member| member.text.len() + 1).sum());
    for member in members {
        bytes.extend_from_slice(member.text.as_bytes());
        bytes.push(0xff);
    }
    bytes
}

/// A posture keeps its meaning when an edit moves it to another line.
fn without_positions(posture: &Posture) -> Posture {
    let mut posture = Posture { conditions: posture.conditions.clone(), alert: None };
    for condition in &mut posture.conditions {
        condition.at = Position::default();
    }
    posture
}

/// Returns the names of the postures of a term.
pub(super) fn named_postures(term: &Term) -> &[String] {
    match term {
        Term::Named(_, postures) => postures,
        Term::Subnets | Term::ExitNodes | Term::ServiceHosts(..) => &[],
    }
}
