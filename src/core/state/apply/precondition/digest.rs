//! Hash of a caller and of parts of the state. It leaves out what changes in normal operation,
//! such as endpoints and times of last use, so that a busy cluster does not fail preconditions.

use std::fmt::Display;
use std::sync::Arc;

use hydrascale_proto::state::v1::caller::Credential;
use hydrascale_proto::state::v1::dependency::Part;
use hydrascale_proto::state::v1::{OauthClientRow, ScimId, Section};
use hydrascale_types::{NodeId, TailnetId, UserId};

use crate::tables::Codec;
use crate::tables::convert::settings_to_proto;
use crate::{ApiKey, Authority, Node, Service, State};

/// Sequence of lists. It is hashed in one piece, which is much faster than value by value.
pub(crate) struct Digest(Vec<u8>);

impl Digest {
    pub(super) fn of<'a>(
        state: &State,
        caller: Option<&Credential>,
        parts: impl IntoIterator<Item = &'a Part>,
    ) -> [u8; 32] {
        let mut digest = Self(Vec::new());
        digest.caller(state, caller);
        for part in parts {
            digest.part(state, part);
        }
        blake3::hash(&digest.0).into()
    }

    fn caller(&mut self, state: &State, credential: Option<&Credential>) {
        // The entry says whether the tailnet is suspended, and has its SCIM tokens.
        self.rows(state.entry());
        if let Some(Credential::ApiKeyId(id)) = credential {
            self.list(state.api_key(*id), |digest, key| {
                digest.row(&ApiKey { last_used_at: None, ..ApiKey::clone(key) });
            });
        }
        self.list(Authority::of_caller(state, credential), |digest, authority| {
            authority.hash_into(digest);
            digest.rows(authority.user().and_then(|id| state.user(id)));
            digest.values(authority.tags().map(|_| state.current_policy_version()));
        });
    }

    fn part(&mut self, state: &State, part: &Part) {
        match part {
            Part::Section(section) => {
                self.section(state, Section::try_from(*section).unwrap_or_default())
            }
            Part::Node(id) => self.list(state.node(NodeId(*id)).map(AsRef::as_ref), Self::node),
            Part::User(id) => self.rows(state.user(UserId(*id))),
            Part::UserName(name) => self.rows(state.users_by_name(name)),
            Part::Email(email) => {
                self.rows(state.users().filter(|user| user.email.eq_ignore_ascii_case(email)))
            }
            Part::Account(id) => {
                self.rows(state.user_by_provider_id(id));
                // An import may have spelled the ID differently. `Email` covers users with an address.
                self.list(state.imported_user(id, ""), Self::row);
            }
            Part::Label(label) => {
                self.values(state.node_by_given_name(label).map(|node| node.id.0));
                self.values(state.services.with_label(label).map(|service| &service.name));
            }
            Part::Login(auth_id) => {
                self.rows(state.pending_logins.get(auth_id));
                self.rows(state.ssh_checks.get(auth_id));
            }
            Part::AuthKey(id) => self.rows(state.pre_auth_keys.get(id)),
            Part::OauthClient(id) => self.list(state.oauth_client(id), |digest, client| {
                digest.row(&OauthClientRow { last_used_at_ms: None, ..client.clone() });
            }),
            Part::Webhook(id) => self.list(state.webhooks.get(*id), |digest, webhook| {
                digest.values(&webhook.subscriptions);
            }),
            Part::Service(name) => {
                self.list(state.services.get(name).map(AsRef::as_ref), Self::service)
            }
            Part::Tailnet(id) => self.rows(state.additional_tailnets.get(TailnetId(*id))),
            Part::ScimUser(ScimId { provider, id }) => {
                self.values(state.scim.of(provider).user(*id).map(|user| user.version))
            }
            Part::ScimGroup(ScimId { provider, id }) => {
                self.values(state.scim.of(provider).group(*id).map(|group| &group.display_name))
            }
            Part::ScimMembers(ScimId { provider, id }) => {
                self.values(state.scim.of(provider).members(*id))
            }
        }
    }

    fn section(&mut self, state: &State, section: Section) {
        match section {
            Section::Policy => self.values([state.current_policy_version()]),
            Section::Settings => self.list(state.tailnet(), |digest, tailnet| {
                digest.row(&settings_to_proto(&tailnet.settings));
                digest.values([tailnet.device_approval]);
                digest.row(&*state.overrides);
            }),
            Section::Users => self.rows(state.users()),
            Section::Hosts => {
                self.list(state.nodes(), |digest, node| {
                    digest.node(node);
                    digest.values(&node.approved_routes);
                });
                self.list(state.services.iter().map(AsRef::as_ref), Self::service);
            }
        }
    }

    fn node(&mut self, node: &Node) {
        self.slices([&node.given_name, &node.hostname]);
        self.slices(node.user_id.map(|id| id.0.to_be_bytes()));
        self.slices(&node.tags);
        self.slices(node.ipv4.map(|ip| ip.octets()));
        self.slices(node.ipv6.map(|ip| ip.octets()));
        self.slices(node.expires_at.map(|at| at.unix_ms().to_be_bytes()));
    }

    fn service(&mut self, service: &Service) {
        self.values([&service.name]);
        self.values(&service.tags);
        self.values(&service.addresses);
    }

    /// Adds a list of values in their text form.
    pub(crate) fn values(&mut self, values: impl IntoIterator<Item: Display>) {
        self.list(values, |digest, value| digest.bytes(value.to_string().as_bytes()));
    }

    fn slices(&mut self, values: impl IntoIterator<Item: AsRef<[u8]>>) {
        self.list(values, |digest, value| digest.bytes(value.as_ref()));
    }

    fn rows<'a, R: Codec + 'a>(&mut self, rows: impl IntoIterator<Item = &'a Arc<R>>) {
        self.list(rows, |digest, row| digest.row(&**row));
    }

    fn row(&mut self, row: &impl Codec) {
        self.bytes(&row.to_bytes());
    }

    fn list<T>(&mut self, items: impl IntoIterator<Item = T>, add: impl Fn(&mut Self, T)) {
        for item in items {
            self.0.push(1);
            add(self, item);
        }
        self.0.push(0);
    }

    fn bytes(&mut self, bytes: &[u8]) {
        self.0.extend_from_slice(&(bytes.len() as u64).to_be_bytes());
        self.0.extend_from_slice(bytes);
    }
}
