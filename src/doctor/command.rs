//! The command: its arguments, the choice of the checks, and the output.

use anyhow::Context as _;
use clap::{Args, ValueEnum};
use hydrascale_cli::Context;
use hydrascale_config::{ClientConfig, Config, ConfigErrors, ServerUrl, UrlError};

use crate::access::User;
use crate::host::{Configtest, Host};
use crate::probe::Probe;
use crate::report::{Check, Report, Severity};
use crate::server_url::Site;
use crate::{cluster, policy};

/// Checks that need the files of a replica.
const ON_HOST: [Check; 6] = [
    Check::Configuration,
    Check::Files,
    Check::Ports,
    Check::Disk,
    Check::Backups,
    Check::IdentityProvider,
];

/// Arguments of `doctor`.
#[derive(Clone, Debug, Args)]
pub struct DoctorArgs {
    /// Check this server as a client sees it [default: this host's replica, or cli.address]
    #[arg(value_name = "URL", value_parser = parse_url)]
    url: Option<ServerUrl>,
    /// Name or UID of the service user [default: the user of the running replica, or the owner
    /// of the data directory]
    #[arg(long, value_name = "USER", conflicts_with = "url")]
    user: Option<String>,
    /// Ignore the findings of these checks
    #[arg(long, value_name = "CHECK", value_delimiter = ',')]
    skip: Vec<Check>,
}

/// Accepts a host without a scheme, as `cli.address` does.
fn parse_url(text: &str) -> Result<ServerUrl, UrlError> {
    match text.contains("://") {
        true => ServerUrl::parse(text),
        false => ServerUrl::parse(&format!("https://{text}")),
    }
}

/// Runs the checks and prints their findings.
///
/// # Errors
/// [`crate::Found`] if there are findings; another error if there is nothing to check.
pub fn run(
    args: &DoctorArgs,
    context: &mut Context<'_, '_>,
    configtest: Configtest,
) -> anyhow::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let report = runtime.block_on(Box::pin(examine(args, context, configtest)));
    // A thread may still wait for a file system or a name server.
    runtime.shutdown_background();
    let mut report = report?;
    report.finish(&args.skip);
    context.out.result(&report.to_string(), &report)?;
    report.found().map_or(Ok(()), |found| Err(found.into()))
}

async fn examine(
    args: &DoctorArgs,
    context: &mut Context<'_, '_>,
    configtest: Configtest,
) -> anyhow::Result<Report> {
    let probe = &Probe::system();
    if let Some(url) = &args.url {
        return Ok(check_url(probe, url, context.api_config().ok()).await);
    }
    let config = match load(context) {
        Ok(Some(config)) => config,
        Ok(None) => {
            let client = context.api_config()?;
            let url = client.addresses.iter().find_map(|address| parse_url(address).ok()).context(
                "nothing to check, because neither server_url nor a URL in cli.address is set: run \
                 `doctor URL`, or pass a replica's config.yaml to --config",
            )?;
            return Ok(check_url(probe, &url, Some(client)).await);
        }
        Err(error) => return Ok(invalid(&error.downcast()?)),
    };
    let user = args.user.as_ref().map(|name| {
        User::find(name)
            .with_context(|| format!("no user {name} in /etc/passwd; specify a numeric UID"))
    });
    let host = Host {
        probe,
        config: &config,
        environment: context.environment,
        user: user.transpose()?,
        configtest,
    };
    Ok(host.check().await)
}

/// Returns the configuration of a replica, which a container may have only in its environment.
fn load(context: &mut Context<'_, '_>) -> anyhow::Result<Option<Config>> {
    let mut names = ["HYDRASCALE_SERVER_URL", "HEADSCALE_SERVER_URL"].into_iter();
    match context.server_config()? {
        None if names.any(|name| context.environment.variable(name).is_some()) => {
            context.config().map(Some)
        }
        found => Ok(found),
    }
}

fn invalid(errors: &ConfigErrors) -> Report {
    let mut report = Report::default();
    for error in &errors.0 {
        report.quote(Check::Configuration, Severity::Error, error);
    }
    let all = Check::value_variants().iter().copied();
    let others: Vec<Check> = all.filter(|check| *check != Check::Configuration).collect();
    report.skip(&others, "the configuration is invalid");
    report
}

/// Checks a server from outside. The API key is sent only to an address that it is configured for.
pub(crate) async fn check_url(
    probe: &Probe,
    url: &ServerUrl,
    client: Option<ClientConfig>,
) -> Report {
    let local = None;
    let mut report = Site { probe, url, local }.check().await;
    report.skip(&ON_HOST, "run `doctor` on a replica");
    let origin = |parsed: &ServerUrl| (parsed.is_https(), parsed.host().to_owned(), parsed.port());
    let is_url =
        |address: &String| parse_url(address).is_ok_and(|parsed| origin(&parsed) == origin(url));
    let client =
        client.filter(|client| client.api_key.is_some() && client.addresses.iter().any(is_url));
    let Some(mut client) = client else {
        let reason = "needs this URL in cli.address with cli.api_key, or `login`";
        report.skip(&[Check::Cluster, Check::Policy], reason);
        return report;
    };
    client.addresses.retain(is_url);
    match cluster::fetch(client.clone()).await {
        Ok(status) => {
            cluster::check(&status, &mut report);
            policy::check(client, &mut report).await;
        }
        Err(error) => report.skip(&[Check::Cluster, Check::Policy], error),
    }
    report
}
