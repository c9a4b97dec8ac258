//! `tailnets`: the commands of the API, and the export of one tailnet.

use clap::Subcommand;
use hydrascale_cli::Context;
use hydrascale_cli::commands::tailnets;

use super::migration::{self, ExportArgs};

#[derive(Debug, Subcommand)]
pub(super) enum TailnetsCommand {
    #[command(flatten)]
    Api(tailnets::TailnetsCommand),
    /// Export a tailnet as JSON, or as a database for headscale
    Export {
        /// Name of the tailnet
        name: String,
        #[command(flatten)]
        args: ExportArgs,
    },
}

pub(super) async fn run(
    command: TailnetsCommand,
    context: &mut Context<'_, '_>,
) -> anyhow::Result<()> {
    match command {
        TailnetsCommand::Api(command) => tailnets::run(command, context).await,
        TailnetsCommand::Export { name, args } => {
            let found = context
                .api()?
                .call(hydrascale_api_types::tailnets::GET_TAILNET.call([&name]))
                .await?;
            context.set_tailnet(found.id);
            migration::export(args, context).await
        }
    }
}
