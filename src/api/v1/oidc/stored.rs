//! Routes under `/oidc/provider`. A provider is first tested with a sign-in, and then stored.

#[cfg(test)]
mod tests;

use hydrascale_api_types::oidc::{NewProvider, ProviderTest, TestedProvider};
use hydrascale_api_types::{Empty, NoBody};
use hydrascale_config::{Audience, ClientSecret, ProviderConfig};
use hydrascale_identity::oidc::{StoredProviderError, TestId, open_provider, seal_provider};
use hydrascale_proto::state::v1::{
    LinkUsers, SetStoredProvider, StoredProviderRow, SyncUser, UserLink,
};
use hydrascale_raft::FEATURE_LEVELS;
use hydrascale_state::UserRole;
use hydrascale_state::rights::Rights;
use serde_json::Value;

use crate::call::Call;
use crate::error::{ApiError, ApiResult, ErrorKind};
use crate::routes::Path;

const REFRESH_KEY: &str = "refresh_interval";
const OVERRIDDEN: &str = "the configuration file overrides the stored provider: remove its \
                          provider on each replica and reload, or run `oidc remove`";

pub(super) async fn test(call: Call, _: Path<0>, body: NewProvider) -> ApiResult<ProviderTest> {
    let config = ProviderConfig::from_request(&body.settings.to_string())
        .map_err(|errors| ApiError::bad_request(errors.to_string().replace('\n', "; ")))?;
    config.check_lists().map_err(|error| ApiError::bad_request(error.to_string()))?;
    check_admission(&config, body.allow_all)?;
    let settings = settings_to_test(&call, body.settings, &config)?.to_string();
    let secret = match body.client_secret.trim() {
        "" => stored_secret(&call, &config).unwrap_or_default(),
        secret => secret.to_owned(),
    };
    let state = call.state();
    let has_owner = state.users().any(|user| user.role == UserRole::Owner && config.has_user(user));
    let forgets_owner = config.roles.iter().all(|(role, _)| *role != UserRole::Owner);
    if has_owner && forgets_owner && !config.roles.is_empty() {
        return Err(ApiError::bad_request(
            "the owners would lose their role at their next login, because oidc.roles has no key \
             owner: list their groups there, or write owner: [] to have no owner",
        ));
    }
    let row = seal_provider(&call.webhooks().noise_key, &state, settings, &secret)?;
    let id = TestId::random();
    call.operations()?.test_provider(id, &row).await?;
    Ok(ProviderTest {
        id: id.to_string(),
        url: format!("{}{}", call.server_url(), id.link()),
        needs_owner: !has_owner && check_can_make_owner(&call, &config).is_ok(),
        is_overridden: call.oidc().overrides(&config),
    })
}

pub(super) async fn set(mut call: Call, _: Path<0>, body: TestedProvider) -> ApiResult<Empty> {
    let untested = || {
        ApiError::bad_request("the test has not passed, or has expired: test the provider again")
    };
    let state = call.state();
    let id = TestId::parse(&body.test_id).ok_or_else(untested)?;
    let row = id.candidate(&state).ok_or_else(untested)?;
    let config = open(&call, &row)?;
    let tester = id.passed_by(&state, &config).ok_or_else(untested)?;
    let stored = state.stored_provider();
    let in_effect = stored_for(&call, &config);
    let is_checked = in_effect.as_ref().is_some_and(|old| old.refresh_interval.is_some());
    let row = match config.is_refresh_optional && !is_checked && !id.has_refreshed(&state) {
        true => without_refresh(&call, &row, &config)?,
        false => row,
    };
    let is_repeated = in_effect == Some(open(&call, &row)?);
    if !is_repeated && body.replaces.as_ref().is_some_and(|seen| *seen != revision(stored)) {
        let detail = "someone else has changed the provider in the meantime, so your settings were \
                      not stored: review the current ones, and make your change again";
        return Err(ApiError::new(ErrorKind::Conflict, detail));
    }
    if !body.owner.is_empty() {
        check_can_make_owner(&call, &config)?;
        // The link works again if its report is evicted, so the caller may have seen another report.
        if body.owner != tester.provider_id {
            let detail = "the owner is not the account that passed the test: test again";
            return Err(ApiError::new(ErrorKind::Conflict, detail));
        }
    }
    let allowed = allowed(&config).unwrap_or_else(|| "all accounts".to_owned());
    call.set_target(format!("{} with client {} for {allowed}", config.issuer, config.client_id));
    call.propose(SetStoredProvider { provider: Some(row) }).await?;
    if !body.owner.is_empty() {
        call.set_target(format!("owner {}", tester.provider_id));
        make_owner(&call, tester).await?;
    }
    Ok(Empty {})
}

pub(super) async fn remove(call: Call, _: Path<0>, _: NoBody) -> ApiResult<Empty> {
    call.propose(SetStoredProvider { provider: None }).await?;
    Ok(Empty {})
}

/// Returns the reason if a provider is stored, but this replica does not use it.
pub(super) fn warning(call: &Call) -> Option<String> {
    match open(call, call.state().stored_provider()?) {
        Ok(config) => call.oidc().overrides(&config).then(|| OVERRIDDEN.to_owned()),
        Err(error) => Some(format!("the stored provider is off: {error}; run `oidc set` again")),
    }
}

/// Returns a hash of the settings and the encrypted secret; empty without a provider.
pub(super) fn revision(stored: Option<&StoredProviderRow>) -> String {
    let Some(row) = stored else { return String::new() };
    blake3::hash(&[row.settings.as_bytes(), &row.client_secret[..]].concat()).to_string()
}

