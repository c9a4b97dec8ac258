//! Generator of all commands of the state machine.
//!
//! Each command has a function that makes it from a state, as a proposer would. Commands become
//! invalid in three ways: the function gets an earlier state, it names an object that never
//! existed, or `damage` changes a field afterwards. Decisions: `DESIGN.md`.

mod access;
mod cluster;
mod coverage;
mod damage;
mod dns;
mod draw;
mod generator;
mod guests;
mod import;
mod inventories;
mod keys;
mod lock;
mod log_streams;
mod logins;
mod mix;
mod nodes;
mod policy;
mod preconditions;
pub mod reflect;
mod restore;
mod reviews;
mod rights;
mod services;
mod tailnets;
mod undo;
mod users;
mod webhooks;
mod wrappers;

#[cfg(test)]
mod release_log;
#[cfg(test)]
mod tests;

use hydrascale_proto::state::v1::command::Op;

pub use self::coverage::{Counts, Coverage, inner};
use self::draw::{Draw, Drawn};
pub use self::generator::Generator;
pub use self::reflect::empty_ops;

/// Command with its generator.
struct Kind {
    name: &'static str,
    /// Relative frequency before a seed changes it.
    weight: u32,
    draw: fn(&Draw<'_>) -> Drawn<Op>,
}

/// Defines all lists of commands from one table. The match in `name` does not compile unless the
/// table has every variant.
macro_rules! commands {
    ($($variant:ident $weight:literal $function:ident,)*) => {
        /// Names of all commands.
        pub const ALL: &[&str] = &[$(stringify!($variant)),*];

        const KINDS: &[Kind] = &[$(Kind {
            name: stringify!($variant),
            weight: $weight,
            draw: |draw| draw.$function().map(Op::$variant),
        }),*];

        /// Returns the entry of a command in [`ALL`].
        pub const fn name(op: &Op) -> &'static str {
            match op {
                $(Op::$variant(_) => stringify!($variant),)*
            }
        }
    };
}

