//! The command table: one row for each command, with its handler and the rules that apply to it.
//! No column has a default, and a command without a row does not compile. [`columns`] describes
//! the values.

mod columns;

use hydrascale_machine::FEATURE_LEVELS;
use hydrascale_proto::state::v1::{self, command::Op};

use self::columns::Queue::{Admin, Registration, Report, Revocation};
use self::columns::Right::{Needs, NoScope, OwnNodesOr, Unlimited, Write};
use self::columns::Undoable::{FollowUp, No, Partly, Yes};
pub(crate) use self::columns::{Phase, Place, Right, SavepointUse};
pub use self::columns::{Queue, Undoable};
use self::columns::{cell, commands};
use super::result::OpResult;
use super::transaction::parts;
use super::txn::Txn;
use crate::managed::section_area;
use crate::rights::Area::{
    Audit, Cluster, Devices, Dns, Policy, Posture, Routes, Secrets, Services, Settings, Tailnets,
    Users, Webhooks,
};
use crate::rights::Rights;
use crate::settings::apply::change_level;
use crate::settings::file::apply::{init_level, update_level};
use crate::tailnet::additional::apply::{
    create_tailnet_level, recreate_tailnet_level, update_tailnet_level,
};
use crate::{AttributeKind, TEST_SIGN_IN_ACCOUNT};

/// Feature level of the commands that every supported version knows.
const MIN: u32 = FEATURE_LEVELS.min;
/// Feature level of the commands that this version has added.
const MAX: u32 = FEATURE_LEVELS.max;

// Reasons for which a command cannot be undone.
const ACCESS: &str = "temporary access must be requested or revoked again";
const ACCOUNT: &str = "the identity provider manages its accounts";
const BULK: &str = "only a backup has the state before this change";
const CLIENT: &str = "the client reports this value itself";
const CLUSTER: &str = "the change belongs to the cluster, not to a tailnet";
const CREDENTIAL: &str = "credentials are never restored";
const GUEST: &str = "a guest must be invited or deleted again";
const INVENTORY: &str = "the next synchronisation or import decides";
const LOCK: &str = "only signing nodes can change Tailnet Lock";
const LOGIN: &str = "logins and logouts involve the keys of the client";
const MANAGED: &str = "the next `apply` names the file again";
const RELEASE: &str = "a released name is open to everyone";
const REVIEW: &str = "a review is a record of decisions";
const REVOCATION: &str = "suspensions, expiries and revocations are never reverted";
const SERVER: &str = "the server makes this change itself";

