//! Claims about an account, and the rules of the configuration for them. Pure.

use hydrascale_config::{ClaimNames, ProviderConfig};
use hydrascale_proto::state::v1::{ScimIdentity, SyncUser};
use hydrascale_state::{USER_GROUPS_MAX, provider_group, provider_id};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::failure::{Failure, Reason};
use super::limits::CLAIM_BYTES_MAX;
use crate::json::{boolean, text};

/// Account at a provider.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(default)]
pub(super) struct Claims {
    pub(super) sub: String,
    /// ID of the account in Entra ID, whose `sub` differs for each application.
    oid: Option<String>,
    preferred_username: Option<String>,
    /// Value of the claim that `claims.name` selects.
    user_name: Option<String>,
    pub(super) name: Option<String>,
    picture: Option<String>,
    email: Option<String>,
    email_verified: Option<bool>,
    groups: Option<Vec<String>>,
    /// True if the provider says that the account has groups which it does not list.
    has_unlisted_groups: bool,
}

impl Claims {
    /// Reads the verified claims of an ID token or of the userinfo endpoint.
    pub(super) fn read(json: &Value, config: &ProviderConfig) -> Result<Self, Failure> {
        let names = &config.claims;
        let (email, verified) = (&json["email"], &json["email_verified"]);
        let uses_verified = config.email_verified_required
            && names.email_verified.as_deref().is_none_or(|name| name == "email_verified");
        let problem = if text(&json["sub"]).is_none() {
            "`sub` is missing, repeated or not a string"
        } else if names.email == "email" && !email.is_null() && !email.is_string() {
            "`email` is not a string"
        } else if uses_verified && !verified.is_null() && boolean(verified).is_none() {
            "`email_verified` is neither true nor false"
        } else {
            return Ok(Self::of(json, names));
        };
        Err(Reason::InvalidToken
            .because(format!("the claim {problem}; correct it at the provider")))
    }

    fn of(json: &Value, names: &ClaimNames) -> Self {
        let groups = claim(json, &names.groups);
        let email = claim(json, &names.email);
        let email_verified = match &names.email_verified {
            Some(name) => boolean(claim(json, name)),
            None => boolean(&json["email_verified"]).filter(|_| json["email"] == *email),
        };
        Self {
            sub: text(&json["sub"]).unwrap_or_default(),
            oid: text(&json["oid"]),
            preferred_username: text(&json["preferred_username"]),
            name: text(&json["name"]),
            picture: text(&json["picture"]),
            user_name: text(claim(json, &names.name)),
            email: text(email),
            email_verified,
            groups: read_groups(groups),
            // Entra ID's forms; the first is from OpenID Connect Core, 5.6.2.
            has_unlisted_groups: !claim(&json["_claim_names"], &names.groups).is_null()
                || names.groups == "groups" && boolean(&json["hasgroups"]) == Some(true),
        }
    }

    /// Fills absent claims from `other`. A verification counts only for its own address, but a
    /// denial needs no address.
    pub(super) fn or(self, other: Self) -> Self {
        let email = self.email.as_ref().or(other.email.as_ref()).cloned();
        let verified = |claims: &Self| claims.email_verified.filter(|_| claims.email == email);
        let denial = self.email_verified.filter(|is_verified| !is_verified);
        Self {
            email_verified: denial.or_else(|| verified(&self)).or_else(|| verified(&other)),
            email,
            sub: self.sub,
            oid: self.oid.or(other.oid),
            preferred_username: self.preferred_username.or(other.preferred_username),
            user_name: self.user_name.or(other.user_name),
            name: self.name.or(other.name),
            picture: self.picture.or(other.picture),
            groups: self.groups.or(other.groups),
            has_unlisted_groups: self.has_unlisted_groups || other.has_unlisted_groups,
        }
    }

    /// Returns the cause if the groups of the account are unknown.
    pub(super) fn omitted_groups(&self) -> Option<Failure> {
        (self.has_unlisted_groups && self.groups.is_none()).then(|| {
            Reason::GroupsOmitted.because(
                "the provider does not list the account's groups, as Entra ID does above 200; make \
                 it send only the groups that are assigned to the application",
            )
        })
    }

    /// Drops values that are too long or too many, and returns true if there were any. Groups in
    /// the configuration stay.
    pub(super) fn limit(&mut self, config: &ProviderConfig) -> bool {
        let mut dropped = false;
        for text in [
            &mut self.oid,
            &mut self.preferred_username,
            &mut self.user_name,
            &mut self.name,
            &mut self.picture,
            &mut self.email,
        ] {
            dropped |= text.take_if(|text| text.len() > CLAIM_BYTES_MAX).is_some();
        }
        if let Some(groups) = self.groups.as_mut().filter(|groups| groups.len() > USER_GROUPS_MAX) {
            let with_role = config.roles.iter().flat_map(|(_, groups)| groups);
            let configured: Vec<_> = with_role.chain(&config.allowed_groups).collect();
            groups.sort();
            groups.sort_by_key(|group| !configured.contains(&group));
            groups.truncate(USER_GROUPS_MAX);
            dropped = true;
        }
        dropped
    }

