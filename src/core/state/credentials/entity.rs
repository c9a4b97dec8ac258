//! Entities: everything that has a creator, or can be one.

use std::fmt;
use std::str::FromStr;

use hydrascale_proto::state::v1::AccessState;
use hydrascale_types::{NodeId, Timestamp, UserId};

use crate::State;
use crate::rights::Area;

/// Person, credential, node or approval. Its text, such as `auth-key:7`, is stored and is its ID in
/// the API.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Entity {
    /// `user:ID`
    User(UserId),
    /// `api-key:ID`, also a session or a sign-in link.
    ApiKey(u64),
    /// `auth-key:ID`
    AuthKey(u64),
    /// `client:ID`: an OAuth client or a federated identity, with its access tokens.
    Client(String),
    /// `webhook:ID`
    Webhook(u64),
    /// `stream:NAME`: a stream of the audit log.
    Stream(String),
    /// `inventory:NAME`: a source of posture attributes.
    Inventory(String),
    /// `join-token:ID`
    JoinToken(String),
    /// `node:ID`
    Node(NodeId),
    /// `approval:NODE:` and `device`, `identity`, `attributes`, `routes` or `svc:NAME`
    Approval(NodeId, Approval),
    /// `access:USER:REQUEST`: temporary access, while it is active.
    Access(UserId, u64),
    /// `link:USER`: a link that waits for a login, or that no e-mail address has verified.
    Link(UserId),
    /// `guest:USER`: the access of a guest, until its end.
    Guest(UserId),
}

/// Right that an administrator has given to a node.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Approval {
    /// It may be in the tailnet.
    Device,
    /// It has a user, tags or an address that no login has given it.
    Identity,
    /// It has posture attributes or capabilities that it has not reported itself.
    Attributes,
    /// It may serve its approved routes.
    Routes,
    /// It may host the service with this name.
    Host(String),
}

/// Error for a text that names no [`Entity`]. It does not repeat the text, which may be a secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid id: write a kind and an id, such as api-key:3, auth-key:7 or client:0123456789ab")]
pub struct InvalidEntity;

/// Maximum length of an ID that is not a number.
const ID_BYTES_MAX: usize = 80;

impl Entity {
    /// Texts before the first colon.
    pub const KINDS: [&str; 13] = [
        "user",
        "api-key",
        "auth-key",
        "client",
        "webhook",
        "stream",
        "inventory",
        "join-token",
        "node",
        "approval",
        "access",
        "link",
        "guest",
    ];

    /// Returns the text before the first colon.
    pub const fn kind(&self) -> &'static str {
        match self {
            Self::User(_) => "user",
            Self::ApiKey(_) => "api-key",
            Self::AuthKey(_) => "auth-key",
            Self::Client(_) => "client",
            Self::Webhook(_) => "webhook",
            Self::Stream(_) => "stream",
            Self::Inventory(_) => "inventory",
            Self::Guest(_) => "guest",
            Self::JoinToken(_) => "join-token",
            Self::Node(_) => "node",
            Self::Approval(..) => "approval",
            Self::Access(..) => "access",
            Self::Link(_) => "link",
        }
    }

    /// Returns true if the entity gives access to whoever has its secret or meets its rules.
    pub const fn is_credential(&self) -> bool {
        match self {
            Self::ApiKey(_)
            | Self::AuthKey(_)
            | Self::Client(_)
            | Self::Webhook(_)
            | Self::Stream(_)
            | Self::Inventory(_)
            | Self::JoinToken(_) => true,
            Self::User(_)
            | Self::Node(_)
            | Self::Approval(..)
            | Self::Access(..)
            | Self::Guest(_)
            | Self::Link(_) => false,
        }
    }

    /// Returns true for a node and for its approvals.
    pub const fn is_of_node(&self) -> bool {
        matches!(self, Self::Node(_) | Self::Approval(..))
    }

    /// Returns the area whose scope allows the end of the entity.
    pub fn area(&self, state: &State) -> Area {
        match self {
            Self::User(_) | Self::Guest(_) | Self::Link(_) => Area::Users,
            Self::Access(..) => Area::Policy,
            Self::ApiKey(_) => Area::ApiKeys,
            Self::AuthKey(_) => Area::AuthKeys,
            Self::Client(id) if state.is_federated(id) => Area::FederatedKeys,
            Self::Client(_) => Area::OauthKeys,
            Self::Webhook(_) => Area::Webhooks,
            Self::Stream(_) => Area::Audit,
            Self::Inventory(_) => Area::Posture,
            Self::JoinToken(_) => Area::Cluster,
            Self::Node(_) | Self::Approval(_, Approval::Device | Approval::Identity) => {
                Area::Devices
            }
            Self::Approval(_, Approval::Attributes) => Area::Posture,
            Self::Approval(_, Approval::Routes) => Area::Routes,
            Self::Approval(_, Approval::Host(_)) => Area::Services,
        }
    }
}

