//! The `federated-identities` commands.

use std::collections::BTreeMap;

use anyhow::{Context as _, ensure};
use clap::{Args, Subcommand};
use hydrascale_api_types::v2::OWN_TAILNET;
use hydrascale_api_types::v2::keys::{
    CREATE_KEY, DELETE_KEY, FEDERATED, GET_KEY, KeyJson, KeyRequest, UPDATE_KEY,
};
use hydrascale_config::OutputForm;

use super::oauth_clients::{ClientArgs, add_details, label, list_of_type};
use crate::args::without_empty;
use crate::client::ApiClient;
use crate::context::Context;
use crate::lockout::caller_last;
use crate::table::Table;
use crate::targets::{Kind, for_each};
use crate::value::Value;

const IDENTITIES: Kind<KeyJson> = Kind {
    noun: "federated identity",
    command: "federated-identities",
    has_id: |key, text| key.id == text,
    name: |key| key.description.as_str(),
};

/// The `federated-identities` commands.
#[derive(Debug, Subcommand)]
pub enum FederatedIdentitiesCommand {
    /// Create a federated identity, and print its client ID and audience
    #[command(
        mut_arg("issuer", |arg| arg.required(true)),
        mut_arg("subject", |arg| arg.required(true)),
        mut_arg("scopes", |arg| arg.required(true))
    )]
    Create(Settings),
    /// List federated identities
    List {
        /// Show only the identities with these IDs or descriptions
        #[arg(value_name = "NAME")]
        names: Vec<String>,
    },
    /// Update federated identities; changing the rules revokes their access tokens
    Update {
        /// Identities to change.
        #[command(flatten)]
        which: ClientArgs,
        /// Settings to replace.
        #[command(flatten)]
        settings: Settings,
        /// Remove all rules for additional claims
        #[arg(long, conflicts_with = "claims")]
        no_claims: bool,
    },
    /// Delete federated identities and their access tokens
    Delete(ClientArgs),
}

/// Settings of a federated identity.
#[derive(Clone, Debug, Args)]
pub struct Settings {
    /// Issuer of the ID tokens, exactly as in their iss claim
    #[arg(long, value_name = "URL")]
    issuer: Option<String>,
    /// Pattern for the sub claim; * matches any text
    #[arg(long, value_name = "PATTERN")]
    subject: Option<String>,
    /// Value of the aud claim; a new identity gets a unique one by default
    #[arg(long)]
    audience: Option<String>,
    /// Pattern for an additional claim; can be repeated
    #[arg(long = "claim", value_name = "NAME=PATTERN", value_parser = parse_claim)]
    claims: Vec<(String, String)>,
    /// Scope of the identity, such as auth_keys to register nodes; can be repeated
    #[arg(short, long = "scope", value_name = "SCOPE", value_delimiter = ',')]
    scopes: Vec<String>,
    /// Tag that the identity can give to nodes, required for auth_keys and devices:core; can be
    /// repeated; "" for none
    #[arg(short, long = "tag", value_name = "TAG", value_delimiter = ',')]
    tags: Vec<String>,
    /// Purpose of the identity, at most 50 characters
    #[arg(short, long)]
    description: Option<String>,
}

impl Settings {
    /// Returns the request for these settings, with the values of `old` for those that are not given.
    fn into_request(self, old: KeyJson) -> anyhow::Result<KeyRequest> {
        let mut claims = BTreeMap::new();
        for (name, pattern) in self.claims {
            ensure!(
                claims.insert(name.clone(), pattern).is_none(),
                "--claim {name} is given twice: create one identity for each pattern"
            );
        }
        let or_old = |new: Vec<String>, old| Some(if new.is_empty() { old } else { new });
        Ok(KeyRequest {
            key_type: Some(FEDERATED.to_owned()),
            issuer: self.issuer.or(Some(old.issuer)),
            subject: self.subject.or(Some(old.subject)),
            audience: self.audience,
            custom_claim_rules: Some(match claims.is_empty() {
                true => old.custom_claim_rules,
                false => claims,
            }),
            scopes: or_old(self.scopes, old.scopes),
            tags: or_old(self.tags, old.tags).map(without_empty),
            description: self.description.or(Some(old.description)),
            ..KeyRequest::default()
        })
    }
}

