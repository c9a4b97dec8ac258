//! Schemas of values whose types are in packages without a dependency on utoipa. They name the
//! fields for scripts; the responses have further ones for diagnosis.

#![expect(dead_code, reason = "only the schemas of these types are used")]

mod effects;

use utoipa::openapi::{RefOr, Schema};
use utoipa::{PartialSchema, ToSchema};

pub(crate) use self::effects::Effects;
use crate::v2::devices::{DeviceJson, DevicesResponse};
use crate::{access, cluster, policy};

/// Gives a response the schema of a type in this file.
macro_rules! described_by {
    ($response:ty, $schema:ty) => {
        impl PartialSchema for $response {
            fn schema() -> RefOr<Schema> {
                <$schema>::schema()
            }
        }

        impl ToSchema for $response {
            fn schemas(schemas: &mut Vec<(String, RefOr<Schema>)>) {
                <$schema>::schemas(schemas);
            }
        }
    };
}

described_by!(access::ReportResponse, AccessReport);
described_by!(cluster::ClusterReport, ClusterStatus);
described_by!(cluster::JoinTokens, JoinTokens);
described_by!(policy::ExplainResponse, Explanation);
described_by!(policy::AccessResponse, AccessList);
described_by!(policy::Preview, Preview);
described_by!(DevicesResponse, Devices);

/// Time in RFC 3339.
#[derive(ToSchema)]
#[schema(value_type = String, format = DateTime)]
pub(crate) struct Time(String);

/// Status as one replica knows it.
#[derive(ToSchema)]
#[schema(rename_all = "camelCase")]
struct ClusterStatus {
    cluster_id: String,
    replica_id: u64,
    role: String,
    leader: Option<u64>,
    /// Whether another voter would lead better than the leader, and what speaks against each voter.
    leader_reason: Option<String>,
    /// Zone in which a majority of the voters prefers the leader.
    preferred_leader_zone: Option<String>,
    term: u64,
    committed_index: u64,
    applied_index: u64,
    /// True if enough voters are reachable to commit.
    quorum: bool,
    tolerated_failures: u64,
    /// Value for `expectedMembership`.
    membership_index: u64,
    members: Vec<Member>,
    removed: Vec<u64>,
    sealing_key: Option<String>,
    authority: Option<Authority>,
    feature_level: Option<u32>,
    /// Cluster time, by which expiries are judged.
    time: Time,
    /// `confirmed`, `unconfirmed`, `ahead`, or `unknown` without a quorum.
    time_state: String,
    round_trip_limit_ms: u64,
    /// Reason why this replica has stopped serving.
    halted: Option<String>,
    upgrade: Upgrade,
    /// Earliest expiry of the certificate files that the responding replica presents to clients.
    tls_certificate_expiry: Option<Time>,
    /// Way in which clients reach the cluster, by the configuration of the responding replica.
    layout: Option<cluster::LayoutStatus>,
    /// The findings as lines of text.
    warnings: Vec<String>,
    findings: Vec<Finding>,
    /// Configuration keys that have no effect or another name.
    notices: Vec<String>,
    /// Keys of the configuration file whose values were replaced through the API.
    overridden_keys: Option<Vec<String>>,
    /// For each resource of the responding replica, the additional tailnet that uses the most.
    busiest_tailnets: Option<Vec<cluster::TailnetUsage>>,
}

/// Condition that needs an operator's attention.
#[derive(ToSchema)]
pub(crate) struct Finding {
    /// Stable name of the condition, such as `disk_nearly_full`. Later versions add codes.
    code: String,
    /// `error` or `warning`.
    severity: String,
    /// Affected object, such as `replica 2`.
    subject: String,
    /// Replicas whose host, address or configuration is affected.
    replicas: Option<Vec<u64>>,
    problem: String,
    remedy: String,
}