commands! {
    // message => handler, level, place, phase, right, queue, savepoint, undo;

    // Commands that contain other commands
    Batch   => nested_batch, by(batch_level),   Tailnet, Always, Unlimited, Admin,             Own, No(SERVER);
    Audited => audited,      by(audited_level), Tailnet, Always, Unlimited, by(audited_queue), Own, by(audited_undo);
    Transaction => transaction, MAX, Tailnet, Ready, NoScope, by(transaction_queue), Own, by(transaction_undo);

    // Time, audit log, alarms and imports
    Tick              => tick,                MIN, Tailnet, Always, Unlimited,      Admin, Own, No(SERVER);
    ResetTime         => reset_time,          MIN, Cluster, Ready,  Write(Secrets), Admin, Own, No(CLUSTER);
    RecordAudit       => record_audit,        by(record_level), Tailnet, Always, Unlimited,      Admin, Own, No(SERVER);
    TrimAudit         => trim_audit,          MIN, Tailnet, Always, Unlimited,      Admin, Own, No(SERVER);
    SetAlarm          => set_alarm,           MIN, Tailnet, Ready,  Unlimited,      Admin, Own, No(SERVER);
    ImportRows        => import_rows,         MIN, Tailnet, Always, Unlimited,      Admin, Own, No(BULK);
    RecordRunningTime => record_running_time, MIN, Cluster, Ready,  Unlimited,      Admin, Own, No(CLUSTER);

    // Tailnets
    InitTailnet        => init_tailnet,         by(init_level), Cluster, Always, Unlimited,       Admin, Own, No(CLUSTER);
    CreateTailnet      => create_tailnet,       by(create_tailnet_level), Cluster, Ready,  Write(Tailnets), Admin, Own, No(CLUSTER);
    UpdateTailnet      => update_tailnet,       by(update_tailnet_level), Cluster, Ready,  Write(Tailnets), Admin, Own, No(CLUSTER);
    DeleteTailnet      => delete_tailnet,       MIN,            Cluster, Ready,  Write(Tailnets), Admin, Own, No(CLUSTER);
    ReleaseTailnetName => release_tailnet_name, MIN,            Cluster, Ready,  Write(Tailnets), Admin, Own, No(CLUSTER);

    // Restore of one tailnet
    RecreateTailnet => recreate_tailnet, by(recreate_tailnet_level), Cluster, Ready, Unlimited, Admin, Own, No(CLUSTER);
    StageRestore    => stage_restore,    MIN, Tailnet, Ready, Unlimited, Admin, Own, No(BULK);
    CommitRestore   => commit_restore,   MIN, Tailnet, Ready, Unlimited, Admin, Own, No(BULK);

    // Undo. Each reverted change needs the scope of its field.
    Undo             => undo,               MIN, Tailnet, Ready, NoScope,             Admin,      Own, Yes;
    DeleteStolenNode => delete_stolen_node, MIN, Tailnet, Ready, OwnNodesOr(Devices), Revocation, Own, No(REVOCATION);
    TrimJournal      => trim_journal,       MIN, Tailnet, Ready, Unlimited,           Admin,      Own, No(SERVER);

    // Settings
    UpdateSettings    => update_settings,     by(update_level), Cluster, Ready, Unlimited,       Admin, Own, No(CLUSTER);
    ChangeSettings    => change_settings,     by(change_level), Tailnet, Ready, Write(Settings), Admin, Own, Yes;
    OverrideSettings  => override_settings,   MIN,              Tailnet, Ready, Write(Settings), Admin, Own, Yes;
    SetDeviceApproval => set_device_approval, MIN,              Tailnet, Ready, Write(Settings), Admin, Own, Yes;
    SetManagingFile   => set_managing_file,   MAX,              Tailnet, Ready, by(section_right), Admin, Own, No(MANAGED);

    // Replicas and relays
    ReplicaUp       => replica_up,        MIN, Cluster, Always, Unlimited,      Admin, Own, No(CLUSTER);
    ReplicaDown     => replica_down,      MIN, Cluster, Always, Unlimited,      Admin, Own, No(CLUSTER);
    ReplicaStopping => replica_stopping,  MIN, Cluster, Always, Unlimited,      Admin, Own, No(CLUSTER);
    DrainReplica    => drain_replica,     MIN, Cluster, Always, Write(Cluster), Admin, Own, No(CLUSTER);
    LockRestart     => lock_restart,      MIN, Cluster, Always, Write(Cluster), Admin, Own, No(CLUSTER);
    RemoveReplica   => remove_replica,    MIN, Cluster, Always, Unlimited,      Admin, Own, No(CLUSTER);
    SetRelaySilent  => set_relay_silent,  MIN, Cluster, Always, Unlimited,      Admin, Own, No(CLUSTER);
    SetDerpSources  => set_derp_sources,  MIN, Cluster, Always, Unlimited,      Admin, Own, No(CLUSTER);
    RecordJoinToken => record_join_token, MIN, Cluster, Ready,  Write(Secrets), Admin, Own, No(CLUSTER);
    ResealNoiseKey  => reseal_noise_key,  MIN, Cluster, Ready,  Unlimited,      Admin, Own, No(CLUSTER);

    // The cluster's certificate
    ConfigureAcme        => configure_acme,         MIN, Cluster, Ready,  Unlimited,      Admin, Own, No(CLUSTER);
    SetAcmeMode          => set_acme_mode,          MIN, Cluster, Always, Write(Cluster), Admin, Own, No(CLUSTER);
    SetAcmeProgress      => set_acme_progress,      MIN, Cluster, Ready,  Unlimited,      Admin, Own, No(CLUSTER);
    RenewAcmeCertificate => renew_acme_certificate, MIN, Cluster, Ready,  Write(Cluster), Admin, Own, No(CLUSTER);

    // Users
    CreateUser       => create_user,        MIN, Tailnet, Ready, Write(Users), Admin,                Own, Yes;
    RenameUser       => rename_user,        MIN, Tailnet, Ready, Write(Users), Admin,                Own, Yes;
    DestroyUser      => destroy_user,       MIN, Tailnet, Ready, Write(Users), Revocation,           Own, Partly(CREDENTIAL);
    SetUserRole      => set_user_role,      MIN, Tailnet, Ready, Write(Users), Admin,                Own, Yes;
    SetUserSuspended => set_user_suspended, MIN, Tailnet, Ready, Write(Users), by(suspension_queue), Own, No(REVOCATION);
    DecideGrace      => decide_grace,       MIN, Tailnet, Ready, Write(Users), Admin,                Own, No(REVOCATION);

    // Guests and end dates
    InviteGuest => invite_guest, MAX, Tailnet, Ready, by(invitation_right), Admin,      Own, No(GUEST);
    SetEndDate  => set_end_date, MAX, Tailnet, Ready, Write(Users),         Revocation, Own, No(REVOCATION);

    // Off-boarding and links. A linked account's provider can give the user any role.
    OffboardUser => offboard_user, by(offboard_level), Tailnet, Ready, Needs(Rights::OFFBOARDING), Revocation, Own, No(REVOCATION);
    LinkUsers    => link_users,    MIN, Tailnet, Ready, Needs(Rights::ALL),         Admin,      Own, No(ACCOUNT);

    // Single sign-on and SCIM
    StartSignIn        => start_sign_in,        MIN, Tailnet, Open,  by(sign_in_right), Admin,               Own, No(ACCOUNT);
    FinishSignIn       => finish_sign_in,       by(sign_in_level), Tailnet, Open,  Unlimited,         Admin,               Own, No(ACCOUNT);
    SyncUser           => sync_user,            by(profile_level), Tailnet, Ready, Unlimited,         Admin,               Own, No(ACCOUNT);
    RefreshUser        => refresh_user,         by(refresh_level), Tailnet, Ready, Unlimited,         Admin,               Own, No(ACCOUNT);
    RecordRefreshRound => record_refresh_round, MIN, Tailnet, Ready, Unlimited,         Admin,               Own, No(ACCOUNT);
    PutScimUser        => put_scim_user,        MIN, Tailnet, Ready, Unlimited,         by(scim_user_queue), Own, No(ACCOUNT);
    PutScimGroup       => put_scim_group,       MIN, Tailnet, Ready, Unlimited,         Admin,               Own, No(ACCOUNT);
    DeleteScimGroup    => delete_scim_group,    MIN, Tailnet, Ready, Unlimited,         Revocation,          Own, No(ACCOUNT);

    // Whoever controls the identity provider can sign in as any user, in every tailnet.
    SetStoredProvider => set_stored_provider, MIN, Cluster, Ready, Write(Secrets), Admin, Own, No(CREDENTIAL);

    // Access requests. The group's declaration says who may request and who may decide.
    PutRequestableGroup    => put_requestable_group,    MIN, Tailnet, Ready, Write(Policy), Admin,            Own, Yes;
    DeleteRequestableGroup => delete_requestable_group, MIN, Tailnet, Ready, Write(Policy), Revocation,       Own, Partly(ACCESS);
    RequestAccess          => request_access,           MIN, Tailnet, Ready, NoScope,       Admin,            Own, No(ACCESS);
    DecideAccess           => decide_access,            MIN, Tailnet, Ready, NoScope,       by(access_queue), Own, No(ACCESS);
    GrantAccess            => grant_access,             MIN, Tailnet, Ready, Write(Policy), Admin,            Own, No(ACCESS);

    // Access history and reviews. A review says who may decide.
    TrimAccessHistory => trim_access_history, MAX, Tailnet, Ready, Unlimited,     Admin, Own, No(SERVER);
    StartReview       => start_review,        MAX, Tailnet, Ready, Write(Policy), Admin, Own, No(REVIEW);
    UpdateReview      => update_review,       MAX, Tailnet, Ready, Write(Policy), Admin, Own, No(REVIEW);
    DecideReview      => decide_review,       MAX, Tailnet, Ready, NoScope,       Admin, Own, No(REVIEW);
    FinishReview      => finish_review,       MAX, Tailnet, Ready, NoScope,       Admin, Own, No(REVIEW);
    CancelReview      => cancel_review,       MAX, Tailnet, Ready, Write(Policy), Admin, Own, No(REVIEW);
    ObserveReview     => observe_review,      MAX, Tailnet, Ready, Unlimited,     Admin, Own, No(SERVER);

    // Log streams
    PutLogStream     => put_log_stream,     MAX, Tailnet, Ready, Write(Audit), Admin,      Own, No(CREDENTIAL);
    DeleteLogStream  => delete_log_stream,  MAX, Tailnet, Ready, Write(Audit), Revocation, Own, No(CREDENTIAL);
    AdvanceLogStream => advance_log_stream, MAX, Tailnet, Ready, Unlimited,    Admin,      Own, No(SERVER);

    // Credentials. The caller needs the scope of each credential that the command touches.
    CreatePreAuthKey   => create_pre_auth_key,  MIN, Tailnet, Ready, NoScope, Admin,      Own, No(CREDENTIAL);
    ExpirePreAuthKey   => expire_pre_auth_key,  MIN, Tailnet, Ready, NoScope, Revocation, Own, No(CREDENTIAL);
    DeletePreAuthKey   => delete_pre_auth_key,  MIN, Tailnet, Ready, NoScope, Revocation, Own, No(CREDENTIAL);
    CreateApiKey       => create_api_key,       MIN, Tailnet, Ready, NoScope, Admin,      Own, No(CREDENTIAL);
    ExpireApiKey       => expire_api_key,       MIN, Tailnet, Ready, NoScope, Revocation, Own, No(CREDENTIAL);
    DeleteApiKey       => delete_api_key,       MIN, Tailnet, Ready, NoScope, Revocation, Own, No(CREDENTIAL);
    CreateOauthClient  => create_oauth_client,  MIN, Tailnet, Ready, NoScope, Admin,      Own, No(CREDENTIAL);
    UpdateOauthClient  => update_oauth_client,  MIN, Tailnet, Ready, NoScope, Admin,      Own, No(CREDENTIAL);
    DeleteOauthClient  => delete_oauth_client,  MIN, Tailnet, Ready, NoScope, Revocation, Own, No(CREDENTIAL);
    RotateClientSecret => rotate_client_secret, MIN, Tailnet, Ready, NoScope, Admin,      Own, No(CREDENTIAL);
    RedeemSignInLink   => redeem_sign_in_link,  MIN, Tailnet, Ready, NoScope, Admin,      Own, No(CREDENTIAL);
    ConfirmSecret      => confirm_secret,       MIN, Tailnet, Ready, NoScope, Admin,      Own, No(CREDENTIAL);
    RevokeStolen       => revoke_stolen,        MIN, Tailnet, Ready, NoScope, Revocation, Own, No(REVOCATION);

    // Holders of secrets
    TakeOverCredential => take_over_credential, MAX, Tailnet, Ready, NoScope,         Admin,      Own, No(CREDENTIAL);
    RevokeOperator     => revoke_operator,      MAX, Tailnet, Ready, Write(Tailnets), Revocation, Own, No(REVOCATION);

    // Authentication and tokens
    RecordApiKeyUses => record_api_key_uses, MIN, Tailnet, Ready, Unlimited,      Admin, Own, No(CREDENTIAL);
    SetSecretHash    => set_secret_hash,     MIN, Tailnet, Ready, Unlimited,      Admin, Own, No(CREDENTIAL);
    CreateOauthToken => create_oauth_token,  MIN, Tailnet, Open,  Unlimited,      Admin, Own, No(CREDENTIAL);
    StartCliLogin    => start_cli_login,     MIN, Tailnet, Ready, Unlimited,      Admin, Own, No(CREDENTIAL);
    DecideCliLogin   => decide_cli_login,    MIN, Tailnet, Ready, Unlimited,      Admin, Own, No(CREDENTIAL);
    RedeemCliLogin   => redeem_cli_login,    MIN, Tailnet, Open,  Unlimited,      Admin, Own, No(CREDENTIAL);
    InitTokenKey     => init_token_key,      MIN, Tailnet, Ready, Unlimited,      Admin, Own, No(CREDENTIAL);
    RetireTokenKey   => retire_token_key,    MIN, Tailnet, Ready, Write(Cluster), Admin, Own, No(CREDENTIAL);

    // Node logins
    RegisterNode => register_node, MIN, Tailnet, Open,  Unlimited,      Registration, Shared, No(LOGIN);
    StartLogin   => start_login,   MIN, Tailnet, Open,  Write(Devices), Registration, Own,    No(LOGIN);
    ApproveLogin => approve_login, MIN, Tailnet, Ready, Write(Devices), Admin,        Own,    No(LOGIN);
    RejectLogin  => reject_login,  MIN, Tailnet, Ready, Write(Devices), Admin,        Own,    No(LOGIN);
    LogoutNode   => logout_node,   MIN, Tailnet, Ready, Unlimited,      Admin,        Own,    No(LOGIN);

    // Client reports
    UpdateNode          => update_node,           MIN, Tailnet, Ready, Unlimited, Report, Shared, No(CLIENT);
    StorePaths          => store_paths,           MIN, Tailnet, Ready, Unlimited, Report, Shared, No(CLIENT);
    OpenMapStream       => open_map_stream,       MIN, Tailnet, Ready, Unlimited, Report, Shared, No(CLIENT);
    CloseMapStream      => close_map_stream,      MIN, Tailnet, Ready, Unlimited, Report, Shared, No(CLIENT);
    RecordRefusedClient => record_refused_client, MIN, Tailnet, Ready, Unlimited, Admin,  Own,    No(CLIENT);

    // Nodes
    DeleteNode        => delete_node,         MIN, Tailnet, Ready, OwnNodesOr(Devices),  Revocation,       Own, Yes;
    RenameNode        => rename_node,         MIN, Tailnet, Ready, OwnNodesOr(Devices),  Admin,            Own, Yes;
    SetNodeExpiry     => set_node_expiry,     MIN, Tailnet, Ready, OwnNodesOr(Devices),  by(expiry_queue), Own, Partly(REVOCATION);
    SetNodeTags       => set_node_tags,       MIN, Tailnet, Ready, Write(Devices),       Admin,            Own, Yes;
    SetNodeAttributes => set_node_attributes, MIN, Tailnet, Ready, by(attributes_right), Admin,            Own, by(attributes_undo);
    SetNodeIpv4       => set_node_ipv4,       MIN, Tailnet, Ready, Write(Devices),       Admin,            Own, Yes;
    MoveNode          => move_node,           MIN, Tailnet, Ready, Write(Devices),       Admin,            Own, Yes;

    // Serial numbers and inventories
    ReportSerialNumbers  => report_serial_numbers,  MAX, Tailnet, Ready, Unlimited,      Report,     Own, No(CLIENT);
    ConfirmSerialNumbers => confirm_serial_numbers, MAX, Tailnet, Ready, Write(Posture), Admin,      Own, No(INVENTORY);
    PutInventory         => put_inventory,          MAX, Tailnet, Ready, Write(Posture), Admin,      Own, No(CREDENTIAL);
    DeleteInventory      => delete_inventory,       MAX, Tailnet, Ready, Write(Posture), Revocation, Own, No(CREDENTIAL);
    RequestSync          => request_sync,           MAX, Tailnet, Ready, Write(Posture), Admin,      Own, No(INVENTORY);
    SyncInventory        => sync_inventory,         MAX, Tailnet, Ready, by(sync_right), Admin,      Own, No(INVENTORY);

    // Device approval and node maintenance
    ApproveNode        => approve_node_with_role, MIN, Tailnet, Ready, Write(Devices), Admin,      Own, Yes;
    RevokeNodeApproval => revoke_node_approval, MIN, Tailnet, Ready, Write(Devices), Revocation, Own, Yes;
    BackfillAddresses  => backfill_addresses,   MIN, Tailnet, Ready, Write(Devices), Admin,      Own, No(BULK);
    PruneNodes         => prune_nodes,          MIN, Tailnet, Ready, Write(Devices), Admin,      Own, by(prune_undo);
    ObserveNodes       => observe_nodes,        MIN, Tailnet, Ready, Unlimited,      Admin,      Own, No(SERVER);
    ReuseNames         => reuse_names,          MIN, Tailnet, Ready, Unlimited,      Admin,      Own, FollowUp;

    // Routes
    SetApprovedRoutes => decide_routes,       MIN, Tailnet, Ready, Write(Routes), Admin, Own, Yes;
    ApproveRoutes     => approve_open_routes, MIN, Tailnet, Ready, Unlimited,     Admin, Own, FollowUp;
    SetLearnedRoutes  => set_learned_routes,  MIN, Tailnet, Ready, Unlimited,     Admin, Own, No(SERVER);
    SetRouterHealth   => set_router_health,   MIN, Tailnet, Ready, Unlimited,     Admin, Own, No(SERVER);

    // Policy and reserved names
    SetPolicy           => set_policy,            MIN, Tailnet, Ready, Write(Policy), Admin, Own, Yes;
    SetPolicyReferences => set_policy_references, MIN, Tailnet, Ready, Unlimited,     Admin, Own, No(SERVER);
    ReserveNames        => reserve_names,         MIN, Tailnet, Ready, Unlimited,     Admin, Own, No(SERVER);
    ReleaseName         => release_name,          MIN, Tailnet, Ready, Write(Policy), Admin, Own, No(RELEASE);

    // SSH checks
    StartSshCheck       => start_ssh_check,        MIN, Tailnet, Ready, Unlimited,      Admin, Own, No(LOGIN);
    StartWebClientCheck => start_web_client_check, MIN, Tailnet, Ready, Unlimited,      Admin, Own, No(LOGIN);
    DecideSshCheck      => decide_ssh_check,       MIN, Tailnet, Ready, Write(Devices), Admin, Own, No(LOGIN);

    // DNS
    AddDnsRecord       => add_dns_record,       MIN, Tailnet, Ready, Write(Dns), Admin,      Own, Yes;
    DeleteDnsRecords   => delete_dns_records,   MIN, Tailnet, Ready, Write(Dns), Revocation, Own, Yes;
    OverrideDns        => override_dns,         MIN, Tailnet, Ready, Write(Dns), Admin,      Own, Yes;
    PatchSplitDns      => patch_split_dns,      MIN, Tailnet, Ready, Write(Dns), Admin,      Own, Yes;
    PutDnsProfile      => put_dns_profile,      MIN, Tailnet, Ready, Write(Dns), Admin,      Own, Yes;
    DeleteDnsProfile   => delete_dns_profile,   MIN, Tailnet, Ready, Write(Dns), Revocation, Own, Yes;
    SetExtraRecords    => set_extra_records,    MIN, Tailnet, Ready, Unlimited,  Admin,      Own, No(SERVER);
    SetFunnelRecords   => set_funnel_records,   MIN, Tailnet, Ready, Unlimited,  Admin,      Own, No(SERVER);
    AddDnsChallenge    => add_dns_challenge,    MIN, Tailnet, Ready, Unlimited,  Admin,      Own, No(CLIENT);
    DeleteDnsChallenge => delete_dns_challenge, MIN, Tailnet, Ready, Unlimited,  Admin,      Own, No(CLIENT);

    // Services
    PutService        => put_service,         MIN, Tailnet, Ready, Write(Services), Admin,      Own, Yes;
    DeleteService     => delete_service,      MIN, Tailnet, Ready, Write(Services), Revocation, Own, Yes;
    DecideServiceHost => decide_service_host, MIN, Tailnet, Ready, Write(Services), Admin,      Own, Yes;
    ReportServices    => report_services,     MIN, Tailnet, Ready, Unlimited,       Admin,      Own, No(CLIENT);

    // Tailnet Lock
    BeginLock   => begin_lock,    MIN, Tailnet, Ready, Unlimited, Admin, Own, No(LOCK);
    SignNodes   => sign_nodes,    MIN, Tailnet, Ready, Unlimited, Admin, Own, No(LOCK);
    EnableLock  => enable_lock,   MIN, Tailnet, Ready, Unlimited, Admin, Own, No(LOCK);
    UpdateLock  => update_lock,   MIN, Tailnet, Ready, Unlimited, Admin, Own, No(LOCK);
    DisableLock => disable_lock,  MIN, Tailnet, Ready, Unlimited, Admin, Own, No(LOCK);
    SetNodeLock => set_node_lock, MIN, Tailnet, Ready, Unlimited, Admin, Own, No(LOCK);

    // Webhooks
    CreateWebhook => create_webhook, by(create_webhook_level), Tailnet, Ready, Write(Webhooks), Admin,      Own, No(CREDENTIAL);
    UpdateWebhook => update_webhook, by(update_webhook_level), Tailnet, Ready, Write(Webhooks), Admin,      Own, No(CREDENTIAL);
    DeleteWebhook => delete_webhook, MIN, Tailnet, Ready, Write(Webhooks), Revocation, Own, No(CREDENTIAL);
    TestWebhook   => test_webhook,   MIN, Tailnet, Ready, Write(Webhooks), Admin,      Own, No(SERVER);
    DequeueEvents => dequeue_events, MIN, Tailnet, Ready, Unlimited,       Admin,      Own, No(SERVER);
}

