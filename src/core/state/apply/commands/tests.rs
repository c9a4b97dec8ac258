//! Comparison of the table with the eight lists that it replaces.

use hydrascale_proto::state::v1::{Command, Done, RefusalCode};
use prost::Message;

use super::*;
use crate::apply::result::refuse;
use crate::testing::Tailnet;
use crate::{ApplyContext, State, reason};

#[test]
fn the_table_agrees_with_the_old_lists_for_every_command() {
    let net = Tailnet::populated();
    let ctx = ApplyContext { index: net.index + 1, now: net.now, level: MIN };
    for op in &samples() {
        assert_eq!(required_level(op), old_level(op), "{op:?}");
        for level in MIN..=FEATURE_LEVELS.max {
            assert_eq!(Right::of(op, level).rights(), needed_by(op), "{op:?}");
            assert_eq!(matches!(Right::of(op, level), OwnNodesOr(_)), is_for_owners(op), "{op:?}");
        }
        assert_eq!(Place::of(op) == Place::Cluster, is_of_cluster(op), "{op:?}");
        assert_eq!(Phase::of(op) == Phase::Open, is_login(op), "{op:?}");
        assert_eq!(SavepointUse::of(op) == SavepointUse::Shared, is_of_client(op), "{op:?}");
        assert_eq!(Queue::of(op), Queue::old(op), "{op:?}");
        for state in [&State::default(), &net.state] {
            let [mut new, mut old] = [(); 2].map(|()| Txn::new(state.clone(), &ctx));
            assert_eq!(new.dispatch(op), old.old_dispatch(op), "{op:?}");
            assert_eq!(new.finish(), old.finish(), "{op:?}");
        }
    }
}

/// Returns every command alone, audited and in a batch.
fn samples() -> Vec<Op> {
    let mut ops = Vec::from_iter((1..10_000).filter_map(|field| {
        let mut bytes = Vec::new();
        prost::encoding::message::encode(field, &(), &mut bytes);
        Command::decode(&bytes[..]).ok()?.op
    }));
    assert_eq!(ops.len(), 128);
    for kind in 0..3 {
        let mut op = v1::SetNodeAttributes::default();
        op.updates.resize_with(2, Default::default);
        op.updates[1].kind = kind;
        ops.push(op.into());
    }
    for op in ops.clone() {
        let command = Command { op: Some(op) };
        ops.push(v1::Batch { commands: vec![command.clone()] }.into());
        ops.push(v1::Audited { command: Some(command.into()), ..Default::default() }.into());
    }
    ops
}

impl Txn<'_> {
    fn old_dispatch(&mut self, op: &Op) -> OpResult {
        match op {
            Op::InitTailnet(op) => self.init_tailnet(op),
            Op::Batch(_) => Err(refuse(RefusalCode::Invalid, reason::batch_nested())),
            Op::Audited(op) => self.audited(op),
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
            Op::RenewAcmeCertificate(op) => self.renew_acme_certificate(op),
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
            Op::SetNodeLock(op) => self.store_node_lock(op.node_id, op.lock.as_ref()),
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
            Op::ObserveNodes(op) => self.observe_nodes(op),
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
            Op::OpenMapStream(op) => self.open_map_stream(op),
            Op::CloseMapStream(op) => self.close_map_stream(op),
            Op::SetPolicy(op) => self.set_policy(op),
            Op::SetPolicyReferences(op) => self.set_policy_references(op),
        }
    }
}