commands! {
    Batch 12 batch,
    Audited 8 audited,
    RecordAudit 2 record_audit,
    TrimAudit 2 trim_audit,
    Undo 6 undo,
    DeleteStolenNode 1 delete_stolen_node,
    TrimJournal 1 trim_journal,
    Transaction 3 transaction,
    SetManagingFile 1 set_managing_file,

    InitTailnet 1 init_tailnet,
    Tick 4 tick,
    ResetTime 2 reset_time,
    RecordRunningTime 2 record_running_time,
    UpdateSettings 2 update_settings,
    ChangeSettings 4 change_settings,
    OverrideSettings 2 override_settings,
    SetDeviceApproval 2 set_device_approval,
    ResealNoiseKey 1 reseal_noise_key,
    InitTokenKey 1 init_token_key,
    RetireTokenKey 1 retire_token_key,
    SetStoredProvider 1 set_stored_provider,
    SetAlarm 1 set_alarm,
    RecordRefusedClient 1 record_refused_client,
    CreateTailnet 1 create_tailnet,
    UpdateTailnet 1 update_tailnet,
    DeleteTailnet 1 delete_tailnet,
    ReleaseTailnetName 1 release_tailnet_name,
    RecreateTailnet 1 recreate_tailnet,
    StageRestore 1 stage_restore,
    CommitRestore 1 commit_restore,

    ReplicaUp 3 replica_up,
    ReplicaDown 2 replica_down,
    RemoveReplica 1 remove_replica,
    DrainReplica 1 drain_replica,
    LockRestart 1 lock_restart,
    ReplicaStopping 1 replica_stopping,
    SetRelaySilent 1 set_relay_silent,
    SetDerpSources 2 set_derp_sources,

    SetExtraRecords 1 set_extra_records,
    AddDnsRecord 2 add_dns_record,
    DeleteDnsRecords 1 delete_dns_records,
    ReserveNames 1 reserve_names,
    ReleaseName 1 release_name,
    OverrideDns 1 override_dns,
    PatchSplitDns 1 patch_split_dns,
    PutDnsProfile 2 put_dns_profile,
    DeleteDnsProfile 1 delete_dns_profile,
    AddDnsChallenge 2 add_dns_challenge,
    SetFunnelRecords 1 set_funnel_records,
    DeleteDnsChallenge 2 delete_dns_challenge,
    SetAcmeMode 1 set_acme_mode,
    ConfigureAcme 1 configure_acme,
    RenewAcmeCertificate 2 renew_acme_certificate,
    SetAcmeProgress 2 set_acme_progress,

    CreateUser 4 create_user,
    RenameUser 2 rename_user,
    DestroyUser 2 destroy_user,
    SetUserRole 2 set_user_role,
    SetUserSuspended 3 set_user_suspended,
    LinkUsers 2 link_users,
    SyncUser 3 sync_user,
    RefreshUser 5 refresh_user,
    RecordRefreshRound 1 record_refresh_round,
    DecideGrace 1 decide_grace,
    PutScimUser 4 put_scim_user,
    PutScimGroup 3 put_scim_group,
    DeleteScimGroup 1 delete_scim_group,
    InviteGuest 2 invite_guest,
    SetEndDate 2 set_end_date,

    PutRequestableGroup 2 put_requestable_group,
    DeleteRequestableGroup 1 delete_requestable_group,
    RequestAccess 3 request_access,
    DecideAccess 3 decide_access,
    GrantAccess 3 grant_access,

    TrimAccessHistory 1 trim_access_history,
    StartReview 2 start_review,
    UpdateReview 1 update_review,
    DecideReview 4 decide_review,
    FinishReview 2 finish_review,
    CancelReview 1 cancel_review,
    ObserveReview 2 observe_review,

    PutLogStream 1 put_log_stream,
    DeleteLogStream 1 delete_log_stream,
    AdvanceLogStream 2 advance_log_stream,

    CreatePreAuthKey 5 create_pre_auth_key,
    ExpirePreAuthKey 2 expire_pre_auth_key,
    DeletePreAuthKey 2 delete_pre_auth_key,
    CreateApiKey 2 create_api_key,
    ExpireApiKey 2 expire_api_key,
    DeleteApiKey 2 delete_api_key,
    RecordApiKeyUses 1 record_api_key_uses,
    CreateOauthClient 2 create_oauth_client,
    UpdateOauthClient 1 update_oauth_client,
    DeleteOauthClient 1 delete_oauth_client,
    CreateOauthToken 2 create_oauth_token,
    SetSecretHash 2 set_secret_hash,
    RotateClientSecret 1 rotate_client_secret,
    RedeemSignInLink 2 redeem_sign_in_link,
    RecordJoinToken 1 record_join_token,
    RevokeStolen 1 revoke_stolen,
    OffboardUser 1 offboard_user,
    ConfirmSecret 2 confirm_secret,
    TakeOverCredential 1 take_over_credential,
    RevokeOperator 1 revoke_operator,

    RegisterNode 16 register_node,
    StartLogin 4 start_login,
    ApproveLogin 5 approve_login,
    RejectLogin 2 reject_login,
    LogoutNode 2 logout_node,
    StartSignIn 2 start_sign_in,
    FinishSignIn 5 finish_sign_in,
    StartSshCheck 3 start_ssh_check,
    StartWebClientCheck 1 start_web_client_check,
    DecideSshCheck 3 decide_ssh_check,
    StartCliLogin 1 start_cli_login,
    DecideCliLogin 2 decide_cli_login,
    RedeemCliLogin 2 redeem_cli_login,

    UpdateNode 10 update_node,
    StorePaths 4 store_paths,
    OpenMapStream 8 open_map_stream,
    CloseMapStream 3 close_map_stream,
    DeleteNode 2 delete_node,
    PruneNodes 2 prune_nodes,
    ObserveNodes 2 observe_nodes,
    RenameNode 2 rename_node,
    ReuseNames 3 reuse_names,
    MoveNode 2 move_node,
    SetNodeExpiry 3 set_node_expiry,
    SetNodeTags 2 set_node_tags,
    SetNodeIpv4 2 set_node_ipv4,
    SetNodeAttributes 3 set_node_attributes,
    ApproveNode 3 approve_node,
    RevokeNodeApproval 1 revoke_node_approval,
    SetApprovedRoutes 5 set_approved_routes,
    ApproveRoutes 3 approve_routes,
    SetLearnedRoutes 2 set_learned_routes,
    SetRouterHealth 3 set_router_health,
    BackfillAddresses 1 backfill_addresses,

    ReportSerialNumbers 4 report_serial_numbers,
    ConfirmSerialNumbers 1 confirm_serial_numbers,
    PutInventory 1 put_inventory,
    DeleteInventory 1 delete_inventory,
    RequestSync 1 request_sync,
    SyncInventory 3 sync_inventory,

    PutService 3 put_service,
    DeleteService 1 delete_service,
    DecideServiceHost 3 decide_service_host,
    ReportServices 4 report_services,

    SetPolicy 6 set_policy,
    SetPolicyReferences 1 set_policy_references,
    ImportRows 4 import_rows,

    BeginLock 1 begin_lock,
    SignNodes 3 sign_nodes,
    EnableLock 1 enable_lock,
    UpdateLock 2 update_lock,
    DisableLock 2 disable_lock,
    SetNodeLock 1 set_node_lock,

    CreateWebhook 1 create_webhook,
    UpdateWebhook 1 update_webhook,
    DeleteWebhook 1 delete_webhook,
    TestWebhook 1 test_webhook,
    DequeueEvents 3 dequeue_events,
}
