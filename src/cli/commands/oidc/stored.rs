//! `oidc set` and `oidc remove`.

use std::path::PathBuf;

use anyhow::{Context as _, ensure};
use clap::Args;
use hydrascale_api_types::oidc::{
    GET_OIDC, NewProvider, REMOVE_PROVIDER, SET_PROVIDER, TEST_PROVIDER, TestedProvider,
};
use hydrascale_config::OidcConfig;
use serde_json::{Value, json};

use super::{describe_report, wait_for_sign_in};
use crate::context::Context;

/// Arguments of `oidc set`.
#[derive(Debug, Default, Args)]
pub struct SetArgs {
    /// URL of the identity provider
    #[arg(long, value_name = "URL")]
    issuer: Option<String>,
    /// ID of the client that you have created at the provider
    #[arg(long, value_name = "ID")]
    client_id: Option<String>,
    /// File with the client secret [default: ask, or read standard input]
    #[arg(long, value_name = "FILE")]
    client_secret_file: Option<PathBuf>,
    /// Allow only email addresses in these domains
    #[arg(long, value_name = "DOMAIN", value_delimiter = ',')]
    allowed_domain: Vec<String>,
    /// Allow only these email addresses
    #[arg(long, value_name = "EMAIL", value_delimiter = ',')]
    allowed_user: Vec<String>,
    /// Allow only members of this group; repeat it for each group, because names can have commas
    #[arg(long, value_name = "GROUP")]
    allowed_group: Vec<String>,
    /// Allow every account of the provider
    #[arg(long, conflicts_with_all = ["allowed_domain", "allowed_user", "allowed_group"])]
    allow_all: bool,
    /// Whether invited guests can log in: never, also (beside members) or only [default: never]
    #[arg(long, value_name = "WHEN", value_parser = ["never", "also", "only"], hide_possible_values = true)]
    guests: Option<String>,
    /// Check each user at the provider at this interval, such as 15m, or 0 [default: auto]
    #[arg(long, value_name = "DURATION")]
    refresh_interval: Option<String>,
    /// YAML file with an `oidc` block, which replaces all stored settings
    #[arg(short, long, value_name = "FILE")]
    file: Option<PathBuf>,
    /// Require the test login from this address, and make its user an owner [default: ask]
    #[arg(long, value_name = "EMAIL")]
    owner: Option<String>,
}

impl SetArgs {
    /// Applies the flags to the settings of the file, or else to the stored ones.
    fn settings(&self, stored: Value) -> anyhow::Result<Value> {
        let old_issuer = stored["issuer"].as_str().map(|url| url.trim_end_matches('/'));
        let keeps_issuer =
            self.issuer.as_ref().is_none_or(|url| Some(url.trim_end_matches('/')) == old_issuer);
        let mut settings = match &self.file {
            Some(path) => OidcConfig::block_of_file(path)?,
            None if keeps_issuer && stored.is_object() => stored,
            None => json!({}),
        };
        for (key, flag) in [
            ("issuer", &self.issuer),
            ("client_id", &self.client_id),
            ("guests", &self.guests),
            ("refresh_interval", &self.refresh_interval),
        ] {
            if let Some(value) = flag {
                settings[key] = json!(value);
            }
        }
        for (key, list) in [
            ("allowed_domains", &self.allowed_domain),
            ("allowed_users", &self.allowed_user),
            ("allowed_groups", &self.allowed_group),
        ] {
            if self.allow_all || !list.is_empty() {
                settings[key] = json!(list);
            }
        }
        ensure!(
            !settings["issuer"].is_null() && !settings["client_id"].is_null(),
            "no provider is stored: create a client at one, and name it with --issuer and --client-id; \
             change a provider of the configuration file in that file"
        );
        Ok(settings)
    }

    fn secret(&self, is_change: bool, context: &mut Context<'_, '_>) -> anyhow::Result<String> {
        match &self.client_secret_file {
            Some(path) => hydrascale_runtime::text::read(path)
                .with_context(|| format!("cannot read the client secret in {}", path.display())),
            None if is_change => context.out.ask_secret("Client secret (empty if unchanged):"),
            None => context.out.ask_secret("Client secret:"),
        }
    }
}

pub(super) async fn set(args: &SetArgs, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let status = context.api()?.call(GET_OIDC.call([])).await?;
    context.out.note(&format!("Redirect URL to register at the provider: {}", status.redirect_url));
    let is_change = status.stored_settings.is_object();
    let provider = NewProvider {
        settings: args.settings(status.stored_settings)?,
        client_secret: args.secret(is_change, context)?,
        allow_all: args.allow_all,
    };
    let started = context.api()?.send(TEST_PROVIDER.call([]), &provider).await;
    if started.as_ref().is_err_and(|error| error.to_string().contains("could join")) {
        context.out.hint("See --allowed-domain, --allowed-group, --allowed-user and --allow-all.");
    }
    let test = started?;
    let report = wait_for_sign_in(&test.id, &test.url, context).await?;
    context.out.hint(&describe_report(&report));
    context.warn(&report.warnings);
    ensure!(report.refusal.is_empty(), "the test failed, so nothing changed: {}", report.refusal);

    let name = if report.name.is_empty() { &report.email } else { &report.name };
    let can_ask = context.out.is_interactive() && !context.skips_prompts();
    let make_owner = if let Some(owner) = &args.owner {
        ensure!(
            !owner.is_empty() && owner.eq_ignore_ascii_case(&report.email),
            "nothing changed: the account that signed in has the verified address {:?}, not {owner:?}",
            report.email
        );
        true
    } else {
        let address =
            if report.email.is_empty() { "no verified address" } else { report.email.as_str() };
        let question = format!("Make {name} <{address}> the owner?");
        test.needs_owner && can_ask && context.out.confirm(&question)?
    };
    let owner = if make_owner { report.provider_id.clone() } else { String::new() };
    let tested = TestedProvider { test_id: test.id, owner, replaces: Some(status.stored_revision) };
    context.api()?.send(SET_PROVIDER.call([]), &tested).await?;
    let sentence = if test.is_overridden {
        "The provider is stored. To use it, remove the provider in each replica's configuration \
         file, and reload."
            .to_owned()
    } else if make_owner {
        format!("Single sign-on is on. {name} is the owner.")
    } else if test.needs_owner {
        "Single sign-on is on. To add an owner, run the command again with --owner EMAIL."
            .to_owned()
    } else {
        "Single sign-on is on.".to_owned()
    };
    context.out.result(&sentence, &report)
}

pub(super) async fn remove(context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let question =
        "Remove the stored provider? Its users will no longer be able to log in to any tailnet.";
    if !context.confirm(question, "Nothing was changed")? {
        return Ok(());
    }
    let response = context.api()?.call(REMOVE_PROVIDER.call([])).await?;
    let sentence = "No provider is stored now. Providers in the configuration file stay in effect.";
    context.out.result(sentence, &response)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_keeps_the_other_settings_of_the_same_issuer() {
        let stored = json!({"issuer": "https://id", "client_id": "a", "allowed_groups": ["ops"]});
        for (issuer, groups) in [("https://id/", json!(["ops"])), ("https://other", Value::Null)] {
            let args = SetArgs {
                issuer: Some(issuer.to_owned()),
                client_id: Some("b".to_owned()),
                ..SetArgs::default()
            };
            let settings = args.settings(stored.clone()).unwrap();
            assert_eq!(settings["client_id"], "b");
            assert_eq!(settings["allowed_groups"], groups);
        }
    }
}