fn old_level(op: &Op) -> u32 {
    match op {
        Op::Audited(audited) => {
            let inner = audited.command.as_ref().and_then(|one| one.op.as_ref());
            inner.map_or(FEATURE_LEVELS.min, old_level)
        }
        Op::Batch(batch) => {
            let inner = batch.commands.iter().filter_map(|one| one.op.as_ref());
            inner.map(old_level).fold(FEATURE_LEVELS.min, u32::max)
        }
        Op::AddDnsChallenge(_)
        | Op::AddDnsRecord(_)
        | Op::ApproveLogin(_)
        | Op::ApproveNode(_)
        | Op::ApproveRoutes(_)
        | Op::BackfillAddresses(_)
        | Op::BeginLock(_)
        | Op::CloseMapStream(_)
        | Op::ConfigureAcme(_)
        | Op::ConfirmSecret(_)
        | Op::CreateApiKey(_)
        | Op::CreateOauthClient(_)
        | Op::CreateOauthToken(_)
        | Op::CreatePreAuthKey(_)
        | Op::CreateTailnet(_)
        | Op::CreateUser(_)
        | Op::CreateWebhook(_)
        | Op::DecideAccess(_)
        | Op::DecideCliLogin(_)
        | Op::DecideGrace(_)
        | Op::DecideServiceHost(_)
        | Op::DecideSshCheck(_)
        | Op::DeleteApiKey(_)
        | Op::DeleteDnsChallenge(_)
        | Op::DeleteDnsProfile(_)
        | Op::DeleteDnsRecords(_)
        | Op::DeleteNode(_)
        | Op::DeleteOauthClient(_)
        | Op::DeletePreAuthKey(_)
        | Op::DeleteRequestableGroup(_)
        | Op::DeleteScimGroup(_)
        | Op::DeleteService(_)
        | Op::DeleteTailnet(_)
        | Op::DeleteWebhook(_)
        | Op::DequeueEvents(_)
        | Op::DestroyUser(_)
        | Op::DisableLock(_)
        | Op::DrainReplica(_)
        | Op::EnableLock(_)
        | Op::ExpireApiKey(_)
        | Op::ExpirePreAuthKey(_)
        | Op::FinishSignIn(_)
        | Op::GrantAccess(_)
        | Op::ImportRows(_)
        | Op::InitTailnet(_)
        | Op::InitTokenKey(_)
        | Op::LinkUsers(_)
        | Op::LogoutNode(_)
        | Op::MoveNode(_)
        | Op::ObserveNodes(_)
        | Op::OffboardUser(_)
        | Op::OpenMapStream(_)
        | Op::OverrideDns(_)
        | Op::OverrideSettings(_)
        | Op::PatchSplitDns(_)
        | Op::PruneNodes(_)
        | Op::PutDnsProfile(_)
        | Op::PutRequestableGroup(_)
        | Op::PutScimGroup(_)
        | Op::PutScimUser(_)
        | Op::PutService(_)
        | Op::RecordApiKeyUses(_)
        | Op::RecordAudit(_)
        | Op::RecordJoinToken(_)
        | Op::RecordRefreshRound(_)
        | Op::RecordRefusedClient(_)
        | Op::RedeemCliLogin(_)
        | Op::RedeemSignInLink(_)
        | Op::RefreshUser(_)
        | Op::RegisterNode(_)
        | Op::RejectLogin(_)
        | Op::ReleaseName(_)
        | Op::RemoveReplica(_)
        | Op::RenameNode(_)
        | Op::RenameUser(_)
        | Op::RenewAcmeCertificate(_)
        | Op::ReplicaDown(_)
        | Op::ReplicaStopping(_)
        | Op::ReplicaUp(_)
        | Op::ReportServices(_)
        | Op::RequestAccess(_)
        | Op::ResealNoiseKey(_)
        | Op::ReserveNames(_)
        | Op::ResetTime(_)
        | Op::RetireTokenKey(_)
        | Op::ReuseNames(_)
        | Op::RevokeNodeApproval(_)
        | Op::RevokeStolen(_)
        | Op::RotateClientSecret(_)
        | Op::SetAcmeMode(_)
        | Op::SetAcmeProgress(_)
        | Op::SetAlarm(_)
        | Op::SetApprovedRoutes(_)
        | Op::SetDerpSources(_)
        | Op::SetDeviceApproval(_)
        | Op::SetExtraRecords(_)
        | Op::SetFunnelRecords(_)
        | Op::SetLearnedRoutes(_)
        | Op::SetNodeAttributes(_)
        | Op::SetNodeExpiry(_)
        | Op::SetNodeIpv4(_)
        | Op::SetNodeLock(_)
        | Op::SetNodeTags(_)
        | Op::SetPolicy(_)
        | Op::SetPolicyReferences(_)
        | Op::SetRelaySilent(_)
        | Op::SetRouterHealth(_)
        | Op::SetSecretHash(_)
        | Op::SetUserRole(_)
        | Op::SetUserSuspended(_)
        | Op::SignNodes(_)
        | Op::StartCliLogin(_)
        | Op::StartLogin(_)
        | Op::StartSignIn(_)
        | Op::StartSshCheck(_)
        | Op::StartWebClientCheck(_)
        | Op::SyncUser(_)
        | Op::TestWebhook(_)
        | Op::Tick(_)
        | Op::TrimAudit(_)
        | Op::UpdateLock(_)
        | Op::UpdateNode(_)
        | Op::UpdateOauthClient(_)
        | Op::UpdateSettings(_)
        | Op::UpdateTailnet(_)
        | Op::UpdateWebhook(_) => FEATURE_LEVELS.min,
    }
}

