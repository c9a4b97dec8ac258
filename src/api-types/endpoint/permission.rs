//! Permission of a route.

use hydrascale_state::rights::Area::{Audit, AuthKeys, FederatedKeys, OauthKeys};
use hydrascale_state::rights::{Area, Rights};

use self::Permission::{Any, Operate, Read, ReadOwn, Write, WriteOwn};

/// Permission that a route needs, and the way in which it is recorded.
#[derive(Clone, Copy, Debug)]
pub enum Permission {
    /// Any valid key is enough.
    Any,
    /// The route changes nothing.
    Read(Area),
    /// The route proposes commands, each of which contains its audit record.
    Write(Area),
    /// The effect is not a command, so the request is recorded before it is executed.
    Operate(Area),
    /// Like `Read`, but a user's own sign-in is enough, and the handler shows only that user's part.
    /// Without an area, no other key is accepted.
    ReadOwn(Option<Area>),
    /// The same for `Write`.
    WriteOwn(Option<Area>),
    /// Like `Read` of pre-auth keys, OAuth clients or federated identities; the handler requires the
    /// one that applies.
    ReadKeys,
    /// The same for `Write`.
    WriteKeys,
    /// Like `Write` of OAuth clients or of federated identities.
    WriteClients,
    /// Like `Write`, but the route only needs to read the audit log. Apply requires the rights for
    /// each change that is reverted.
    Undo,
    /// Like `Write`, but the handler and apply require the rights for each section of the configuration.
    WriteSections,
}

impl Permission {
    /// Returns the rights that the route needs.
    pub const fn rights(self) -> Rights {
        match self {
            Self::WriteSections | Any | ReadOwn(None) | WriteOwn(None) => Rights::NONE,
            Read(area) | ReadOwn(Some(area)) => Rights::read(area),
            Write(area) | Operate(area) | WriteOwn(Some(area)) => Rights::write(area),
            Self::ReadKeys => Rights::read(AuthKeys),
            Self::WriteKeys => Rights::write(AuthKeys),
            Self::WriteClients => Rights::write(OauthKeys),
            Self::Undo => Rights::read(Audit),
        }
    }

    /// Returns the rights that the route needs from a caller who has `held`.
    pub fn rights_for(self, held: Rights) -> Rights {
        let others = match self {
            Self::ReadKeys => [OauthKeys, FederatedKeys].map(Rights::read),
            Self::WriteKeys | Self::WriteClients => [OauthKeys, FederatedKeys].map(Rights::write),
            Any
            | Read(_)
            | Write(_)
            | Operate(_)
            | ReadOwn(_)
            | WriteOwn(_)
            | Self::Undo
            | Self::WriteSections => {
                return self.rights();
            }
        };
        let other = others.into_iter().find(|other| held.covers(*other));
        other.unwrap_or_else(|| self.rights())
    }

    /// Returns true if the route changes something or reveals secrets.
    pub const fn has_effect(self) -> bool {
        matches!(
            self,
            Write(_)
                | Operate(_)
                | WriteOwn(_)
                | Self::WriteKeys
                | Self::WriteClients
                | Self::Undo
                | Self::WriteSections
        )
    }
}
