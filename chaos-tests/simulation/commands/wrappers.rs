//! Commands that contain other commands, and the audit log.

use std::panic::{AssertUnwindSafe, catch_unwind};

use hydrascale_machine::FEATURE_LEVELS;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::{self, Command};
use hydrascale_state::ApplyContext;

use super::draw::{DAY_MS, Draw, Drawn, MINUTE_MS};
use super::generator::is_wrapper;

/// Commands that can share one savepoint in a batch.
const OF_CLIENTS: [&str; 5] =
    ["RegisterNode", "UpdateNode", "StorePaths", "OpenMapStream", "CloseMapStream"];

/// Commands whose effect depends most on their caller.
const OF_CALLERS: [&str; 28] = [
    "Transaction",
    "InviteGuest",
    "SetEndDate",
    "ConfirmSerialNumbers",
    "PutInventory",
    "ChangeSettings",
    "OverrideSettings",
    "CreateApiKey",
    "CreatePreAuthKey",
    "CreateOauthClient",
    "UpdateOauthClient",
    "RotateClientSecret",
    "RedeemSignInLink",
    "PutService",
    "ExpirePreAuthKey",
    "DeleteNode",
    "DeleteStolenNode",
    "Undo",
    "PruneNodes",
    "RenameNode",
    "MoveNode",
    "SetNodeExpiry",
    "SetNodeTags",
    "SetNodeIpv4",
    "SetNodeAttributes",
    "SetApprovedRoutes",
    "ApproveNode",
    "RevokeNodeApproval",
];

/// Parts of a transaction. It does not allow the last one.
const OF_FILES: [&str; 14] = [
    "AddDnsRecord",
    "ChangeSettings",
    "CreateOauthClient",
    "CreateWebhook",
    "DeleteOauthClient",
    "DeleteService",
    "OverrideDns",
    "PutInventory",
    "PutLogStream",
    "PutRequestableGroup",
    "PutService",
    "SetManagingFile",
    "SetPolicy",
    "CreateUser",
];

impl Draw<'_> {
    pub(super) fn transaction(&self) -> Drawn<v1::Transaction> {
        let part = || Command { op: Some(self.possibly_invalid(self.one_of(OF_FILES))) };
        Ok(v1::Transaction { commands: self.several(4, part) })
    }

    pub(super) fn set_managing_file(&self) -> Drawn<v1::SetManagingFile> {
        let last = v1::ConfigSection::FederatedIdentities.into();
        Ok(v1::SetManagingFile {
            section: self.range(0..=last),
            file: self.text(&["", "tailnet.yaml"]),
        })
    }

    pub(super) fn batch(&self) -> Drawn<v1::Batch> {
        let mut ops = match self.range(0..10) {
            0..3 => self.several(6, || self.possibly_invalid(self.one_of(OF_CLIENTS))),
            // Equal commands from one state compete for a key, a name or a limit.
            3 => {
                let name = self.plain_name();
                self.several(self.one_of([3, 3, 20]), || self.varied(name))
            }
            // A cluster gets such sequences from its concurrent writers.
            4..7 if !self.mix.is_for_cluster => self.dependent_commands(),
            _ => self.several(5, || self.varied(self.plain_name())),
        };
        ops.extend(self.maybe(self.mix.unknown, || Op::Batch(v1::Batch::default())));
        let commands = ops.into_iter().map(|op| Command { op: Some(op) });
        Ok(v1::Batch { commands: commands.collect() })
    }

    /// Returns commands that are each made from the state after the previous one.
    fn dependent_commands(&self) -> Vec<Op> {
        let mut state = self.state.clone();
        let ctx = ApplyContext { index: 0, now: self.now, level: FEATURE_LEVELS.max };
        let next = |_| {
            let draw = Draw::new(self.generator, &state, self.now);
            let op = draw.varied(draw.plain_name());
            let command = Command { op: Some(op.clone()) };
            // The tier that applies the batch reports a panic, with the log that leads to it.
            let _ = catch_unwind(AssertUnwindSafe(|| state.apply(&ctx, &command)));
            op
        };
        (0..self.range(2..10)).map(next).collect()
    }

    pub(super) fn audited(&self) -> Drawn<Box<v1::Audited>> {
        let name = match self.chance(60) {
            true => self.one_of(OF_CALLERS),
            false => self.plain_name(),
        };
        let mut audited = self.with_record(self.possibly_invalid(name));
        if self.chance(self.mix.unknown) {
            audited.entry = None;
        }
        Ok(audited)
    }

    /// Returns the name of a command that contains no other command.
    fn plain_name(&self) -> &'static str {
        let mut names = std::iter::repeat_with(|| self.name());
        let name = names.find(|name| !is_wrapper(name));
        name.expect("every mix has such commands")
    }

    pub(super) fn with_record(&self, op: Op) -> Box<v1::Audited> {
        // An undo needs an audited command first.
        if let Op::Audited(audited) = op {
            return audited;
        }
        let caller = match super::name(&op) {
            "RedeemSignInLink" => Some(self.link_caller()),
            "RequestAccess" => Some(self.person()),
            "DecideReview" => Some(self.reviewer(&op)),
            "FinishReview" => self.maybe(70, || self.reviewer(&op)),
            "DecideAccess" | "GrantAccess" => self.maybe(70, || self.person()),
            name if OF_CALLERS.contains(&name) => self.maybe(50, || self.caller()),
            _ => self.maybe(5, || self.caller()),
        };
        Box::new(v1::Audited {
            command: Some(Box::new(Command { op: Some(op) })),
            entry: Some(self.audit_entry()),
            precondition: self
                .precondition(caller.as_ref().and_then(|caller| caller.credential.as_ref())),
            caller,
        })
    }

    fn audit_entry(&self) -> v1::AuditEntry {
        v1::AuditEntry {
            actor: self.text(&["socket", "API key 1", "user 1 (ada)"]),
            source: self.text(&["", "198.51.100.7"]),
            replica_id: self.replica_id().unwrap_or_default(),
            action: self.text(&["node.update", "user.update", "node.login", "policy.set"]),
            target: self.text(&["", "", "node 1"]),
            refusal: None,
            count: 1,
            requested: false,
            rank: None,
        }
    }

    pub(super) fn record_audit(&self) -> Drawn<v1::RecordAudit> {
        let entry = || {
            let refusal = self.maybe(70, || "permission denied".to_owned());
            v1::AuditEntry {
                actor: self.text(&["", "API key 1"]),
                requested: refusal.is_none(),
                refusal,
                count: self.range(1..50),
                rank: self.maybe(30, || self.one_of([v1::Rank::Scoped, v1::Rank::Admin]).into()),
                ..self.audit_entry()
            }
        };
        let entries = self.several(3, entry);
        Ok(v1::RecordAudit { entries })
    }

    pub(super) fn trim_audit(&self) -> Drawn<v1::TrimAudit> {
        let age = self.one_of([0, MINUTE_MS, 30 * DAY_MS]);
        Ok(v1::TrimAudit {
            before_ms: self.now.unix_ms().saturating_sub_unsigned(age),
            before_id: self.one_of([0, 0, 0, 20]),
            bytes_max: self.one_of([2000, 20_000]),
            replica_id: self.replica_id().unwrap_or_default(),
        })
    }
}