    /// Returns the name for pages and the audit log. It is an address only if that is trusted.
    pub(super) fn account(&self, config: &ProviderConfig) -> String {
        match (self.trusted_email(config), &self.user_name) {
            (Some(email), _) => email.to_owned(),
            (None, Some(name)) => format!("{} ({name})", self.sub),
            (None, None) => self.sub.clone(),
        }
    }

    /// Checks that the account passes every configured list.
    pub(super) fn check_allowed(&self, config: &ProviderConfig) -> Result<(), Failure> {
        let email = self.trusted_email(config);
        let domain = email.and_then(|email| email.rsplit_once('@')).map(|parts| parts.1);
        let passes = |list: &[String], value: Option<&str>| {
            let is_listed =
                |value: &str| list.iter().any(|listed| listed.eq_ignore_ascii_case(value));
            list.is_empty() || value.is_some_and(is_listed)
        };
        let names = &config.claims;
        let groups = &config.allowed_groups;
        let has_group =
            groups.is_empty() || groups.iter().any(|group| self.groups().contains(group));
        let has_domain = passes(&config.allowed_domains, domain);
        let has_address = passes(&config.allowed_users, email);
        if has_domain
            && has_address
            && !has_group
            && let Some(failure) = self.omitted_groups()
        {
            return Err(failure);
        }
        let (problem, key, name) = match (has_domain, has_address) {
            (true, true) if has_group => return Ok(()),
            (true, true) => (
                "the account is not in any of the allowed groups",
                "allowed_groups",
                names.groups.as_str(),
            ),
            _ if self.email.is_none() => {
                ("the account has no email address", "claims.email", names.email.as_str())
            }
            _ if email.is_none() => (
                "the account has no verified email address",
                "email_verified_required",
                names.email_verified.as_deref().unwrap_or("email_verified"),
            ),
            (false, _) => (
                "the domain of the email address is not allowed",
                "allowed_domains",
                names.email.as_str(),
            ),
            (true, false) => (
                "the email address is not among the allowed users",
                "allowed_users",
                names.email.as_str(),
            ),
        };
        Err(Reason::NotAllowed.because(format!("{problem} (claim `{name}`, setting `{key}`)")))
    }

    /// Returns the operation that stores the account as a user.
    pub(super) fn sync_user(&self, config: &ProviderConfig) -> SyncUser {
        let groups = self.groups().iter();
        // Accounts without a mailbox have no `email` in Entra ID.
        let principal = self.principal().filter(|_| !config.email_verified_required);
        let email = self.trusted_email(config).or_else(|| principal.map(String::as_str));
        SyncUser {
            provider_id: provider_id(&config.issuer, &self.sub),
            name: self.user_name.clone().unwrap_or_default(),
            display_name: self.name.clone().unwrap_or_default(),
            email: email.unwrap_or_default().to_owned(),
            picture_url: self.picture.clone().unwrap_or_default(),
            groups: groups.map(|group| provider_group(group, &config.name)).collect(),
            // Apply derives it, because SCIM can add and remove groups.
            role: None,
            scim_provider: Some(config.scim_provider()),
            scim_identity: Some(self.scim_identity()),
            guest: None,
        }
    }

    /// Returns the values that identify the account in SCIM, without the values that its user can
    /// choose.
    fn scim_identity(&self) -> ScimIdentity {
        let email = self.email.iter().filter(|_| self.email_verified == Some(true));
        // Unicode would turn some other characters, such as the Kelvin sign, into ASCII letters.
        let names = email.chain(self.principal()).map(|name| name.to_ascii_lowercase());
        ScimIdentity {
            subjects: self.oid.iter().chain([&self.sub]).cloned().collect(),
            names: names.collect(),
        }
    }

    /// Returns the sign-in name in Entra ID, which administrators assign.
    fn principal(&self) -> Option<&String> {
        self.oid.as_ref().and(self.preferred_username.as_ref())
    }

    pub(super) fn trusted_email(&self, config: &ProviderConfig) -> Option<&str> {
        let is_trusted = self.email_verified == Some(true) || !config.email_verified_required;
        self.email.as_deref().filter(|_| is_trusted)
    }

    pub(super) fn groups(&self) -> &[String] {
        self.groups.as_deref().unwrap_or_default()
    }
}

/// Reads one group, a list of groups, or an object with groups as its keys.
fn read_groups(claim: &Value) -> Option<Vec<String>> {
    let is_member =
        |value: &Value| !value.is_null() && *value != 0 && boolean(value) != Some(false);
    match claim {
        Value::String(_) => text(claim).map(|group| vec![group]),
        Value::Array(list) => Some(list.iter().filter_map(text).collect()),
        Value::Object(entries) => {
            let held =
                entries.iter().filter(|(group, value)| !group.is_empty() && is_member(value));
            Some(held.map(|(group, _)| group.clone()).collect())
        }
        Value::Null | Value::Bool(_) | Value::Number(_) => None,
    }
}