fn open(call: &Call, row: &StoredProviderRow) -> Result<ProviderConfig, StoredProviderError> {
    open_provider(&call.webhooks().noise_key, &call.state(), row)
}

/// Returns the stored provider if it has the issuer of `new`.
fn stored_for(call: &Call, new: &ProviderConfig) -> Option<ProviderConfig> {
    open(call, call.state().stored_provider()?).ok().filter(|old| old.issuer == new.issuer)
}

/// Returns the settings with tidy lists, and with the check of accounts if it is the default: for a
/// new provider, and for one that has it.
fn settings_to_test(call: &Call, mut settings: Value, config: &ProviderConfig) -> ApiResult<Value> {
    for (key, list) in [
        ("allowed_domains", &config.allowed_domains),
        ("allowed_users", &config.allowed_users),
        ("allowed_groups", &config.allowed_groups),
    ] {
        if let Some(value) = settings.get_mut(key) {
            *value = list.clone().into();
        }
    }
    // The previous release turns a provider with these values off.
    if call.status().feature_level < Some(FEATURE_LEVELS.max) {
        if settings.get("guests").is_some() {
            return Err(ApiError::bad_request(
                "guests need a finished upgrade: run `cluster upgrade finalize`",
            ));
        }
        if config.is_refresh_optional || settings.get("refresh_token_lifetime").is_some() {
            return Err(ApiError::bad_request(
                "refresh_interval: auto and refresh_token_lifetime need a finished upgrade: run \
                 `cluster upgrade finalize`, or set an interval such as 15m",
            ));
        }
        return Ok(settings);
    }
    let is_unset = config.refresh_interval.is_none()
        && settings.get(REFRESH_KEY).is_none_or(|value| value.is_null() || *value == "");
    if is_unset
        && stored_for(call, config).is_none_or(|old| old.refresh_interval.is_some())
        && let Some(keys) = settings.as_object_mut()
    {
        keys.insert(REFRESH_KEY.to_owned(), ProviderConfig::AUTO_REFRESH.into());
    }
    Ok(settings)
}

/// Returns the row of a provider whose test has shown that accounts cannot be checked.
fn without_refresh(
    call: &Call,
    row: &StoredProviderRow,
    config: &ProviderConfig,
) -> ApiResult<StoredProviderRow> {
    let mut keys: serde_json::Map<String, Value> = serde_json::from_str(&row.settings)
        .map_err(|error| ApiError::bad_request(error.to_string()))?;
    keys.remove(REFRESH_KEY);
    let secret = match &config.client_secret {
        ClientSecret::Value(secret) => secret.expose(),
        ClientSecret::File(_) => "",
    };
    let settings = Value::Object(keys).to_string();
    Ok(seal_provider(&call.webhooks().noise_key, &call.state(), settings, secret)?)
}

/// Returns the stored secret if it belongs to the same client. Another issuer must not receive it.
fn stored_secret(call: &Call, new: &ProviderConfig) -> Option<String> {
    let old = stored_for(call, new)?;
    let ClientSecret::Value(secret) = &old.client_secret else { return None };
    (old.client_id == new.client_id).then(|| secret.expose().to_owned())
}

/// Returns the allowed domains, groups and users; `None` if every account is allowed.
fn allowed(config: &ProviderConfig) -> Option<String> {
    let lists = [&config.allowed_domains, &config.allowed_groups, &config.allowed_users];
    let names = lists.map(Vec::as_slice).concat();
    (!names.is_empty()).then(|| names.join(", "))
}

/// A test shows that the right people can sign in, but not that others cannot.
fn check_admission(config: &ProviderConfig, allow_all: bool) -> ApiResult<()> {
    let issuer = config.issuer.as_str();
    let alternative = match config.audience() {
        Audience::Listed => return Ok(()),
        Audience::AllAccounts if allow_all => return Ok(()),
        Audience::AllAccounts => ", or allow all accounts",
        Audience::Anyone => "",
    };
    Err(ApiError::bad_request(format!(
        "anyone with an account at {issuer} could join: specify the allowed domains, groups or \
         users{alternative}"
    )))
}

fn check_can_make_owner(call: &Call, config: &ProviderConfig) -> ApiResult<()> {
    call.caller().require(Rights::UNLIMITED, call.route().action)?;
    let problem = if call.oidc().overrides(config) {
        "the configuration file overrides this provider"
    } else if !config.roles.is_empty() {
        "roles follow the groups in oidc.roles"
    } else {
        return Ok(());
    };
    Err(ApiError::bad_request(format!(
        "cannot assign the owner role: {problem}; try again without an owner"
    )))
}

/// Creates the user as a first login would, and merges it into the person's earlier user, if any.
async fn make_owner(call: &Call, tester: SyncUser) -> ApiResult<()> {
    let provider_id = tester.provider_id.clone();
    call.propose(SyncUser { role: Some(UserRole::Owner.into()), ..tester }).await?;
    let state = call.newest_state();
    let earlier =
        state.user_by_provider_id(&provider_id).and_then(|user| state.verified_namesake(user));
    if let Some(user) = earlier {
        let link = UserLink { user_id: user.id.0, provider_id, issuer: String::new() };
        call.propose(LinkUsers { links: vec![link] }).await?;
    }
    Ok(())
}

impl From<StoredProviderError> for ApiError {
    fn from(error: StoredProviderError) -> Self {
        Self::new(ErrorKind::Unavailable, error.to_string())
    }
}
