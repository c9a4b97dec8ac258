//! The `reservations` commands.

use clap::Subcommand;
use hydrascale_api_types::reservations::{LIST_RESERVATIONS, RELEASE_NAME, ReleaseRequest};

use crate::context::Context;
use crate::table::Table;
use crate::targets::for_each;
use crate::time;

/// The `reservations` commands.
#[derive(Debug, Subcommand)]
pub enum ReservationsCommand {
    /// List the names and addresses that are reserved for their previous owner
    List,
    /// Release reserved names or addresses; the next owner gets the access that they grant
    Release {
        /// Names from `reservations list`, such as user:carol or host:wiki
        #[arg(required = true, value_name = "NAME")]
        names: Vec<String>,
    },
}

/// Runs a command of this group.
pub async fn run(
    command: ReservationsCommand,
    context: &mut Context<'_, '_>,
) -> anyhow::Result<()> {
    match command {
        ReservationsCommand::List => list(context).await,
        ReservationsCommand::Release { names } => {
            for_each(names, context, async |name, context| {
                let body = ReleaseRequest { name: name.clone() };
                let answer = context.api()?.send(RELEASE_NAME.call([]), &body).await?;
                context.out.result(&format!("Released {name}"), &answer)
            })
            .await
        }
    }
}

async fn list(context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let answer = context.api()?.call(LIST_RESERVATIONS.call([])).await?;
    let mut table = Table::new(&["Name", "Former holder", "Tags", "Used by", "Since"]);
    for reservation in &answer.reservations {
        table.row([
            reservation.name.as_str().into(),
            reservation.former_holder.as_str().into(),
            reservation.tags.join(", ").into(),
            reservation.used_by.join(", ").into(),
            time::shown(reservation.since).into(),
        ]);
    }
    context.out.list(&table, &answer.reservations)
}
