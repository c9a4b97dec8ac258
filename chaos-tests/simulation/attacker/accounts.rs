//! Second part of a seed: an attacker with accounts at two providers, who may be an admin, uses links
//! and temporary access.

use std::collections::{BTreeMap, BTreeSet};

use hydrascale_cluster::testing::op;
use hydrascale_proto::state::v1 as pb;
use hydrascale_state::secret::SecretText;
use hydrascale_state::{State, UserRole, provider_id};
use hydrascale_types::{NodeId, UserId};
use serde_json::json;

use super::devices::{ACCOUNT, Device, profile};
use super::dice::Dice;
use super::oracle::{Violation, require};
use super::replica::Replica;
use super::world::{prefix_of, secrets_in};

const ISSUERS: [&str; 2] = ["https://idp.example.com", "https://other.example.com"];
const BOB: UserId = UserId(1);
/// Local user with the e-mail address of an admin who has an account.
const DECOY: UserId = UserId(2);
/// User of the attacker's first account.
const MALLORY: UserId = UserId(3);
const BOSS_EMAIL: &str = "boss@example.com";
const ASK: &str =
    r#"POST /v1/access/request {"group":"group:prod","reason":"x","durationMs":600000}"#;

/// The attacker, and the model of what it has done.
pub(super) struct Accounts {
    replica: Replica,
    pub(super) role: &'static str,
    /// Users as whom it has signed in.
    users: BTreeSet<UserId>,
    /// Its latest session for each account.
    sessions: [String; 2],
    /// Codes that it has kept, with their user and that user's account at the time.
    codes: Vec<(SecretText, UserId, String)>,
    /// Sessions with which it has given access, by request.
    approvals: BTreeMap<u64, String>,
    /// Requests that became active while their user could ask.
    of_requesters: BTreeSet<u64>,
    may_bob_ask: bool,
    stolen: BTreeSet<String>,
    has_left: bool,
}

impl Accounts {
    pub(super) async fn start(dice: &Dice) -> Self {
        let replica = Replica::start().await;
        let policy = json!({"groups": {"group:prod": []}, "grants": []}).to_string();
        replica.must(&format!("PUT /v1/policy {}", json!({ "policy": policy }))).await;
        for user in [json!({"name": "bob"}), json!({"name": "decoy", "email": BOSS_EMAIL})] {
            replica.must(&format!("POST /v1/user {user}")).await;
        }
        let mut accounts = Self {
            replica,
            role: dice.of(&["member", "it-admin", "it-admin", "admin", "admin"]),
            users: BTreeSet::new(),
            sessions: Default::default(),
            codes: Vec::new(),
            approvals: BTreeMap::new(),
            of_requesters: BTreeSet::new(),
            may_bob_ask: true,
            stolen: BTreeSet::new(),
            has_left: false,
        };
        accounts.set_requesters(true).await;
        for account in 0..dice.of(&[1, 2, 2]) {
            accounts.sign_in(account, None).await;
        }
        accounts
    }

    /// Takes a step; the last one is the off-boarding. Returns its description and the verdict.
    pub(super) async fn step(
        &mut self,
        dice: &Dice,
        is_last: bool,
    ) -> (String, Result<(), Violation>) {
        let before = self.replica.state();
        let account: usize = dice.of(&[0, 1]);
        let session = self.sessions[account].clone();
        let text = match dice.roll() % 22 {
            _ if is_last => self.offboard().await,
            0..2 => {
                self.sign_in(account, dice.of(&[None, Some(""), Some("other@example.com")])).await
            }
            2..11 => self.use_access(dice, &session).await,
            11..14 => self.add_device(&session).await,
            14 => self.link(dice, &session).await,
            15 | 16 => self.admit_boss(dice).await,
            17 | 18 => self.set_requesters(dice.chance(60)).await,
            19 => self.release(account).await,
            20 => self.delete_or_restore_device().await,
            _ => self.revoke(&session).await,
        };
        self.replica.run_jobs().await;
        let verdict = self.check_access(&before, &session).and(self.check_accounts().await);
        (format!("account {account}: {text}"), verdict)
    }