/// Returns true if a command changes the cluster as a whole, rather than one tailnet.
pub fn is_cluster_command(op: &Op) -> bool {
    Place::of(op) == Place::Cluster
}

fn batch_level(batch: &v1::Batch) -> u32 {
    let ops = batch.commands.iter().filter_map(|command| command.op.as_ref());
    ops.map(required_level).fold(MIN, u32::max)
}

fn audited_level(audited: &v1::Audited) -> u32 {
    audited_op(audited).map_or(MIN, required_level)
}

fn record_level(op: &v1::RecordAudit) -> u32 {
    if op.entries.iter().any(|entry| entry.rank.is_some()) { FEATURE_LEVELS.max } else { MIN }
}

/// The previous version refuses these kinds.
fn offboard_level(op: &v1::OffboardUser) -> u32 {
    let is_new = |text: &String| ["guest", "inventory", "stream"].contains(&text.as_str());
    if op.end.iter().chain(&op.hand_over).any(is_new) { MAX } else { MIN }
}

const fn profile_level(op: &v1::SyncUser) -> u32 {
    if op.guest.is_some() { MAX } else { MIN }
}

fn sign_in_level(op: &v1::FinishSignIn) -> u32 {
    op.user.as_ref().map_or(MIN, profile_level)
}

const fn refresh_level(op: &v1::RefreshUser) -> u32 {
    if let Some(v1::refresh_user::Answer::Profile(user)) = &op.answer {
        profile_level(user)
    } else {
        MIN
    }
}

