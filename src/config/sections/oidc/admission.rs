//! Who a provider admits. The file, the API and the command line share these rules.

use std::collections::BTreeSet;
use std::time::Duration;

use hydrascale_findings::{Finding, FindingCode};
use hydrascale_proto::state::v1::TailnetProvider;

use super::{DEFAULT_NAME, ProviderConfig};
use crate::compat::is_set;
use crate::reader::Reader;

/// Well-known issuers at which anyone can create an account.
const PUBLIC_ISSUERS: [&str; 4] = [
    "https://accounts.google.com",
    "https://appleid.apple.com",
    "https://gitlab.com",
    // Microsoft's tenant of personal accounts.
    "https://login.microsoftonline.com/9188040d-6c67-4c5b-b112-36a304b66dad/v2.0",
];
/// Keys that an additional tailnet replaces with its own.
const RULES: [&str; 6] =
    ["admit_all", "allowed_domains", "allowed_groups", "allowed_users", "roles", "scim"];
/// Keys whose values admit nobody.
const HARMLESS: [&str; 5] = [
    "display_name",
    "map_legacy_users",
    "only_start_if_oidc_is_available",
    "pkce.method",
    "strip_email_domain",
];
/// Value of a doubtful `refresh_interval`, whose default never checks a user again.
const DOUBTFUL_REFRESH_INTERVAL: Duration = Duration::from_mins(15);

/// Accounts that can log in through a provider.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Audience {
    /// Those that pass a list, that SCIM has provisioned, or that were invited.
    Listed,
    /// All accounts of a provider that an organisation runs.
    AllAccounts,
    /// Anyone, because anyone can create an account. This is never accepted.
    Anyone,
}

/// Whether invited guests can log in through a provider.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Guests {
    /// They cannot.
    #[default]
    Never,
    /// They can, beside the accounts that pass the lists.
    Also,
    /// Nobody else can.
    Only,
}

impl Guests {
    pub(super) fn parse(text: &str) -> Result<Self, &'static str> {
        match text {
            "never" => Ok(Self::Never),
            "also" => Ok(Self::Also),
            "only" => Ok(Self::Only),
            _ => Err("must be never, also or only"),
        }
    }
}

/// Tailnets in which a provider refuses all logins, because its keys have a mistake.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClosedIn {
    /// None.
    Nowhere,
    /// The first one. The others have their own lists.
    FirstTailnet,
    /// All.
    AllTailnets,
}

/// Entry of an `allowed_` list that no account can have.
#[derive(Debug, thiserror::Error)]
#[error("{list} has {entry:?}, which matches nobody; write {form}")]
pub struct UnmatchableEntry {
    list: &'static str,
    entry: String,
    form: &'static str,
}

impl ProviderConfig {
    /// Returns who can log in.
    pub fn audience(&self) -> Audience {
        let is_provisioned = self.scim.as_ref().is_some_and(|scim| scim.required);
        let issuer = self.issuer.replacen(":443", "", 1);
        if is_provisioned
            || self.guests == Guests::Only
            || self.lists().iter().any(|list| !list.is_empty())
        {
            Audience::Listed
        } else if PUBLIC_ISSUERS.iter().any(|public| public.eq_ignore_ascii_case(&issuer)) {
            Audience::Anyone
        } else {
            Audience::AllAccounts
        }
    }

    /// Returns true if nobody may log in until the configuration is corrected.
    pub fn is_closed(&self) -> bool {
        self.closed_in != ClosedIn::Nowhere
    }

    /// Returns a finding if the file admits all accounts, and does not say that it means to.
    pub fn open_admission(&self) -> Option<Finding> {
        let block = self.block();
        let problem = format!("{block}: every account at {} can log in", self.issuer);
        let remedy = format!(
            "set {block}.allowed_domains, allowed_groups or allowed_users; to admit them all, set \
             {block}.admit_all to true"
        );
        (self.audience() == Audience::AllAccounts && !self.admits_all)
            .then(|| Finding::new(FindingCode::OidcAdmitsAll, block, problem).with_remedy(remedy))
    }

    pub(super) fn refuse_public(&self, reader: &mut Reader<'_>) {
        if self.audience() == Audience::Anyone {
            let problem = format!(
                "is empty, so anyone with an account at {} could join; set it, allowed_groups or \
                 allowed_users",
                self.issuer
            );
            let key = format!("{}.allowed_domains", self.block());
            reader.tolerating(|reader| reader.fail_key(&key, problem));
        }
    }

    /// Trims the lists of an additional tailnet.
    ///
    /// # Errors
    /// An entry can match nobody.
    pub fn tidy_rules(&self, rules: &mut TailnetProvider) -> Result<(), UnmatchableEntry> {
        rules.allowed_domains = tidy_addresses(&rules.allowed_domains);
        rules.allowed_users = tidy_addresses(&rules.allowed_users);
        rules.allowed_groups = tidy_groups(&rules.allowed_groups);
        for role in &mut rules.roles {
            role.groups = tidy_groups(&role.groups);
        }
        let lists = [&rules.allowed_domains, &rules.allowed_users, &rules.allowed_groups];
        self.unmatchable(lists).into_iter().next().map_or(Ok(()), Err)
    }

