//! End of `setup`: waits for the replica and its certificate, and prints the next steps.

use std::time::Duration;

use anyhow::ensure;
use hydrascale_api_types::apikeys::{CREATE_SIGN_IN_LINK, CreateRequest};
use hydrascale_api_types::certificate::{GET_CERTIFICATE, RENEW_CERTIFICATE};
use hydrascale_api_types::cluster::{
    CREATE_JOIN_TOKEN, ClusterReport, CreateJoinToken, GET_CLUSTER_STATUS,
};
use hydrascale_api_types::health::HEALTH;
use hydrascale_cli::{ApiClient, Output};
use hydrascale_config::{Config, Layout, SealingKeySource};
use hydrascale_doctor::closed_addresses;
use hydrascale_types::ReplicaId;
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::host::Host;
use super::plan::Goal;
use super::steps::UNIT;
use super::{balancer, firewall, keepalived};

/// Smallest cluster that tolerates a failure.
const RECOMMENDED_HOSTS: usize = 3;
const WAIT_LIMIT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The link may be usable only after the other hosts have joined, so it lasts as long as the tokens.
const LINK_LIFETIME_MS: u64 = 60 * 60 * 1000;

pub(super) async fn finish(goal: &Goal, host: &Host, out: &mut Output<'_>) -> anyhow::Result<()> {
    if !host.has_unit(UNIT) && !host.facts()?.is_running {
        return print_manual_start(host, out);
    }
    let config = host.config()?;
    let api = ApiClient::new(config.client.clone())?;
    let report = wait_for_replica(&api, &config).await?;
    let others = balancer::other_hosts(&report)?;
    if Layout::of(&config) == Layout::Local {
        balancer::install(host, &balancer::local(&config, others.clone()), out)?;
        keepalived::try_install(host, &config, out);
    }
    let hosts = others.len() + 1;
    let mut paragraphs = vec![format!(
        "Replica {} of {} is running at {}. Hosts in the cluster: {hosts}.",
        config.cluster.replica_name, config.server_url, config.cluster.peer_advertise
    )];
    paragraphs.extend(quorum_warning(
        report.status.members.iter().filter(|member| member.status.voter).count(),
    ));
    check_links(&report, out).await;
    if config.acme.is_some() {
        paragraphs.push(Box::pin(wait_for_certificate(&api, &config, out)).await?);
    }
    let mut tokens = Vec::new();
    let mut link = None;
    if !matches!(goal, Goal::Join(_)) {
        for _ in hosts..RECOMMENDED_HOSTS {
            tokens.push(create_token(&api, None).await?);
        }
        let url = create_console_link(&api).await?;
        paragraphs.extend(next_steps(&config, &tokens, &url));
        link = Some(url);
    }
    paragraphs.extend(balancer_advice(Layout::of(&config), &others));
    let value =
        json!({"clusterId": report.status.cluster_id, "joinTokens": tokens, "consoleUrl": link});
    out.result(&paragraphs.join("\n\n"), &value)
}

pub(super) async fn create_token(
    api: &ApiClient,
    replaces: Option<ReplicaId>,
) -> anyhow::Result<String> {
    let request = CreateJoinToken { setup: true, replaces, ..Default::default() };
    Ok(api.send(CREATE_JOIN_TOKEN.call([]), &request).await?.join_token)
}

pub(super) fn join_line(token: &str) -> String {
    format!("hydrascale setup --join {token}")
}

/// Creates a link whose session can also configure single sign-on.
async fn create_console_link(api: &ApiClient) -> anyhow::Result<String> {
    let request = CreateRequest {
        lifetime_ms: Some(LINK_LIFETIME_MS),
        scopes: Some(hydrascale_demo::FIRST_SESSION_SCOPES.map(str::to_owned).into()),
        ..CreateRequest::default()
    };
    Ok(api.send(CREATE_SIGN_IN_LINK.call([]), &request).await?.url)
}

fn print_manual_start(host: &Host, out: &mut Output<'_>) -> anyhow::Result<()> {
    let path = host.config_path.display();
    let as_user = match host.service_user {
        Some(_) => {
            "setpriv --reuid=hydrascale --regid=hydrascale --init-groups \
             --inh-caps=+net_bind_service --ambient-caps=+net_bind_service "
        }
        None => "",
    };
    let command = format!("{as_user}hydrascale serve --config {path}");
    let text = format!(
        "The replica is configured but not started, because no systemd unit runs it. Keep this \
         running:\n  {command}\nThen finish the setup:\n  hydrascale setup --config {path}"
    );
    out.result(&text, &json!({"startCommand": command}))
}

async fn wait_for_replica(api: &ApiClient, config: &Config) -> anyhow::Result<ClusterReport> {
    let deadline = Instant::now() + WAIT_LIMIT;
    loop {
        let problem = match api.call(GET_CLUSTER_STATUS.call([])).await {
            // The first leader has a quorum before it has created the tailnet.
            Ok(report) if has_joined(&report) => match api.call(HEALTH.call([])).await {
                Ok(_) => return Ok(report),
                Err(error) => error.to_string(),
            },
            Ok(_) => format!(
                "it has not caught up with a quorum; check that the other hosts reach {}",
                config.cluster.peer_advertise
            ),
            Err(error) => error.to_string(),
        };
        ensure!(
            Instant::now() < deadline,
            "the replica is not ready: {problem}; see `hydrascale doctor`, then run `hydrascale \
             setup` again"
        );
        sleep(POLL_INTERVAL).await;
    }
}