#[derive(ToSchema)]
#[schema(rename_all = "camelCase")]
struct Member {
    id: u64,
    name: String,
    addr: String,
    /// Reason why the name or the address in its configuration is not in use, or for which a
    /// process with its id is ignored.
    conflict: Option<String>,
    voter: bool,
    non_voting: bool,
    /// True if it is non-voting until it takes the vote of a dead voter.
    spare: bool,
    zone: Option<String>,
    leaving: bool,
    reachable: bool,
    /// Reason why a write through it does not commit; null if it commits.
    fault: Option<String>,
    applied_index: Option<u64>,
    announced: Option<Announcement>,
    certificate: Option<PeerCertificate>,
    round_trip_ms: Option<u64>,
    /// Negative if the clock is behind.
    clock_offset_ms: Option<i64>,
    disk_free_bytes: Option<u64>,
    disk_size_bytes: Option<u64>,
    /// True if its state differs from the state of the responding replica.
    state_differs: bool,
    /// True if it has stopped serving, because its state differs from the state of a majority.
    halted: bool,
    /// True if its last start was refused, because its data directory went back in time.
    went_back: bool,
}

#[derive(ToSchema)]
#[schema(rename_all = "camelCase")]
struct Announcement {
    version: String,
    /// DERP region of its relay.
    region_id: Option<u64>,
    streams: u64,
    /// Number of online nodes whose home is that region.
    homes: u64,
    drained: bool,
    dead: bool,
}

/// Certificate that a replica presents to other replicas.
#[derive(ToSchema)]
struct PeerCertificate {
    expiry: Time,
    /// True if a new certificate was requested but is not in use yet.
    renewing: bool,
}

#[derive(ToSchema)]
struct Authority {
    id: String,
}

#[derive(ToSchema)]
#[schema(rename_all = "camelCase")]
struct Upgrade {
    phase: String,
    feature_level: Option<u32>,
    /// True if any one replica can be restarted now.
    safe: bool,
    waits_for: Vec<String>,
    /// Problems with which the replicas would still start. Present only with `preflight=true`.
    preflight_warnings: Option<Vec<String>>,
    /// Names of the replicas that require a manual raise of the feature level.
    held_by: Vec<String>,
    /// Next step for the operator.
    next: String,
}

#[derive(ToSchema)]
#[schema(rename_all = "camelCase")]
struct JoinTokens {
    join_tokens: Vec<JoinToken>,
}

#[derive(ToSchema)]
#[schema(rename_all = "camelCase")]
struct JoinToken {
    id: String,
    expiration: Time,
    revoked: bool,
    used_by: Option<u64>,
    used_at: Option<Time>,
    replaces: Option<u64>,
}

#[derive(ToSchema)]
#[schema(rename_all = "camelCase")]
struct Explanation {
    src: String,
    dst: String,
    port: Option<u16>,
    protocol: Option<String>,
    policy_version: Option<u64>,
    verdict: Verdict,
    pairs: u64,
    allowed_pairs: u64,
    /// Number of pairs beyond the limit, which were not evaluated.
    unjudged_pairs: u64,
    answers: Vec<ExplainedPairs>,
    more_answers: u64,
}

#[derive(ToSchema)]
#[schema(rename_all = "lowercase")]
enum Verdict {
    Allowed,
    Denied,
    Blocked,
    Mixed,
}

#[derive(ToSchema)]
#[schema(rename_all = "camelCase")]
struct ExplainedPairs {
    /// True if the connection gets through.
    allowed: bool,
    /// `denied`: no rule allows it; `blocked`: a rule allows it, but something else stops it.
    verdict: Verdict,
    pairs: Vec<ExplainedPair>,
    /// Number of pairs that were left out.
    more_pairs: u64,
    /// All steps of the connection, in the order in which problems should be fixed.
    steps: Vec<ExplainedStep>,
    /// Index of the first step with a problem.
    obstacle: Option<u64>,
    /// Nodes that offer a route to the destination.
    routers: Vec<ExplainedRouter>,
    /// Rules that allow the connection.
    rules: Vec<CitedRule>,
    /// Rules that fail one condition only.
    close: Vec<CitedRule>,
    /// Rules that allow a login by SSH.
    logins: Vec<CitedRule>,
    notes: Vec<String>,
}

#[derive(ToSchema)]
struct ExplainedStep {
    /// `account`, `node`, `posture`, `rule`, `route`, `service`, `lock`, `presence` or `netmap`.
    stage: String,
    /// Ids of the nodes that were checked.
    nodes: Vec<String>,
    text: String,
    problem: Option<StepProblem>,
}

#[derive(ToSchema)]
struct StepProblem {
    remedy: Remedy,
    advice: String,
    command: Option<String>,
}

