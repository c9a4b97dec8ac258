//! Local users, users of an identity provider, and SCIM.

use hydrascale_proto::state::v1::refresh_user::Answer;
use hydrascale_proto::state::v1::{self, RefreshDenial, SuspendedBy, UserRole};
use hydrascale_state::{Directory, provider_group, provider_id};

use super::draw::{Draw, Drawn, Needs, PEOPLE};

const PROVIDER: &str = "idp";
const NEXT_ISSUER: &str = "https://next.example";
const GROUPS: [&str; 3] = ["ops", "dev", "Sales"];

/// Returns the provider ID of a person, whose subject is the name.
pub(super) fn account(person: &str) -> String {
    provider_id("https://idp.example", person)
}

pub(super) fn email(person: &str) -> String {
    format!("{person}@example.com")
}

impl Draw<'_> {
    pub(super) fn create_user(&self) -> Drawn<v1::CreateUser> {
        let name = self.text(&PEOPLE);
        let mut user = v1::CreateUser {
            display_name: name.to_uppercase(),
            email: self.maybe(50, || email(&name)).unwrap_or_default(),
            name,
            ..Default::default()
        };
        if self.chance(20) {
            (user.provider, user.provider_id) = ("oidc".into(), account(&user.name));
        }
        Ok(user)
    }

    pub(super) fn rename_user(&self) -> Drawn<v1::RenameUser> {
        Ok(v1::RenameUser { user_id: self.user_id()?, name: self.text(&PEOPLE) })
    }

    pub(super) fn destroy_user(&self) -> Drawn<v1::DestroyUser> {
        let state = self.state;
        let idle = state.users().filter(|user| state.nodes_by_user(user.id).count() == 0);
        let user_id = match self.pick(idle).filter(|_| self.chance(70)) {
            Some(user) => user.id.0,
            None => self.user_id()?,
        };
        Ok(v1::DestroyUser { user_id })
    }

    fn role(&self) -> i32 {
        self.range(UserRole::Member.into()..=i32::from(UserRole::Auditor))
    }

    pub(super) fn set_user_role(&self) -> Drawn<v1::SetUserRole> {
        Ok(v1::SetUserRole { user_id: self.user_id()?, role: self.role() })
    }

    /// Only apply itself sets the other sources of a suspension.
    pub(super) fn set_user_suspended(&self) -> Drawn<v1::SetUserSuspended> {
        let by = SuspendedBy::Admin;
        let suspended = self.state.users().filter(|user| user.suspended_by.contains(&by));
        let (user_id, suspended) = match self.pick(suspended).filter(|_| self.chance(70)) {
            Some(user) => (user.id.0, false),
            None => (self.user_id()?, self.chance(80)),
        };
        Ok(v1::SetUserSuspended { user_id, by: by.into(), suspended })
    }

    pub(super) fn sync_user(&self) -> Drawn<v1::SyncUser> {
        let guest = self.guest_profile().filter(|_| self.chance(40));
        Ok(guest.unwrap_or_else(|| self.profile(&self.any_account())))
    }

    fn any_account(&self) -> String {
        match self.chance(85) {
            true => account(self.one_of(PEOPLE)),
            false => provider_id(NEXT_ISSUER, self.one_of(PEOPLE)),
        }
    }

    pub(super) fn link_users(&self) -> Drawn<v1::LinkUsers> {
        let link = |_| {
            Ok(v1::UserLink {
                user_id: self.user_id()?,
                provider_id: self.maybe(50, || self.any_account()).unwrap_or_default(),
                issuer: self.text(&[NEXT_ISSUER, NEXT_ISSUER, ""]),
            })
        };
        let links = (0..self.one_of([1, 1, 2])).map(link).collect::<Drawn<_>>()?;
        Ok(v1::LinkUsers { links })
    }

    /// Returns the claims of an account. Some accounts claim the name of another person.
    pub(super) fn profile(&self, provider_id: &str) -> v1::SyncUser {
        let subject = provider_id.rsplit('/').next().unwrap_or_default();
        let name = self.maybe(10, || self.one_of(PEOPLE)).unwrap_or(subject);
        let groups = self.subset(40, GROUPS).into_iter();
        v1::SyncUser {
            provider_id: provider_id.to_owned(),
            name: name.to_owned(),
            display_name: name.to_uppercase(),
            email: self.maybe(85, || email(name)).unwrap_or_default(),
            picture_url: self.text(&["", "https://idp.example/picture.png"]),
            groups: groups.map(|group| provider_group(group, PROVIDER)).collect(),
            role: self.maybe(20, || self.role()),
            scim_provider: self.mix.has_scim.then(|| self.scim_provider()),
            scim_identity: self.mix.has_scim.then(|| identity(subject, name)),
            guest: None,
        }
    }

    pub(super) fn refresh_user(&self) -> Drawn<v1::RefreshUser> {
        let users = self.state.users();
        let tokens = users.filter_map(|user| Some((user, self.state.refresh_token(user.id)?)));
        let (user, token) = self.pick(tokens).ok_or(Needs("FinishSignIn"))?;
        let denials = [
            RefreshDenial::Token,
            RefreshDenial::Token,
            RefreshDenial::Account,
            RefreshDenial::Disabled,
            RefreshDenial::Unchecked,
        ];
        let answer = match self.range(0..8) {
            0 => Answer::RotatedToken(self.bytes()),
            1..4 => Answer::Profile(self.profile(&user.provider_id)),
            4..6 => Answer::Denial(self.one_of(denials).into()),
            _ => Answer::GraceMs(self.lifetime_ms()),
        };
        Ok(v1::RefreshUser { read: Some(token.clone()), answer: Some(answer) })
    }

    pub(super) fn record_refresh_round(&self) -> Drawn<v1::RecordRefreshRound> {
        let provider = self.text(&[PROVIDER, "partner"]);
        Ok(v1::RecordRefreshRound { provider })
    }

    pub(super) fn decide_grace(&self) -> Drawn<v1::DecideGrace> {
        let lift = self.chance(50);
        Ok(v1::DecideGrace { lift })
    }

    /// Returns the configuration of the provider, which differs between replicas during a change.
    fn scim_provider(&self) -> v1::ScimProvider {
        let admins = v1::ScimRole {
            role: UserRole::Admin.into(),
            groups: vec![provider_group("ops", PROVIDER)],
        };
        v1::ScimProvider {
            name: PROVIDER.into(),
            enabled: self.chance(95),
            required: self.chance(10),
            roles: self.subset(80, [admins]),
        }
    }

    fn directory(&self) -> &Directory {
        self.state.scim().of(PROVIDER)
    }

    pub(super) fn put_scim_user(&self) -> Drawn<v1::PutScimUser> {
        let person = self.one_of(PEOPLE);
        let new = v1::ScimUserRow {
            id: self.number(),
            name: email(person),
            external_id: self.text(&[person, person, "", "other"]),
            active: self.chance(85),
            attributes_json: "{}".into(),
            ..Default::default()
        };
        let user = match self.pick(self.directory().users()).filter(|_| self.chance(60)) {
            Some(old) if self.chance(20) => {
                v1::ScimUserRow { id: old.id, version: old.version, ..new }
            }
            Some(old) => {
                v1::ScimUserRow { active: self.chance(60), deleted: self.chance(20), ..old.clone() }
            }
            None => new,
        };
        let imported = self
            .state
            .user_by_provider_id(&account(person))
            .filter(|account| account.imported && user.name == email(person));
        let login = imported.map(|account| v1::ScimLoginRow {
            provider_id: account.provider_id.clone(),
            identity: Some(identity(person, person)),
            ..Default::default()
        });
        Ok(v1::PutScimUser {
            provider: Some(self.scim_provider()),
            user: Some(user),
            imported: login.into_iter().collect(),
        })
    }

    pub(super) fn put_scim_group(&self) -> Drawn<v1::PutScimGroup> {
        let old = self.pick(self.directory().groups()).filter(|_| self.chance(70));
        let users = || self.directory().users().map(|user| user.id);
        let text = self.text(&GROUPS);
        let name = v1::ScimName { lowercase: text.to_lowercase(), text };
        Ok(v1::PutScimGroup {
            provider: Some(self.scim_provider()),
            id: old.map_or_else(|| self.number(), |group| group.id),
            create: old.is_none(),
            name: (old.is_none() || self.chance(20)).then_some(name),
            external_id: self.maybe(20, || self.text(&["", "dev", "8c1f"])),
            add: self.subset(40, users()),
            remove: self.subset(20, users()),
            remove_others: self.chance(20),
        })
    }

    pub(super) fn delete_scim_group(&self) -> Drawn<v1::DeleteScimGroup> {
        Ok(v1::DeleteScimGroup {
            provider: Some(self.scim_provider()),
            id: self.id(self.directory().groups().map(|group| group.id), "PutScimGroup")?,
        })
    }
}

fn identity(subject: &str, name: &str) -> v1::ScimIdentity {
    v1::ScimIdentity { subjects: vec![subject.to_owned()], names: vec![email(name)] }
}
