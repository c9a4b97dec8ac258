//! Identity providers (`oidc`).

pub(crate) mod admission;
mod group_lists;
mod stored;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use hydrascale_findings::{Finding, FindingCode};
use hydrascale_proto::state::v1::{ScimProvider, ScimRole};
use hydrascale_state::{User, UserRole, provider_group};
use hydrascale_types::{parse_go_duration, parse_prometheus_duration};

use self::admission::{
    ClosedIn, Guests, read_list, refuse_stray_rules, tidy_addresses, tidy_groups,
};
use super::client::ApiSecret;
use super::scim::ScimConfig;
use crate::address::ServerUrl;
use crate::compat::is_set;
use crate::file::Environment;
use crate::reader::Reader;
use crate::tree::Value;
use crate::values::to_json;

/// Name of the provider whose keys are directly under `oidc`.
const DEFAULT_NAME: &str = "default";
/// Maximum length of the name of a provider, which is part of URLs and alarms.
const NAME_BYTES_MAX: usize = 32;
/// Default of `refresh_grace_period`.
const GRACE_PERIOD: Duration = Duration::from_secs(3600);
/// Interval of `refresh_interval: auto`.
const AUTO_REFRESH_INTERVAL: Duration = Duration::from_mins(15);
/// Lifetime of the refresh tokens of an Okta organization's own issuer, which has no setting for it.
const OKTA_TOKEN_LIFETIME: Duration = Duration::from_hours(90 * 24);
/// Keys under `roles`. A member of several groups gets the first of their roles.
pub(crate) const ROLES: [(&str, UserRole); 6] = [
    ("owner", UserRole::Owner),
    ("admin", UserRole::Admin),
    ("network_admin", UserRole::NetworkAdmin),
    ("it_admin", UserRole::ItAdmin),
    ("auditor", UserRole::Auditor),
    ("billing_admin", UserRole::BillingAdmin),
];
/// Parameters of the authorization request on which the checks of a login depend.
const RESERVED_PARAMS: [&str; 8] = [
    "client_id",
    "code_challenge",
    "code_challenge_method",
    "nonce",
    "redirect_uri",
    "response_type",
    "scope",
    "state",
];

/// Settings of single sign-on.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OidcConfig {
    /// Providers in the order of the login page; empty = no single sign-on.
    pub providers: Vec<ProviderConfig>,
}

/// Identity provider: the keys directly under `oidc`, or under `oidc.providers.NAME`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProviderConfig {
    /// `NAME`, or `default`.
    pub name: String,
    /// Name on the login page (`display_name`); by default `NAME`, or the host of the issuer.
    pub display_name: String,
    /// URL of the provider, without a trailing slash (`issuer`).
    pub issuer: String,
    /// ID of this cluster at the provider (`client_id`).
    pub client_id: String,
    /// Secret of this cluster at the provider.
    pub client_secret: ClientSecret,
    /// True if a new cluster is created only while the provider answers; true by default.
    pub only_start_if_oidc_is_available: bool,
    /// Requested scopes (`scope`); by default `openid profile email`.
    pub scope: Vec<String>,
    /// Further parameters of the authorization request (`extra_params`).
    pub extra_params: BTreeMap<String, String>,
    /// `pkce.method` if `pkce.enabled` is true.
    pub pkce: Option<PkceMethod>,
    /// True if only verified e-mail addresses count; true by default.
    pub email_verified_required: bool,
    /// True if an SSH check needs the claim `auth_time`; true by default.
    pub auth_time_required: bool,
    /// Names of the claims that are read (`claims`).
    pub claims: ClaimNames,
    /// Domains of the e-mail addresses that may log in; empty = all.
    pub allowed_domains: Vec<String>,
    /// E-mail addresses that may log in; empty = all.
    pub allowed_users: Vec<String>,
    /// Groups whose members may log in; empty = all.
    pub allowed_groups: Vec<String>,
    /// True if the lists are empty on purpose (`admit_all`).
    pub admits_all: bool,
    /// Whether invited guests can log in (`guests`).
    pub guests: Guests,
    /// Tailnets in which nobody may log in, because the keys have a mistake.
    pub closed_in: ClosedIn,
    /// True if a node expires with the ID token of its login.
    pub use_expiry_from_token: bool,
    /// Roles with the groups that have them, the highest first (`roles`).
    pub roles: Vec<(UserRole, Vec<String>)>,
    /// Interval at which each user is checked at the provider; absent = only at logins.
    pub refresh_interval: Option<Duration>,
    /// True for `refresh_interval: auto`: a user who gets no refresh token can still log in.
    pub is_refresh_optional: bool,
    /// Age at which the provider refuses a refresh token, however often it is used. Zero =
    /// none, whatever the provider states.
    pub refresh_token_lifetime: Option<Duration>,
    /// Time that users have to log in after the provider has refused many tokens at once.
    pub refresh_grace_period: Duration,
    /// Provisioning by the provider (`scim`).
    pub scim: Option<ScimConfig>,
    /// True if the provider is stored in the cluster, and not in the file.
    pub is_stored: bool,
}