fn transaction_queue(op: &v1::Transaction) -> Queue {
    if parts(op).all(|part| Queue::of(part) == Revocation) { Revocation } else { Admin }
}

fn transaction_undo(op: &v1::Transaction) -> Undoable {
    let mut changes = parts(op).filter(|part| !matches!(part, Op::SetManagingFile(_)));
    let lost = changes.find_map(|part| match Undoable::of(part) {
        No(reason) | Partly(reason) => Some(reason),
        Yes | FollowUp => None,
    });
    lost.map_or(Yes, Partly)
}

/// A group grants access as the policy does.
const fn invitation_right(op: &v1::InviteGuest) -> Right {
    if op.groups.is_empty() {
        Write(Users)
    } else {
        Needs(Rights::write(Users).with(Rights::write(Policy)))
    }
}

fn section_right(op: &v1::SetManagingFile) -> Right {
    Write(section_area(op.section()))
}

/// A caller can import a file, but cannot speak for a provider.
fn sync_right(op: &v1::SyncInventory) -> Right {
    if op.source_hash.is_empty() { Write(Posture) } else { Unlimited }
}

fn create_webhook_level(op: &v1::CreateWebhook) -> u32 {
    subscriptions_level(&op.subscriptions)
}

fn update_webhook_level(op: &v1::UpdateWebhook) -> u32 {
    subscriptions_level(&op.subscriptions)
}