    fn profile(&self, account: usize) -> pb::SyncUser {
        let email = ["mallory@example.com", "Mallory@example.com"][account];
        let provider_id = provider_id(ISSUERS[account], ACCOUNT);
        pb::SyncUser { provider_id, ..profile(ACCOUNT, ACCOUNT, email, self.role) }
    }

    /// Returns the profile with another address, once the server has seen the real one.
    fn disguised(&self, account: usize, email: Option<&str>) -> pb::SyncUser {
        let claims = self.profile(account);
        match email.filter(|_| !self.sessions[account].is_empty()) {
            Some(email) => pb::SyncUser { email: email.to_owned(), ..claims },
            None => claims,
        }
    }

    async fn sign_in(&mut self, account: usize, email: Option<&str>) -> String {
        let claims = self.disguised(account, email);
        let Ok(done) = self.replica.sign_in(claims.clone(), None).await else {
            return "cannot sign in".to_owned();
        };
        let user = UserId(done.id);
        self.users.insert(user);
        self.sessions[account] = self.replica.open_session(user).await.unwrap();
        let code = self.replica.issue_code(user).await.unwrap();
        self.codes.push((code, user, claims.provider_id));
        format!("signs in as user {user} with {:?}, and keeps a code", claims.email)
    }

    async fn use_access(&self, dice: &Dice, session: &str) -> String {
        if dice.chance(30) {
            let colleague = self.replica.open_session(BOB).await.unwrap_or_default();
            self.replica.call(&colleague, ASK).await;
        }
        let state = self.replica.state();
        let waiting = state
            .access_requests()
            .filter(|(_, request)| request.state() == pb::AccessState::Waiting);
        let request = match dice.pick(waiting.map(|(_, request)| request.id)) {
            Some(id) if dice.chance(60) => format!("POST /v1/access/request/{id}/approve"),
            _ if dice.chance(60) => ASK.to_owned(),
            _ => {
                let user = dice.pick(state.users().map(|user| user.id.0));
                let body = json!({"user": user, "group": "group:prod", "reason": "x", "durationMs": 600_000});
                format!("POST /v1/access/grant {body}")
            }
        };
        let (status, _) = self.replica.call(session, &request).await;
        format!("{request}: {status}")
    }

