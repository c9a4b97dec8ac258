//! Preconditions, as a replica computes them that may lag.

use hydrascale_proto::state::v1::caller::Credential;
use hydrascale_proto::state::v1::{Precondition, ScimId};
use hydrascale_state::Part;

use super::draw::{Draw, HOSTS, PEOPLE};

impl Draw<'_> {
    /// Returns a precondition from the current or an earlier state, or none.
    pub(super) fn precondition(&self, caller: Option<&Credential>) -> Option<Precondition> {
        self.maybe(25, || {
            let earlier = self.pick(&self.generator.earlier).filter(|_| self.chance(40));
            earlier.unwrap_or(self.state).precondition(caller, &self.subset(15, self.parts()))
        })
    }

    fn parts(&self) -> Vec<Part> {
        let state = self.state;
        let mut parts = vec![Part::POLICY, Part::SETTINGS, Part::USERS, Part::HOSTS];
        parts.extend([Part::UserName(self.text(&PEOPLE)), Part::Label(self.text(&HOSTS))]);
        let by_id = [Part::Node, Part::User, Part::AuthKey, Part::Webhook, Part::Tailnet];
        parts.extend(by_id.map(|part| part(self.range(1..6))));
        if let Some(user) = self.pick(state.users()) {
            parts
                .extend([Part::Email(user.email.clone()), Part::Account(user.provider_id.clone())]);
        }
        parts.extend(
            self.pick(state.pending_logins()).map(|login| Part::Login(login.auth_id.clone())),
        );
        parts.extend(
            self.pick(state.oauth_clients()).map(|client| Part::OauthClient(client.id.clone())),
        );
        parts.extend(
            self.pick(state.services().iter()).map(|service| Part::Service(service.name.clone())),
        );
        if let Some((provider, directory)) = self.pick(state.scim().iter()) {
            let scim_id = |id| ScimId { provider: provider.to_owned(), id };
            parts.extend(self.pick(directory.users()).map(|user| Part::ScimUser(scim_id(user.id))));
            let part = self.one_of([Part::ScimGroup, Part::ScimMembers]);
            parts.extend(self.pick(directory.groups()).map(|group| part(scim_id(group.id))));
        }
        parts
    }
}
