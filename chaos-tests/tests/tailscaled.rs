//! What people do with the official client works on three replicas behind a balancer, although a
//! replica is killed in each scenario.

mod access;
mod acme;
mod addresses;
mod attributes;
mod authorization;
mod capver;
mod confirmations;
mod connections;
mod connectors;
mod diagnostics;
mod dns;
mod duplicates;
mod effects;
mod explain;
mod funnel;
mod identity;
mod knot;
mod lifecycle;
mod local_api;
mod lock;
mod logins;
mod lost_key;
mod outages;
pub(crate) mod recorder;
mod relays;
pub(crate) mod routes;
mod service_hosts;
mod services;
mod ssh;
mod system_policy;
mod tls_probe;
mod undo;

use std::time::Duration;

use hydrascale_kit::program::Program;
use hydrascale_kit::{Group, Scenario, scenarios, tailnet};

const LIMIT: Duration = Duration::from_secs(240);
const NEEDS: &[Program] = &[
    Program::Server,
    Program::Haproxy,
    Program::Curl,
    Program::Kdig,
    Program::Knot,
    Program::Pebble,
    Program::Derper,
    Program::Faketime,
    Program::PyJwt,
    Program::Ssh,
    Program::Tailscale,
    Program::TailscaleOldest,
];
const AGENT_NEEDS: &[Program] =
    &[Program::Server, Program::Haproxy, Program::Nftables, Program::Tailscale];
const RECORDER_NEEDS: &[Program] =
    &[Program::Server, Program::Haproxy, Program::Curl, Program::Ssh, Program::Tailscale];

pub(crate) fn group() -> Group {
    Group::new("tailscaled")
        .test(scenarios! {
            LIMIT, &[Program::Server, Program::Haproxy, Program::Tailscale];
            "clients join by key, by web login and by tag" => logins::join,
        })
        .ci(ci_scenarios())
        .ci(scenarios! {
            LIMIT, AGENT_NEEDS;
            "agents report each connection once, also over an outage" => connections::short_outage,
        })
        .release(scenarios! {
            3 * LIMIT, AGENT_NEEDS;
            "agents keep their reports over five minutes without a cluster" => connections::long_outage,
            "agents of exit nodes and userspace nodes report less" => connections::without_ports,
        })
        .ci(scenarios! {
            LIMIT, RECORDER_NEEDS;
            "recorded sessions outlast a killed and a stopped recorder" => recorder::failover,
        })
        .release(scenarios! {
            2 * LIMIT, RECORDER_NEEDS;
            "a recorded session can be idle for two minutes" => recorder::idle_session,
        })
        .release(short_scenarios())
        .release(release_scenarios())
        .release(scenarios! {
            4 * LIMIT, NEEDS;
            "each key and attribute of the policy changes what clients do" => effects::all,
            "one undo restores 1,000 deleted nodes and the policy" => undo::many_nodes,
        })
        .release(scenarios! {
            5 * LIMIT, &[Program::Server, Program::Haproxy, Program::Tailscale];
            "explanations of thirty generated cases agree with packets" => explain::all_cases,
        })
}

/// Returns the measurements, which `make scenarios` does not repeat with each client version.
pub(crate) fn measurements() -> Group {
    Group::new("funnel").on_request(scenarios! {
        2 * LIMIT, NEEDS;
        "measure the ingress beside a TCP forwarder" => funnel::throughput::compare,
    })
}

/// Like [`measurements`], for the agent.
pub(crate) fn agent_measurements() -> Group {
    Group::new("agent").on_request(scenarios! {
        2 * LIMIT, AGENT_NEEDS;
        #[alone = "measures CPU time"]
        "measure the agent at 1,000 new connections a second" => connections::load::measure,
    })
}

/// Like [`measurements`], for the recorder.
pub(crate) fn recorder_measurements() -> Group {
    Group::new("recorder").on_request(scenarios! {
        4 * LIMIT, RECORDER_NEEDS;
        #[alone = "measures CPU time"]
        "measure the recorder with 500 sessions at once" => recorder::load::measure,
    })
}

fn ci_scenarios() -> Vec<Scenario> {
    scenarios! {
        LIMIT, &[Program::Server, Program::Haproxy, Program::Curl, Program::Kdig, Program::Knot, Program::Pebble, Program::Ssh, Program::Tailscale];
        "a node key expires, is extended, and is renewed by a login" => lifecycle::expiry,
        "a new device waits until it is approved" => authorization::approval,
        "a suspended user is cut off until restored" => authorization::suspension,
        "a revocation is reported until each destination confirms it" => confirmations::revocations,
        "SSH logins are accepted, checked and recorded" => ssh::logins,
        "a locked tailnet admits only signed nodes until it is unlocked" => lock::lock_and_unlock,
        "a client without direct paths uses the relays" => outages::relay_only,
        "a connector takes no address of a node or a service" => routes::stolen_addresses,
        "an exit node forwards connections" => routes::exit_node,
        "added DNS records and split DNS resolve" => dns::records,
        "ACME: one order outlasts its leader, and a renewal closes no connection" => acme::one_order,
    }
}

