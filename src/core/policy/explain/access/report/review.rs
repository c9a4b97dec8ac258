//! What an access review shows its reviewers, and how the access in it can be removed.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use hydrascale_proto::state::v1::{
    ObserveReview, ReviewBasis, ReviewDecision, ReviewGrant, ReviewItem, ReviewItemRow, ReviewRow,
};
use hydrascale_state::{State, User, UserRole, awaits_removal, is_followed};
use hydrascale_syntax::Position;
use hydrascale_types::{Timestamp, UserId};

use super::selection::Selection;
use super::{HolderKind, Observations, ReportError, ReportQuery, ReportRow, Usage, report};
use crate::document::Text;
use crate::engine::{Engine, in_force};
use crate::explain::groups::{Group, MemberSource, groups};
use crate::selector::{Autogroup, LocatedSelector, Selector};

/// Roles that can be reviewed, and what each may do.
const ROLES: [(&str, UserRole, &str); 6] = [
    ("owner", UserRole::Owner, "change everything, including backups and the cluster's secrets"),
    ("admin", UserRole::Admin, "change everything except backups and the cluster's secrets"),
    (
        "network-admin",
        UserRole::NetworkAdmin,
        "change the policy, DNS, routes, services, keys and webhooks",
    ),
    ("it-admin", UserRole::ItAdmin, "change users, nodes, settings, keys and webhooks"),
    ("billing-admin", UserRole::BillingAdmin, "read all settings, users, nodes and the audit log"),
    ("auditor", UserRole::Auditor, "read all settings, users, nodes and the audit log"),
];

/// Step that takes away one reason for a user's access.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Removal {
    /// Deletes the name at this position of the policy.
    Name(Position),
    /// Revokes the temporary access with this ID.
    Request(u64),
    /// Ends all access of a guest.
    Guest,
    /// Makes the user a member.
    Role,
    /// The identity provider must remove the user from a group.
    ProviderGroup,
    /// Somebody must rewrite a rule, because deleting a name is not enough.
    Rule,
}

/// The present holders of the subjects of reviews.
pub struct Reviewed<'a> {
    engine: Engine,
    state: &'a State,
    now: Timestamp,
    groups: BTreeMap<String, Group>,
}

/// What one source gives within a subject, and to whom.
#[derive(Default)]
struct Source {
    access: BTreeSet<String>,
    users: BTreeSet<UserId>,
    /// Lines of the rules.
    lines: BTreeSet<u32>,
}

impl<'a> Reviewed<'a> {
    /// Compiles the policy of a state.
    pub fn of(state: &'a State, now: Timestamp) -> Self {
        let engine = Engine::for_reports(state, in_force(state));
        Self { groups: groups(&engine, state), engine, state, now }
    }

    /// Returns the grants and the items of a new review.
    ///
    /// # Errors
    /// A subject does not exist, or has too much access to list.
    pub fn plan(
        &self,
        subjects: &[String],
    ) -> Result<(Vec<ReviewGrant>, Vec<ReviewItem>), ReportError> {
        let (mut grants, mut items) = (Vec::new(), Vec::new());
        for subject in subjects {
            let mut reviews = self.state.reviews().iter().rev();
            let last =
                reviews.find(|row| row.finished_at_ms.is_some() && row.subjects.contains(subject));
            for (source, Source { access, users, .. }) in self.sources(subject)?.unwrap_or_default()
            {
                let known = last.map(|review| self.accepted(review, subject, &source));
                let grant = grants.len() as u64;
                items.extend(users.into_iter().map(|user| ReviewItem {
                    user_id: user.0,
                    grant,
                    basis: self.basis(&source, user).into(),
                    is_new: known.as_ref().is_some_and(|(_, kept)| !kept.contains(&user.0)),
                }));
                let is_added =
                    |line: &&String| known.as_ref().is_some_and(|(old, _)| !old.contains(line));
                let added = access.iter().filter(is_added).cloned().collect();
                grants.push(ReviewGrant {
                    subject: subject.clone(),
                    source,
                    access: Vec::from_iter(access),
                    added,
                });
            }
        }
        Ok((grants, items))
    }