impl fmt::Display for Entity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:", self.kind())?;
        match self {
            Self::User(UserId(id))
            | Self::Link(UserId(id))
            | Self::Guest(UserId(id))
            | Self::Node(NodeId(id))
            | Self::ApiKey(id)
            | Self::AuthKey(id)
            | Self::Webhook(id) => write!(f, "{id}"),
            Self::Client(id) | Self::Stream(id) | Self::Inventory(id) | Self::JoinToken(id) => {
                f.write_str(id)
            }
            Self::Access(user, request) => write!(f, "{user}:{request}"),
            Self::Approval(node, Approval::Device) => write!(f, "{node}:device"),
            Self::Approval(node, Approval::Identity) => write!(f, "{node}:identity"),
            Self::Approval(node, Approval::Attributes) => write!(f, "{node}:attributes"),
            Self::Approval(node, Approval::Routes) => write!(f, "{node}:routes"),
            Self::Approval(node, Approval::Host(service)) => write!(f, "{node}:{service}"),
        }
    }
}

impl FromStr for Entity {
    type Err = InvalidEntity;

    fn from_str(text: &str) -> Result<Self, InvalidEntity> {
        let (kind, id) = text.split_once(':').ok_or(InvalidEntity)?;
        let number = |text: &str| text.parse().map_err(|_| InvalidEntity);
        Ok(match kind {
            "user" => Self::User(UserId(number(id)?)),
            "api-key" => Self::ApiKey(number(id)?),
            "auth-key" => Self::AuthKey(number(id)?),
            "client" => Self::Client(id.to_owned()),
            "webhook" => Self::Webhook(number(id)?),
            "stream" if id.len() <= ID_BYTES_MAX => Self::Stream(id.to_owned()),
            "join-token" if id.len() <= ID_BYTES_MAX => Self::JoinToken(id.to_owned()),
            "inventory" if id.len() <= ID_BYTES_MAX => Self::Inventory(id.to_owned()),
            "guest" => Self::Guest(UserId(number(id)?)),
            "node" => Self::Node(NodeId(number(id)?)),
            "link" => Self::Link(UserId(number(id)?)),
            "access" => {
                let (user, request) = id.split_once(':').ok_or(InvalidEntity)?;
                Self::Access(UserId(number(user)?), number(request)?)
            }
            "approval" => {
                let (node, subject) = id.split_once(':').ok_or(InvalidEntity)?;
                let approval = match subject {
                    "device" => Approval::Device,
                    "identity" => Approval::Identity,
                    "attributes" => Approval::Attributes,
                    "routes" => Approval::Routes,
                    service => Approval::Host(service.to_owned()),
                };
                Self::Approval(NodeId(number(node)?), approval)
            }
            _ => return Err(InvalidEntity),
        })
    }
}

