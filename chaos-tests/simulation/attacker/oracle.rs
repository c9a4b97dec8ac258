//! Judgement of each step.

use std::collections::{BTreeMap, BTreeSet};

use hydrascale_state::{Node, State, table_name};
use hydrascale_types::{NodeId, Timestamp};

use super::decisions::Decision;
use super::gifts::Gift;
use super::given::Given;
use super::knowledge::Exchange;
use super::names::Names;
use super::network::{Gain, Network};
use super::replica::Replica;
use super::undo::Deletions;
use super::world::Attacker;

/// Name of an invariant, a colon and the details.
pub(super) type Violation = String;

/// Returns a violation unless the condition holds.
macro_rules! require {
    ($condition:expr, $($text:tt)*) => {
        if !$condition {
            return Err(format!($($text)*));
        }
    };
}
pub(super) use require;

/// One action with its result.
pub(super) struct Step {
    pub(super) kind: Kind,
    pub(super) text: String,
    pub(super) exchange: Option<Exchange>,
}

pub(super) enum Kind {
    Administrator(Option<Decision>),
    /// A request that succeeded, and that needs one of `scopes`.
    Request {
        secret: String,
        scopes: &'static [&'static str],
        is_v2: bool,
    },
    /// A login without an error, with its auth key.
    Login(Option<String>),
    /// Another action of a client or an account.
    Client,
    /// A refusal, which must change nothing and be audited.
    Refused,
    /// A dry run or another error, which must change nothing.
    Failed,
}

impl Step {
    pub(super) const fn new(kind: Kind, text: String) -> Self {
        Self { kind, text, exchange: None }
    }

    pub(super) fn by_administrator(decision: Option<Decision>, text: &str) -> Self {
        Self::new(Kind::Administrator(decision), format!("administrator: {text}"))
    }
}

/// Step with the states around it.
pub(super) struct Change<'a> {
    pub(super) kind: &'a Kind,
    pub(super) before: &'a State,
    pub(super) after: &'a State,
    pub(super) now: Timestamp,
    pub(super) attacker: &'a Attacker,
}

impl Change<'_> {
    pub(super) const fn is_by_attacker(&self) -> bool {
        !matches!(self.kind, Kind::Administrator(_))
    }
}

#[derive(Default)]
pub(super) struct Oracle {
    pub(super) given: Given,
    pub(super) names: Names,
    pub(super) deletions: Deletions,
    /// What the attacker's nodes have got rightly, or from the administrator.
    pub(super) gains: BTreeSet<(NodeId, Gain)>,
    /// Decisions of the administrator that are in force.
    pub(super) decisions: Vec<Decision>,
    pub(super) is_suspended: bool,
    pub(super) has_ended: bool,
    /// True if the administrator has kept the attacker's tagged nodes and approvals at the end.
    pub(super) has_handed_over: bool,
    /// Rights that the attacker has given, and that their holders still have.
    pub(super) gifts: BTreeSet<Gift>,
    /// IDs of the federated identities that the attacker has created or changed.
    pub(super) identities: BTreeSet<String>,
    pub(super) counts: BTreeMap<String, u64>,
    /// Rows after the last step.
    rows: Rows,
}

/// Stored rows by the names of their tables.
type Rows = BTreeMap<&'static str, Vec<bytes::Bytes>>;

/// Tables that cannot change what clients get.
const CREDENTIALS: [&str; 8] = [
    "cli_logins",
    "creators",
    "pre_auth_keys",
    "api_keys",
    "oauth_clients",
    "oauth_tokens",
    "pending_logins",
    "sign_ins",
];

impl Oracle {
    pub(super) fn new(given: Given, replica: &Replica, attacker: &Attacker) -> Self {
        let mut oracle = Self { given, ..Self::default() };
        let start = Step::by_administrator(None, "");
        let state = replica.state();
        let verdict = oracle.judge(&start, &state, &state, replica, attacker);
        verdict.expect("the start is as intended");
        oracle
    }

    /// Returns true if a node of the attacker must have no access.
    pub(super) const fn must_be_revoked(&self, node: &Node) -> bool {
        self.has_ended && !(self.has_handed_over && node.user_id.is_none())
    }

