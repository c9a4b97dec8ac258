//! Size of a policy with its ipsets, groups and postures written out, which determines the cost of
//! compiling it and the length of packet filters.
//!
//! The limit applies when a policy is checked. A policy that is in force is compiled at any size.

use std::collections::BTreeSet;

use hydrascale_syntax::{PolicyError, Position};

use crate::document::{Acl, Document, Grant, Names, SshRule};
use crate::posture::{Comparison, Condition, Literal};
use crate::selector::{LocatedSelector, Selector};

/// Maximum size of all rules. An entry is an address range with a port range, or something that
/// takes as long to compile.
const ENTRIES_MAX: usize = 1_000_000;
/// Length of text that counts as one entry, in bytes.
const ENTRY_BYTES: usize = 64;

/// Size of the rules that were counted so far.
pub(crate) struct Size<'a> {
    names: &'a Names,
    entries: usize,
    /// The part of `entries` that one resolution of all terms takes.
    term_entries: usize,
    terms: BTreeSet<(&'a str, &'a [String])>,
    /// Source lists with their postures and protocol. Rules in which these are equal are merged.
    sources: BTreeSet<(Vec<&'a str>, &'a [String], Option<u8>)>,
}

/// The size is above [`ENTRIES_MAX`].
struct TooLarge;

impl<'a> Size<'a> {
    /// Counts the rules of a document.
    ///
    /// # Errors
    /// Names the rule at which the limit is exceeded.
    pub(crate) fn of(document: &'a Document) -> Result<Self, PolicyError> {
        let mut size = Self {
            names: &document.names,
            entries: 0,
            term_entries: 0,
            terms: BTreeSet::new(),
            sources: BTreeSet::new(),
        };
        for acl in document.acls.iter().flatten() {
            size.add_acl(acl).map_err(|TooLarge| too_large(acl.at))?;
        }
        for grant in document.grants.iter().flatten() {
            size.add_grant(grant).map_err(|TooLarge| too_large(grant.at))?;
        }
        for rule in document.ssh.iter().flatten() {
            size.add_ssh(rule).map_err(|TooLarge| too_large(rule.at))?;
        }
        Ok(size)
    }

    /// Returns the number of entries that one resolution of all terms takes.
    pub(crate) const fn term_entries(&self) -> usize {
        self.term_entries
    }

    fn add_acl(&mut self, acl: &'a Acl) -> Result<(), TooLarge> {
        // The planner splits the rule into one for each destination.
        self.add_terms(&acl.src, &acl.src_posture, acl.dst.len())?;
        self.add_merged_sources(&acl.src, &acl.src_posture, acl.protocol)?;
        for (dst, ports) in &acl.dst {
            self.add_terms(std::slice::from_ref(dst), &[], 1)?;
            self.add(self.ranges(dst), ports.len())?;
        }
        Ok(())
    }

    fn add_grant(&mut self, grant: &'a Grant) -> Result<(), TooLarge> {
        self.add_terms(&grant.src, &grant.src_posture, 1)?;
        self.add_terms(&grant.dst, &[], 1)?;
        let protocols: BTreeSet<_> = grant.ip.iter().map(|entry| entry.protocol).collect();
        for protocol in protocols {
            self.add_merged_sources(&grant.src, &grant.src_posture, protocol)?;
        }
        let ports = grant.ip.iter().map(|entry| entry.ports.len()).sum();
        self.add(self.all_ranges(&grant.dst), ports)?;
        // Rules with capabilities are not merged.
        let ends = self.all_ranges(&grant.src) + self.all_ranges(&grant.dst);
        self.add(ends, grant.app.len())?;
        if !grant.via.is_empty() {
            self.add(grant.dst.len(), grant.dst.len() + grant.via.len())?;
        }
        Ok(())
    }

    fn add_ssh(&mut self, rule: &'a SshRule) -> Result<(), TooLarge> {
        self.add_terms(&rule.src, &rule.src_posture, 1)?;
        self.add_terms(&rule.dst, &[], 1)?;
        let ends = self.all_ranges(&rule.src) + self.all_ranges(&rule.dst);
        self.add(ends, 1 + rule.recorder.len())
    }

    /// Counts selectors that the planner looks up `uses` times, and resolves once.
    fn add_terms(
        &mut self,
        selectors: &'a [LocatedSelector],
        postures: &'a [String],
        uses: usize,
    ) -> Result<(), TooLarge> {
        for located in selectors {
            let names = postures.iter().map(|name| 1 + name.len() / ENTRY_BYTES);
            self.add(located.text.len() / ENTRY_BYTES + names.sum::<usize>(), uses.max(1))?;
            if self.terms.insert((&located.text, postures)) {
                let members = self.names.groups.get(&located.text).map_or(0, Vec::len);
                let named = postures.iter().filter_map(|name| self.names.postures.get(name));
                let conditions = named
                    .flat_map(|posture| &posture.conditions)
                    .map(condition_entries)
                    .take(ENTRIES_MAX);
                let entries = self.ranges(located) + members + conditions.sum::<usize>();
                self.term_entries += entries;
                self.add(entries, 1)?;
            }
        }
        Ok(())
    }

    fn add_merged_sources(
        &mut self,
        src: &'a [LocatedSelector],
        postures: &'a [String],
        protocol: Option<u8>,
    ) -> Result<(), TooLarge> {
        let texts = src.iter().map(|located| located.text.as_str()).collect();
        let is_new = self.sources.insert((texts, postures, protocol));
        self.add(self.all_ranges(src), is_new.into())
    }

    fn add(&mut self, entries: usize, times: usize) -> Result<(), TooLarge> {
        self.entries = self.entries.saturating_add(entries.saturating_mul(times));
        (self.entries <= ENTRIES_MAX).then_some(()).ok_or(TooLarge)
    }

    fn all_ranges(&self, selectors: &[LocatedSelector]) -> usize {
        selectors.iter().map(|located| self.ranges(located)).sum()
    }

    /// Returns the number of address ranges of an ipset; other selectors count as one.
    fn ranges(&self, located: &LocatedSelector) -> usize {
        let Selector::IpSet(name) = &located.selector else {
            return 1;
        };
        self.names.ipsets.get(name).map_or(1, |set| set.ranges().len().max(1))
    }
}

fn condition_entries(condition: &Condition) -> usize {
    let literals = match &condition.comparison {
        Comparison::In(all) | Comparison::NotIn(all) => all.as_slice(),
        Comparison::Is(one)
        | Comparison::IsNot(one)
        | Comparison::Below(one)
        | Comparison::AtMost(one)
        | Comparison::Above(one)
        | Comparison::AtLeast(one) => std::slice::from_ref(one),
        Comparison::IsSet | Comparison::NotSet => &[],
    };
    let operands = literals.iter().map(|operand| match operand {
        Literal::Text(text) => 1 + text.len() / ENTRY_BYTES,
        Literal::Number(_) | Literal::Bool(_) => 1,
    });
    1 + condition.attribute.len() / ENTRY_BYTES + operands.sum::<usize>()
}

fn too_large(at: Position) -> PolicyError {
    let message = format!(
        "the rules up to this one have more than {ENTRIES_MAX} entries: each address range of an \
         ipset counts once for each port of each rule that names it; combine rules that name the \
         same ipset, or use larger ranges"
    );
    PolicyError { at, message }
}