impl State {
    /// Returns the name of an entity for people; `None` if it does not exist. It contains no secret.
    pub fn name_of(&self, entity: &Entity) -> Option<String> {
        let node = |id: &NodeId| Some(format!("node {id} ({})", self.node(*id)?.given_name));
        Some(match entity {
            Entity::User(id) => self.user(*id)?.audit_name(),
            Entity::ApiKey(id) => format!("API key {}", self.api_key(*id)?.prefix),
            Entity::AuthKey(id) => format!("pre-auth key {}", self.pre_auth_key(*id)?.id),
            Entity::Client(id) if self.is_federated(id) => format!("federated identity {id}"),
            Entity::Client(id) => format!("OAuth client {}", self.oauth_client(id)?.id),
            Entity::Webhook(id) => format!("webhook {}", self.webhooks.rows.get(id)?.id),
            Entity::Stream(name) => format!("log stream {}", self.log_stream(name)?.name),
            Entity::Inventory(name) => format!("inventory {}", self.inventory(name)?.name),
            Entity::Guest(id) => {
                let guest = self.user(*id).filter(|user| user.is_guest() && !user.has_ended())?;
                format!("guest access of {}", guest.audit_name())
            }
            Entity::JoinToken(id) => format!("join token {id}"),
            Entity::Node(id) => node(id)?,
            Entity::Approval(id, approval) if self.is_approved(*id, approval) => match approval {
                Approval::Device => format!("approval of {}", node(id)?),
                Approval::Identity => format!("user, tags or address of {}", node(id)?),
                Approval::Attributes => format!("attributes of {}", node(id)?),
                Approval::Routes => format!("approved routes of {}", node(id)?),
                Approval::Host(name) => format!("approval of {} as a host of {name}", node(id)?),
            },
            Entity::Approval(..) => return None,
            Entity::Access(user_id, id) => {
                let user = self.user(*user_id)?;
                let request = user
                    .access
                    .iter()
                    .find(|request| request.id == *id && request.state() == AccessState::Active)?;
                format!("approval of access to {} for {}", request.group, user.audit_name())
            }
            Entity::Link(id) => {
                let user = self.user(*id)?;
                format!("link of {} to {}", user.audit_name(), user.revocable_link()?)
            }
        })
    }

    /// Returns true if an entity exists and is still valid. A suspension does not change that.
    pub fn is_active(&self, entity: &Entity, now: Timestamp) -> bool {
        match entity {
            Entity::ApiKey(id) => self.api_key(*id).is_some_and(|key| !key.is_expired(now)),
            Entity::AuthKey(id) => self.pre_auth_key(*id).is_some_and(|key| {
                !key.revoked && !key.is_expired(now) && (key.reusable || !key.used)
            }),
            Entity::JoinToken(_) => self
                .creation(entity)
                .is_some_and(|row| !row.ended && row.expires_at_ms > Some(now.unix_ms())),
            Entity::User(_)
            | Entity::Client(_)
            | Entity::Webhook(_)
            | Entity::Stream(_)
            | Entity::Inventory(_)
            | Entity::Node(_)
            | Entity::Approval(..)
            | Entity::Access(..)
            | Entity::Guest(_)
            | Entity::Link(_) => self.name_of(entity).is_some(),
        }
    }

    pub(crate) fn is_federated(&self, id: &str) -> bool {
        self.oauth_client(id).is_some_and(|client| client.trust.is_some())
    }

    fn is_approved(&self, id: NodeId, approval: &Approval) -> bool {
        self.node(id).is_some_and(|node| match approval {
            Approval::Device => !node.awaits_approval,
            // A node keeps its identity while it is cut off, and can be approved again with it.
            Approval::Identity => {
                let row = self.creation(&Entity::Approval(id, Approval::Identity));
                row.is_some_and(|row| !row.ended)
            }
            Approval::Attributes => {
                node.attributes != node.attributes.reported()
                    || node.serial_numbers.as_ref().is_some_and(|serials| serials.is_confirmed)
            }
            Approval::Routes => !node.approved_routes.is_empty(),
            Approval::Host(name) => {
                let service = self.services.get(name);
                service.is_some_and(|service| service.decisions.get(&id) == Some(&true))
            }
        })
    }
}