    pub(super) fn count(&mut self, name: &str) {
        *self.counts.entry(name.to_owned()).or_default() += 1;
    }

    /// Judges a step; returns true if it had an effect. `answered` is the state before the tasks of
    /// the replica have followed the step.
    pub(super) fn judge(
        &mut self,
        step: &Step,
        before: &State,
        answered: &State,
        replica: &Replica,
        attacker: &Attacker,
    ) -> Result<bool, Violation> {
        let change = Change {
            kind: &step.kind,
            before,
            after: &replica.state(),
            now: replica.now(),
            attacker,
        };
        self.count("steps");
        step.exchange.iter().try_for_each(|exchange| self.check_knowledge(exchange))?;
        if matches!(step.kind, Kind::Refused | Kind::Failed) {
            return self.check_refusal(&change, answered).map(|()| false);
        }
        self.follow_account(change.after);
        let old_rows = std::mem::replace(&mut self.rows, rows(change.after));
        let tables = differing(&old_rows, &self.rows);
        self.check_credentials(&change)?;
        self.check_undo(&change, &step.text)?;
        check_record(&change, answered)?;
        self.check_decisions(&change)?;
        self.check_gifts(&change)?;
        self.check_member(&change)?;
        self.check_settings(&change)?;
        if tables.iter().any(|table| !CREDENTIALS.contains(table)) || !change.is_by_attacker() {
            let network = Network::of(change.after, change.now);
            self.names.follow(&change, &network, &self.given)?;
            self.given.add_owned_tags(change.after, &self.names.users);
            self.check_network(&change, &network)?;
        }
        Ok(!tables.is_empty() || !change.is_by_attacker())
    }

    /// An account whose user was deleted keeps its rights and its names under its next user.
    fn follow_account(&mut self, state: &State) {
        if let Some((old, new)) = self.given.person.zip(Attacker::user(state)) {
            self.given.replace_person(new);
            let users = self.names.users.values_mut();
            users.filter(|user| **user == old).for_each(|user| *user = new);
        }
    }

    fn check_refusal(&mut self, change: &Change<'_>, answered: &State) -> Result<(), Violation> {
        if !std::ptr::eq(change.before, answered) {
            let tables = differing(&rows(change.before), &rows(answered));
            require!(tables.is_empty(), "refusal: it has changed {tables:?}");
        }
        if matches!(change.kind, Kind::Refused) {
            let last = change.before.audit_log().before(u64::MAX).next();
            let records = change.after.audit_log().after(last.map_or(0, |record| record.id));
            let mut entries = records.filter_map(|record| record.entry.as_ref());
            require!(
                entries.any(|entry| entry.refusal.is_some()),
                "audit: a refusal has no record"
            );
            self.count("refusals");
        }
        Ok(())
    }
}

/// Checks that a request which has changed nodes, users, services or the policy has an audit record.
fn check_record(change: &Change<'_>, answered: &State) -> Result<(), Violation> {
    let before = change.before;
    let is_unchanged = before.nodes().eq(answered.nodes())
        && before.users().eq(answered.users())
        && before.services().iter().eq(answered.services().iter())
        && before.current_policy_version() == answered.current_policy_version();
    if matches!(change.kind, Kind::Request { .. }) && !is_unchanged {
        let last = before.audit_log().before(u64::MAX).next().map_or(0, |record| record.id);
        require!(
            answered.audit_log().after(last).next().is_some(),
            "audit: a change has no record"
        );
    }
    Ok(())
}

/// Returns all rows except the audit log, and except the times that only record activity.
fn rows(state: &State) -> Rows {
    let mut tables = Rows::new();
    for row in state.rows() {
        let table = table_name(&row.key).unwrap();
        if !["audit", "tailnet"].contains(&table) {
            tables.entry(table).or_default().push(row.value);
        }
    }
    let approval = u8::from(state.requires_device_approval());
    tables.insert("device approval", vec![vec![approval].into()]);
    tables
}

fn differing(old: &Rows, new: &Rows) -> BTreeSet<&'static str> {
    let tables = old.keys().chain(new.keys()).copied();
    tables.filter(|table| old.get(table) != new.get(table)).collect()
}
