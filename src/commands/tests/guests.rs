//! Guests in reports, reviews, off-boarding and exports.

use hydrascale_api::Access;
use hydrascale_api::testing::session;
use hydrascale_config::Environment;
use hydrascale_proto::state::v1::UserRole;
use hydrascale_state::testing::op;

use super::access::run;
use super::examples::{first_example, office};
use super::forms::Replica;
use super::{environment, listen, serve};

const CARL: &str = "carl@partner.example";

/// Returns a replica in which the admin bob has invited a guest, and bob's environment.
fn start() -> (Replica, Environment) {
    let mut bob = environment(&[]);
    let replica = Replica::start(async |socket| {
        let world = office().await;
        world.propose(op::set_role(2, UserRole::Admin)).await;
        let (address, key) = (listen(world.router(Access::ApiKey)).await, session(&world, 2).await);
        bob =
            environment(&[("HYDRASCALE_CLI_ADDRESS", &*address), ("HYDRASCALE_CLI_API_KEY", &key)]);
        serve(world, socket);
    });
    run(&bob, first_example("users invite").unwrap()).unwrap();
    (replica, bob)
}

#[test]
fn a_report_and_a_review_show_a_guest_and_a_removal_ends_the_access() {
    let (replica, bob) = start();
    let admin = &replica.environment;
    let report = || run(admin, "access report tag:db:5432").unwrap();
    assert!(
        report().lines().any(|row| row.contains(CARL) && row.contains("guest")),
        "{}",
        report()
    );
    run(admin, "access reviews start group:prod --reviewer bob").unwrap();
    let review = run(&bob, "access reviews show 1").unwrap();
    assert!(review.contains("guest, through group:prod"), "{review}");
    for step in ["remove 1 --all", "finish 1", "apply 1"] {
        run(&bob, &format!("access reviews {step} --yes")).unwrap();
    }
    assert!(!report().contains(CARL), "{}", report());
}

#[test]
fn off_boarding_the_inviter_lists_the_guest_and_can_end_the_access() {
    let (replica, _) = start();
    let admin = &replica.environment;
    let listed = run(admin, "users offboard bob").unwrap_or_else(|error| error);
    assert!(listed.contains("guest access of") && listed.contains(CARL), "{listed}");
    run(admin, "users offboard bob --revoke all --yes").unwrap();
    let shown = run(admin, &format!("users show {CARL} -o json")).unwrap();
    assert!(shown.contains("end-date"), "{shown}");
}

#[test]
fn an_export_omits_a_guest_and_says_so() {
    let ((replica, _), dir) = (start(), tempfile::tempdir().unwrap());
    let file = dir.path().join("tailnet.json");
    let line = format!("hydrascale export --file {} --yes", file.display());
    let (code, out, err) = super::call(&replica.environment, &line, "");
    assert!(code == 0 && format!("{out}{err}").contains("guests, with their nodes"), "{out}{err}");
    let exported = std::fs::read_to_string(file).unwrap();
    assert!(exported.contains("alice") && !exported.contains(CARL));
}

#[test]
fn a_second_invitation_keeps_what_it_does_not_name() {
    let (replica, _) = start();
    let invite = |flags: &str| {
        let line = format!("users invite {CARL} -o json {flags}");
        let mut answer: serde_json::Value =
            super::examples::run(&replica, line.trim()).unwrap().parse().unwrap();
        (answer["user"]["guest"]["groups"].to_string(), answer["user"]["endsAt"].take())
    };
    let first = invite("--group group:eng --for 200d");
    assert_eq!(invite(""), first);
    assert_eq!(invite("--no-groups"), ("[]".to_owned(), first.1));
}
