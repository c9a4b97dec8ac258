//! Identity providers: discovery, keys, and the credentials of the client.

use futures::future::join_all;
use hydrascale_config::{Config, ProviderConfig};
use hydrascale_identity::oidc::{check_available, check_client};
use tokio::time::timeout;

use crate::probe::Probe;
use crate::report::{Check::IdentityProvider, Report};

pub(crate) async fn check(probe: &Probe, config: &Config) -> Report {
    let providers = config.oidc.providers.iter();
    let results = join_all(providers.map(|provider| check_one(probe, config, provider))).await;
    let mut report = Report::default();
    results.into_iter().for_each(|result| report.merge(result));
    report
}

async fn check_one(probe: &Probe, config: &Config, provider: &ProviderConfig) -> Report {
    let mut report = Report::default();
    let block = provider.block();
    let limit = probe.timeout * 2;
    let failure = match timeout(limit, check_available(provider)).await {
        Ok(result) => result.err().map(|error| error.to_string()),
        Err(_) => Some(format!("{} does not answer", provider.issuer)),
    };
    if let Some(failure) = failure {
        let remedy = format!(
            "correct {block}.issuer, and check that this host reaches the provider and trusts its \
             certificate; until then nobody can log in"
        );
        report.error(IdentityProvider, failure, remedy);
        return report;
    }
    let url = config.server_url.as_str();
    match timeout(limit, check_client(provider, url)).await {
        Ok(Ok(())) => {}
        Ok(Err(failure)) => report.error(
            IdentityProvider,
            format!("{} refuses the client: {failure}", provider.issuer),
            format!(
                "copy {block}.client_id and its secret from the provider, then try a login with \
                 `oidc test`"
            ),
        ),
        Err(_) => report.skip(&[IdentityProvider], "the token endpoint does not answer"),
    }
    report
}
