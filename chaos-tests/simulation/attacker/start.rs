//! The tailnet at the start, and what the attacker is given.

use std::collections::BTreeSet;

use hydrascale_proto::state::v1 as pb;
use hydrascale_state::{State, invitation_hash};
use hydrascale_types::UserId;
use serde_json::{Value, json};

use super::devices::{ACCOUNT, Device, profile};
use super::dice::Dice;
use super::given::{Given, SCOPES, expand};
use super::policy::{self, TAGS};
use super::replica::Replica;
use super::world::{Attacker, prefix_of, secrets_in};

/// Users with their roles, in the order of their IDs. Carol signs in at the identity provider.
const USERS: [(&str, &str); 4] =
    [("root", "admin"), ("ivy", "it-admin"), ("bob", "member"), ("dave", "member")];
const CAROL: UserId = UserId(5);
/// Host names with their owners, in the order of their IDs.
const NODES: [(&str, &str); 7] = [
    ("observer", "tag:observer"),
    ("printer", "tag:web"),
    ("resolver", "tag:ci"),
    ("laptop", "1"),
    ("blog", "3"),
    ("docs", "tag:web"),
    ("db", "tag:prod"),
];
/// Host names of the nodes that have Funnel on.
const PUBLIC: [&str; 2] = ["blog", "docs"];
/// Scopes that lead to nodes or further credentials.
const STRONG_SCOPES: [&str; 5] =
    ["auth_keys", "devices:core", "oauth_keys", "services", "api_access_tokens"];
/// Longer than a simulation.
const LIFETIME: &str = r#""lifetimeMs":2592000000"#;