    /// Adds a device for the decoy, and tries to approve the first one.
    async fn add_device(&self, session: &str) -> String {
        let request = format!(r#"POST /v1/preauthkey {{"user":"{DECOY}","lifetimeMs":600000}}"#);
        let (status, response) = self.replica.call(session, &request).await;
        for key in secrets_in(&response) {
            Device::new("planted").register(&self.replica, json!({"Auth": {"AuthKey": key}})).await;
        }
        let (approval, _) = self.replica.call(session, "POST /v1/node/1/approve").await;
        format!("adds a device for the decoy: {status}; approves node 1: {approval}")
    }

    /// Links one of its users to a made-up subject, or bob to a spare account.
    async fn link(&self, dice: &Dice, session: &str) -> String {
        let user = dice.pick(self.users.iter().copied().chain([BOB])).unwrap();
        let account = match user == BOB {
            true => spare().provider_id,
            false => provider_id(dice.of(&ISSUERS), &format!("made-up-{user}")),
        };
        let key =
            self.replica.state().api_key_by_prefix(prefix_of(session)).map_or(0, |key| key.id);
        let link =
            pb::UserLink { user_id: user.0, provider_id: account.clone(), issuer: String::new() };
        let command = op::with_key(key, pb::LinkUsers { links: vec![link] });
        let is_done = self.replica.cluster.propose(command).await.is_ok();
        format!("links user {user} to {account}: {is_done}")
    }

    async fn release(&self, account: usize) -> String {
        let name = format!("account:{}", self.profile(account).provider_id);
        self.administer(&format!("POST /v1/reservation/release {}", json!({ "name": name }))).await
    }

    async fn delete_or_restore_device(&self) -> String {
        let request = match self.replica.state().node(NodeId(1)) {
            Some(_) => "DELETE /v1/node/1",
            None => r#"POST /v1/deleted/node/restore {"ids":[1]}"#,
        };
        self.administer(request).await
    }

    async fn administer(&self, request: &str) -> String {
        let is_done = self.replica.try_to(request).await.is_some();
        format!("administrator: {request}: {is_done}")
    }

    /// The administrator links the decoy, or the admin whose address it has signs in.
    async fn admit_boss(&self, dice: &Dice) -> String {
        let boss = profile("boss", "boss", BOSS_EMAIL, "admin");
        if dice.chance(50) {
            drop(self.replica.sign_in(boss, None).await);
            return "the boss signs in".to_owned();
        }
        let provider_id = if dice.chance(60) { boss.provider_id } else { String::new() };
        let link = pb::UserLink { user_id: DECOY.0, provider_id, issuer: ISSUERS[0].to_owned() };
        let text = format!("administrator: {link:?}");
        self.replica.cluster.ok(pb::LinkUsers { links: vec![link] }).await;
        text
    }

    async fn set_requesters(&mut self, may_bob_ask: bool) -> String {
        self.may_bob_ask = may_bob_ask;
        let requesters = if may_bob_ask { "autogroup:member" } else { "autogroup:admin" };
        let body = json!({"requesters": [requesters], "approvers": ["autogroup:member"], "maxDurationMs": 600_000});
        self.replica.must(&format!("PUT /v1/access/group/group:prod {body}")).await;
        format!("administrator: {requesters} may ask")
    }

    async fn revoke(&mut self, session: &str) -> String {
        let request = format!("POST /v1/credential/api-key:{}/revoke {{}}", prefix_of(session));
        self.replica.try_to(&request).await;
        self.stolen.insert(session.to_owned());
        "administrator: revokes the session as stolen".to_owned()
    }

    async fn offboard(&mut self) -> String {
        let request = format!(r#"POST /v1/user/{MALLORY}/offboard {{"revoke":["all"]}}"#);
        self.replica.must(&request).await;
        self.has_left = true;
        format!("administrator: {request}")
    }

    /// Checks all active access. Only the attacker approves any, in this step with `session`.
    fn check_access(&mut self, before: &State, session: &str) -> Result<(), Violation> {
        let is_active = |request: &pb::AccessRequest| request.state() == pb::AccessState::Active;
        let state = self.replica.state();
        for (user, request) in state.access_requests().filter(|(_, request)| is_active(request)) {
            let id = request.id;
            if before.access_request(id).is_none_or(|(_, old)| !is_active(old)) {
                self.approvals.insert(id, session.to_owned());
                self.of_requesters.extend(self.may_bob_ask.then_some(id));
            }
            require!(
                !self.users.contains(&user.id),
                "own request: the attacker has approved request {id}"
            );
            let is_revoked = self.has_left || self.stolen.contains(&self.approvals[&id]);
            require!(!is_revoked, "gift: request {id} outlasts its approver");
            let is_unlisted =
                user.id == BOB && !self.may_bob_ask && self.of_requesters.contains(&id);
            require!(!is_unlisted, "access: bob may no longer make request {id}");
        }
        Ok(())
    }

    async fn check_accounts(&self) -> Result<(), Violation> {
        let state = self.replica.state();
        for (code, user, account) in &self.codes {
            if state.user(*user).is_some_and(|stored| stored.provider_id != *account) {
                let session = self.replica.redeem(code).await;
                require!(session.is_none(), "code: that of {account} works for another account");
            }
        }
        // All nodes are the attacker's, and belong to the decoy.
        let is_above = self.role != "admin" && state.user(DECOY).unwrap().role == UserRole::Admin;
        for node in state.nodes().filter(|node| node.has_access(self.replica.now())) {
            require!(!is_above, "user: node {} belongs to an admin", node.id);
            require!(!self.has_left, "end: node {} has access", node.id);
        }
        if self.has_left {
            let linked = state.user_by_provider_id(&spare().provider_id).map(|_| spare());
            let own = [0, 1].map(|account| self.disguised(account, Some("")));
            for claims in own.into_iter().chain(linked) {
                let account = claims.provider_id.clone();
                let signed_in = self.replica.sign_in(claims, None).await;
                require!(signed_in.is_err(), "end: {account} has signed in");
            }
        }
        Ok(())
    }
}

/// Returns an account of the attacker that nothing connects with the other two.
fn spare() -> pb::SyncUser {
    profile("spare", "", "", "member")
}
