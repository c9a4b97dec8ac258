//! The `credentials` commands.

mod take_over;

use clap::Subcommand;
use hydrascale_api_types::creators::{
    EntityJson, GET_LINEAGE, REVOKE_STOLEN, RevokeRequest, TAKE_OVER,
};
use hydrascale_state::secret::{PREFIX_DIGITS, SecretKind};

use super::nodes;
use crate::context::Context;
use crate::lockout::caller_last;
use crate::table::{Table, TableStyle};
use crate::targets::for_each;

pub use self::take_over::TakeOverArgs;

/// The `credentials` commands.
#[derive(Debug, Subcommand)]
pub enum CredentialsCommand {
    /// Show who created a credential or a node, and what was created with it
    Show {
        /// node:NAME, auth-key:ID, api-key:ID, api-key:PREFIX, client:ID, webhook:ID or join-token:ID
        #[arg(required = true, value_name = "CREDENTIAL")]
        names: Vec<String>,
    },
    /// Revoke a stolen credential and all credentials created with it, after a preview
    Revoke {
        /// auth-key:ID, api-key:ID, api-key:PREFIX, client:ID, webhook:ID or join-token:ID
        #[arg(required = true, value_name = "CREDENTIAL")]
        names: Vec<String>,
        /// Also delete the nodes created with it, and revoke its approvals
        #[arg(long)]
        with_nodes: bool,
    },
    /// Replace the secret of a credential and become its holder, so that it works again
    TakeOver {
        /// client:ID, webhook:ID, auth-key:ID, api-key:ID or api-key:PREFIX
        #[arg(required = true, value_name = "CREDENTIAL")]
        names: Vec<String>,
    },
}

/// Runs a command of this group.
pub async fn run(command: CredentialsCommand, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    match command {
        CredentialsCommand::Show { names } => {
            for_each(names, context, async |name, context| {
                show(&without_secret(&name), context).await
            })
            .await
        }
        CredentialsCommand::Revoke { names, with_nodes } => {
            let names = caller_last(names, context, async |api, name| {
                let call = REVOKE_STOLEN.call([&without_secret(name)]);
                Ok(api.dry_run(&call, &RevokeRequest { with_nodes }).await?)
            })
            .await?;
            for_each(names, context, async |name, context| {
                revoke(&without_secret(&name), with_nodes, context).await
            })
            .await
        }
        CredentialsCommand::TakeOver { names } => {
            let names = caller_last(names, context, async |api, name| {
                Ok(api.preview(TAKE_OVER.call([&without_secret(name)])).await?)
            })
            .await?;
            for_each(names, context, async |name, context| {
                take_over::run(&without_secret(&name), context).await
            })
            .await
        }
    }
}

async fn show(entity: &str, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let style = context.out.table_style();
    let entity = nodes::with_node_id(context.api()?, entity).await?;
    let lineage = context.api()?.call(GET_LINEAGE.call([&entity])).await?;
    let mut lines = vec![describe(&lineage.entity)];
    let creators = lineage.creators.iter().map(describe);
    let caller = Some(lineage.first_caller.clone()).filter(|caller| !caller.is_empty());
    lines.extend(creators.chain(caller).map(|creator| format!("  created by {creator}")));
    if lines.len() == 1 {
        lines.push("  no creator is recorded".to_owned());
    }
    let responsible = lineage.responsible.iter();
    lines.extend(responsible.map(|person| format!("Responsible: {}", describe(person))));
    lines.push(section("Descendants", &lineage.descendants, style));
    context.out.result(&lines.join("\n"), &lineage)
}

async fn revoke(
    entity: &str,
    with_nodes: bool,
    context: &mut Context<'_, '_>,
) -> anyhow::Result<()> {
    const STAYING: &str = "Kept unless you add --with-nodes";
    let style = context.out.table_style();
    let mut id = entity.to_owned();
    // A caller who may revoke the credential need not have the right to read its descendants.
    if !context.skips_prompts() {
        let lineage = context.api()?.call(GET_LINEAGE.call([&entity])).await?;
        id.clone_from(&lineage.entity.id);
        let question = format!("Revoke {} as stolen?", lineage.entity.name);
        let all = [lineage.entity].into_iter().chain(lineage.descendants);
        let (staying, revoked): (Vec<_>, Vec<_>) =
            all.filter(|descendant| descendant.active).partition(|descendant| {
                !with_nodes && matches!(descendant.kind.as_str(), "node" | "approval")
            });
        context.out.note(&section("Will revoke", &revoked, style));
        if !staying.is_empty() {
            context.out.note(&section(STAYING, &staying, style));
        }
        if !context.confirm(&question, "Credential not revoked")? {
            return Ok(());
        }
    }
    let call = REVOKE_STOLEN.call([&id]);
    let body = RevokeRequest { with_nodes };
    let answer = context.api()?.send(call, &body).await?;
    let mut sections = vec![section("Revoked", &answer.ended, style)];
    if !answer.remaining.is_empty() {
        sections.push(section(STAYING, &answer.remaining, style));
    }
    context.warn(&answer.warnings);
    context.out.result(&sections.join("\n"), &answer)
}

/// Replaces a whole API key by `api-key:PREFIX`, so that its secret is in no URL.
fn without_secret(entity: &str) -> String {
    match entity.strip_prefix(SecretKind::ApiKey.prefix()).and_then(|key| key.get(..PREFIX_DIGITS))
    {
        Some(prefix) => format!("api-key:{prefix}"),
        None => entity.to_owned(),
    }
}

fn describe(entity: &EntityJson) -> String {
    let status = if entity.active { "" } else { "inactive" };
    let parts = [entity.id.as_str(), &entity.details, status];
    let parts = Vec::from_iter(parts.into_iter().filter(|part| !part.is_empty()));
    format!("{} [{}]", entity.name, parts.join("; "))
}

/// Returns a title and a table of entities.
pub(crate) fn section(title: &str, entities: &[EntityJson], style: TableStyle) -> String {
    if entities.is_empty() {
        return format!("{title}: none");
    }
    format!("{title}:\n{}", table(entities).render(style))
}

/// Returns a table with one row for each entity.
pub(crate) fn table<'a>(entities: impl IntoIterator<Item = &'a EntityJson>) -> Table {
    let mut table = Table::new(&["ID", "Name", "Details"]);
    for entity in entities {
        table.row([&entity.id, &entity.name, &entity.details].map(|cell| cell.as_str().into()));
    }
    table
}
