//! Decisions on a whole policy: the refusal of a new one, and the rules of a stored one that are
//! compiled.

use std::collections::BTreeSet;
use std::sync::Arc;

use hydrascale_state::{Service, State};
use hydrascale_syntax::PolicyError;

use super::cost::{Cost, Counter, access_rules};
use super::{COMPILE_BYTES, COMPILE_STEPS, CostLimit, Excess, HARD_FACTOR, NETMAP_BYTES, RuleId};
use crate::check::tested;
use crate::document::{Document, SshRule};
use crate::engine::{Engine, in_force};
use crate::recorders::names_recorders;
use crate::selector::Selector;
use crate::services::HostedService;

/// Part of a cost that counts towards a cost limit.
type Amount = fn(&Cost) -> usize;

/// Cost limits that a document must fit.
const COST_LIMITS: [(CostLimit, Amount); 3] = [
    (NETMAP_BYTES, |cost| cost.netmap_bytes),
    (COMPILE_BYTES, |cost| cost.bytes),
    (COMPILE_STEPS, |cost| cost.steps),
];

const REMEDY: &str =
    "shorten its lists and values, or combine rules with groups, tags and larger ranges";

/// Cost of each part of a document.
pub(crate) struct Usage(Vec<(RuleId, Cost)>);

impl Usage {
    pub(crate) fn of(document: &Document, services: &[&Service]) -> Self {
        let tested = Vec::from_iter(tested(document).map(|(_, selector)| selector));
        // The tests run with a stand-in for each service that they name and that does not exist.
        let existing = BTreeSet::from_iter(services.iter().map(|service| &service.name));
        let missing = BTreeSet::from_iter(tested.iter().filter(
            |selector| matches!(selector, Selector::Service(name) if !existing.contains(name)),
        ));
        let stand_in = Service::default();
        let mut all_services: Vec<&Service> = services.to_vec();
        all_services.resize(services.len() + missing.len(), &stand_in);
        let mut counter = Counter::new(document, &all_services);
        let attributes = (0..document.node_attrs.len()).map(RuleId::NodeAttr);
        let rules = access_rules(document).chain(attributes);
        let mut costs = Vec::from_iter(rules.map(|rule| (rule, counter.rule(rule))));
        costs.extend(counter.sections(&tested));
        Self(costs)
    }

    /// Returns the number of entries that one resolution of all terms reads.
    pub(crate) fn term_entries(&self) -> usize {
        self.total(|cost| cost.term_entries)
    }

    /// Returns the warning about a policy that is in force although it exceeds a limit.
    pub(crate) fn warning(&self, document: &Document) -> Option<PolicyError> {
        let excess =
            COST_LIMITS.into_iter().find_map(|(limit, amount)| self.excess(limit, amount))?;
        Some(excess.message(document, "changes that increase the usage are refused"))
    }

    fn total(&self, amount: Amount) -> usize {
        self.0.iter().map(|(_, cost)| amount(cost)).fold(0, usize::saturating_add)
    }

    fn excess(&self, limit: CostLimit, amount: Amount) -> Option<Excess> {
        let (rule, _) = self.0.iter().max_by_key(|(_, cost)| amount(cost))?;
        let over = limit.meter(1).charge(self.total(amount), rule).err()?;
        Some(Excess { rule: *rule, over })
    }
}

/// Returns the usage of a new policy. `state` is absent if the tailnet is not known.
///
/// # Errors
/// The policy exceeds a cost limit, and uses more of it than the policy in force. An edit that only
/// removes access therefore passes.
pub(crate) fn admit(document: &Document, state: Option<&State>) -> Result<Usage, PolicyError> {
    let services: Vec<&Service> = state
        .into_iter()
        .flat_map(|state| state.services().iter())
        .map(|service| &**service)
        .collect();
    let usage = Usage::of(document, &services);
    for (limit, amount) in COST_LIMITS {
        let current = |state: &State| Usage::of(&in_force(state).0, &services).total(amount);
        if let Some(excess) = usage.excess(limit, amount)
            && usage.total(amount) > state.map_or(0, current)
        {
            return Err(excess.message(document, REMEDY));
        }
    }
    // Only a policy with many long lists of sources is worth compiling here.
    let estimate = usage.total(|cost| cost.netmap_bytes + cost.source_bytes);
    if let Some(state) = state.filter(|_| estimate as u64 > NETMAP_BYTES.hard_limit()) {
        let engine = Engine::new(Arc::new(document.clone()), state);
        if let Some(reduced) = engine.reduced_netmaps().next()
            && Engine::of(state)
                .reduced_netmaps()
                .next()
                .is_none_or(|current| reduced.load > current.load)
        {
            let detail = format!("the netmap of node {} is too large; {REMEDY}", reduced.node);
            return Err(reduced.excess.message(document, &detail));
        }
    }
    Ok(usage)
}

/// Rules of the policy in force that are not compiled, because they exceed a hard limit.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Omitted {
    pub(super) rules: BTreeSet<RuleId>,
    pub(super) excess: Option<Excess>,
}

impl Omitted {
    /// Selects the most expensive rules. Attributes always stay, because they can restrict a node.
    pub(crate) fn of(document: &Document, hosted: &[HostedService]) -> Self {
        let services = Vec::from_iter(hosted.iter().map(|hosted| &*hosted.service));
        let mut counter = Counter::new(document, &services);
        let mut rules = Vec::from_iter(access_rules(document));
        if first_excess(&mut counter, &rules).is_none() {
            return Self::default();
        }
        rules.sort_by_cached_key(|rule| {
            counter.reset();
            let alone = counter.rule(*rule);
            alone.steps + alone.bytes
        });
        let Some((kept, excess)) = first_excess(&mut counter, &rules) else {
            return Self::default();
        };
        let mut omitted = BTreeSet::from_iter(rules.split_off(kept));
        // Without a rule that demands a check or a recording, the remaining ones would allow more.
        let is_ssh = |rule: &RuleId| matches!(rule, RuleId::Ssh(_));
        let mut grants = document.grants.iter().flatten().enumerate();
        if grants.any(|(index, grant)| {
            omitted.contains(&RuleId::Grant(index)) && names_recorders(&grant.app)
        }) {
            omitted.extend(rules);
        } else if omitted.iter().any(is_ssh) {
            omitted.extend(rules.into_iter().filter(is_ssh));
        }
        Self { rules: omitted, excess: Some(excess) }
    }

    /// Returns the remaining rules of `ssh`, with their indexes.
    pub(crate) fn ssh_rules<'a>(
        &self,
        document: &'a Document,
    ) -> impl Iterator<Item = (usize, &'a SshRule)> {
        let rules = document.ssh.iter().flatten().enumerate();
        rules.filter(move |(index, _)| !self.contains(RuleId::Ssh(*index)))
    }

    pub(crate) fn contains(&self, rule: RuleId) -> bool {
        self.rules.contains(&rule)
    }
}

/// Returns the index of the first rule that does not fit the hard limits.
fn first_excess(counter: &mut Counter<'_>, rules: &[RuleId]) -> Option<(usize, Excess)> {
    counter.reset();
    let [steps, bytes] = [COMPILE_STEPS, COMPILE_BYTES].map(|limit| limit.meter(HARD_FACTOR));
    rules.iter().copied().enumerate().find_map(|(index, rule)| {
        let cost = counter.rule(rule);
        let over =
            bytes.charge(cost.bytes, rule).and_then(|()| steps.charge(cost.steps, rule)).err()?;
        Some((index, Excess { rule, over }))
    })
}