    /// Returns what a source gave in an earlier review, and the users who kept it.
    fn accepted<'r>(
        &self,
        review: &'r ReviewRow,
        subject: &str,
        source: &str,
    ) -> (&'r [String], BTreeSet<u64>) {
        let mut grants = (0..).zip(&review.grants);
        let Some((index, grant)) =
            grants.find(|(_, grant)| grant.subject == subject && grant.source == source)
        else {
            return (&[], BTreeSet::new());
        };
        let kept = self
            .state
            .reviews()
            .items(review.id)
            .filter(|row| row.decision() == ReviewDecision::Keep);
        let users = kept.filter_map(|row| row.item).filter(|item| item.grant == index);
        (&grant.access, users.map(|item| item.user_id).collect())
    }

    /// Returns the items whose access has ended or has come back.
    pub fn observe(&self, review: &ReviewRow) -> ObserveReview {
        let found = self.sources_of(review);
        let mut observed = ObserveReview { id: review.id, ..ObserveReview::default() };
        let items = self.state.reviews().items(review.id);
        for row in items.filter(|row| is_followed(review, row, self.now)) {
            let Some((grant, user)) = grant_of(review, row) else { continue };
            let Some(sources) = found.get(grant.subject.as_str()) else { continue };
            let has_access =
                sources.get(&grant.source).is_some_and(|source| source.users.contains(&user));
            match (has_access, row.gone_at_ms) {
                (false, None) => observed.gone.push(row.number),
                (true, Some(_)) => observed.returned.push(row.number),
                (false, Some(_)) | (true, None) => {}
            }
        }
        observed
    }

    /// Returns the steps that end the access of each item that awaits its removal, by number.
    pub fn removals(&self, review: &ReviewRow) -> BTreeMap<u64, Vec<Removal>> {
        let found = self.sources_of(review);
        let items = self.state.reviews().items(review.id).filter(|row| awaits_removal(row));
        let steps = items.filter_map(|row| {
            let (grant, user) = grant_of(review, row)?;
            let source = found.get(grant.subject.as_str())?.get(&grant.source)?;
            let user = self.state.user(user).filter(|_| source.users.contains(&user))?;
            Some((row.number, self.steps(&grant.source, user, &source.lines)))
        });
        steps.collect()
    }

    /// Returns the use of each item, by number. A role has none.
    pub fn usage(&self, review: &ReviewRow, seen: &Arc<Observations>) -> BTreeMap<u64, Usage> {
        let mut found: BTreeMap<(&str, String, UserId), Usage> = BTreeMap::new();
        for subject in &review.subjects {
            let [destination, group] =
                ["tag:", "group:"].map(|kind| subject.starts_with(kind).then(|| subject.clone()));
            let query = ReportQuery { destination, group, ..ReportQuery::default() };
            let rows = Selection::of(&self.engine, self.state, &query).and_then(|named| {
                let seen = Some(Arc::clone(seen));
                let selection = Selection { is_brief: true, ignores_devices: true, seen, ..named };
                Ok(report(&self.engine, self.state, &selection, self.now)?.rows)
            });
            for row in rows.into_iter().flatten().filter(|row| row.kind == HolderKind::User) {
                let (Some(usage), Ok(user)) = (row.usage, row.id.parse()) else { continue };
                let entry = found.entry((subject, row.source, UserId(user)));
                entry.and_modify(|known| *known = known.and(usage)).or_insert(usage);
            }
        }
        let items = self.state.reviews().items(review.id).filter_map(|row| {
            let (grant, user) = grant_of(review, row)?;
            let usage = found.get(&(&grant.subject, grant.source.clone(), user)).copied();
            (!grant.subject.starts_with("role:")).then(|| (row.number, usage.unwrap_or_default()))
        });
        items.collect()
    }

    fn steps(&self, source: &str, user: &User, lines: &BTreeSet<u32>) -> Vec<Removal> {
        let document = self.engine.document();
        let names_user =
            |token: &&Text| self.engine.table.users.only_named(&token.text) == Some(user.id);
        match self.basis(source, user.id) {
            ReviewBasis::Role => vec![Removal::Role],
            ReviewBasis::Guest => vec![Removal::Guest],
            ReviewBasis::ProviderGroup => vec![Removal::ProviderGroup],
            ReviewBasis::PolicyGroup | ReviewBasis::Temporary => {
                let listed =
                    document.names.groups.get(source).into_iter().flatten().filter(names_user);
                let requests = user.access.iter().filter(|request| request.group == source);
                let active = requests.filter(|request| {
                    request.state() == hydrascale_proto::state::v1::AccessState::Active
                });
                let names = listed.map(|token| Removal::Name(token.at));
                names.chain(active.map(|request| Removal::Request(request.id))).collect()
            }
            ReviewBasis::Rule => {
                let acls = document.acls.iter().flatten().map(|rule| (rule.at, &rule.src));
                let grants = document.grants.iter().flatten().map(|rule| (rule.at, &rule.src));
                let logins = document.ssh.iter().flatten().map(|rule| (rule.at, &rule.src));
                let rules =
                    acls.chain(grants).chain(logins).filter(|(at, _)| lines.contains(&at.line));
                let steps = Vec::from_iter(rules.filter_map(|(_, src)| rule_step(src, source)));
                if steps.is_empty() { vec![Removal::Rule] } else { steps }
            }
        }
    }

    fn basis(&self, source: &str, user: UserId) -> ReviewBasis {
        let members = self.groups.get(source).into_iter().flat_map(|group| &group.members);
        let member =
            members.filter(|member| member.user == Some(user)).map(|member| member.source).next();
        let is_role = source.starts_with("role:")
            || matches!(Selector::parse(source), Ok(Selector::Auto(Autogroup::Role(_))));
        match member {
            _ if self.state.user(user).is_some_and(|user| user.is_guest()) => ReviewBasis::Guest,
            Some(MemberSource::Policy) => ReviewBasis::PolicyGroup,
            Some(MemberSource::Provider) => ReviewBasis::ProviderGroup,
            Some(MemberSource::Request(_)) => ReviewBasis::Temporary,
            None if is_role => ReviewBasis::Role,
            None => ReviewBasis::Rule,
        }
    }

    /// Returns the sources of each subject about which something is known. One that no longer
    /// exists has none.
    fn sources_of<'r>(&self, review: &'r ReviewRow) -> BTreeMap<&'r str, BTreeMap<String, Source>> {
        let known = review.subjects.iter().filter_map(|subject| match self.sources(subject) {
            Ok(sources) => Some((subject.as_str(), sources?)),
            Err(ReportError::Query(_)) => Some((subject.as_str(), BTreeMap::new())),
            Err(_) => None,
        });
        known.filter(|_| self.engine.parse_errors().is_none()).collect()
    }

    /// Returns `None` for a tag without active nodes, to which access can come back at any time.
    fn sources(&self, subject: &str) -> Result<Option<BTreeMap<String, Source>>, ReportError> {
        let is_active = |id: &UserId| !self.state.has_left(*id);
        let mut source = Source::default();
        if subject.starts_with("tag:") {
            return self.sources_of_tag(subject);
        } else if subject.starts_with("group:") {
            let rows =
                self.rows(ReportQuery { group: Some(subject.to_owned()), ..Default::default() })?;
            let group = self.groups.get(subject).ok_or_else(|| ReportError::unknown(subject))?;
            let own = rows.iter().flatten().filter(|row| row.kind == HolderKind::Group);
            source.access.extend(own.map(in_words));
            source.access.extend(group.tags.iter().map(|tag| format!("give nodes {tag}")));
            source
                .users
                .extend(group.members.iter().filter_map(|member| member.user).filter(is_active));
        } else {
            let role = ROLES.iter().find(|(name, ..)| subject.strip_prefix("role:") == Some(name));
            let (_, role, rights) = role.ok_or_else(|| ReportError::Subject(subject.to_owned()))?;
            let users = self.state.users().filter(|user| user.role == *role);
            source.access.insert((*rights).to_owned());
            source.users.extend(users.map(|user| user.id).filter(is_active));
        }
        Ok(Some(BTreeMap::from([(subject.to_owned(), source)])))
    }

    fn sources_of_tag(&self, tag: &str) -> Result<Option<BTreeMap<String, Source>>, ReportError> {
        let query = ReportQuery { destination: Some(tag.to_owned()), ..ReportQuery::default() };
        Ok(self.rows(query)?.map(|rows| {
            let mut sources: BTreeMap<String, Source> = BTreeMap::new();
            for row in rows.iter().filter(|row| row.kind == HolderKind::User) {
                let source = sources.entry(row.source.clone()).or_default();
                source.access.insert(in_words(row));
                source.users.extend(row.id.parse().ok().map(UserId));
                source.lines.insert(row.line);
            }
            sources
        }))
    }

    /// Returns what people may do with any device; `None` if the destination has no hosts.
    fn rows(&self, query: ReportQuery) -> Result<Option<Vec<ReportRow>>, ReportError> {
        let selection = Selection {
            is_brief: true,
            ignores_devices: true,
            omits_members: query.group.is_some(),
            ..Selection::of(&self.engine, self.state, &query)?
        };
        let found = report(&self.engine, self.state, &selection, self.now)?;
        Ok(found.warnings.is_empty().then_some(found.rows))
    }
}

