//! Sign-ins of guests.

use hydrascale_proto::state::v1::InviteGuest;
use hydrascale_state::{UserRole, invitation_hash};

use super::portal::Portal;

const SECRET: &str = "0123456789abcdef0123456789abcdef";

/// Invites `carl@example.org`, and returns the link.
async fn invite(portal: &Portal) -> String {
    let invitation = InviteGuest {
        email: "carl@example.org".to_owned(),
        groups: Vec::new(),
        duration_ms: 86_400_000,
        invitation_hash: invitation_hash(SECRET),
    };
    portal.sso.cluster.ok(invitation).await;
    format!("/invite/{SECRET}")
}

#[tokio::test]
async fn only_the_invited_address_gets_in_once_and_the_groups_of_its_provider_count_for_nothing() {
    let mut portal =
        Portal::new("guests: also, allowed_domains: [corp.example], roles: {admin: [eng]}").await;
    let link = invite(&portal).await;
    portal.select("eve:1");
    portal.sign_in(&link).await.expect(403, "for another email address");

    portal.select("carl:1");
    let device = portal.link(&[]).await;
    portal.sign_in(&device).await.expect(403, "open the link of your invitation first");
    let confirmation = portal.sign_in(&link).await.expect(303, "/oidc/confirm");
    portal.decide(&confirmation, "approve").await.expect(200, "tailscale up");
    portal.get(&link).await.expect(410, "already accepted");

    portal.join().await;
    portal.refresh().await;
    let user = portal.user();
    assert!(user.is_guest() && user.groups.is_empty() && !user.is_suspended());
    assert_eq!(user.role, UserRole::Member);
    assert_eq!(portal.sso.cluster.state().nodes_by_user(user.id).count(), 1);
}

#[tokio::test]
async fn a_provider_for_guests_admits_nobody_uninvited() {
    let mut portal = Portal::new("guests: only").await;
    portal.select("eve:1");
    let device = portal.link(&[]).await;
    portal.sign_in(&device).await.expect(403, "only invited guests");
    assert_eq!(portal.sso.cluster.state().users().count(), 0);
}

#[tokio::test]
async fn other_providers_admit_no_guest() {
    let mut portal = Portal::new("allowed_domains: [example.org]").await;
    let link = invite(&portal).await;
    portal.get(&link).await.expect(410, "no identity provider admits guests");
    assert!(portal.user().invited_until().is_some());
}