/// Locations of claims. Each is a name, a path with dots, or a JSON Pointer.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize)]
pub struct ClaimNames {
    /// Claim with the user name; by default `preferred_username`.
    pub name: String,
    /// Claim with the e-mail address; by default `email`.
    pub email: String,
    /// Claim that is true if that address is verified. By default it is `email_verified`, which counts
    /// only for the address in `email`.
    pub email_verified: Option<String>,
    /// Claim with the groups; by default `groups`.
    pub groups: String,
}

impl Default for ClaimNames {
    fn default() -> Self {
        Self {
            name: "preferred_username".to_owned(),
            email: "email".to_owned(),
            email_verified: None,
            groups: "groups".to_owned(),
        }
    }
}

impl ClaimNames {
    fn read(reader: &mut Reader<'_>, block: &str) -> Self {
        require_mapping(reader, block);
        let default = Self::default();
        let mut read =
            |name| reader.string(&format!("{block}.{name}")).filter(|text| !text.is_empty());
        Self {
            name: read("name").unwrap_or(default.name),
            email: read("email").unwrap_or(default.email),
            email_verified: read("email_verified"),
            groups: read("groups").unwrap_or(default.groups),
        }
    }
}

/// Source of a client secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClientSecret {
    /// `client_secret`; empty for a public client.
    Value(ApiSecret),
    /// `client_secret_path`, which is read at each use.
    File(PathBuf),
}

/// Form of the PKCE challenge (RFC 7636).
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize)]
pub enum PkceMethod {
    /// The verifier itself.
    Plain,
    /// The hash of the verifier.
    S256,
}

impl OidcConfig {
    pub(crate) fn read(reader: &mut Reader<'_>) -> Self {
        let mut providers = Vec::from_iter(ProviderConfig::read(reader, "oidc", DEFAULT_NAME));
        let names = provider_names(reader);
        if providers.is_empty() && !names.is_empty() {
            refuse_stray_rules(reader);
        }
        for name in names {
            let block = format!("oidc.providers.{name}");
            let issuer = format!("{block}.issuer");
            if reader.lookup(&issuer).is_none() {
                reader.fail_key(&issuer, "is missing; set it to the URL of the provider");
            }
            let Some(new) = ProviderConfig::read(reader, &block, &name) else {
                continue;
            };
            let is_same = |old: &ProviderConfig| old.name == name || old.issuer == new.issuer;
            if providers.iter().any(is_same) {
                let problem = "has the name or the issuer of another provider; keep one of the two";
                reader.fail_key(&block, problem);
                continue;
            }
            providers.push(new);
        }
        Self { providers }
    }
}

impl ProviderConfig {
    /// Value of `refresh_interval` that checks the users who have a refresh token.
    pub const AUTO_REFRESH: &str = "auto";

    /// Returns the path of the provider's keys in the file.
    pub fn block(&self) -> String {
        match self.name.as_str() {
            DEFAULT_NAME => "oidc".to_owned(),
            name => format!("oidc.providers.{name}"),
        }
    }

    /// Returns true if the user has an account at this provider.
    pub fn has_user(&self, user: &User) -> bool {
        user.issuer() == Some(&self.issuer)
    }

