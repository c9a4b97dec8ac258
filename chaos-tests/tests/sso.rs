//! Single sign-on with real providers, Chromium and the official client, on three replicas behind a
//! balancer.

mod access;
mod administrators;
mod checks;
mod guests;
mod links;
mod logins;
mod mistakes;
mod offboarding;
mod pages;
mod providers;
mod refresh;
mod refusals;
mod reload;
mod scim;
mod ssh;

use std::time::Duration;

use hydrascale_kit::program::Program;
use hydrascale_kit::{Group, Scenario, scenarios};

const LIMIT: Duration = Duration::from_secs(300);
const NEEDS: &[Program] = &[
    Program::Server,
    Program::Haproxy,
    Program::Ssh,
    Program::Tailscale,
    Program::Chromium,
    Program::NodePackages,
    Program::Zitadel,
];

pub(crate) fn group() -> Group {
    Group::new("sso").test(scenarios! {
            LIMIT, &[Program::Server, Program::Haproxy, Program::Tailscale, Program::Chromium, Program::NodePackages];
            "a login outlasts the replica that started it, and works once" => logins::killed_replica,
        })
.ci(scenarios! {
            LIMIT, &[Program::Server, Program::Haproxy, Program::Tailscale, Program::Chromium, Program::NodePackages];
            "a guest reaches one port of one server, until the end date and without a quorum" => guests::one_port_until_the_end,
        })
        .release(scenarios! {
            LIMIT, &[Program::Server, Program::Haproxy, Program::Tailscale, Program::Chromium, Program::NodePackages];
            "keys stop with their creator, and a stolen key is revoked with its nodes" => offboarding::suspension_and_theft,
            "a restart with a mistake in the configuration admits nobody new" => mistakes::open_nothing,
        })
        .release(release_scenarios())
}

fn release_scenarios() -> Vec<Scenario> {
    scenarios! {
        LIMIT, NEEDS;
        "an administrator's command line follows the role" => administrators::browser_login,
        "an administrator approves a device on the page" => administrators::approval_page,
        "an SSH check needs a fresh login of the owner" => ssh::check,
        "the token refresh follows the provider across leaders" => refresh::follows,
        "signing out all users starts a grace period that an administrator ends or lifts" => refresh::grace,
        #[alone = "asserts that access ends within 3 s"]
        "access on request ends on time without a quorum" => access::ends_without_quorum,
        "SIGHUP applies a changed configuration" => reload::changes,
        #[alone = "asserts that connections end within 1 s"]
        "SCIM closes open connections on every replica within a second" => scim::cuts,
        "groups and profile follow the provider at each login" => logins::groups_and_profile,
        "refused accounts and invalid callbacks are audited and change nothing" => refusals::not_allowed,
        "logins continue after a key rotation and an outage of the provider" => providers::outage_and_rotation,
        "a change of the provider keeps the access of 50 users" => links::change_of_provider,
        "two provider implementations serve one tailnet" => providers::two_providers,
        #[alone = "asserts that connections end within 1 s"]
        "SCIM reaches the clients of a replica that is cut off" => scim::partition,
        "SCIM finds a user who is provisioned before the first login" => scim::before_login,
        "an administrator logs in with a device code" => administrators::device_code_login,
        "the login pages without a provider pass the audit" => pages::without_provider,
        "a cancelled or expired link admits no device" => refusals::ended_links,
        "a device signs in again over TLS, and then with a second account" => logins::second_account,
    }
}