/// Returns the rights without which a caller cannot start an operation.
#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "a command that is not listed is refused to all callers but the local socket"
)]
fn needed_by(op: &Op) -> Rights {
    Rights::write(match op {
        Op::ApproveLogin(_)
        | Op::ApproveNode(_)
        | Op::BackfillAddresses(_)
        | Op::DecideSshCheck(_)
        | Op::DeleteNode(_)
        | Op::MoveNode(_)
        | Op::PruneNodes(_)
        | Op::RejectLogin(_)
        | Op::RenameNode(_)
        | Op::RevokeNodeApproval(_)
        | Op::SetNodeExpiry(_)
        | Op::SetNodeIpv4(_)
        | Op::SetNodeTags(_)
        | Op::StartLogin(_) => Devices,
        Op::SetApprovedRoutes(_) => Routes,
        Op::SetNodeAttributes(op) => {
            let mut kinds = op.updates.iter().map(|it| it.kind());
            match kinds.any(|kind| kind == AttributeKind::Capability) {
                true => Policy,
                false if op.updates.is_empty() => return Rights::NONE,
                false => Posture,
            }
        }
        Op::CreateUser(_)
        | Op::DecideGrace(_)
        | Op::DestroyUser(_)
        | Op::RenameUser(_)
        | Op::SetUserRole(_)
        | Op::SetUserSuspended(_) => Users,
        Op::OffboardUser(_) => return Rights::OFFBOARDING,
        // The account gets the user's rules, and its provider can give it any role.
        Op::LinkUsers(_) => return Rights::ALL,
        Op::DeleteRequestableGroup(_)
        | Op::GrantAccess(_)
        | Op::PutRequestableGroup(_)
        | Op::ReleaseName(_)
        | Op::SetPolicy(_) => Policy,
        // The declaration of the group says who may.
        Op::DecideAccess(_) | Op::RequestAccess(_) => return Rights::NONE,
        Op::AddDnsRecord(_)
        | Op::DeleteDnsProfile(_)
        | Op::DeleteDnsRecords(_)
        | Op::OverrideDns(_)
        | Op::PatchSplitDns(_)
        | Op::PutDnsProfile(_) => Dns,
        Op::OverrideSettings(_) | Op::SetDeviceApproval(_) => Settings,
        Op::DecideServiceHost(_) | Op::DeleteService(_) | Op::PutService(_) => Services,
        Op::CreateWebhook(_) | Op::DeleteWebhook(_) | Op::TestWebhook(_) | Op::UpdateWebhook(_) => {
            Webhooks
        }
        Op::DrainReplica(_)
        | Op::RenewAcmeCertificate(_)
        | Op::RetireTokenKey(_)
        | Op::SetAcmeMode(_) => Cluster,
        Op::CreateTailnet(_) | Op::DeleteTailnet(_) | Op::UpdateTailnet(_) => Tailnets,
        Op::RecordJoinToken(_) | Op::ResetTime(_) => Secrets,
        // Each credential that these touch needs the scope of its kind.
        Op::ConfirmSecret(_)
        | Op::CreateApiKey(_)
        | Op::CreateOauthClient(_)
        | Op::CreatePreAuthKey(_)
        | Op::DeleteApiKey(_)
        | Op::DeleteOauthClient(_)
        | Op::DeletePreAuthKey(_)
        | Op::ExpireApiKey(_)
        | Op::ExpirePreAuthKey(_)
        | Op::RedeemSignInLink(_)
        | Op::RevokeStolen(_)
        | Op::RotateClientSecret(_)
        | Op::UpdateOauthClient(_) => return Rights::NONE,
        _ => return Rights::UNLIMITED,
    })
}

/// Returns true if a signed-in person can start an operation on their own nodes without a scope.
const fn is_for_owners(op: &Op) -> bool {
    matches!(op, Op::DeleteNode(_) | Op::RenameNode(_) | Op::SetNodeExpiry(_))
}

const fn is_of_cluster(op: &Op) -> bool {
    matches!(
        op,
        Op::ConfigureAcme(_)
            | Op::CreateTailnet(_)
            | Op::DeleteTailnet(_)
            | Op::DrainReplica(_)
            | Op::InitTailnet(_)
            | Op::RecordJoinToken(_)
            | Op::RemoveReplica(_)
            | Op::RenewAcmeCertificate(_)
            | Op::ReplicaDown(_)
            | Op::ReplicaStopping(_)
            | Op::ReplicaUp(_)
            | Op::ResealNoiseKey(_)
            | Op::ResetTime(_)
            | Op::SetAcmeMode(_)
            | Op::SetAcmeProgress(_)
            | Op::SetDerpSources(_)
            | Op::SetRelaySilent(_)
            | Op::UpdateSettings(_)
            | Op::UpdateTailnet(_)
    )
}

fn is_login(op: &Op) -> bool {
    matches!(
        op,
        Op::CreateOauthToken(_)
            | Op::FinishSignIn(_)
            | Op::RedeemCliLogin(_)
            | Op::RegisterNode(_)
            | Op::StartLogin(_)
            | Op::StartSignIn(_)
    )
}

/// Returns true for the frequent operations of clients. None of them approves routes or creates a
/// webhook.
const fn is_of_client(op: &Op) -> bool {
    matches!(
        op,
        Op::RegisterNode(_) | Op::UpdateNode(_) | Op::OpenMapStream(_) | Op::CloseMapStream(_)
    )
}

impl Queue {
    fn old(op: &Op) -> Self {
        let op = inner_op(op);
        if matches!(op, Op::RegisterNode(_) | Op::StartLogin(_)) {
            Self::Registration
        } else if matches!(op, Op::UpdateNode(_) | Op::OpenMapStream(_) | Op::CloseMapStream(_)) {
            Self::Report
        } else {
            Self::Admin
        }
    }
}

fn inner_op(op: &Op) -> &Op {
    let Op::Audited(audited) = op else {
        return op;
    };
    let inner = audited.command.as_ref().and_then(|one| one.op.as_ref());
    inner.unwrap_or(op)
}
