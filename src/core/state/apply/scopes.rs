//! Scopes that the commands of the API need.

use hydrascale_proto::state::v1::command::Op;

use crate::AttributeKind;
use crate::rights::{Area, Rights};

/// Returns the rights without which a caller cannot start an operation.
#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "a command that is not listed is refused to all callers but the local socket"
)]
pub(super) fn needed_by(op: &Op) -> Rights {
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
        | Op::StartLogin(_) => Area::Devices,
        Op::SetApprovedRoutes(_) => Area::Routes,
        Op::SetNodeAttributes(op) => {
            let mut kinds = op.updates.iter().map(|it| it.kind());
            match kinds.any(|kind| kind == AttributeKind::Capability) {
                true => Area::Policy,
                false if op.updates.is_empty() => return Rights::NONE,
                false => Area::Posture,
            }
        }
        Op::CreateUser(_)
        | Op::DecideGrace(_)
        | Op::DestroyUser(_)
        | Op::RenameUser(_)
        | Op::SetUserRole(_)
        | Op::SetUserSuspended(_) => Area::Users,
        Op::OffboardUser(_) => return Rights::OFFBOARDING,
        // The account gets the user's rules, and its provider can give it any role.
        Op::LinkUsers(_) => return Rights::ALL,
        Op::DeleteRequestableGroup(_)
        | Op::GrantAccess(_)
        | Op::PutRequestableGroup(_)
        | Op::ReleaseName(_)
        | Op::SetPolicy(_) => Area::Policy,
        // The declaration of the group says who may.
        Op::DecideAccess(_) | Op::RequestAccess(_) => return Rights::NONE,
        Op::AddDnsRecord(_)
        | Op::DeleteDnsProfile(_)
        | Op::DeleteDnsRecords(_)
        | Op::OverrideDns(_)
        | Op::PatchSplitDns(_)
        | Op::PutDnsProfile(_) => Area::Dns,
        Op::OverrideSettings(_) | Op::SetDeviceApproval(_) => Area::Settings,
        Op::DecideServiceHost(_) | Op::DeleteService(_) | Op::PutService(_) => Area::Services,
        Op::CreateWebhook(_) | Op::DeleteWebhook(_) | Op::TestWebhook(_) | Op::UpdateWebhook(_) => {
            Area::Webhooks
        }
        Op::DrainReplica(_)
        | Op::RenewAcmeCertificate(_)
        | Op::RetireTokenKey(_)
        | Op::SetAcmeMode(_) => Area::Cluster,
        Op::CreateTailnet(_) | Op::DeleteTailnet(_) | Op::UpdateTailnet(_) => Area::Tailnets,
        Op::RecordJoinToken(_) | Op::ResetTime(_) => Area::Secrets,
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
pub(super) const fn is_for_owners(op: &Op) -> bool {
    matches!(op, Op::DeleteNode(_) | Op::RenameNode(_) | Op::SetNodeExpiry(_))
}