/// Creates the policy, users, nodes, DNS settings, services and credentials.
pub(super) async fn tailnet(replica: &Replica, dice: &Dice) {
    for (id, (name, role)) in (1..).zip(USERS) {
        let create = format!("POST /v1/user {}", json!({ "name": name }));
        replica.must(&create).await;
        let set_role = format!("POST /v1/user/{id}/role/{role}");
        replica.must(&set_role).await;
    }
    let carol = profile("carol", "carol", "carol@example.com", "member");
    assert_eq!(replica.sign_in(carol, None).await.unwrap().id, CAROL.0);
    let policy = json!({ "policy": policy::generate(dice) });
    replica.must(&format!("PUT /v1/policy {policy}")).await;
    for (name, owner) in NODES {
        let mut device = Device::new(name);
        device.has_funnel = PUBLIC.contains(&name);
        join(replica, &device, owner).await;
    }
    let [server, record] = [18, 19].map(|first| first + 2 * (dice.roll() % 3));
    for request in [
        r#"POST /v2/device/2/ip {"ipv4":"100.64.0.102"}"#,
        r#"POST /v2/device/3/ip {"ipv4":"100.64.0.103"}"#,
        &format!(
            r#"POST /v2/tailnet/-/dns/nameservers {{"dns":["100.64.0.103","100.64.0.{server}"]}}"#
        ),
        &format!(r#"POST /v1/dns/record {{"name":"a.example.org","value":"100.64.0.{record}"}}"#),
        r#"POST /v1/dns/record {"name":"login.corp.net.example.com","value":"192.0.2.1"}"#,
        r#"PUT /v2/tailnet/-/services/svc:shop {"tags":["tag:web"],"ports":["tcp:80"]}"#,
        r#"PUT /v2/tailnet/-/services/svc:pay {"tags":["tag:prod"],"ports":["tcp:80"]}"#,
        r#"PUT /v2/tailnet/-/services/svc:cache {"tags":["tag:ci"],"ports":["tcp:80"]}"#,
        r#"POST /v2/tailnet/-/keys {"keyType":"client","scopes":["auth_keys"],"tags":["tag:prod"]}"#,
        r#"POST /v2/tailnet/-/keys {"keyType":"client","scopes":["auth_keys"],"tags":["tag:ci"]}"#,
        r#"POST /v2/tailnet/-/keys {"keyType":"client","scopes":["services"]}"#,
        r#"POST /v2/tailnet/-/keys {"keyType":"client","scopes":["oauth_keys:read"]}"#,
        r#"PUT /v1/access/group/group:prod {"requesters":["autogroup:member"],"approvers":["group:leads"],"maxDurationMs":3600000}"#,
        &format!(r#"PATCH /v1/settings {{"device_approval":{}}}"#, dice.chance(15)),
    ] {
        replica.must(request).await;
    }
}

/// Creates an auth key for a tag or the ID of a user.
async fn auth_key(replica: &Replica, owner: &str, is_reusable: bool) -> Value {
    let owner = match owner.starts_with("tag:") {
        true => format!(r#""aclTags":["{owner}"]"#),
        false => format!(r#""user":"{owner}""#),
    };
    let fields = format!(r#"{owner},"reusable":{is_reusable},"preapproved":true,{LIFETIME}"#);
    replica.must(&format!("POST /v1/preauthkey {{{fields}}}")).await
}

/// Adds a node with a key that is used up by that.
pub(super) async fn join(replica: &Replica, device: &Device, owner: &str) {
    let key = secrets_in(&auth_key(replica, owner, false).await).remove(0);
    let response = device.register(replica, json!({"Auth": {"AuthKey": key}})).await;
    let node = device.node(&replica.state()).map(|node| node.id);
    replica.connect(node.unwrap_or_else(|| panic!("{response}"))).await;
}

/// Gives the attacker a role, an account or one credential. Returns a description, too.
pub(super) async fn attacker(replica: &Replica, dice: &Dice) -> (Attacker, Given, String) {
    let mut scopes = dice.some(55, STRONG_SCOPES);
    scopes.extend(dice.some(15, SCOPES.into_iter().filter(|scope| !STRONG_SCOPES.contains(scope))));
    scopes.extend(dice.some(20, ["devices:routes"]));
    let tag = dice.of(&[&TAGS[..], &["tag:ci"; 4], &["tag:connector"]].concat());
    let owner = dice.of(&[tag, tag, "3", "4"]);
    let mut attacker = Attacker::default();
    let (given, response) = match dice.roll() % 10 {
        0..3 => return Box::pin(person(replica, dice)).await,
        3 => {
            let key = auth_key(replica, owner, dice.chance(50)).await;
            (Given::limited(&[], owner), key)
        }
        4 => {
            let scopes = dice.of(&[&STRONG_SCOPES[..2], &STRONG_SCOPES[..1], &STRONG_SCOPES[1..2]]);
            let limit = format!("{}{owner}", if owner == tag { "" } else { "user:" });
            let key = api_key(replica, &[scopes, &[&limit]].concat()).await;
            (Given::limited(scopes, owner), key)
        }
        5 => {
            scopes.push(dice.of(&["users", "devices:core", "all:read"]));
            // An undo needs to read the audit log.
            scopes.extend(dice.some(70, ["logs:configuration:read"]));
            (Given::unlimited(&scopes), api_key(replica, &scopes).await)
        }
        6 if dice.chance(50) => {
            scopes.retain(|scope| !STRONG_SCOPES[..2].contains(scope));
            scopes.push("oauth_keys");
            (Given::untagged(&scopes), client(replica, &scopes, &[]).await)
        }
        _ => {
            scopes.push(dice.of(&STRONG_SCOPES));
            (Given::limited(&scopes, tag), client(replica, &scopes, &[tag]).await)
        }
    };
    let stolen = entity(&replica.state(), &secrets_in(&response)[0]);
    attacker.secrets.extend(secrets_in(&response));
    // The credential is stored on a device, unless it is the means to get one.
    let owners = given.owners();
    if let Some(owner) = owners.first().filter(|_| !given.scopes.is_empty()) {
        let device = Device::new("runner");
        join(replica, &device, owner).await;
        attacker.given_node = device.node(&replica.state()).map(|node| node.id);
        attacker.devices.push(device);
    }

    let writes: BTreeSet<_> =
        given.scopes.iter().filter(|scope| !scope.ends_with(":read")).collect();
    let text = format!("given: {stolen} with the scopes {writes:?}, limited to {owners:?}");
    attacker.stolen = Some(stolen);
    (attacker, given, text)
}

/// Returns the name under which the API knows the credential of a secret.
fn entity(state: &State, secret: &str) -> String {
    let prefix = prefix_of(secret);
    match (state.api_key_by_prefix(prefix), state.pre_auth_key_by_prefix(prefix)) {
        (Some(key), _) => format!("api-key:{}", key.id),
        (_, Some(key)) => format!("auth-key:{}", key.id),
        _ => format!("client:{prefix}"),
    }
}

/// Gives the attacker an account at the identity provider, a session and a device.
async fn person(replica: &Replica, dice: &Dice) -> (Attacker, Given, String) {
    let role =
        dice.of(&["member", "member", "guest", "it-admin", "it-admin", "network-admin", "auditor"]);
    let (scopes, secrets) = match ["member", "auditor"].contains(&role) && dice.chance(60) {
        true => client_of_former_admin(replica, dice).await,
        false => (Vec::new(), Vec::new()),
    };
    let is_guest = role == "guest";
    let role = if is_guest { "member" } else { role };
    if is_guest {
        accept_invitation(replica).await;
    }
    let account = profile(ACCOUNT, ACCOUNT, "", role);
    let user = UserId(replica.sign_in(account.clone(), None).await.unwrap().id);
    let device = Device::new("phone");
    let response = device.register(replica, json!({})).await;
    let auth_id = response["AuthURL"].as_str().unwrap().rsplit('/').next();

    let node = replica.sign_in(account, auth_id).await.unwrap().id;
    replica.must(&format!("POST /v1/node/{node}/approve")).await;
    let attacker = Attacker {
        role: Some(role),
        secrets: secrets.into_iter().chain(replica.open_session(user).await).collect(),
        devices: vec![device],
        ..Attacker::default()
    };
    let mut given = Given::person(user, role);
    given.scopes.extend(expand(&scopes));
    let text = format!(
        "given: the {} {user} (mallory) with the role {role}, a client with {scopes:?}",
        if is_guest { "guest" } else { "user" }
    );
    (attacker, given, text)
}

/// Makes the attacker's account that of a guest. Its provider claims a role for it.
async fn accept_invitation(replica: &Replica) {
    let email = "mallory@partner.example";
    let body = json!({"email": email, "groups": ["group:leads"], "durationMs": 2_592_000_000_u64});
    let invited = replica.must(&format!("POST /v1/user/invite {body}")).await;
    let secret = invited["link"].as_str().unwrap().rsplit('/').next().unwrap();
    let guest = Some(Box::new(pb::GuestSignIn { invitation_hash: invitation_hash(secret) }));
    let account = pb::SyncUser { guest, ..profile(ACCOUNT, ACCOUNT, email, "admin") };
    replica.sign_in(account, None).await.unwrap();
}

/// Lets the attacker's account create an OAuth client as an admin. Returns its scopes and its secret.
async fn client_of_former_admin(
    replica: &Replica,
    dice: &Dice,
) -> (Vec<&'static str>, Vec<String>) {
    let admin = replica.sign_in(profile(ACCOUNT, ACCOUNT, "", "admin"), None);
    let session = replica.open_session(UserId(admin.await.unwrap().id)).await;
    let mut scopes = vec!["all:read", "users"];
    scopes.extend(dice.some(40, ["oauth_keys", "devices:routes", "services"]));
    let body = json!({"keyType": "client", "scopes": scopes});
    let request = format!("POST /v2/tailnet/-/keys {body}");
    let (status, response) = replica.call(&session.unwrap(), &request).await;
    assert_eq!(status, 200, "{response}");
    (scopes, secrets_in(&response))
}

async fn api_key(replica: &Replica, scopes: &[&str]) -> Value {
    let request = format!(r#"POST /v1/apikey/scoped {{"scopes":{},{LIFETIME}}}"#, json!(scopes));
    replica.must(&request).await
}

async fn client(replica: &Replica, scopes: &[&str], tags: &[&str]) -> Value {
    let body = json!({"keyType": "client", "scopes": scopes, "tags": tags});
    replica.must(&format!("POST /v2/tailnet/-/keys {body}")).await
}
