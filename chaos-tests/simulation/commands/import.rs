//! Imports from headscale, with the kinds of steps that `hydrascale-migration` plans.

use hydrascale_proto::state::v1::import_step::Change;
use hydrascale_proto::state::v1::{self, RegisterMethod};
use hydrascale_state::secret::{SecretKind, UNVERIFIED};
use hydrascale_state::{ApiKey, PreAuthKey, User, free_label, node_origin};
use hydrascale_types::{MachineKey, Timestamp, UserId};
use prost::Message;

use super::draw::{Draw, Drawn, HOSTS, MINUTE_MS, Needs, PEOPLE};
use super::logins::bytes;
use super::nodes::advertised;
use super::users::{account, email};

/// Change, and the record of its object if that is new.
type Planned = (Change, Option<v1::OriginRow>);

impl Draw<'_> {
    pub(super) fn import_rows(&self) -> Drawn<v1::ImportRows> {
        let planned = self.several(3, || self.plan().ok()).into_iter().flatten();
        let step = |(change, origin): Planned| v1::ImportStep {
            replaces: self.state.replaced_digest(&change).into(),
            delete_origin: self.origin_of_deleted(&change).unwrap_or_default(),
            change: Some(change),
            origin,
        };
        let steps = planned.map(step).collect();
        Ok(v1::ImportRows { steps })
    }

    fn origin_of_deleted(&self, change: &Change) -> Option<String> {
        let Change::DeleteNode(id) = change else {
            return None;
        };
        let node = self.state.nodes().find(|node| node.id.0 == *id)?;
        Some(self.state.origin_of(node)?.name.clone())
    }

    fn plan(&self) -> Drawn<Planned> {
        let change = match self.range(0..20) {
            0..3 => return self.imported_node(),
            3..6 => self.changed_node()?,
            6..8 => self.imported_user(),
            8 => self.changed_user()?,
            9..11 => self.imported_pre_auth_key()?,
            11 => self.changed_pre_auth_key()?,
            12 => self.imported_api_key(),
            13 => self.imported_oauth_client(),
            14 => self.imported_oauth_token()?,
            15 => Change::Policy(self.policy_text()),
            16 => Change::NoisePrivateKey(self.noise_key()),
            _ => match self.range(0..5) {
                0 => Change::DeleteUser(self.destroy_user()?.user_id),
                1 => Change::DeleteNode(self.node_id()?),
                2 => Change::DeletePreAuthKey(self.pre_auth_key_id()?),
                3 => Change::DeleteApiKey(self.api_key_id()?),
                _ => Change::DeleteOauthClient(self.oauth_client()?.id.clone()),
            },
        };
        Ok((change, None))
    }

    fn id_after(&self, last: u64) -> u64 {
        last + self.one_of([1, 1, 5])
    }

    fn past(&self) -> Timestamp {
        let ms = self.now.unix_ms().saturating_sub_unsigned(self.lifetime_ms());
        Timestamp::from_unix_ms(ms)
    }

    fn imported_user(&self) -> Change {
        let name = self.text(&PEOPLE);
        let mut user = User {
            id: UserId(self.id_after(self.state.last_ids().user)),
            email: email(&name),
            name,
            created_at: self.past(),
            ..User::default()
        };
        if self.chance(50) {
            (user.provider, user.provider_id) = ("oidc".into(), account(&user.name));
            user.imported = true;
        }
        Change::from(&user)
    }

    fn changed_user(&self) -> Drawn<Change> {
        Ok(Change::from(&User {
            name: self.text(&PEOPLE),
            display_name: self.text(&PEOPLE),
            ..(**self.user()?).clone()
        }))
    }

    fn imported_node(&self) -> Drawn<Planned> {
        let id = self.id_after(self.state.last_ids().node);
        let machine_key = MachineKey::from_bytes(self.array());
        let hostname = self.text(&HOSTS);
        let mut row = v1::NodeRow {
            id,
            machine_key: bytes(machine_key.as_bytes()),
            node_key: self.bytes(),
            register_method: RegisterMethod::Cli.into(),
            given_name: free_label(&hostname, |label| {
                self.state.node_by_given_name(label).is_some()
            }),
            hostname,
            ipv4: self.ipv4().to_string(),
            ipv6: format!("fd7a:115c:a1e0::{:x}", self.range(1..60)),
            hostinfo_json: self.hostinfo(None, &[], true),
            endpoints: Some(self.endpoints()),
            ephemeral: self.chance(15),
            expires_at_ms: self.one_of([None, Some(self.expiry_ms()), Some(self.past().unix_ms())]),
            created_at_ms: self.past().unix_ms(),
            last_seen_ms: Some(self.now.unix_ms()),
            ..Default::default()
        };
        self.choose_owner(&mut row)?;
        let origin =
            v1::OriginRow { name: node_origin(machine_key, id), id, digests: vec![self.number()] };
        Ok((Change::Node(row.encode_to_vec().into()), Some(origin)))
    }

    fn choose_owner(&self, row: &mut v1::NodeRow) -> Drawn<()> {
        (row.user_id, row.tags) = match self.chance(70) {
            true => (Some(self.user_id()?), Vec::new()),
            false => (None, self.tags()),
        };
        Ok(())
    }

    fn changed_node(&self) -> Drawn<Change> {
        let nodes = self.state.nodes();
        let node = self
            .pick(nodes.filter(|node| self.state.origin_of(node).is_some()))
            .ok_or(Needs("ImportRows"))?;
        let mut row = v1::NodeRow::from(&**node);
        match self.range(0..6) {
            0 => row.given_name = self.text(&["web", "db-1", "mine"]),
            1 => self.choose_owner(&mut row)?,
            2 => row.ipv4 = self.ipv4().to_string(),
            3 => row.approved_routes = self.subset(80, advertised(node)),
            4 => row.expires_at_ms = self.maybe(70, || self.expiry_ms()),
            _ => row.node_key = self.bytes(),
        }
        Ok(Change::Node(row.encode_to_vec().into()))
    }

    /// Returns the prefix of a new secret, and a text in place of its bcrypt hash.
    fn imported_secret(&self, kind: SecretKind) -> (String, String) {
        let prefix = self.new_secret(kind).prefix().to_owned();
        let hash = format!("hash of {prefix}");
        (prefix, hash)
    }

    fn imported_pre_auth_key(&self) -> Drawn<Change> {
        let user_id = Some(UserId(self.user_id()?));
        let (prefix, imported_hash) = self.imported_secret(SecretKind::PreAuthKey);
        Ok(Change::from(&PreAuthKey {
            id: self.id_after(self.state.last_ids().pre_auth_key),
            prefix,
            secret_hash: UNVERIFIED,
            imported_hash,
            user_id,
            reusable: self.chance(50),
            expires_at: Some(Timestamp::from_unix_ms(self.expiry_ms())),
            created_at: self.past(),
            ..PreAuthKey::default()
        }))
    }

    /// Returns a key that was used or revoked in headscale after the last import.
    fn changed_pre_auth_key(&self) -> Drawn<Change> {
        let keys = self.state.pre_auth_keys();
        let key = self.pick(keys.filter(|key| !key.imported_hash.is_empty()));
        let mut key = (**key.ok_or(Needs("ImportRows"))?).clone();
        if key.reusable {
            key.revoked = true;
            key.revoked_at = key.revoked_at.or(Some(self.now));
        } else {
            key.used = true;
        }
        Ok(Change::from(&key))
    }

    fn imported_api_key(&self) -> Change {
        let (prefix, imported_hash) = self.imported_secret(SecretKind::ApiKey);
        Change::from(&ApiKey {
            id: self.id_after(self.state.last_ids().api_key),
            prefix,
            secret_hash: UNVERIFIED,
            imported_hash,
            expires_at: self.maybe(70, || Timestamp::from_unix_ms(self.expiry_ms())),
            created_at: self.past(),
            owner_id: self.user().ok().map(|user| user.id),
            ..ApiKey::default()
        })
    }

    fn imported_oauth_client(&self) -> Change {
        let (id, imported_hash) = self.imported_secret(SecretKind::OauthClient);
        Change::OauthClient(v1::OauthClientRow {
            id,
            secret_hash: bytes(&UNVERIFIED),
            imported_hash,
            scopes: self.scopes(),
            tags: self.tags(),
            created_at_ms: self.past().unix_ms(),
            ..Default::default()
        })
    }

    fn imported_oauth_token(&self) -> Drawn<Change> {
        let client = self.oauth_client()?;
        let (prefix, imported_hash) = self.imported_secret(SecretKind::OauthToken);
        Ok(Change::OauthToken(v1::OauthTokenRow {
            prefix,
            secret_hash: bytes(&UNVERIFIED),
            imported_hash,
            client_id: client.id.clone(),
            scopes: client.scopes.clone(),
            tags: client.tags.clone(),
            expires_at_ms: self.now.unix_ms().saturating_add_unsigned(30 * MINUTE_MS),
            ..Default::default()
        }))
    }
}