fn subscriptions_level(names: &[String]) -> u32 {
    let added = crate::event_name(v1::EventKind::AccessReviewOverdue);
    if names.iter().any(|name| name == added) { MAX } else { MIN }
}

fn audited_queue(audited: &v1::Audited) -> Queue {
    audited_op(audited).map_or(Admin, Queue::of)
}

const fn suspension_queue(op: &v1::SetUserSuspended) -> Queue {
    if op.suspended { Revocation } else { Admin }
}

const fn expiry_queue(op: &v1::SetNodeExpiry) -> Queue {
    if op.expires_at_ms.is_some() { Revocation } else { Admin }
}

fn scim_user_queue(op: &v1::PutScimUser) -> Queue {
    if op.user.as_ref().is_some_and(|user| user.deleted || !user.active) {
        Revocation
    } else {
        Admin
    }
}

fn access_queue(op: &v1::DecideAccess) -> Queue {
    if op.state() == v1::AccessState::Ended { Revocation } else { Admin }
}

fn audited_undo(audited: &v1::Audited) -> Undoable {
    audited_op(audited).map_or(No(SERVER), Undoable::of)
}

const fn prune_undo(op: &v1::PruneNodes) -> Undoable {
    if op.not_seen_ms.is_some() { Yes } else { FollowUp }
}

fn attributes_undo(op: &v1::SetNodeAttributes) -> Undoable {
    let is_report = op.updates.iter().all(|update| update.kind() == AttributeKind::Reported);
    if is_report { No(CLIENT) } else { Yes }
}

fn audited_op(audited: &v1::Audited) -> Option<&Op> {
    audited.command.as_ref()?.op.as_ref()
}

/// A caller can start only a test, because the sign-in of an account can replace its refresh token.
fn sign_in_right(op: &v1::StartSignIn) -> Right {
    let is_test = op.provider_id == TEST_SIGN_IN_ACCOUNT && op.refresh_token.is_empty();
    if is_test { Write(Users) } else { Unlimited }
}

/// A capability grants access as the policy does, so it needs the policy's scope.
fn attributes_right(op: &v1::SetNodeAttributes) -> Right {
    if op.updates.is_empty() {
        NoScope
    } else if op.updates.iter().any(|update| update.kind() == AttributeKind::Capability) {
        Write(Policy)
    } else {
        Write(Posture)
    }
}