/// Returns the claim that a value of `claims` selects, or null.
fn claim<'a>(json: &'a Value, name: &str) -> &'a Value {
    if name.starts_with('/') {
        json.pointer(name).unwrap_or(&Value::Null)
    } else if is_dotted_path(name) {
        name.split('.').fold(json, |value, key| &value[key])
    } else {
        &json[name]
    }
}

/// Returns true if a name has dots, and is not a JSON Pointer, a URL or a URN.
fn is_dotted_path(name: &str) -> bool {
    name.contains('.')
        && !(name.starts_with('/') || name.starts_with("urn:") || name.contains("://"))
}

/// Returns a warning if the ID token or userinfo has a top-level claim named like a configured path.
pub(super) fn ignored_claim(responses: [&Value; 2], config: &ProviderConfig) -> Option<Failure> {
    let ClaimNames { name, email, email_verified, groups } = &config.claims;
    let is_sent = |path: &str| responses.iter().any(|json| json.get(path).is_some());
    let path = [groups, email, name]
        .into_iter()
        .chain(email_verified)
        .find(|path| is_dotted_path(path) && is_sent(path))?;
    let escaped = path.replace('~', "~0").replace('/', "~1");
    Some(Reason::ProviderError.because(format!(
        "the top-level claim `{path}` is ignored, because a dot selects a nested claim; in \
         {}.claims, write `/{escaped}` to read it, or `/{}` to keep ignoring it",
        config.block(),
        escaped.replace('.', "/")
    )))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn groups(token: &Value, path: &str) -> Vec<String> {
        let names = ClaimNames { groups: path.to_owned(), ..ClaimNames::default() };
        Claims::of(token, &names).groups().to_vec()
    }

    #[test]
    fn groups_can_be_the_keys_of_an_object() {
        let name = "urn:zitadel:iam:org:project:roles";
        let token =
            json!({name: {"eng": {"1": "a.example"}, "ops": true, "it": false, "hr": null}});
        assert_eq!(groups(&token, name), ["eng", "ops"]);
    }

    #[test]
    fn a_top_level_claim_cannot_replace_a_nested_one() {
        let both = json!({"realm.roles": ["admin"], "realm": {"roles": ["eng"]}});
        assert_eq!(groups(&both, "realm.roles"), ["eng"]);
        assert_eq!(groups(&both, "/realm.roles"), ["admin"]);
        assert!(groups(&json!({"realm.roles": ["admin"], "realm": {}}), "realm.roles").is_empty());
        let flat = json!({"realm.roles": ["admin"]});
        assert!(groups(&flat, "realm.roles").is_empty());
        assert!(groups(&flat, "/realm/roles").is_empty());
    }

    #[test]
    fn urls_urns_and_paths_with_slashes_need_no_escaping() {
        for name in
            ["urn:oid:2.5.4.31", "https://example.com/groups", "https://example.com/a.groups"]
        {
            assert_eq!(groups(&json!({name: ["eng"]}), name), ["eng"]);
        }
        let token = json!({"clients": {"org/vpn": {"roles": ["eng"]}}});
        assert_eq!(groups(&token, "clients.org/vpn.roles"), ["eng"]);
    }

    #[test]
    fn scim_gets_no_name_that_the_user_can_choose() {
        let names = |claim: &str, value: Value| {
            let claims = json!({"email": "A@a.org", "preferred_username": "B@a.org", claim: value});
            Claims::of(&claims, &ClaimNames::default()).scim_identity().names
        };
        assert!(names("sub", "1".into()).is_empty());
        assert_eq!(names("email_verified", true.into()), ["a@a.org"]);
        assert_eq!(names("oid", "1".into()), ["b@a.org"]);
    }

    #[test]
    fn chosen_claims_are_found_by_name_or_path_and_a_verification_stays_with_its_address() {
        let token = json!({
            "sub": "1", "email": "ann@example.com", "email_verified": true, "groups": ["other"],
            "https://example.com/groups": ["eng"], "profile": {"login": "ann", "mail": "ceo@example.com"},
        });
        let mut names = ClaimNames {
            name: "profile.login".to_owned(),
            email: "profile.mail".to_owned(),
            email_verified: None,
            groups: "https://example.com/groups".to_owned(),
        };
        let claims = Claims::of(&token, &names);
        assert_eq!(claims.groups(), ["eng"]);
        assert_eq!(claims.user_name.as_deref(), Some("ann"));
        assert_eq!(claims.email.as_deref(), Some("ceo@example.com"));
        assert_eq!(claims.email_verified, None);
        names.email_verified = Some("email_verified".to_owned());
        assert_eq!(Claims::of(&token, &names).email_verified, Some(true));
    }

    #[test]
    fn an_address_is_not_verified_if_userinfo_denies_it() {
        let [info, token] =
            [json!({"email_verified": false}), json!({"email": "a@a.org", "email_verified": true})]
                .map(|json| Claims::of(&json, &ClaimNames::default()));
        assert_eq!(info.or(token).email_verified, Some(false));
    }
}