fn has_joined(report: &ClusterReport) -> bool {
    let own = report.member(report.status.replica_id).map(|member| &member.status);
    report.status.quorum
        && !report.status.joint
        && own.is_some_and(|own| own.voter || own.non_voting || own.spare)
}

/// Returns a sentence about the certificate. The authority may connect to any address of the name,
/// and limits failed attempts, so an order is repeated only once, and only if all addresses answer.
async fn wait_for_certificate(
    api: &ApiClient,
    config: &Config,
    out: &mut Output<'_>,
) -> anyhow::Result<String> {
    let mut status = api.call(GET_CERTIFICATE.call([])).await?;
    if status.not_after.is_none() {
        if Layout::of(config) == Layout::Local {
            balancer::wait_until_open(config).await;
        }
        let closed: Vec<String> = match closed_addresses(&config.server_url).await {
            Ok(closed) => closed.iter().map(ToString::to_string).collect(),
            Err(_) => vec![config.server_url.to_string()],
        };
        if !closed.is_empty() {
            return Ok(delayed_certificate(&closed));
        }
        out.note("Waiting for the certificate");
    }
    let deadline = Instant::now() + WAIT_LIMIT;
    let mut has_retried = false;
    while Instant::now() < deadline {
        if let Some(end) = status.not_after {
            return Ok(format!(
                "The certificate is valid until {end}, and is renewed automatically."
            ));
        }
        if status.next_attempt.is_some() && !has_retried {
            api.call(RENEW_CERTIFICATE.call([])).await?;
            has_retried = true;
        }
        sleep(POLL_INTERVAL).await;
        status = api.call(GET_CERTIFICATE.call([])).await?;
    }
    for warning in &status.warnings {
        out.note(&format!("warning: {warning}"));
    }
    Ok("There is no certificate yet, so clients cannot connect. See `hydrascale certificate \
        status`."
        .to_owned())
}

fn delayed_certificate(closed: &[String]) -> String {
    format!(
        "The certificate may not be issued until {} can be reached. If it is still missing then, \
         run `hydrascale certificate renew`.",
        closed.join(" and ")
    )
}

fn quorum_warning(voters: usize) -> Option<String> {
    let warning = "Add a third host now. Until then, logins and changes stop if either host fails.";
    (voters == 2).then(|| warning.to_owned())
}

/// Warns about members that are too far away. A replica that has just started cannot tell yet.
async fn check_links(report: &ClusterReport, out: &mut Output<'_>) {
    let members = report.status.members.iter().map(|member| &member.status);
    for member in members.filter(|member| member.id != report.status.replica_id) {
        let round_trip = firewall::round_trip(&member.addr).await;
        if let Some(problem) = link_problem(round_trip, report.status.round_trip_limit_ms) {
            out.note(&format!("warning: replica {} at {} {problem}", member.name, member.addr));
        }
    }
}

fn link_problem(round_trip: Option<Duration>, limit_ms: u64) -> Option<String> {
    let Some(round_trip) = round_trip else {
        return Some("cannot be reached from this host; see `hydrascale doctor`".to_owned());
    };
    (round_trip > Duration::from_millis(limit_ms)).then(|| {
        format!(
            "has a round trip of {} ms, above the limit of {limit_ms} ms; use closer hosts, or \
             raise cluster.raft.timing_multiplier on all replicas",
            round_trip.as_millis()
        )
    })
}

fn next_steps(config: &Config, tokens: &[String], link: &str) -> Vec<String> {
    let mut paragraphs = Vec::new();
    if let Some(SealingKeySource::File(path)) = &config.cluster.sealing_keys {
        paragraphs.push(format!(
            "Store a copy of {} outside the cluster. You need it to restore a backup.",
            path.display()
        ));
    }
    if !tokens.is_empty() {
        let lines = Vec::from_iter(tokens.iter().map(|token| join_line(token))).join("\n  ");
        paragraphs.push(format!("To add hosts, run one line on each, within an hour:\n  {lines}"));
    }
    paragraphs.push(format!("Open the console (the link works once, within an hour):\n  {link}"));
    paragraphs.push(
        "Before you add users, turn on single sign-on:\n  hydrascale oidc set --help".to_owned(),
    );
    paragraphs
}

fn balancer_advice(layout: Layout, other_hosts: &[String]) -> Option<String> {
    let advice = match layout {
        Layout::Local => return None,
        Layout::Direct if other_hosts.is_empty() => return None,
        Layout::Separate => "Add this host to your balancer. For HAProxy's configuration, run:\n  \
                             hydrascale setup balancer"
            .to_owned(),
        Layout::Direct => {
            "Without a balancer, clients stay connected to a replica that freezes. To add \
             HAProxy, see:\n  hydrascale setup balancer --local"
                .to_owned()
        }
    };
    Some(advice)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_second_host_warns_that_both_are_needed() {
        assert!(quorum_warning(2).unwrap().contains("if either host fails"));
        assert_eq!([1, 3].map(quorum_warning), [None, None]);
    }

    #[test]
    fn a_distant_member_is_not_accepted_silently() {
        let round_trip = Some(Duration::from_millis(300));
        assert!(link_problem(round_trip, 250).unwrap().contains("300 ms, above the limit of 250"));
        assert_eq!(link_problem(round_trip, 500), None);
        assert!(link_problem(None, 250).unwrap().contains("cannot be reached"));
    }

    #[test]
    fn a_late_balancer_does_not_leave_the_user_waiting_for_the_certificate() {
        assert!(delayed_certificate(&["10.0.0.10:443".to_owned()]).contains("certificate renew"));
    }
}