fn grant_of<'a>(review: &'a ReviewRow, row: &ReviewItemRow) -> Option<(&'a ReviewGrant, UserId)> {
    let item = row.item?;
    Some((review.grants.get(usize::try_from(item.grant).ok()?)?, UserId(item.user_id)))
}

/// Returns the step for a rule that has a source. A rule needs at least one.
fn rule_step(src: &[LocatedSelector], source: &str) -> Option<Removal> {
    let named = src.iter().find(|located| located.text == source)?;
    let is_removable = src.len() > 1 && matches!(named.selector, Selector::User(_));
    Some(if is_removable { Removal::Name(named.at) } else { Removal::Rule })
}

fn in_words(row: &ReportRow) -> String {
    let place = match row.destination.as_str() {
        "*" => "everything",
        "autogroup:self" => "their own devices",
        "autogroup:internet" => "the internet",
        other => other,
    };
    let mut text = match (row.ssh_users.as_slice(), row.ports.as_slice()) {
        ([], [all]) if all == "*" => format!("connect to {place} on all ports"),
        ([], ports) => format!("connect to {place} on {}", ports.join(", ")),
        (users, _) => format!("log in to {place} with SSH as {}", users.join(", ")),
    };
    text.extend(row.notes.iter().map(|note| format!(" ({note})")));
    text.chars().take(500).collect()
}
