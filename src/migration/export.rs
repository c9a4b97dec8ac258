//! Conversion of a state to a [`Document`]. Restrictions that headscale lacks become expiries, so
//! that no node or key gains access.

use hydrascale_api_types::migration::document::{
    ApiKey, Document, Format, METHODS, NEVER, Node, OauthClient, OauthToken, PreAuthKey, User,
    plaintext_label,
};
use hydrascale_cluster::secrets::encryption::decrypt;
use hydrascale_proto::state::v1::{OauthClientRow, OauthTokenRow};
use hydrascale_state::{State, UserRole};
use hydrascale_types::{MachinePrivateKey, Timestamp};

/// Returns the tailnet as a document.
pub fn export(state: &State, noise_key: &MachinePrivateKey, now: Timestamp) -> Document {
    // A document cannot say that a node is about to be deleted, expired or lose its routes.
    let state = &state.with_pending_changes(now);
    let mut document = Document {
        format: Format::V1,
        noise_private_key: Some(noise_key.expose_text()),
        policy: state.policy().map(|policy| policy.text.clone()),
        users: state.users().filter(|row| !row.is_guest()).map(|row| user(row)).collect(),
        nodes: state
            .nodes()
            .filter(|row| !is_guest(row.user_id, state))
            .map(|row| node(row, state, now))
            .collect(),
        pre_auth_keys: state
            .pre_auth_keys()
            .filter(|key| !is_guest(key.user_id, state))
            .map(|key| pre_auth_key(key, state, noise_key, now))
            .collect(),
        api_keys: state.api_keys().filter_map(|key| api_key(key)).collect(),
        oauth_clients: state.oauth_clients().filter_map(oauth_client).collect(),
        oauth_tokens: state.oauth_tokens().filter_map(oauth_token).collect(),
        ..Document::default()
    };
    document.omitted = omitted(state, &document);
    document
}

/// headscale would treat a guest as a member.
fn is_guest(user: Option<hydrascale_types::UserId>, state: &State) -> bool {
    user.and_then(|id| state.user(id)).is_some_and(|user| user.is_guest())
}

fn user(user: &hydrascale_state::User) -> User {
    User {
        id: user.id.0,
        name: user.name.clone(),
        display_name: user.display_name.clone(),
        email: user.email.clone(),
        picture_url: user.picture_url.clone(),
        provider_id: user.provider_id.clone(),
        created_at: user.created_at,
    }
}

fn is_blocked(node: &hydrascale_state::Node, state: &State) -> bool {
    // Not `owner_suspended`, which is true for every node of a suspended or deleted tailnet.
    let owner = node.user_id.and_then(|id| state.user(id));
    node.awaits_approval
        || owner.is_some_and(|owner| owner.is_suspended())
        || state.lock().locks_out(node)
}

fn node(node: &hydrascale_state::Node, state: &State, now: Timestamp) -> Node {
    let method = METHODS.iter().find(|(_, method)| *method == node.register_method);
    let blocked_at = is_blocked(node, state).then_some(now);
    Node {
        id: node.id.0,
        name: node.given_name.clone(),
        hostname: node.hostname.clone(),
        machine_key: node.machine_key,
        node_key: node.node_key,
        disco_key: node.disco_key,
        user_id: node.user_id.map(|id| id.0),
        tags: node.tags.iter().cloned().collect(),
        ipv4: node.ipv4,
        ipv6: node.ipv6,
        approved_routes: node.approved_routes.iter().copied().collect(),
        endpoints: node.endpoints.iter().map(|endpoint| endpoint.addr).collect(),
        hostinfo: String::from_utf8_lossy(&node.hostinfo_json).into_owned(),
        register_method: method.map_or("", |method| method.0).to_owned(),
        pre_auth_key_id: node
            .pre_auth_key_id
            .filter(|id| state.pre_auth_key(*id).is_some_and(|key| !is_guest(key.user_id, state))),
        ephemeral: node.ephemeral,
        created_at: node.created_at,
        last_seen: state.is_online(node.id).then_some(now).or(node.last_seen),
        expires_at: node.expires_at.into_iter().chain(blocked_at).min(),
    }
}

