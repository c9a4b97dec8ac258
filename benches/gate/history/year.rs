//! A company after a year with ten changes an hour, applied as commands.

use std::time::Duration;

use anyhow::{Context, Result, bail};
use bytes::Bytes;
use hydrascale_company::{Company, Role};
use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::{self as pb, outcome};
use hydrascale_raft::FEATURE_LEVELS;
use hydrascale_state::{ApplyContext, Settings, State};
use hydrascale_types::Timestamp;
use serde_json::{Value, json};

pub(super) const START: Timestamp = Timestamp::from_unix_ms(1_800_000_000_000);
const PAUSE: Duration = Duration::from_mins(6);
const CHANGES: usize = 365 * 24 * 10;
const KEY_LIFETIME: Duration = Duration::from_hours(180 * 24);
const ACCESS_MS: u64 = 3_600_000;
/// Number of users of the identity provider. They have no nodes.
const CONTRACTORS: usize = 200;

pub(super) struct Year {
    pub(super) state: State,
    pub(super) now: Timestamp,
    company: Company,
    policy: Value,
    index: u64,
    /// IDs of the company's nodes, by number.
    nodes: Vec<u64>,
    suspended: Option<u64>,
}

impl Year {
    pub(super) fn of(company: Company) -> Result<Self> {
        let mut year = Self {
            state: State::default(),
            now: START,
            company,
            policy: company.policy(),
            index: 0,
            nodes: Vec::new(),
            suspended: None,
        };
        year.create()?;
        for number in 0..CHANGES {
            year.now = year.now.saturating_add(PAUSE);
            let dice = key(&format!("change {number}"));
            let [kind, pick] = [0, 4].map(|at| {
                dice[at..at + 4].iter().fold(0, |sum, byte| sum << 8 | usize::from(*byte))
            });
            year.change(kind % 100, pick)?;
        }
        Ok(year)
    }

    fn create(&mut self) -> Result<()> {
        self.apply(pb::InitTailnet {
            settings: Some(pb::Settings {
                ipv4_prefix: "100.64.0.0/10".to_owned(),
                ipv6_prefix: "fd7a:115c:a1e0::/48".to_owned(),
                ..pb::Settings::from(&Settings::default())
            }),
            noise_private_key: key("noise"),
            secret_pepper: key("pepper"),
        })?;
        for role in self.company.roles() {
            let create = |name| self.apply(pb::CreateUser { name, ..Default::default() });
            let user_id = role.user().map(create).transpose()?;
            let pb::PreAuthKeyProof { prefix, secret_hash } = proof(role);
            self.apply(pb::CreatePreAuthKey {
                prefix,
                secret_hash,
                user_id,
                tags: role.tags(),
                reusable: true,
                ephemeral: role == Role::Ci,
                expires_at_ms: Some(i64::MAX),
                ..Default::default()
            })?;
        }
        for number in self.company.nodes() {
            let node_id = self.join(self.company.role(number))?;
            self.nodes.push(node_id);
        }
        let tag = format!("tag:team{}", Company::SUPPORTED_TEAM);
        let rule = json!({"src": ["group:support@idp"], "dst": [tag], "ip": ["tcp:5432"]});
        self.policy["grants"].as_array_mut().context("no grants")?.push(rule);
        self.apply(pb::SetPolicy { text: format!("{:#}", self.policy), ..Default::default() })?;
        let name = Company::ON_CALL.to_owned();
        let group = pb::RequestableGroup { name, max_duration_ms: ACCESS_MS, ..Default::default() };
        self.apply(pb::PutRequestableGroup { group: Some(group) }).map(drop)
    }