fn parse_claim(text: &str) -> anyhow::Result<(String, String)> {
    let (name, pattern) =
        text.split_once('=').context("use NAME=PATTERN, such as ref=refs/heads/main")?;
    Ok((name.to_owned(), pattern.to_owned()))
}

/// Runs a command of this group.
pub async fn run(
    command: FederatedIdentitiesCommand,
    context: &mut Context<'_, '_>,
) -> anyhow::Result<()> {
    context.api()?;
    // headscale lacks these commands, so their output has only one form.
    context.out.set_form(OutputForm::RestApi);
    match command {
        FederatedIdentitiesCommand::Create(settings) => {
            let body = settings.into_request(KeyJson::default())?;
            let call = CREATE_KEY.call([&OWN_TAILNET]);
            let made = context.api()?.send(call, &body).await?;
            context.warn(&made.warnings);
            let text = format!(
                "Federated identity created.\nClient id: {}\nAudience:  {}",
                made.id, made.audience
            );
            context.out.result(&text, &made)
        }
        FederatedIdentitiesCommand::List { names } => list(&names, context).await,
        FederatedIdentitiesCommand::Update { which, settings, no_claims } => {
            let ids = which.ids(&IDENTITIES, FEDERATED, context).await?;
            let request = async |api: &ApiClient, id: &str| {
                let mut old = get(api, id).await?;
                old.custom_claim_rules.retain(|_, _| !no_claims);
                settings.clone().into_request(old)
            };
            let ids = caller_last(ids, context, async |api, id| {
                let body = request(api, id).await?;
                Ok(api.dry_run(&UPDATE_KEY.call([&OWN_TAILNET, id]), &body).await?)
            })
            .await?;
            for_each(ids, context, async |id, context| {
                let body = request(context.api()?, &id).await?;
                let call = UPDATE_KEY.call([&OWN_TAILNET, &id]);
                let changed = context.api()?.send(call, &body).await?;
                context.warn(&changed.warnings);
                let text = format!("Updated federated identity {}", label(&changed));
                context.out.result(&text, &changed)
            })
            .await
        }
        FederatedIdentitiesCommand::Delete(which) => {
            let ids = which.ids(&IDENTITIES, FEDERATED, context).await?;
            let ids = super::oauth_clients::order_deletions(ids, context).await?;
            for_each(ids, context, async |id, context| delete(context, &id).await).await
        }
    }
}

async fn delete(context: &mut Context<'_, '_>, id: &str) -> anyhow::Result<()> {
    let key = get(context.api()?, id).await?;
    let answer = context.api()?.call(DELETE_KEY.call([&OWN_TAILNET, &id])).await?;
    context.warn(&answer.warnings);
    let text = format!("Deleted federated identity {}", label(&key));
    context.out.result(&text, &Value::object(&[("id", id)]))
}

async fn get(api: &ApiClient, id: &str) -> anyhow::Result<KeyJson> {
    let call = GET_KEY.call([&OWN_TAILNET, &id]);
    let key = api.call(call).await?;
    ensure!(
        key.key_type == FEDERATED,
        "{id} is not the id of a federated identity: see `federated-identities list`"
    );
    Ok(key)
}

async fn list(names: &[String], context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let mut identities = list_of_type(context, FEDERATED).await?;
    IDENTITIES.retain(&mut identities, names)?;
    let mut table = Table::new(&[
        "ID",
        "Issuer",
        "Audience",
        "Subject",
        "Claims",
        "Scopes",
        "Tags",
        "Description",
    ]);
    table.wide_only(&["Audience", "Claims", "Creator", "Last used"]);
    for identity in &identities {
        let rules: Vec<_> = identity
            .custom_claim_rules
            .iter()
            .map(|(name, text)| format!("{name}={text}"))
            .collect();
        table.row([
            identity.id.as_str().into(),
            identity.issuer.as_str().into(),
            identity.audience.as_str().into(),
            identity.subject.as_str().into(),
            rules.join("\n").into(),
            identity.scopes.join("\n").into(),
            identity.tags.join("\n").into(),
            identity.description.as_str().into(),
        ]);
    }
    add_details(&mut table, &identities);
    context.out.list(&table, &identities)
}
