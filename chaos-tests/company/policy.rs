//! Policy of the company, and everyday edits of it.

use serde_json::{Value, json};

use crate::{Company, Role};

/// Range that contains each [`Company::subnet`].
const SUBNETS: &str = "10.200.0.0/16";

/// Edit of the policy that affects few nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PolicyEdit {
    /// A rule lets user 1 reach user 2.
    Rule,
    /// An SSH rule lets user 1 log in as root on the servers of their team.
    SshRule,
    /// A group that no rule uses is added.
    UnusedGroup,
    /// User 1 moves from team 1 to team 2.
    TeamChange,
}

impl PolicyEdit {
    /// All edits.
    pub const ALL: [Self; 4] = [Self::Rule, Self::SshRule, Self::UnusedGroup, Self::TeamChange];
}

impl Company {
    /// Returns the policy. Each team has a group, a tag, a grant with a posture, an SSH rule and a test.
    pub fn policy(self) -> Value {
        let supported = format!("tag:team{}", Self::SUPPORTED_TEAM);
        let mut policy = json!({
            "groups": {Self::ON_CALL: []},
            "postures": {
                "posture:managed": ["node:os IN ['linux', 'macos']", "node:tsVersion >= '1.80'"],
            },
            "autoApprovers": {"exitNode": ["tag:exit"], "routes": {SUBNETS: ["tag:router"]}},
            "acls": [
                {"action": "accept", "src": ["autogroup:member"], "dst": ["autogroup:self:*"]},
                {"action": "accept", "src": ["*"], "dst": ["tag:server:*"]},
            ],
            "grants": [
                {"src": ["autogroup:member"], "dst": ["autogroup:internet"], "ip": ["*"],
                    "via": ["tag:exit"]},
                {"src": ["group:team0"], "dst": [SUBNETS], "ip": ["*"]},
                {"src": [Self::ON_CALL], "dst": [supported], "ip": ["tcp:22"]},
                {"src": ["tag:ci"], "dst": [supported], "ip": ["tcp:8443"]},
            ],
            "ssh": [],
            "tests": [],
        });
        for tag in self.roles().flat_map(Role::tags) {
            policy["tagOwners"][tag] = json!([]);
        }
        for team in 0..self.teams {
            self.add_team(&mut policy, team);
        }
        policy
    }

    fn add_team(self, policy: &mut Value, team: usize) {
        let group = format!("group:team{team}");
        let tag = format!("tag:team{team}");
        policy["groups"][&group] = user_names(self.members(team));
        policy["tagOwners"][&tag] = json!([group]);
        let grant = json!({"src": [group], "dst": [tag], "ip": ["tcp:22", "tcp:443"],
            "srcPosture": ["posture:managed"]});
        push(&mut policy["grants"], grant);
        let login = json!({"action": "accept", "src": [group], "dst": [tag], "users": ["deploy"]});
        push(&mut policy["ssh"], login);
        let test = json!({
            "src": group,
            "srcPostureAttrs": {"node:os": "linux", "node:tsVersion": "1.90"},
            "accept": [format!("{tag}:443")],
            "deny": [format!("tag:team{}:443", (team + 1) % self.teams)],
        });
        push(&mut policy["tests"], test);
    }

    /// Returns the policy after an edit.
    pub fn policy_with(self, edit: PolicyEdit) -> Value {
        let mut policy = self.policy();
        match edit {
            PolicyEdit::Rule => {
                let grant = json!({"src": ["user1@"], "dst": ["user2@"], "ip": ["tcp:22"]});
                push(&mut policy["grants"], grant);
            }
            PolicyEdit::SshRule => {
                let login = json!({"action": "accept", "src": ["user1@"], "dst": ["tag:team1"],
                    "users": ["root"]});
                push(&mut policy["ssh"], login);
            }
            PolicyEdit::UnusedGroup => policy["groups"]["group:unused"] = json!(["user1@"]),
            PolicyEdit::TeamChange => {
                policy["groups"]["group:team1"] = user_names(self.members(1).skip(1));
                push(&mut policy["groups"]["group:team2"], json!("user1@"));
            }
        }
        policy
    }

    /// Returns the nodes whose netmaps an edit changes.
    pub fn affected_by(self, edit: PolicyEdit) -> Vec<usize> {
        match edit {
            PolicyEdit::Rule => self.laptops_of(1).chain(self.laptops_of(2)).collect(),
            PolicyEdit::SshRule => self.servers_of(1).collect(),
            PolicyEdit::UnusedGroup => Vec::new(),
            PolicyEdit::TeamChange => {
                self.servers_of(1).chain(self.servers_of(2)).chain(self.laptops_of(1)).collect()
            }
        }
    }
}

fn user_names(users: impl Iterator<Item = usize>) -> Value {
    users.map(|user| format!("user{user}@")).collect()
}

fn push(list: &mut Value, item: Value) {
    list.as_array_mut().expect("the policy has this list").push(item);
}