    /// Returns a finding if former users lose their access only by `node.expiry`.
    pub fn lasting_access(&self) -> Option<Finding> {
        if self.refresh_interval.is_some() || self.scim.is_some() || self.use_expiry_from_token {
            return None;
        }
        let block = self.block();
        let problem = format!(
            "{block}: a person who is removed at the provider keeps access for as long as their \
             keys are valid"
        );
        let remedy = if self.is_stored {
            "run `oidc set --refresh-interval auto`".to_owned()
        } else {
            format!("set {block}.refresh_interval to auto, or set {block}.scim")
        };
        Some(Finding::new(FindingCode::OidcAccessUnlimited, block, problem).with_remedy(remedy))
    }

    /// Returns the settings from which commands derive the groups, role and suspension of a user.
    pub fn scim_provider(&self) -> ScimProvider {
        let qualify = |name: &String| provider_group(name, &self.name);
        let roles = self.roles.iter().map(|(role, groups)| ScimRole {
            role: (*role).into(),
            groups: groups.iter().map(qualify).collect(),
        });
        ScimProvider {
            name: self.name.clone(),
            enabled: self.scim.is_some(),
            required: self.scim.as_ref().is_some_and(|scim| scim.required),
            roles: roles.collect(),
        }
    }

    /// Returns `None` without an issuer or a client. The other keys then have no effect, and
    /// headscale starts with any value of them.
    fn read(reader: &mut Reader<'_>, block: &str, name: &str) -> Option<Self> {
        let Some(issuer) = read_issuer(reader, block, name == DEFAULT_NAME) else {
            reader.tolerating(|reader| Self::read_options(reader, block, name, None));
            if is_set(reader, &format!("{block}.scim.token_path")) {
                reader.notice(format!(
                    "{block}.scim has no effect without {block}.issuer, even after `oidc set`; move \
                     the whole provider into this file"
                ));
            }
            return None;
        };
        let mut provider = Self::read_options(reader, block, name, Some(&issuer));
        let secret = format!("{block}.client_secret");
        let path = format!("{secret}_path");
        match [&secret, &path].map(|key| is_set(reader, key)) {
            [true, true] => reader
                .fail_key(&secret, format!("cannot be combined with {path}; keep one of the two")),
            [false, false] if provider.pkce.is_none() => {
                provider.pkce = Some(PkceMethod::S256);
                let problem = format!("is missing; set it, {path} or pkce.enabled");
                let error = reader.key_error(&secret, problem);
                reader.caution(error, "logins use a public client, with PKCE");
            }
            _ => {}
        }
        provider.refuse_unclear_groups(reader);
        provider.refuse_public(reader);
        provider.report_unmatchable(reader);
        Some(provider)
    }

    fn read_options(
        reader: &mut Reader<'_>,
        block: &str,
        name: &str,
        issuer: Option<&ServerUrl>,
    ) -> Self {
        let key = |name: &str| format!("{block}.{name}");
        let host = issuer.filter(|_| name == DEFAULT_NAME).map(ServerUrl::host);
        let display_name = reader.string(&key("display_name"));
        let mut scope = reader.list(&key("scope"));
        if scope.is_empty() {
            scope = ["openid", "profile", "email"].map(str::to_owned).into();
        }
        let must_answer = reader.bool(&key("only_start_if_oidc_is_available"));
        let refresh_interval = reader.parse(&key("refresh_interval"), parse_refresh_interval);
        let token_lifetime = reader.parse(&key("refresh_token_lifetime"), |text| {
            parse_prometheus_duration(text).map_err(|_| "must be 0 or a duration, such as 30d")
        });
        let grace_period = reader.parse(&key("refresh_grace_period"), |text| {
            parse_go_duration(text).map_err(|_| "must be 0 or a duration, such as 1h")
        });
        Self {
            name: name.to_owned(),
            display_name: display_name.unwrap_or_else(|| host.unwrap_or(name).to_owned()),
            issuer: issuer.map(ToString::to_string).unwrap_or_default(),
            client_id: reader.string(&key("client_id")).unwrap_or_default(),
            client_secret: read_secret(reader, block),
            only_start_if_oidc_is_available: must_answer.unwrap_or(true),
            scope,
            extra_params: reader
                .tolerating(|reader| read_extra_params(reader, &key("extra_params"))),
            pkce: read_pkce(reader, &key("pkce")),
            email_verified_required: reader.bool(&key("email_verified_required")).unwrap_or(true),
            auth_time_required: reader.bool(&key("auth_time_required")).unwrap_or(true),
            claims: ClaimNames::read(reader, &key("claims")),
            allowed_domains: tidy_addresses(&read_list(reader, &key("allowed_domains"))),
            allowed_users: tidy_addresses(&read_list(reader, &key("allowed_users"))),
            allowed_groups: tidy_groups(&read_list(reader, &key("allowed_groups"))),
            admits_all: reader.bool(&key("admit_all")).unwrap_or(false),
            guests: reader.parse(&key("guests"), Guests::parse).unwrap_or_default(),
            closed_in: ClosedIn::Nowhere,
            use_expiry_from_token: reader.bool(&key("use_expiry_from_token")).unwrap_or(false),
            roles: read_roles(reader, &key("roles")),
            refresh_interval: refresh_interval.and_then(Refresh::interval),
            is_refresh_optional: refresh_interval == Some(Refresh::Auto),
            refresh_token_lifetime: token_lifetime
                .or_else(|| known_token_lifetime(&issuer?.to_string())),
            refresh_grace_period: grace_period.unwrap_or(GRACE_PERIOD),
            scim: ScimConfig::read(reader, &key("scim")),
            is_stored: false,
        }
    }
}

