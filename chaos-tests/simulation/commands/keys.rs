//! Pre-auth keys, API keys, and OAuth clients and federated identities with their tokens.

use bytes::Bytes;
use hydrascale_proto::state::v1;
use hydrascale_state::secret::{SecretKind, SecretText};

use super::draw::{DAY_MS, Draw, Drawn, Needs, TAGS};

const SCOPES: [&str; 5] = ["all", "auth_keys", "devices:core", "dns:read", "policy_file"];

impl Draw<'_> {
    /// Creates a secret and remembers it. Like a proposer, it never uses one twice.
    pub(super) fn new_secret(&self, kind: SecretKind) -> SecretText {
        let secret = SecretText::from_random(kind, self.array(), &self.array());
        self.generator.new_secrets.borrow_mut().push(secret.clone());
        secret
    }

    pub(super) fn hash(&self, secret: &SecretText) -> Bytes {
        let pepper = self.state.secret_pepper().unwrap_or(&[0; 32]);
        Bytes::copy_from_slice(&secret.hash(pepper))
    }

    /// Returns the prefix and the hash of a new secret. Rarely the prefix has been used before.
    pub(super) fn new_credential(&self, kind: SecretKind) -> (String, Bytes) {
        let secret = self.new_secret(kind);
        let earlier = self
            .generator
            .secrets()
            .iter()
            .rfind(|issued| issued.kind() == kind)
            .filter(|issued| self.state.has_secret(issued) && self.is_collision());
        let prefix = earlier.unwrap_or(&secret).prefix();
        (prefix.to_owned(), self.hash(&secret))
    }

    pub(super) fn scopes(&self) -> Vec<String> {
        self.several(2, || self.text(&SCOPES))
    }

    pub(super) fn create_pre_auth_key(&self) -> Drawn<v1::CreatePreAuthKey> {
        let tags = self.maybe(30, || self.tags()).unwrap_or_default();
        let user_id = match tags.is_empty() || self.chance(50) {
            true => Some(self.user_id()?),
            false => None,
        };
        let (prefix, secret_hash) = self.new_credential(SecretKind::PreAuthKey);
        Ok(v1::CreatePreAuthKey {
            prefix,
            secret_hash,
            user_id,
            reusable: self.chance(60),
            ephemeral: self.chance(20),
            expires_at_ms: self.maybe(95, || self.expiry_ms()),
            tags,
            preapproved: self.chance(40),
            description: self.text(&["", "builds"]),
            lifetime_ms: self.maybe(30, || self.lifetime_ms()),
            creator: "local socket".to_owned(),
        })
    }

    pub(super) fn pre_auth_key_id(&self) -> Drawn<u64> {
        let ids = self.state.pre_auth_keys().map(|key| key.id);
        self.id(ids, "CreatePreAuthKey")
    }

    pub(super) fn expire_pre_auth_key(&self) -> Drawn<v1::ExpirePreAuthKey> {
        Ok(v1::ExpirePreAuthKey { key_id: self.pre_auth_key_id()?, revoke: self.chance(50) })
    }

    pub(super) fn delete_pre_auth_key(&self) -> Drawn<v1::DeletePreAuthKey> {
        let key_id = self.pre_auth_key_id()?;
        Ok(v1::DeletePreAuthKey { key_id })
    }

    pub(super) fn create_api_key(&self) -> Drawn<v1::CreateApiKey> {
        let user_id = self.maybe(40, || self.user_id()).transpose()?;
        let (prefix, secret_hash) = self.new_credential(SecretKind::ApiKey);
        let is_link = self.chance(20);
        let limited = || {
            let users = self.state.users().map(|user| format!("user:{}", user.id));
            let owners = self.subset(75, users.take(8).chain(TAGS.map(String::from)));
            [owners, vec!["all".to_owned()]].concat()
        };
        let scopes = self.maybe(40, || self.scopes()).or_else(|| self.maybe(50, limited));
        Ok(v1::CreateApiKey {
            prefix,
            secret_hash,
            is_link,
            expires_at_ms: match is_link {
                true => Some(self.now.unix_ms().saturating_add_unsigned(DAY_MS)),
                false => self.maybe(70, || self.expiry_ms()),
            },
            scopes: scopes.unwrap_or_default(),
            user_id,
            description: "backups".to_owned(),
            creator: "local socket".to_owned(),
        })
    }

    pub(super) fn api_key_id(&self) -> Drawn<u64> {
        self.id(self.state.api_keys().map(|key| key.id), "CreateApiKey")
    }

    pub(super) fn expire_api_key(&self) -> Drawn<v1::ExpireApiKey> {
        let key_id = self.api_key_id()?;
        Ok(v1::ExpireApiKey { key_id })
    }

    pub(super) fn delete_api_key(&self) -> Drawn<v1::DeleteApiKey> {
        let key_id = self.api_key_id()?;
        Ok(v1::DeleteApiKey { key_id })
    }

    pub(super) fn record_api_key_uses(&self) -> Drawn<v1::RecordApiKeyUses> {
        let key_ids = vec![self.api_key_id()?, self.api_key_id()?];
        Ok(v1::RecordApiKeyUses { key_ids })
    }

    pub(super) fn create_oauth_client(&self) -> Drawn<v1::CreateOauthClient> {
        let (id, secret_hash) = self.new_credential(SecretKind::OauthClient);
        Ok(v1::CreateOauthClient {
            id,
            secret_hash,
            scopes: self.scopes(),
            tags: self.maybe(60, || self.tags()).unwrap_or_default(),
            description: self.text(&["", "operator"]),
            creator_id: self.user_id().ok().filter(|_| self.chance(50)),
            trust: self.maybe(40, || self.trust()),
        })
    }

    fn trust(&self) -> v1::Trust {
        let rule = |name| v1::ClaimRule { name, pattern: self.text(&["main", "v*"]) };
        let names = self.texts(30, &["environment", "ref"]);
        v1::Trust {
            issuer: "https://ci.example".to_owned(),
            audience: "tailnet".to_owned(),
            subject: self.text(&["repo:acme/*", "repo:acme/app"]),
            claims: names.into_iter().map(rule).collect(),
        }
    }

    pub(super) fn oauth_client(&self) -> Drawn<&v1::OauthClientRow> {
        let client = self.pick(self.state.oauth_clients());
        client.ok_or(Needs("CreateOauthClient"))
    }

    pub(super) fn update_oauth_client(&self) -> Drawn<v1::UpdateOauthClient> {
        let client = self.oauth_client()?;
        let changes_kind = self.chance(5);
        Ok(v1::UpdateOauthClient {
            id: self.or_unknown(&client.id),
            trust: (client.trust.is_some() != changes_kind).then(|| self.trust()),
            scopes: self.scopes(),
            tags: self.maybe(60, || self.tags()).unwrap_or_default(),
            description: self.text(&["", "pipeline"]),
        })
    }

    pub(super) fn delete_oauth_client(&self) -> Drawn<v1::DeleteOauthClient> {
        let id = self.or_unknown(&self.oauth_client()?.id);
        Ok(v1::DeleteOauthClient { id })
    }

    pub(super) fn create_oauth_token(&self) -> Drawn<v1::CreateOauthToken> {
        let client = self.oauth_client()?;
        let (prefix, secret_hash) = self.new_credential(SecretKind::OauthToken);
        Ok(v1::CreateOauthToken {
            tailnet_id: 0,
            prefix,
            secret_hash,
            client_id: self.or_unknown(&client.id),
            scopes: client.scopes.clone(),
            tags: self.subset(80, client.tags.clone()),
            id_token: client.trust.clone().map(|trust| v1::IdTokenProof {
                trust: Some(self.maybe(10, || self.trust()).unwrap_or(trust)),
                valid_until_ms: self.expiry_ms(),
            }),
            precondition: self.precondition(None),
        })
    }

    pub(super) fn set_secret_hash(&self) -> Drawn<v1::SetSecretHash> {
        let secrets = self.generator.secrets().iter();
        let imported =
            secrets.filter_map(|secret| Some((secret, self.state.unverified_hash(secret)?)));
        let (secret, imported_hash) = self.pick(imported).ok_or(Needs("ImportRows"))?;
        Ok(v1::SetSecretHash {
            kind: secret.kind() as u32,
            prefix: self.or_unknown(secret.prefix()),
            imported_hash: imported_hash.to_owned(),
            secret_hash: self.hash(secret),
        })
    }
}
