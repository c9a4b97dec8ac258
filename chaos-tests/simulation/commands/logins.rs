//! Logins of nodes, of people at an identity provider, over SSH and of the command line.

use bytes::Bytes;
use hydrascale_policy::{Owner, ParsedPolicy};
use hydrascale_proto::state::v1::finish_sign_in::Decision;
use hydrascale_proto::state::v1::{self, RegisterMethod};
use hydrascale_state::secret::{AuthId, SecretKind};
use hydrascale_state::{Node, PreAuthKey};
use hydrascale_types::{NodeKey, UserId};

use super::draw::{Draw, Drawn, PEOPLE};
use super::users::account;

/// Number of sign-ins that the generator remembers.
const SIGN_INS_KEPT: usize = 8;

/// Client that logs in.
struct Device {
    machine_key: Bytes,
    node_key: NodeKey,
    hostinfo_json: Bytes,
    wanted_tags: Vec<String>,
}

impl Draw<'_> {
    /// Returns a new device, or a known one with its old or a new node key. A few devices present
    /// the node key of another one.
    fn device(&self, known: Option<&Node>) -> Device {
        let wanted_tags = self.maybe(15, || self.tags()).unwrap_or_default();
        let key_holder = match self.chance(self.mix.unknown) {
            true => self.node().ok().map(|node| &**node),
            false => known.filter(|_| self.chance(50)),
        };
        Device {
            machine_key: known
                .map_or_else(|| self.bytes(), |node| bytes(node.machine_key.as_bytes())),
            node_key: key_holder
                .map_or_else(|| NodeKey::from_bytes(self.array()), |node| node.node_key),
            hostinfo_json: self.hostinfo(known, &wanted_tags, false),
            wanted_tags,
        }
    }

    fn known_node(&self) -> Option<&Node> {
        let node = self.node().ok().filter(|_| self.chance(40));
        node.map(|node| &**node)
    }

    /// Returns the registration of a new device with the key and the Hostinfo of an ephemeral node.
    fn replacement(&self) -> Option<v1::RegisterNode> {
        let old = self.pick(self.state.nodes().filter(|node| node.ephemeral))?;
        let key = self.state.pre_auth_key(old.pre_auth_key_id?)?;
        Some(v1::RegisterNode {
            machine_key: self.bytes(),
            node_key: self.bytes(),
            hostinfo_json: Bytes::copy_from_slice(&old.hostinfo_json),
            capver: self.capver(),
            ephemeral: self.chance(90),
            auth_key: Some(self.proof(key)),
            entropy: self.number(),
            address_pools: self.address_pools(key.user_id, &key.tags),
            ..Default::default()
        })
    }

    pub(super) fn register_node(&self) -> Drawn<v1::RegisterNode> {
        if let Some(op) = self.maybe(20, || self.replacement()).flatten() {
            return Ok(op);
        }
        let known = self.known_node();
        let former = known.and_then(|node| self.state.pre_auth_key(node.pre_auth_key_id?));
        let key = match former.filter(|_| self.chance(40)) {
            Some(key) => key,
            None => self.prefer(
                self.state.pre_auth_keys(),
                |key| self.is_usable(key),
                "CreatePreAuthKey",
            )?,
        };
        let device = self.device(known);
        let owner = match key.user_id.filter(|_| !key.is_tagged()) {
            Some(id) => self.state.user(id).map(|user| Owner::User(user)),
            None => Some(Owner::Tags(&key.tags)),
        };
        let tags = [&key.tags[..], &device.wanted_tags].concat();
        Ok(v1::RegisterNode {
            machine_key: device.machine_key,
            node_key: bytes(device.node_key.as_bytes()),
            hostinfo_json: device.hostinfo_json,
            capver: self.capver(),
            ephemeral: self.chance(5),
            requested_expiry_ms: self.maybe(10, || self.expiry_ms()),
            auth_key: (known.is_none() || self.chance(85)).then(|| self.proof(key)),
            entropy: self.number(),
            tag_grant: self.tag_grant(owner, &device.wanted_tags),
            address_pools: self.address_pools(key.user_id, &tags),
            lock: self.maybe(50, || self.node_lock(device.node_key, known)),
            source: String::new(),
            replica_id: 0,
        })
    }

    fn is_usable(&self, key: &PreAuthKey) -> bool {
        let has_ended = key.revoked || key.used || key.is_expired(self.now);
        !has_ended && !self.state.is_suspended(key.user_id)
    }

    /// Returns the proof of a key; a wrong one if the generator does not know its secret.
    fn proof(&self, key: &PreAuthKey) -> v1::PreAuthKeyProof {
        let mut secrets = self.generator.secrets().iter();
        let secret = secrets
            .rfind(|secret| secret.prefix() == key.prefix)
            .filter(|_| !self.chance(self.mix.unknown));
        v1::PreAuthKeyProof {
            prefix: self.or_unknown(&key.prefix),
            secret_hash: secret.map_or_else(|| self.bytes(), |secret| self.hash(secret)),
        }
    }

    fn tag_grant(&self, owner: Option<Owner<'_>>, wanted: &[String]) -> Option<v1::TagGrant> {
        let owner = owner.filter(|_| !wanted.is_empty())?;
        let permissions = ParsedPolicy::of(self.state, None).permissions().ok()?;
        Some(permissions.grant(owner, wanted))
    }

    fn address_pools(&self, user: Option<UserId>, tags: &[String]) -> Option<v1::AddressPools> {
        // Parsing the policy for every login would slow the simulation down.
        self.state.policy().filter(|policy| policy.text.contains("ipPool"))?;
        let user = user.and_then(|id| self.state.user(id));
        let permissions = ParsedPolicy::of(self.state, None).permissions().ok()?;
        permissions.address_pools(Owner::of(user.map(AsRef::as_ref), tags))
    }

    fn new_auth_id(&self) -> String {
        let logins = self.state.pending_logins().map(|login| &login.auth_id);
        let taken = logins.chain(self.state.ssh_checks().map(|check| &check.auth_id));
        match self.is_collision().then(|| self.pick(taken)).flatten() {
            Some(auth_id) => auth_id.clone(),
            None => AuthId::from_random(self.array()).to_string(),
        }
    }

    pub(super) fn start_login(&self) -> Drawn<v1::StartLogin> {
        let mut device = self.device(self.known_node());
        let waiting = self.pick(self.state.pending_logins());
        if let Some(login) = waiting.filter(|_| self.chance(15)) {
            device.machine_key = bytes(login.machine_key.as_bytes());
            device.node_key = login.node_key;
        }
        Ok(v1::StartLogin {
            auth_id: self.new_auth_id(),
            machine_key: device.machine_key,
            node_key: bytes(device.node_key.as_bytes()),
            hostinfo_json: device.hostinfo_json,
            capver: self.capver(),
            ephemeral: self.chance(10),
            requested_expiry_ms: self.maybe(10, || self.expiry_ms()),
            source: "192.0.2.7".to_owned(),
            is_new_node: self.chance(20),
        })
    }

    fn login_id(&self) -> Drawn<String> {
        let login = self.prefer(
            self.state.pending_logins(),
            |login| login.approved_node.is_none() && !login.rejected,
            "StartLogin",
        )?;
        Ok(self.or_unknown(&login.auth_id))
    }

    pub(super) fn approve_login(&self) -> Drawn<v1::ApproveLogin> {
        self.approval(self.user_id()?, RegisterMethod::Cli)
    }

    fn approval(&self, user_id: u64, method: RegisterMethod) -> Drawn<v1::ApproveLogin> {
        let auth_id = self.login_id()?;
        let login = self.state.pending_login(&auth_id);
        let wanted = login.map(|login| login.requested_tags()).unwrap_or_default();
        let user = self.state.user(UserId(user_id));
        Ok(v1::ApproveLogin {
            auth_id,
            user_id,
            method: method.into(),
            expires_at_ms: self.maybe(20, || self.expiry_ms()),
            entropy: self.number(),
            tag_grant: self.tag_grant(user.map(|user| Owner::User(user)), &wanted),
            address_pools: self.address_pools(Some(UserId(user_id)), &wanted),
        })
    }

    pub(super) fn reject_login(&self) -> Drawn<v1::RejectLogin> {
        let auth_id = self.login_id()?;
        Ok(v1::RejectLogin { auth_id })
    }

    pub(super) fn logout_node(&self) -> Drawn<v1::LogoutNode> {
        let device = self.device(Some(self.node()?));
        Ok(v1::LogoutNode {
            machine_key: device.machine_key,
            node_key: bytes(device.node_key.as_bytes()),
        })
    }

    pub(super) fn record_refused_client(&self) -> Drawn<v1::RecordRefusedClient> {
        let known = self.known_node();
        let client = Some(v1::RefusedClient {
            machine_key: self.device(known).machine_key,
            name: self.text(&["laptop", "old-phone"]),
            version: self.text(&["1.78.1", "capability version 90"]),
            source: "198.51.100.7".into(),
            has_credential: known.is_some() || self.chance(30),
            refused_at_ms: 0,
        });
        Ok(v1::RecordRefusedClient { client })
    }

    pub(super) fn start_sign_in(&self) -> Drawn<v1::StartSignIn> {
        let id = format!("{:016x}", self.number());
        let mut ids = self.generator.sign_ins.borrow_mut();
        ids.truncate(SIGN_INS_KEPT - 1);
        ids.push_front(id.clone());
        Ok(v1::StartSignIn {
            id,
            provider_id: account(self.one_of(&PEOPLE[..4])),
            details: self.bytes(),
            refresh_token: self.maybe(80, || self.bytes()).unwrap_or_default(),
        })
    }

    pub(super) fn finish_sign_in(&self) -> Drawn<v1::FinishSignIn> {
        let ids = self.generator.sign_ins.borrow();
        let rows = ids.iter().filter_map(|id| self.state.sign_in(id));
        let row = self.prefer(rows, |row| !row.details.is_empty(), "StartSignIn")?;
        let user = self.state.user_by_provider_id(&row.provider_id);
        let user_id = user.map_or(0, |user| user.id.0);
        let decision = match self.range(0..10) {
            0..6 => Some(Decision::ApproveLogin(self.approval(user_id, RegisterMethod::Oidc)?)),
            6 => self.reject_login().ok().map(Decision::RejectLogin),
            7 => self.decide_ssh_check().ok().map(Decision::DecideSshCheck),
            _ => None,
        };
        let is_cancelled = matches!(decision, Some(Decision::RejectLogin(_)));
        Ok(v1::FinishSignIn {
            id: self.or_unknown(&row.id),
            user: (!is_cancelled).then(|| self.profile(&row.provider_id)),
            decision,
        })
    }

    pub(super) fn start_ssh_check(&self) -> Drawn<v1::StartSshCheck> {
        let earlier = self.pick(self.state.ssh_checks());
        let (src_node_id, dst_node_id) = match earlier.filter(|_| self.chance(40)) {
            Some(check) => (check.src.0, check.dst.0),
            None => (self.node_id()?, self.node_id()?),
        };
        Ok(v1::StartSshCheck {
            auth_id: self.new_auth_id(),
            src_node_id,
            dst_node_id,
            local_user: self.text(&["root", "deploy"]),
        })
    }

    pub(super) fn start_web_client_check(&self) -> Drawn<v1::StartWebClientCheck> {
        Ok(v1::StartWebClientCheck {
            auth_id: self.new_auth_id(),
            src_node_id: self.node_id()?,
            dst_node_id: self.node_id()?,
        })
    }

    pub(super) fn decide_ssh_check(&self) -> Drawn<v1::DecideSshCheck> {
        let checks = self.state.ssh_checks();
        let check = self.prefer(checks, |check| check.approved.is_none(), "StartSshCheck")?;
        Ok(v1::DecideSshCheck {
            auth_id: self.or_unknown(&check.auth_id),
            approved: self.chance(70),
        })
    }

    pub(super) fn start_cli_login(&self) -> Drawn<v1::StartCliLogin> {
        let user_id = self.maybe(30, || self.user_id()).transpose()?;
        let code = format!("CODE-{}", self.range(0..20));
        Ok(v1::StartCliLogin {
            id: format!("{:016x}", self.number()),
            user_code: if user_id.is_none() { code } else { String::new() },
            host: "laptop".into(),
            source: "198.51.100.7".into(),
            user_id,
        })
    }

    pub(super) fn decide_cli_login(&self) -> Drawn<v1::DecideCliLogin> {
        let login = self.prefer(
            self.state.cli_logins(self.now),
            |login| login.user_id.is_none() && !login.denied,
            "StartCliLogin",
        )?;
        Ok(v1::DecideCliLogin {
            id: self.or_unknown(&login.id),
            user_id: self.maybe(80, || self.user_id()).transpose()?,
        })
    }

    pub(super) fn redeem_cli_login(&self) -> Drawn<v1::RedeemCliLogin> {
        let logins = self.state.cli_logins(self.now);
        let login = self.prefer(logins, |login| login.user_id.is_some(), "DecideCliLogin");
        let id = self.or_unknown(&login?.id);
        let (prefix, secret_hash) = self.new_credential(SecretKind::ApiKey);
        Ok(v1::RedeemCliLogin { id, prefix, secret_hash, lifetime_ms: self.lifetime_ms() })
    }
}

pub(super) fn bytes(key: &[u8; 32]) -> Bytes {
    Bytes::copy_from_slice(key)
}