fn provider_names(reader: &mut Reader<'_>) -> Vec<String> {
    const KEY: &str = "oidc.providers";
    let Some(Value::Map(entries)) = reader.lookup(KEY).map(|setting| setting.value) else {
        if let Some(setting) = reader.setting(KEY) {
            reader.fail(setting.error("must map names to providers"));
        }
        return Vec::new();
    };
    let is_valid = |name: &String| {
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '_';
        (1..=NAME_BYTES_MAX).contains(&name.len()) && name.chars().all(is_allowed)
    };
    let names = entries.into_iter().map(|entry| entry.key);
    let (valid, invalid): (Vec<_>, Vec<_>) = names.partition(is_valid);
    for name in invalid {
        let problem = format!("must be a name of up to {NAME_BYTES_MAX} letters, digits, - and _");
        reader.fail_key(&format!("{KEY}.{name}"), problem);
    }
    valid
}

/// Returns the issuer of a provider that also has a client. headscale starts without a client, and
/// with any issuer if that need not be available; nobody can log in then.
fn read_issuer(reader: &mut Reader<'_>, block: &str, is_headscales: bool) -> Option<ServerUrl> {
    let key = |name: &str| format!("{block}.{name}");
    let parse = |reader: &mut Reader<'_>| reader.parse(&key("issuer"), ServerUrl::parse);
    let must_answer = key("only_start_if_oidc_is_available");
    let is_optional = is_headscales && reader.bool(&must_answer) == Some(false);
    let issuer = match is_optional {
        true => reader.tolerating(parse),
        false => parse(reader),
    }?;
    if is_set(reader, &key("client_id")) {
        return Some(issuer);
    }
    let refuse = |reader: &mut Reader<'_>| {
        let problem = format!("is missing; {block}.issuer requires it");
        reader.fail_key(&key("client_id"), problem);
    };
    match is_headscales {
        true => reader.tolerating(refuse),
        false => refuse(reader),
    }
    None
}

fn read_secret(reader: &mut Reader<'_>, block: &str) -> ClientSecret {
    let value = reader.string(&format!("{block}.client_secret"));
    match reader.string(&format!("{block}.client_secret_path")) {
        Some(path) => {
            let path = expand_variables(&path, reader.environment());
            ClientSecret::File(reader.resolve(Path::new(&path)))
        }
        None => ClientSecret::Value(ApiSecret::new(value.unwrap_or_default())),
    }
}

/// Replaces `$NAME` and `${NAME}`, as headscale does for the credentials of systemd.
pub(crate) fn expand_variables(text: &str, environment: &Environment) -> String {
    let mut parts = text.split('$');
    let mut expanded = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let end = part.find(|c: char| !c.is_ascii_alphanumeric() && c != '_');
        let bare = part.split_at(end.unwrap_or(part.len()));
        let braced = part.strip_prefix('{').and_then(|rest| rest.split_once('}'));
        let (name, rest) = braced.unwrap_or(bare);
        expanded.extend([environment.variable(name).unwrap_or_default(), rest]);
    }
    expanded
}

