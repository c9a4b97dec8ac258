//! Application of commands, the only way to change the state.
//!
//! It is deterministic: replicas apply the same commands at the same log positions and must end
//! with the same rows. No code here reads a clock, generates randomness, iterates over a hash map,
//! uses floating-point arithmetic, or reads the environment or the local configuration. A command
//! contains every such value that it needs.
//!
//! A refusal is an outcome, not an error: the command changed nothing. Deadlines that were due
//! before the command are processed even if it is refused, as by a `Tick`.

mod access;
mod acme;
mod address_pools;
mod addresses;
mod admit;
mod admitted;
mod alarms;
mod audit;
mod authorization;
mod batch;
mod caller;
mod cli_logins;
mod creators;
mod deadlines;
mod decisions;
mod derp_sources;
mod dns_challenges;
mod dns_profiles;
mod events;
mod extra_records;
mod follow;
mod funnel_records;
mod further_tailnets;
mod identity;
mod import;
mod isolation;
mod keys;
mod labels;
mod learned_routes;
mod leavers;
mod links;
mod lock;
mod login;
mod map_streams;
mod name_reuse;
mod new_cluster;
mod nodes;
mod oauth;
mod overrides;
mod paths;
mod policy;
mod provider_users;
mod prune;
mod refresh_denials;
mod refused_clients;
mod register;
mod replicas;
mod requestable_groups;
mod reservations;
mod reset_time;
mod result;
mod routers;
mod routes;
mod scim;
mod scopes;
mod secret_hash;
mod services;
mod settings;
mod sign_ins;
mod ssh;
mod txn;
mod update;
mod users;
mod webhooks;

use hydrascale_machine::{Bug, FEATURE_LEVELS, RowWrite, is_planted};
use hydrascale_proto::state::v1::caller::Credential;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::{Audited, Command, Done, Outcome, Refusal, RefusalCode, outcome};

pub use self::extra_records::EXTRA_RECORDS_MAX;
pub use self::further_tailnets::tailnet_not_found;
pub use self::import::IMPORTED_ID_MAX;
pub use self::links::LINKS_MAX;
pub use self::policy::POLICY_BYTES_MAX;
pub use self::reset_time::{ExpiryChange, KeyKind};
use self::result::{OpResult, refuse};
pub use self::result::{decode_outcome, encode_outcome, is_policy_changed, login_not_found};
pub use self::txn::ApplyContext;
use hydrascale_types::{NodeKey, Timestamp};

use self::txn::Txn;
use super::{Change, State};
use crate::reason;

/// Result of applying a command.
#[derive(Clone, Debug, PartialEq)]
pub struct Applied {
    /// Response to the proposer.
    pub outcome: Outcome,
    /// Row changes, at most one per key.
    pub writes: Vec<RowWrite>,
    /// Differences to the previous state, for readers.
    pub change: Change,
    /// New replicated time, if the command sets it.
    pub set_time: Option<Timestamp>,
}

/// Error of a command that cannot be applied. The replica must stop: without the command, its state
/// would diverge from the state of the other replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ApplyError {
    /// The operation was proposed by a newer program and is unknown to this one.
    #[error("unknown operation at log index {index}: upgrade this replica")]
    UnknownOperation {
        /// Log index of the command's entry.
        index: u64,
    },
}

impl State {
    /// Applies one command.
    ///
    /// # Errors
    /// Fails if the operation is unknown. The state is then unchanged, and the replica must stop.
    pub fn apply(&mut self, ctx: &ApplyContext, command: &Command) -> Result<Applied, ApplyError> {
        self.apply_beside(ctx, command, &|_| false)
    }

    /// Like [`Self::apply`], in a cluster whose other tailnets have the nodes with the keys for which
    /// `is_foreign` is true. That is all that a command learns about them.
    ///
    /// # Errors
    /// As [`Self::apply`].
    pub fn apply_beside(
        &mut self,
        ctx: &ApplyContext,
        command: &Command,
        is_foreign: &dyn Fn(&NodeKey) -> bool,
    ) -> Result<Applied, ApplyError> {
        if !is_known(command) {
            return Err(ApplyError::UnknownOperation { index: ctx.index });
        }
        let mut txn = Txn::new(self.clone(), ctx);
        txn.is_foreign = is_foreign;
        txn.process_deadlines();
        txn.elect_primaries(self);
        if !is_planted(Bug::EventLost) {
            txn.queue_events(self, "");
        }
        let result = match &command.op {
            Some(Op::Batch(batch)) => outcome::Result::Batch(txn.batch(&batch.commands)),
            Some(op) => txn.run(op, 0),
            None => return Err(ApplyError::UnknownOperation { index: ctx.index }),
        };
        txn.announce_resplit_routers(self);
        Ok(txn.commit(self, result))
    }