    /// Checks new settings. Those in effect are not checked, because their other entries work.
    ///
    /// # Errors
    /// An entry of a list can match nobody.
    pub fn check_lists(&self) -> Result<(), UnmatchableEntry> {
        self.unmatchable(self.lists()).into_iter().next().map_or(Ok(()), Err)
    }

    pub(super) fn report_unmatchable(&self, reader: &mut Reader<'_>) {
        for UnmatchableEntry { list, entry, form } in self.unmatchable(self.lists()) {
            let key = format!("{}.{list}", self.block());
            let error = reader.key_error(&key, format!("has {entry:?}, which matches nobody"));
            reader.caution(error, &format!("write {form}"));
        }
    }

    const fn lists(&self) -> [&Vec<String>; 3] {
        [&self.allowed_domains, &self.allowed_users, &self.allowed_groups]
    }

    fn unmatchable(&self, [domains, users, groups]: [&Vec<String>; 3]) -> Vec<UnmatchableEntry> {
        // Another claim can hold a name that is no address.
        let is_user = |entry: &str| match self.claims.email.as_str() {
            "email" => is_address(entry),
            _ => !entry.is_empty(),
        };
        let mut found = Vec::new();
        let mut check = |list, entries: &[String], is_valid: &dyn Fn(&str) -> bool, form| {
            let invalid = entries.iter().filter(|entry| !is_valid(entry));
            found.extend(invalid.map(|entry| UnmatchableEntry {
                list,
                entry: entry.clone(),
                form,
            }));
        };
        check("allowed_domains", domains, &is_domain, "each whole domain, such as example.org");
        check("allowed_users", users, &is_user, "each whole address, such as ana@example.org");
        check("allowed_groups", groups, &|group| !group.is_empty(), "the name of a group");
        found
    }

    pub(crate) fn close_if_doubtful(&mut self, doubtful_keys: &BTreeSet<String>) {
        let prefix = format!("{}.", self.block());
        let is_other = |name: &str| self.name == DEFAULT_NAME && name.starts_with("providers");
        let own = doubtful_keys.iter().filter_map(|key| key.strip_prefix(&prefix));
        let names = Vec::from_iter(own.filter(|name| !is_other(name) && !HARMLESS.contains(name)));
        let is_rule = |name: &&str| RULES.iter().any(|rule| name.starts_with(rule));
        self.closed_in = match (names.is_empty(), names.iter().all(is_rule)) {
            (true, _) => ClosedIn::Nowhere,
            (false, true) => ClosedIn::FirstTailnet,
            (false, false) => ClosedIn::AllTailnets,
        };
        if names.contains(&"refresh_interval") {
            self.refresh_interval.get_or_insert(DOUBTFUL_REFRESH_INTERVAL);
        }
    }
}

fn is_domain(text: &str) -> bool {
    let is_allowed = |c: char| c.is_alphanumeric() || c == '-' || c == '_';
    text.split('.').all(|label| !label.is_empty() && label.chars().all(is_allowed))
}

fn is_address(text: &str) -> bool {
    let (local, domain) = text.split_once('@').unwrap_or_default();
    let is_foreign = |c: char| c.is_whitespace() || "<>:;*".contains(c);
    !local.is_empty() && !local.contains(is_foreign) && is_domain(domain)
}

/// Trims domains or addresses, and splits them at commas, which neither contains.
pub(super) fn tidy_addresses(entries: &[String]) -> Vec<String> {
    tidy(entries.iter().flat_map(|entry| entry.split(',')))
}

/// Trims groups. The name of an LDAP group contains commas.
pub(super) fn tidy_groups(entries: &[String]) -> Vec<String> {
    tidy(entries.iter().map(String::as_str))
}

/// Blank entries stay if there are no others, because an empty list admits everyone.
fn tidy<'a>(entries: impl Iterator<Item = &'a str>) -> Vec<String> {
    let trimmed = entries.map(|entry| entry.trim().to_owned());
    let (blank, others): (Vec<_>, Vec<_>) = trimmed.partition(String::is_empty);
    if others.is_empty() { blank } else { others }
}

/// Reads a list of those who may log in, and reports the entries that can match nobody.
pub(super) fn read_list(reader: &mut Reader<'_>, key: &str) -> Vec<String> {
    let entries = reader.list(key);
    for entry in &entries {
        if entry.trim().is_empty() {
            reader.notice(format!("{key}: an empty entry admits nobody; remove it"));
        } else if entry.starts_with(['“', '”', '„', '‘', '’']) {
            reader
                .notice(format!("{key}: the quotes of {entry} are part of it; use straight ones"));
        }
    }
    entries
}

/// Reports restrictions directly under `oidc` if all providers are under `oidc.providers`.
pub(super) fn refuse_stray_rules(reader: &mut Reader<'_>) {
    for name in [
        "allowed_domains",
        "allowed_groups",
        "allowed_users",
        "refresh_interval",
        "scim.token_path",
    ] {
        if is_set(reader, &format!("oidc.{name}")) {
            let problem = format!(
                "has {name} but no issuer, so that key restricts nobody; move it to its provider \
                 under oidc.providers"
            );
            reader.tolerating(|reader| reader.fail_key("oidc", problem));
        }
    }
}
