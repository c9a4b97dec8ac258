//! Tests of the check, with probes that return prepared answers.

use std::future::ready;

use tokio::time::advance;

use super::*;

const SERVER: Server<'static> = ("hs.example.org", 443);

/// Returns replicas at the host of `server_url` with these IPv4 addresses. Their relay key is a copy.
fn replicas(addresses: &[&str]) -> Vec<Announced> {
    let replica = |(id, ipv4): (u64, &&str)| Announced {
        id: ReplicaId(id),
        incarnation: 1,
        name: format!("r{id}"),
        relay: Relay {
            region_code: String::new(),
            region_name: String::new(),
            hostname: SERVER.0.to_owned(),
            ipv4: (*ipv4).to_owned(),
            ipv6: String::new(),
            derp_port: 443,
            stun_port: 3478,
            cert_name: String::new(),
            insecure_for_tests: false,
            can_port_80: false,
            public_key: [1; 32],
        },
        is_dead: false,
        is_leaving: false,
    };
    (1..).zip(addresses).map(replica).collect()
}

async fn warnings(relays: &[Announced], answer: impl Fn(&Address) -> Answer) -> Vec<String> {
    let mut history = History::default();
    let probe = |target: Target| ready(answer(&target.address));
    history.update(relays, SERVER, probe).await;
    [duplicates(relays, SERVER), history.warnings(1)]
        .iter()
        .flatten()
        .map(ToString::to_string)
        .collect()
}

fn assert_start(warnings: &[String], expected: &[&str]) {
    let starts = warnings.iter().zip(expected).all(|(warning, start)| warning.starts_with(start));
    assert!(starts && warnings.len() == expected.len(), "{warnings:#?}");
}

#[tokio::test]
async fn any_replica_and_any_stun_responder_may_answer_behind_a_balancer() {
    let relays = replicas(&["", "", ""]);
    for stun in [None, Some(relays[0].identity())] {
        let answer = |address: &Address| match address.service {
            Service::Relay => Ok(Some(relays[2].identity())),
            Service::Stun => Ok(stun),
        };
        assert_start(&warnings(&relays, answer).await, &[]);
    }
}

#[tokio::test]
async fn a_copied_address_is_named_once_and_that_of_a_dead_replica_is_not() {
    let mut relays = replicas(&["192.0.2.1"; 3]);
    let first = Some(relays[0].identity());
    relays[2].is_dead = true;
    assert_start(
        &warnings(&relays, |_| Ok(first)).await,
        &["relay: replicas r1, r2 announce the same address, 192.0.2.1:443"],
    );
}

#[tokio::test]
async fn an_address_that_leads_to_another_replica_is_named() {
    let relays = replicas(&["192.0.2.1", "192.0.2.2"]);
    assert_start(
        &warnings(&relays, |_| Ok(Some(relays[0].identity()))).await,
        &[
            "relay: 192.0.2.2:443, the address of replica r2, is answered by replica r1",
            "STUN: 192.0.2.2:3478, the address of replica r2, is answered by replica r1",
        ],
    );
}

#[tokio::test]
async fn a_name_that_still_leads_to_headscale_is_named() {
    let found = warnings(&replicas(&[""]), |_| Ok(None)).await;
    assert_start(&found, &["relay: hs.example.org:443"]);
    assert!(found[0].contains("outside this cluster"), "{found:?}");
}

#[tokio::test]
async fn replicas_that_leave_and_addresses_without_a_local_route_cause_no_warning() {
    let mut relays = replicas(&["192.0.2.1", "192.0.2.2", ""]);
    (relays[0].is_dead, relays[1].is_leaving) = (true, true);
    relays[2].relay.ipv6 = "2001:db8::3".to_owned();
    let answer = |address: &Address| match address.host.contains(':') {
        true => Err(ProbeError::NoIpv6),
        false => Err(ProbeError::Timeout),
    };
    assert_start(&warnings(&relays, answer).await, &[]);
}

#[tokio::test(start_paused = true)]
async fn a_warning_needs_three_failures_and_ends_with_a_success_or_a_restart() {
    let mut relays = replicas(&["", ""]);
    let first = Some(relays[0].identity());
    let mut history = History::default();
    let mut round = async |relays: &[Announced], works: bool| {
        advance(INTERVAL).await;
        history.forget_others(relays, SERVER);
        let probe = |target: Target| match works || target.address.service == Service::Relay {
            true => ready(Ok(first)),
            false => ready(Err(ProbeError::Timeout)),
        };
        history.update(relays, SERVER, probe).await;
        history.warnings(FAILURES_MIN).iter().map(ToString::to_string).collect::<String>()
    };
    for works in [false, false, true, false, false] {
        assert_eq!(round(&relays, works).await, "");
    }
    assert!(round(&relays, false).await.contains("`hydrascale stun`"));
    relays[0].incarnation += 1;
    assert_eq!(round(&relays, false).await, "");
}