/// Reads a mapping, or a JSON object from the environment.
fn read_extra_params(reader: &mut Reader<'_>, key: &str) -> BTreeMap<String, String> {
    let Some(setting) = reader.setting(key) else {
        return BTreeMap::new();
    };
    let json = match setting.text() {
        Some(text) => serde_json::from_str(text).unwrap_or_default(),
        None => to_json(&setting.value),
    };
    let serde_json::Value::Object(entries) = json else {
        reader.reject_kind(&setting, "must map names to single values");
        return BTreeMap::new();
    };
    let mut params = BTreeMap::new();
    for (name, value) in entries {
        match value.as_str() {
            _ if RESERVED_PARAMS.contains(&name.as_str()) => {
                reader.fail(setting.error(format!(
                    "must not contain {name}, which is set automatically for each login"
                )));
            }
            Some(text) => drop(params.insert(name, text.to_owned())),
            None => reader.fail(setting.error(format!("must have a single value for {name}"))),
        }
    }
    params
}

fn require_mapping(reader: &mut Reader<'_>, key: &str) {
    let is_other =
        reader.lookup(key).is_some_and(|setting| !matches!(setting.value, Value::Map(_)));
    if is_other && let Some(setting) = reader.setting(key) {
        reader.fail(setting.error("must be a mapping of keys"));
    }
}

fn read_pkce(reader: &mut Reader<'_>, block: &str) -> Option<PkceMethod> {
    let method = reader.parse(&format!("{block}.method"), |text| match text {
        "plain" => Ok(PkceMethod::Plain),
        "S256" => Ok(PkceMethod::S256),
        _ => Err("must be plain or S256"),
    });
    let key = format!("{block}.enabled");
    let enabled = reader.bool(&key);
    // headscale knows `oidc.enabled`, so that misplaced key is not reported as unknown.
    if enabled.is_none() && block == "oidc.pkce" && is_enabled_beside_pkce(reader) {
        let problem = "is missing, but oidc.enabled is set; indent that key, or remove it";
        reader.tolerating(|reader| reader.fail_key(&key, problem));
    }
    enabled?.then_some(method.unwrap_or(PkceMethod::S256))
}

fn is_enabled_beside_pkce(reader: &Reader<'_>) -> bool {
    let Some(Value::Map(entries)) = reader.lookup("oidc").map(|setting| setting.value) else {
        return false;
    };
    ["enabled", "pkce"].iter().all(|name| entries.iter().any(|entry| entry.key == *name))
}

/// A role with an empty list counts as configured, so that its last group can be removed.
fn read_roles(reader: &mut Reader<'_>, block: &str) -> Vec<(UserRole, Vec<String>)> {
    require_mapping(reader, block);
    let read = |(name, role)| {
        let key = format!("{block}.{name}");
        reader.setting(&key).map(|_| (role, tidy_groups(&reader.list(&key))))
    };
    ROLES.into_iter().filter_map(read).collect()
}

/// Value of `refresh_interval`.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Refresh {
    Off,
    Auto,
    Every(Duration),
}

impl Refresh {
    const fn interval(self) -> Option<Duration> {
        match self {
            Self::Off => None,
            Self::Auto => Some(AUTO_REFRESH_INTERVAL),
            Self::Every(interval) => Some(interval),
        }
    }
}

fn parse_refresh_interval(text: &str) -> Result<Refresh, &'static str> {
    match parse_go_duration(text) {
        Ok(Duration::ZERO) => Ok(Refresh::Off),
        Ok(interval) if interval >= Duration::from_secs(1) => Ok(Refresh::Every(interval)),
        _ if text == ProviderConfig::AUTO_REFRESH => Ok(Refresh::Auto),
        _ => Err("must be auto, 0 or a duration of at least 1s, such as 15m"),
    }
}

/// Okta's custom authorization servers have a path, and a lifetime that their owner chooses.
fn known_token_lifetime(issuer: &str) -> Option<Duration> {
    let domains = [".okta.com", ".okta-emea.com", ".oktapreview.com"];
    domains.iter().any(|domain| issuer.ends_with(domain)).then_some(OKTA_TOKEN_LIFETIME)
}