fn short_scenarios() -> Vec<Scenario> {
    scenarios! {
        LIMIT, NEEDS;
        "a client gets its server and its key from a system policy" => system_policy::joins,
        "a client logs out and in as another user" => logins::another_user,
        "a new login decides tags and routes, and a restart changes nothing" => logins::another_owner,
        "the oldest client fails over and is upgraded in place" => logins::upgrade,
        "a node is renamed and moved to another user" => lifecycle::rename_and_move,
        "a pod gets the name of the pod that it replaces" => lifecycle::replaced_pod,
        "pruning deletes an absent node, but not for a leap of the clock" => lifecycle::prune,
        "one undo restores 30 deleted nodes and the policy" => undo::few_nodes,
        "addresses come from pools, and users are told to update and to log in" => addresses::pools_and_messages,
        "an online recorder comes before three offline ones" => ssh::offline_recorders,
        "a client keeps its tailnet over a restart without the control server" => outages::restart_without_replicas,
        "a certificate is renewed by SIGHUP" => outages::renewed_certificate,
        "a withdrawn route stays withdrawn under a new policy" => routes::withdrawn_route,
        "a host is reached by its 4via6 address" => routes::via6,
        "an app connector learns routes from DNS queries" => connectors::learn_and_withdraw,
        "a client answers requests from every replica" => routes::requests,
        "outside relays verify clients and outlast their failing sources" => relays::outside_maps,
        "a client without direct paths uses a peer relay" => relays::peer_relay,
        "a restarted client needs only the relay of one replica" => relays::restart_with_own_relays,
        "every exit node of a via grant stays usable, without a removed range" => access::exit_nodes,
        "explanations of five generated cases agree with packets" => explain::some_cases,
        "a closed port stays closed over a restart without the control server" => access::stored_filter,
        "names from a changed file of DNS records resolve" => services::extra_records,
        "DNS aliases follow their targets, and profiles their groups and tags" => dns::aliases_and_profiles,
        "serve gets a certificate through the replicas as name servers" => dns::own_name_servers,
        "serve gets a certificate through dynamic DNS updates" => dns::dynamic_updates,
        "serve and funnel without certificates say what works" => dns::without_provider,
        "a file arrives by Taildrop" => services::taildrop,
        "an identity token is verified with the keys of another replica" => identity::token,
        "a sign-in to the web client is approved on another replica" => identity::web_client,
        "a device attribute opens and closes access" => attributes::posture,
        "node attributes come from the policy and per node" => attributes::node_attributes,
        "some keys and attributes of the policy change what clients do" => effects::some,
        "capability version 152 gets the tailnet id and the versions of peers" => capver::newest,
        "diagnostic commands report no problem" => diagnostics::commands,
        "ACME: doctor names a balancer that redirects challenges" => acme::doctor_and_port_80,
        "a frozen subnet router is replaced and takes nothing back" => routes::frozen_router,
        "a subnet router with shields up gives way to the standby" => routes::shielded_router,
        "Funnel outlasts an ingress and ends with its attribute" => funnel::publish_and_withdraw,
        "a node is told why its Funnel does not work" => funnel::messages::reasons,
        "a service moves between its hosts at a drain, a freeze and a kill" => service_hosts::failover,
    }
}

/// Returns variants and slow scenarios. `make scenarios` runs them.
fn release_scenarios() -> Vec<Scenario> {
    scenarios! {
        LIMIT, NEEDS;
        "ephemeral nodes are deleted after a logout and after a crash" => lifecycle::ephemeral,
        "a copied state directory on the same replica is named until it stops" => duplicates::same_replica,
        "a copied state directory on another replica is named until it stops" => duplicates::other_replica,
        "a restart beside a stream that stays open is not taken for a copy" => duplicates::restart,
        "the last replica with a lost sealing key reseals the secrets" => lost_key::reseal,
        "a client needs only a restart after a restore without the sealing key" => lost_key::restore,
        "a client switches between two profiles" => lifecycle::profiles,
        "a locked tailnet recovers from lost keys" => lock::recovery,
        "a client that was offline joins a new lock" => lock::new_lock,
        "ACME: six days by TLS-ALPN-01, renewed when the authority suggests it" => acme::tls_alpn_and_renewal_information,
        "ACME: without renewal information, renewed at two thirds" => acme::two_thirds,
        "ACME: DNS-01 at the replicas" => acme::own_name_servers,
        "ACME: DNS-01 by RFC 2136" => acme::dynamic_updates,
        "ACME: failures are shown, and a rate limit outlasts its leader" => acme::failing_authority,
        "ACME: commands switch the listeners without a restart" => acme::switching,
        "the routes of a dead or former app connector are withdrawn" => connectors::former_connector,
        "an exit node and a service host with shields up are avoided" => routes::shielded_exit_node_and_host,
        "a killed subnet router is replaced" => routes::killed_router,
        "an unreachable subnet router is replaced" => routes::unreachable_router,
        "a DERP map is read again on SIGHUP and by a new leader" => relays::reloaded_map,
        "a restarted client needs only an outside relay" => relays::restart_with_outside_relay,
        "an idle tailnet makes few requests, and none is refused" => diagnostics::quiet,
    }
}