fn pre_auth_key(
    key: &hydrascale_state::PreAuthKey,
    state: &State,
    noise_key: &MachinePrivateKey,
    now: Timestamp,
) -> PreAuthKey {
    let plaintext = decrypt(noise_key, &plaintext_label(&key.prefix), &key.encrypted_key);
    let is_revoked = key.revoked || state.is_key_stopped(key);
    PreAuthKey {
        id: key.id,
        prefix: key.prefix.clone(),
        hash: hash(&key.imported_hash),
        plaintext: plaintext.ok().map(|bytes| String::from_utf8_lossy(&bytes).into_owned()),
        user_id: key.user_id.map(|id| id.0),
        tags: key.tags.iter().cloned().collect(),
        description: key.description.clone(),
        reusable: key.reusable,
        ephemeral: key.ephemeral,
        used: key.used,
        created_at: key.created_at,
        expires_at: Some(key.expires_at.unwrap_or(key.created_at)).filter(|at| *at < NEVER),
        revoked_at: is_revoked.then_some(key.revoked_at.unwrap_or(now)),
    }
}

fn api_key(key: &hydrascale_state::ApiKey) -> Option<ApiKey> {
    Some(ApiKey {
        id: key.id,
        prefix: key.prefix.clone(),
        hash: hash(&key.imported_hash)?,
        user_id: key.owner_id.map(|id| id.0),
        created_at: key.created_at,
        expires_at: key.expires_at,
    })
}

fn oauth_client(client: &OauthClientRow) -> Option<OauthClient> {
    Some(OauthClient {
        id: client.id.clone(),
        hash: hash(&client.imported_hash)?,
        scopes: client.scopes.clone(),
        tags: client.tags.iter().cloned().collect(),
        description: client.description.clone(),
        user_id: client.creator_id,
        created_at: Timestamp::from_unix_ms(client.created_at_ms),
    })
}

fn oauth_token(token: &OauthTokenRow) -> Option<OauthToken> {
    Some(OauthToken {
        prefix: token.prefix.clone(),
        hash: hash(&token.imported_hash)?,
        client_id: token.client_id.clone(),
        scopes: token.scopes.clone(),
        tags: token.tags.iter().cloned().collect(),
        expires_at: Timestamp::from_unix_ms(token.expires_at_ms),
    })
}

fn hash(imported: &str) -> Option<String> {
    (!imported.is_empty()).then(|| imported.to_owned())
}

fn omitted(state: &State, document: &Document) -> Vec<String> {
    let users = |has: fn(&hydrascale_state::User) -> bool| {
        state.users().filter(|user| !user.is_guest() && has(user)).count()
    };
    let keys = document.pre_auth_keys.iter();
    let identities = state.oauth_clients().filter(|client| client.trust.is_some()).count();
    sentences([
        (
            "secrets of pre-auth keys created here",
            keys.filter(|key| key.hash.is_none() && key.plaintext.is_none()).count(),
        ),
        ("API keys created here", state.api_keys().count() - document.api_keys.len()),
        (
            "OAuth clients created here",
            state.oauth_clients().count() - document.oauth_clients.len() - identities,
        ),
        ("federated identities", identities),
        ("guests, with their nodes and keys", state.guests().count()),
        ("end dates of users, whose access does not end", users(|user| user.end_date.is_some())),
        ("inventories", state.inventories().count()),
        ("roles of users", users(|user| user.role != UserRole::Member)),
        ("groups of users at providers", users(|user| !user.groups.is_empty())),
        ("suspensions of users, who can log in again", users(hydrascale_state::User::is_suspended)),
        (
            "blocks of suspended, unapproved or unsigned nodes, which are exported as expired",
            state.nodes().filter(|node| is_blocked(node, state)).count(),
        ),
        (
            "attributes of nodes",
            state.nodes().filter(|node| node.attributes != Default::default()).count(),
        ),
        ("DNS records added by command", state.added_dns_records().len()),
        ("DNS profiles", state.dns_profiles().len()),
        ("services", state.services().iter().count()),
        ("webhooks", state.webhooks().iter().count()),
        ("identity provider from `oidc set`", state.stored_provider().is_some().into()),
        ("settings from the API", state.overridden_keys().len()),
        (
            "users from SCIM",
            state.scim().iter().map(|(_, directory)| directory.users().count()).sum(),
        ),
        ("device approval", state.requires_device_approval().into()),
        ("Tailnet Lock, which must be disabled first", state.lock().enabled().is_some().into()),
    ])
}

/// Names the kinds of data whose number is not zero.
pub(super) fn sentences<const N: usize>(counts: [(&str, usize); N]) -> Vec<String> {
    let present = counts.into_iter().filter(|(_, count)| *count > 0);
    present.map(|(name, count)| format!("{name} ({count})")).collect()
}