    /// Makes the change whose range has `percentile`. `pick` selects its object.
    fn change(&mut self, percentile: usize, pick: usize) -> Result<()> {
        let laptops = self.company.laptops();
        let laptop = laptops.start + pick % laptops.len();
        let (node_id, role) = (self.nodes[laptop], self.company.role(laptop));
        let user = role.user().and_then(|name| self.state.user_by_name(&name).cloned());
        let user = user.context("a laptop has no user")?;
        let user_id = user.id.0;
        let op: Op = match percentile {
            // The nodes of a suspended user wait.
            0..90 if self.suspended == Some(user_id) => return Ok(()),
            // The next command deletes it as inactive.
            0..15 => return self.join(Role::Ci).map(drop),
            15..40 => {
                let mut hostinfo = role.hostinfo();
                hostinfo["IPNVersion"] = format!("1.{}.0", 106 + self.index / 1000).into();
                let hostinfo_json = hostinfo.to_string().into();
                return self
                    .apply(pb::UpdateNode { node_id, hostinfo_json, ..Default::default() })
                    .map(drop);
            }
            40..60 => {
                let expires_at_ms = Some(self.now.saturating_add(KEY_LIFETIME).unix_ms());
                pb::SetNodeExpiry { node_id, expires_at_ms, renewable: false }.into()
            }
            60..70 => return self.replace(laptop),
            70..73 => {
                return self
                    .replace(Company::ROUTER + 1 + pick % (laptops.start - Company::ROUTER - 1));
            }
            73..83
                if user.access.iter().any(|request| request.state() == pb::AccessState::Active) =>
            {
                return Ok(());
            }
            73..83 => pb::GrantAccess {
                user_id,
                group: Company::ON_CALL.to_owned(),
                reason: format!("incident {pick}"),
                duration_ms: ACCESS_MS,
                is_exception: false,
            }
            .into(),
            83..94 => pb::SyncUser {
                provider_id: format!("https://idp.example.com/{}", pick % CONTRACTORS),
                groups: vec![
                    ["support@idp", "sales@idp", "it@idp"][pick / CONTRACTORS % 3].to_owned(),
                ],
                ..Default::default()
            }
            .into(),
            94..96 => {
                let lifted = self.suspended.take();
                self.suspended = lifted.is_none().then_some(user_id);
                let (user_id, by) = (lifted.unwrap_or(user_id), pb::SuspendedBy::Admin.into());
                pb::SetUserSuspended { user_id, by, suspended: lifted.is_none() }.into()
            }
            96 => {
                let is_member = user.role == pb::UserRole::Member;
                let role = if is_member { pb::UserRole::Auditor } else { pb::UserRole::Member };
                pb::SetUserRole { user_id, role: role.into() }.into()
            }
            _ => self.edit_policy(pick)?,
        };
        self.audited(op)
    }

    /// Moves a user to another team.
    fn edit_policy(&mut self, pick: usize) -> Result<Op> {
        let groups = self.policy["groups"].as_object_mut().context("no groups")?;
        let teams = groups.len() - 1;
        let [from, to] = [pick, pick / teams].map(|team| format!("group:team{}", team % teams));
        let member = groups[&from].as_array_mut().and_then(Vec::pop);
        groups[&to].as_array_mut().context("no members")?.extend(member);
        let (text, comment) = (format!("{:#}", self.policy), format!("ticket {pick}"));
        Ok(pb::SetPolicy { text, comment, ..Default::default() }.into())
    }

    fn replace(&mut self, number: usize) -> Result<()> {
        self.audited(pb::DeleteNode { node_id: self.nodes[number] }.into())?;
        self.nodes[number] = self.join(self.company.role(number))?;
        Ok(())
    }

    fn join(&mut self, role: Role) -> Result<u64> {
        let mut hostinfo = role.hostinfo();
        hostinfo["Hostname"] = format!("node{}", self.index).into();
        hostinfo["OSVersion"] = "6.12.48+deb13-amd64".into();
        let node_id = self.apply(pb::RegisterNode {
            machine_key: key(&format!("machine {}", self.index)),
            node_key: key(&format!("node {}", self.index)),
            hostinfo_json: hostinfo.to_string().into(),
            capver: 130,
            auth_key: Some(proof(role)),
            ..Default::default()
        })?;
        if !role.routes().is_empty() {
            self.apply(pb::SetApprovedRoutes { node_id, routes: role.routes(), keep: None })?;
        }
        Ok(node_id)
    }

    fn audited(&mut self, op: Op) -> Result<()> {
        let actor = "user 7 (ann.lee@example.com)".to_owned();
        self.apply(Op::Audited(Box::new(pb::Audited {
            command: Some(Box::new(pb::Command { op: Some(op) })),
            entry: Some(pb::AuditEntry { actor, ..Default::default() }),
            ..Default::default()
        })))
        .map(drop)
    }

    fn apply(&mut self, op: impl Into<Op>) -> Result<u64> {
        self.index += 1;
        let ctx = ApplyContext { index: self.index, now: self.now, level: FEATURE_LEVELS.max };
        match self.state.apply(&ctx, &pb::Command { op: Some(op.into()) })?.outcome.result {
            Some(outcome::Result::Done(done)) => Ok(done.id),
            other => bail!("command {}: {other:?}", self.index),
        }
    }
}

fn proof(role: Role) -> pb::PreAuthKeyProof {
    let hash = blake3::hash(format!("{role:?}").as_bytes()).to_hex();
    pb::PreAuthKeyProof { prefix: hash.chars().take(12).collect(), secret_hash: key("auth") }
}

fn key(purpose: &str) -> Bytes {
    Bytes::copy_from_slice(blake3::hash(purpose.as_bytes()).as_bytes())
}