/// Change that removes a problem. Further fields depend on the action.
#[derive(ToSchema)]
struct Remedy {
    /// Such as `approveRoute`, `meetPosture` or `addRule`.
    action: String,
}

#[derive(ToSchema)]
struct ExplainedRouter {
    name: String,
    route: String,
    /// Such as `ready`, `not primary` or `waits for approval`.
    status: String,
}

#[derive(ToSchema)]
struct ExplainedPair {
    src: ExplainedEnd,
    dst: ExplainedEnd,
}

#[derive(ToSchema)]
#[schema(rename_all = "camelCase")]
struct ExplainedEnd {
    /// Name of the node, or the address.
    name: String,
    /// Empty if it has no owner.
    user: String,
    ip_addresses: Vec<String>,
}

#[derive(ToSchema)]
struct CitedRule {
    /// Line in the policy, from 1; 0 if the rule is not in the file.
    line: u32,
    text: String,
    /// Reason why the rule allows the connection, or the condition that it fails.
    reason: String,
}

/// Effect of a policy, compared with the one in force.
#[derive(ToSchema)]
#[schema(rename_all = "camelCase")]
struct Preview {
    dry_run: Option<crate::dry_run::DryRun>,
    gained: AccessList,
    lost: AccessList,
    warnings: Vec<String>,
}

#[derive(ToSchema)]
struct AccessList {
    entries: Vec<AccessEntry>,
    hosts: Vec<Hosts>,
    /// False if the policy is too large to be evaluated or listed completely.
    complete: bool,
}

#[derive(ToSchema)]
#[schema(rename_all = "camelCase")]
struct AccessEntry {
    /// `default`, `acl`, `grant` or `ssh`.
    kind: String,
    line: u32,
    src: AccessEnd,
    dst: AccessEnd,
    /// Ports as in the `ip` of a grant, `ssh:USER`, `ssh:USER (check)` and `app:NAME VALUE`.
    services: Vec<String>,
    /// Pairs that count: `any`, the pairs of the `same` user, or all `other` ones.
    owners: String,
    /// Postures of which a source must meet one.
    postures: Vec<String>,
    /// True if one side has no hosts at present.
    is_idle: Option<bool>,
    /// True if the entry concerns the name in `of` only after an approved request.
    needs_request: Option<bool>,
}

#[derive(ToSchema)]
struct AccessEnd {
    selector: String,
    /// Index in `hosts` of the list.
    hosts: u64,
}

#[derive(ToSchema)]
struct Hosts {
    /// Ids.
    nodes: Vec<String>,
    /// Addresses behind routers, and `autogroup:internet`.
    networks: Vec<String>,
}

#[derive(ToSchema)]
struct AccessReport {
    at: Time,
    rows: Vec<AccessReportRow>,
    warnings: Vec<String>,
}

/// Access of one holder through one source and one destination of a rule.
#[derive(ToSchema)]
#[schema(rename_all = "camelCase")]
pub(crate) struct AccessReportRow {
    /// `user`, `node`, `subnet` or `group`.
    kind: String,
    /// ID of the user or node.
    id: String,
    name: String,
    /// Nodes to which the rule applies; empty for a user without an active node.
    devices: Vec<String>,
    /// `permanent`, `temporary` or `requestable`.
    access: String,
    /// Such as `grants[0]`.
    rule: String,
    line: u32,
    source: String,
    destination: String,
    /// Nodes, services and addresses that are reached.
    hosts: Vec<String>,
    ports: Vec<String>,
    ssh_users: Vec<String>,
    /// Conditions, such as postures.
    notes: Vec<String>,
    /// Approver of temporary access, or the declared approvers of requestable access.
    approvers: Vec<String>,
    /// End of temporary access.
    until: Option<Time>,
    /// Absent unless connection logs are on, the caller can read them, and the report is of the present.
    usage: Option<AccessUsage>,
}

/// Use of some access. If both times are null, nothing is known.
#[derive(ToSchema)]
#[schema(rename_all = "camelCase")]
pub(crate) struct AccessUsage {
    /// Last use that an agent has seen.
    last_used: Option<Time>,
    /// Time since which the access is certain to be unused; null if a use could have been missed.
    unused_since: Option<Time>,
}

#[derive(ToSchema)]
struct Devices {
    devices: Vec<DeviceJson>,
}