    /// Returns the refusal that the command would get now, so that a command that would be refused
    /// costs no log entry. Commands applied in the meantime can change the result. Refusals that
    /// need a higher feature level than the lowest are not found.
    pub fn would_refuse(&self, op: &Op, now: Timestamp) -> Option<Refusal> {
        let ctx = ApplyContext { index: 0, now, level: FEATURE_LEVELS.min };
        let mut txn = Txn::new(self.clone(), &ctx);
        txn.process_deadlines();
        match txn.run(op, 0) {
            outcome::Result::Refusal(refusal) => Some(refusal),
            outcome::Result::Done(_) | outcome::Result::Batch(_) => None,
        }
    }
}

/// Returns true if this program knows the operation and all operations inside it.
fn is_known(command: &Command) -> bool {
    match &command.op {
        None => false,
        Some(Op::Batch(batch)) => batch.commands.iter().all(is_known),
        Some(Op::Audited(audited)) => audited.command.as_deref().is_none_or(is_known),
        Some(_) => true,
    }
}

/// Returns the actor in the audit record of an operation; empty if it has none.
fn actor(op: &Op) -> &str {
    let Op::Audited(audited) = op else { return "" };
    audited.entry.as_ref().map_or("", |entry| &entry.actor)
}

impl Txn<'_> {
    /// Replaces `state` with the result of the transaction.
    fn commit(self, state: &mut State, result: outcome::Result) -> Applied {
        let set_time = self.set_time;
        let (new, writes, change) = self.finish();
        *state = new;
        Applied { outcome: Outcome { result: Some(result) }, writes, change, set_time }
    }

    fn run(&mut self, op: &Op, position: u32) -> outcome::Result {
        self.run_step(actor(op), |txn| txn.dispatch_in_bounds(op, position))
    }

    /// Runs a step completely or not at all, then processes the deadlines that it made due.
    fn run_step(
        &mut self,
        actor: &str,
        step: impl FnOnce(&mut Self) -> OpResult,
    ) -> outcome::Result {
        let before = self.savepoint();
        match step(self) {
            Ok(done) => {
                self.process_deadlines();
                self.elect_primaries(&before.state);
                self.queue_events(&before.state, actor);
                self.keep(before);
                outcome::Result::Done(done)
            }
            Err(refusal) => {
                self.roll_back(before);
                outcome::Result::Refusal(refusal)
            }
        }
    }

    fn audited(&mut self, audited: &Audited, position: u32) -> OpResult {
        let op = audited.command.as_ref().and_then(|inner| inner.op.as_ref());
        let (Some(op), Some(entry)) = (op, &audited.entry) else {
            return Err(refuse(RefusalCode::Invalid, reason::audited_command_incomplete()));
        };
        let before = self.state.clone();
        let done = match &audited.caller {
            Some(caller) => self.dispatch_as((caller, &entry.actor), op, position),
            None => self.dispatch(op, position),
        }?;
        // `tailscale up --client-id` creates a key for each join.
        let credential = audited.caller.as_ref().and_then(|it| it.credential.as_ref());
        let is_of_joins =
            matches!((credential, op), (Some(Credential::OauthToken(_)), Op::CreatePreAuthKey(_)));
        self.audit(entry, &before, done, is_of_joins)
    }

    fn dispatch(&mut self, op: &Op, position: u32) -> OpResult {
        isolation::check_operation(&self.state, op)?;
        match op {
            Op::InitTailnet(op) => self.init_tailnet(op),
            Op::Batch(_) => Err(refuse(RefusalCode::Invalid, reason::batch_nested())),
            Op::Audited(op) => self.audited(op, position),
            Op::RecordAudit(op) => self.record_audit(op),
            Op::TrimAudit(op) => self.trim_audit(op),
            Op::Tick(_) => Ok(Done::default()),
            Op::ReplicaUp(op) => self.replica_up(op),
            Op::SetDerpSources(op) => self.set_derp_sources(op),
            Op::ReplicaDown(op) => self.replica_down(op),
            Op::RemoveReplica(op) => self.remove_replica(op),
            Op::DrainReplica(op) => self.drain_replica(op),
            Op::ReplicaStopping(op) => self.replica_stopping(op),
            Op::SetRelaySilent(op) => self.set_relay_silent(op),
            Op::SetAcmeMode(op) => self.set_acme_mode(op),
            Op::ImportRows(op) => self.import_rows(op),
            _ if self.state.tailnet.is_none() => {
                Err(refuse(RefusalCode::Precondition, reason::tailnet_not_initialised()))
            }
            Op::CreateTailnet(op) => self.create_tailnet(op),
            Op::UpdateTailnet(op) => self.update_tailnet(op),
            Op::DeleteTailnet(op) => self.delete_tailnet(op),
            Op::UpdateSettings(op) => self.update_settings(op),
            Op::ResealNoiseKey(op) => self.reseal_noise_key(op),
            Op::SetExtraRecords(op) => self.set_extra_records(op),
            Op::AddDnsRecord(op) => self.add_dns_record(op),
            Op::DeleteDnsRecords(op) => self.delete_dns_records(op),
            Op::AddDnsChallenge(op) => self.add_dns_challenge(op),
            Op::DeleteDnsChallenge(op) => self.delete_dns_challenge(op),
            Op::ConfigureAcme(op) => self.configure_acme(op),
            Op::ResetTime(op) => self.reset_time(op),
            Op::RenewAcmeCertificate(_) => self.renew_acme_certificate(),
            Op::SetAcmeProgress(op) => self.set_acme_progress(op),
            Op::ReserveNames(op) => self.reserve_names(op),
            Op::ReleaseName(op) => self.release_name(op),
            Op::SetAlarm(op) => self.set_alarm(op),
            Op::RecordRefusedClient(op) => self.record_refused_client(op),
            Op::SetFunnelRecords(op) => self.set_funnel_records(op),
            Op::BackfillAddresses(op) => self.backfill_addresses(op),
            Op::CreateUser(op) => self.create_user(op),
            Op::RenameUser(op) => self.rename_user(op),
            Op::DestroyUser(op) => self.destroy_user(op),
            Op::SetUserRole(op) => self.set_user_role(op),
            Op::PutScimUser(op) => self.put_scim_user(op),
            Op::PutScimGroup(op) => self.put_scim_group(op),
            Op::DeleteScimGroup(op) => self.delete_scim_group(op),
            Op::SyncUser(op) => self.sync_user(op),
            Op::SetUserSuspended(op) => self.set_user_suspended(op),
            Op::LinkUsers(op) => self.link_users(op),
            Op::RecordRefreshRound(op) => self.record_refresh_round(op),
            Op::SetDeviceApproval(op) => self.set_device_approval(op),
            Op::PutRequestableGroup(op) => self.put_requestable_group(op),
            Op::DeleteRequestableGroup(op) => self.delete_requestable_group(op),
            Op::RequestAccess(op) => self.request_access(op),
            Op::DecideAccess(op) => self.decide_access(op),
            Op::GrantAccess(op) => self.grant_access(op),
            Op::OverrideDns(op) => self.override_dns(op),
            Op::PatchSplitDns(op) => self.patch_split_dns(op),
            Op::PutDnsProfile(op) => self.put_dns_profile(op),
            Op::DeleteDnsProfile(op) => self.delete_dns_profile(op),
            Op::OverrideSettings(op) => self.override_settings(op),
            Op::SetNodeIpv4(op) => self.set_node_ipv4(op),
            Op::RevokeNodeApproval(op) => self.revoke_node_approval(op),
            Op::ApproveNode(op) => self.approve_node(op),
            Op::CreatePreAuthKey(op) => self.create_pre_auth_key(op),
            Op::ExpirePreAuthKey(op) => self.expire_pre_auth_key(op),
            Op::DeletePreAuthKey(op) => self.delete_pre_auth_key(op),
            Op::CreateApiKey(op) => self.create_api_key(op),
            Op::ExpireApiKey(op) => self.expire_api_key(op),
            Op::DeleteApiKey(op) => self.delete_api_key(op),
            Op::RecordApiKeyUses(op) => self.record_api_key_uses(op),
            Op::StartCliLogin(op) => self.start_cli_login(op),
            Op::DecideCliLogin(op) => self.decide_cli_login(op),
            Op::RedeemCliLogin(op) => self.redeem_cli_login(op),
            Op::CreateOauthClient(op) => self.create_oauth_client(op),
            Op::UpdateOauthClient(op) => self.update_oauth_client(op),
            Op::DeleteOauthClient(op) => self.delete_oauth_client(op),
            Op::CreateOauthToken(op) => self.create_oauth_token(op),
            Op::RotateClientSecret(op) => self.rotate_client_secret(op),
            Op::RedeemSignInLink(op) => self.redeem_sign_in_link(op),
            Op::RecordJoinToken(op) => self.record_join_token(op),
            Op::RevokeStolen(op) => self.revoke_stolen(op),
            Op::OffboardUser(op) => self.offboard_user(op),
            Op::ConfirmSecret(op) => self.confirm_secret(op),
            Op::SetSecretHash(op) => self.set_secret_hash(op),
            Op::RegisterNode(op) => self.register_node(op),
            Op::StartLogin(op) => self.start_login(op),
            Op::ApproveLogin(op) => self.approve_login(op),
            Op::RejectLogin(op) => self.reject_login(op),
            Op::StartSignIn(op) => self.start_sign_in(op),
            Op::FinishSignIn(op) => self.finish_sign_in(op),
            Op::RefreshUser(op) => self.refresh_user(op),
            Op::DecideGrace(op) => self.decide_grace(op),
            Op::LogoutNode(op) => self.logout_node(op),
            Op::BeginLock(op) => self.begin_lock(op),
            Op::SignNodes(op) => self.sign_nodes(op),
            Op::EnableLock(op) => self.enable_lock(op),
            Op::UpdateLock(op) => self.update_lock(op),
            Op::DisableLock(op) => self.disable_lock(op),
            Op::SetNodeLock(op) => self.set_node_lock(op.node_id, op.lock.as_ref()),
            Op::PutService(op) => self.put_service(op),
            Op::DeleteService(op) => self.delete_service(op),
            Op::DecideServiceHost(op) => self.decide_service_host(op),
            Op::ReportServices(op) => self.report_services(op),
            Op::CreateWebhook(op) => self.create_webhook(op),
            Op::UpdateWebhook(op) => self.update_webhook(op),
            Op::DeleteWebhook(op) => self.delete_webhook(op),
            Op::TestWebhook(op) => self.test_webhook(op),
            Op::DequeueEvents(op) => self.dequeue_events(op),
            Op::StartSshCheck(op) => self.start_ssh_check(op),
            Op::DecideSshCheck(op) => self.decide_ssh_check(op),
            Op::StartWebClientCheck(op) => self.start_web_client_check(op),
            Op::SetNodeAttributes(op) => self.set_node_attributes(op),
            Op::InitTokenKey(op) => self.init_token_key(op),
            Op::RetireTokenKey(op) => self.retire_token_key(op),
            Op::DeleteNode(op) => self.delete_node(op),
            Op::PruneNodes(op) => self.prune_nodes(op),
            Op::ObserveNodes(_) => self.observe_nodes(),
            Op::RenameNode(op) => self.rename_node(op),
            Op::ReuseNames(op) => self.reuse_names(op),
            Op::MoveNode(op) => self.move_node(op),
            Op::SetNodeExpiry(op) => self.set_node_expiry(op),
            Op::SetNodeTags(op) => self.set_node_tags(op),
            Op::SetApprovedRoutes(op) => self.set_approved_routes(op),
            Op::ApproveRoutes(op) => self.approve_routes(op),
            Op::SetLearnedRoutes(op) => self.set_learned_routes(op),
            Op::SetRouterHealth(op) => self.set_router_health(op),
            Op::UpdateNode(op) => self.update_node(op),
            Op::OpenMapStream(op) => self.open_map_stream(op, position),
            Op::CloseMapStream(op) => self.close_map_stream(op),
            Op::SetPolicy(op) => self.set_policy(op),
            Op::SetPolicyReferences(op) => self.set_policy_references(op),
        }
    }
}
