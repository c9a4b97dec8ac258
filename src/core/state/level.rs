//! Feature levels of commands.

use hydrascale_proto::state::v1::command::Op;

/// Returns the feature level that the cluster must have before `op` can be proposed: programs of a
/// lower level do not know the operation, or apply it differently. Every command has its level
/// here. If a command gains a field, it needs the new level when the field is set.
pub fn required_level(op: &Op) -> u32 {
    match op {
        Op::Audited(audited) => {
            let inner = audited.command.as_ref().and_then(|one| one.op.as_ref());
            inner.map_or(1, required_level).max(3)
        }
        Op::Batch(batch) => {
            let inner = batch.commands.iter().filter_map(|one| one.op.as_ref());
            inner.map(required_level).max().unwrap_or(1)
        }
        Op::UpdateNode(op) if op.ip_forwarding_off.is_some() => 3,
        Op::ReplicaUp(op) if op.config.is_some() => 3,
        Op::RegisterNode(op) if op.lock.is_some() => 3,
        Op::CreatePreAuthKey(op) if op.preapproved || !op.description.is_empty() => 3,
        Op::CreatePreAuthKey(op) if op.lifetime_ms.is_some() => 3,
        Op::CreateApiKey(op) if !op.scopes.is_empty() || op.user_id.is_some() => 3,
        Op::RecordAudit(_)
        | Op::TrimAudit(_)
        | Op::RecordApiKeyUses(_)
        | Op::StartCliLogin(_)
        | Op::DecideCliLogin(_)
        | Op::RedeemCliLogin(_)
        | Op::CreateOauthClient(_)
        | Op::UpdateOauthClient(_)
        | Op::DeleteOauthClient(_)
        | Op::CreateOauthToken(_)
        | Op::SetSecretHash(_)
        | Op::BeginLock(_)
        | Op::SignNodes(_)
        | Op::EnableLock(_)
        | Op::UpdateLock(_)
        | Op::DisableLock(_)
        | Op::SetNodeLock(_)
        | Op::CreateWebhook(_)
        | Op::UpdateWebhook(_)
        | Op::DeleteWebhook(_)
        | Op::TestWebhook(_)
        | Op::DequeueEvents(_)
        | Op::SetRouterHealth(_)
        | Op::SetDerpSources(_)
        | Op::SetExtraRecords(_)
        | Op::ReserveLabels(_)
        | Op::SetAlarm(_)
        | Op::MoveNode(_)
        | Op::ImportRows(_)
        | Op::PutScimUser(_)
        | Op::PutScimGroup(_)
        | Op::DeleteScimGroup(_)
        | Op::SyncUser(_)
        | Op::SetUserSuspended(_)
        | Op::SetDeviceApproval(_)
        | Op::ApproveNode(_)
        | Op::OverrideDns(_)
        | Op::PatchSplitDns(_)
        | Op::OverrideSettings(_)
        | Op::SetNodeIpv4(_)
        | Op::RevokeNodeApproval(_)
        | Op::AddDnsRecord(_)
        | Op::DeleteDnsRecords(_)
        | Op::SetAcmeMode(_)
        | Op::ConfigureAcme(_)
        | Op::RenewAcmeCertificate(_)
        | Op::SetAcmeProgress(_)
        | Op::AddDnsChallenge(_)
        | Op::DeleteDnsChallenge(_)
        | Op::SetNodeAttributes(_)
        | Op::StartWebClientCheck(_)
        | Op::StartSignIn(_)
        | Op::FinishSignIn(_)
        | Op::RefreshUser(_)
        | Op::DecideGrace(_)
        | Op::InitTokenKey(_)
        | Op::RetireTokenKey(_) => 3,
        Op::ResealNoiseKey(_) => 2,
        Op::InitTailnet(_)
        | Op::Tick(_)
        | Op::ResetTime(_)
        | Op::UpdateSettings(_)
        | Op::CreateUser(_)
        | Op::RenameUser(_)
        | Op::DestroyUser(_)
        | Op::SetUserRole(_)
        | Op::CreatePreAuthKey(_)
        | Op::ExpirePreAuthKey(_)
        | Op::DeletePreAuthKey(_)
        | Op::CreateApiKey(_)
        | Op::ExpireApiKey(_)
        | Op::DeleteApiKey(_)
        | Op::RegisterNode(_)
        | Op::StartLogin(_)
        | Op::ApproveLogin(_)
        | Op::RejectLogin(_)
        | Op::LogoutNode(_)
        | Op::StartSshCheck(_)
        | Op::DecideSshCheck(_)
        | Op::DeleteNode(_)
        | Op::RenameNode(_)
        | Op::SetNodeExpiry(_)
        | Op::SetNodeTags(_)
        | Op::SetApprovedRoutes(_)
        | Op::UpdateNode(_)
        | Op::BackfillAddresses(_)
        | Op::ApproveRoutes(_)
        | Op::OpenMapStream(_)
        | Op::CloseMapStream(_)
        | Op::ReplicaUp(_)
        | Op::ReplicaDown(_)
        | Op::RemoveReplica(_)
        | Op::DrainReplica(_)
        | Op::ReplicaStopping(_)
        | Op::SetPolicy(_) => 1,
    }
}
