//! All routes. Where headscale has the route, the names of the operation and of its parameters are
//! headscale's, so that generated clients keep their methods.

use hydrascale_api_types::migration::document::Document;
use hydrascale_api_types::migration::report::Report;

use super::super::cluster::{self, json as admin};
use super::super::json::Empty;
use super::super::nodes::{self, NodeResponse};
use super::super::{
    apikeys, attributes, audit, c2n, certificate, device_approval, dns, health, logins, oidc,
    pending_logins, policy, preauthkeys, session, users,
};
use super::foreign;
use super::operation::Kind::{Count, Flag, Id, OneOf, Text, Time};
use super::operation::Operation as Op;

pub(super) fn all() -> impl Iterator<Item = Op> {
    let groups = [
        general,
        users,
        keys,
        nodes,
        node_details,
        logins,
        policies,
        settings,
        cluster,
        replicas,
    ];
    groups.into_iter().flat_map(|group| group())
}

#[rustfmt::skip]
fn general() -> Vec<Op> {
    vec![
        Op::new("GET /health", "health", "Check that the state can be read")
            .returns::<health::HealthResponse>(),
        Op::new("GET /session", "getSession", "Show the caller and its permissions")
            .returns::<session::SessionResponse>(),
        Op::new("DELETE /session", "deleteSession", "Delete the caller's key")
            .returns::<Empty>(),
        Op::new("GET /export", "exportTailnet", "Export the tailnet with its secrets")
            .returns::<Document>(),
        Op::new("POST /import", "importTailnet", "Import a tailnet; can be repeated")
            .query("dryRun", Flag, "True to get the report alone.")
            .takes::<Document>().returns::<Report>(),
        Op::new("GET /audit", "listAuditRecords", "List audit records, newest first")
            .query("actor", Text, "Part of the actor.")
            .query("action", Text, "Part of the action.")
            .query("target", Text, "Part of the target.")
            .query("result", OneOf(&["done", "requested", "refused"]), "")
            .query("since", Time, "Time of the oldest record.")
            .query("until", Time, "Time of the newest record.")
            .query("source", Text, "IP address of the caller.")
            .query("before", Id, "Value of next in the previous page.")
            .query("after", Id, "Lists the records after this id instead, oldest first.")
            .query("limit", Count, "Size of the page: 100 by default, at most 1000.")
            .returns::<audit::RecordsResponse>(),
    ]
}

#[rustfmt::skip]
fn users() -> Vec<Op> {
    vec![
        Op::new("GET /user", "listUsers", "List users")
            .query("name", Text, "Filter; overrides email and id.")
            .query("email", Text, "Filter; overrides id.")
            .query("id", Id, "Filter.")
            .returns::<users::UsersResponse>(),
        Op::new("POST /user", "createUser", "Create a user")
            .takes::<users::CreateRequest>().returns::<users::UserResponse>(),
        Op::new("DELETE /user/{id}", "deleteUser", "Delete a user without nodes")
            .returns::<users::DestroyResponse>(),
        Op::new("POST /user/{oldId}/rename/{newName}", "renameUser", "Rename a user")
            .returns::<users::UserResponse>(),
        Op::new("POST /user/{id}/role/{role}", "setUserRole", "Set the role of a user")
            .path("role", OneOf(&[
                "member", "owner", "admin", "network-admin", "it-admin", "billing-admin", "auditor",
            ]), "")
            .returns::<users::UserResponse>(),
        Op::new("POST /user/{id}/suspend", "suspendUser", "Suspend a user")
            .returns::<users::UserResponse>(),
        Op::new("POST /user/{id}/restore", "restoreUser", "Lift an administrator's suspension")
            .returns::<users::UserResponse>(),
        Op::new("GET /oidc/grace", "getGracePeriod", "List the users who got a grace period")
            .returns::<oidc::GraceUsers>(),
        Op::new("POST /oidc/grace/end", "endGracePeriod", "Suspend the users in a grace period now")
            .returns::<oidc::GraceDecision>(),
        Op::new("POST /oidc/grace/lift", "liftGracePeriod", "Restore the users of a grace period")
            .returns::<oidc::GraceDecision>(),
        Op::new("POST /oidc/test", "startOidcTest", "Create the link of a test sign-in")
            .returns::<oidc::TestLink>(),
        Op::new("GET /oidc/test/{id}", "getOidcTest", "Get the result of a test sign-in")
            .path("id", Text, "")
            .returns::<oidc::TestResult>(),
    ]
}

#[rustfmt::skip]
fn keys() -> Vec<Op> {
    vec![
        Op::new("GET /preauthkey", "listPreAuthKeys", "List pre-auth keys")
            .query("user", Id, "Filter by owner.")
            .returns::<preauthkeys::KeysResponse>(),
        Op::new("POST /preauthkey", "createPreAuthKey", "Create a pre-auth key")
            .takes::<preauthkeys::CreateRequest>().returns::<preauthkeys::KeyResponse>(),
        Op::new("DELETE /preauthkey", "deletePreAuthKey", "Delete a pre-auth key")
            .query("id", Id, "").required()
            .returns::<Empty>(),
        Op::new("POST /preauthkey/expire", "expirePreAuthKey", "Expire a pre-auth key")
            .takes::<preauthkeys::ExpireRequest>().returns::<Empty>(),
        Op::new("GET /apikey", "listApiKeys", "List API keys")
            .returns::<apikeys::KeysResponse>(),
        Op::new("POST /apikey", "createApiKey", "Create an API key, valid until expiration")
            .takes::<apikeys::CreateRequest>().returns::<apikeys::KeyResponse>(),
        Op::new("POST /apikey/scoped", "createScopedApiKey", "Create an API key; needs scopes")
            .takes::<apikeys::CreateRequest>().returns::<apikeys::KeyResponse>(),
        Op::new("POST /apikey/expire", "expireApiKey", "Expire an API key by prefix or id")
            .takes::<apikeys::ExpireRequest>().returns::<Empty>(),
        Op::new("DELETE /apikey/{prefix}", "deleteApiKey", "Delete an API key")
            .returns::<Empty>(),
    ]
}

#[rustfmt::skip]
fn nodes() -> Vec<Op> {
    vec![
        Op::new("GET /node", "listNodes", "List nodes")
            .query("user", Text, "Filter by the name of the owner.")
            .query("waiting", Flag, "Filter by awaitsApproval.")
            .returns::<nodes::NodesResponse>(),
        Op::new("GET /node/{nodeId}", "getNode", "Show a node")
            .returns::<NodeResponse>(),
        Op::new("DELETE /node/{nodeId}", "deleteNode", "Delete a node")
            .returns::<Empty>(),
        Op::new("POST /node/{nodeId}/approve", "approveNode", "Approve a waiting node")
            .returns::<NodeResponse>(),
        Op::new("POST /node/{nodeId}/expire", "expireNode", "Set the key expiry, by default to now")
            .query("expiry", Time, "Overrides the body.")
            .query("disableExpiry", Flag, "Overrides the body.")
            .takes::<nodes::ExpireRequest>().returns::<NodeResponse>(),
        Op::new("POST /node/{nodeId}/rename/{newName}", "renameNode", "Rename a node")
            .returns::<NodeResponse>(),
        Op::new("POST /node/{nodeId}/user", "moveNode", "Give a node to another user")
            .takes::<nodes::MoveRequest>().returns::<NodeResponse>(),
        Op::new("POST /node/{nodeId}/tags", "setTags", "Replace the tags of a node")
            .takes::<nodes::TagsRequest>().returns::<NodeResponse>(),
        Op::new("POST /node/{nodeId}/approve_routes", "setApprovedRoutes", "Set approved routes")
            .takes::<nodes::RoutesRequest>().returns::<NodeResponse>(),
        Op::new("POST /node/backfillips", "backfillNodeIPs", "Adapt addresses to the prefixes")
            .query("confirmed", Flag, "Must be true.").required()
            .returns::<nodes::BackfillResponse>(),
    ]
}

#[rustfmt::skip]
fn node_details() -> Vec<Op> {
    vec![
        Op::new("GET /node/{nodeId}/posture", "getNodePosture", "List posture attributes")
            .returns::<attributes::ListResponse>(),
        Op::new("POST /node/{nodeId}/posture", "setNodePosture", "Set attributes; null deletes")
            .takes::<attributes::SetRequest>().returns::<Empty>(),
        Op::new("GET /node/{nodeId}/attributes", "getNodeAttributes", "List capabilities")
            .returns::<attributes::ListResponse>(),
        Op::new("POST /node/{nodeId}/attributes", "setNodeAttributes", "Set capabilities")
            .takes::<attributes::SetRequest>().returns::<Empty>(),
        Op::new("POST /node/{nodeId}/debug/ping", "pingNode", "Check that the client answers")
            .path("nodeId", Text, "Id, name or address.")
            .returns::<c2n::ClientAnswer>(),
        Op::new("GET /node/{nodeId}/debug/prefs", "getNodePrefs", "Show the client's preferences")
            .path("nodeId", Text, "Id, name or address.")
            .returns::<c2n::ClientAnswer>(),
        Op::new("POST /node/{nodeId}/debug/sockstats", "nodeSockstats", "Get socket statistics")
            .path("nodeId", Text, "Id, name or address.")
            .returns::<c2n::ClientAnswer>(),
        Op::new("POST /node/{nodeId}/debug/log", "setNodeLog", "Make the client's log verbose")
            .path("nodeId", Text, "Id, name or address.")
            .takes::<c2n::LogRequest>().returns::<c2n::ClientAnswer>(),
    ]
}

#[rustfmt::skip]
fn logins() -> Vec<Op> {
    vec![
        Op::new("POST /node/register", "registerNode", "Older form of authRegister")
            .query("user", Text, "Name of the owner.").required()
            .query("key", Text, "Auth id of the login.").required()
            .deprecated()
            .returns::<NodeResponse>(),
        Op::new("GET /auth", "listPendingLogins", "List logins that wait for a decision")
            .returns::<pending_logins::PendingLogins>(),
        Op::new("POST /auth/register", "authRegister", "Register the node of a pending login")
            .takes::<logins::RegisterRequest>().returns::<NodeResponse>(),
        Op::new("POST /auth/approve", "authApprove", "Approve an SSH login")
            .takes::<logins::DecisionRequest>().returns::<Empty>(),
        Op::new("POST /auth/reject", "authReject", "Reject a pending login")
            .takes::<logins::DecisionRequest>().returns::<Empty>(),
        Op::new("POST /debug/node", "debugCreateNode", "Start the login of a fictitious node")
            .takes::<logins::DebugNodeRequest>().returns::<logins::DebugNodeResponse>(),
    ]
}

#[rustfmt::skip]
fn policies() -> Vec<Op> {
    vec![
        Op::new("GET /policy", "getPolicy", "Show the policy, with the header ETag")
            .returns::<policy::PolicyResponse>(),
        Op::new("PUT /policy", "setPolicy", "Replace the policy")
            .if_match()
            .takes::<policy::PolicyRequest>().returns::<policy::PolicyResponse>(),
        Op::new("POST /policy/check", "checkPolicy", "Validate a policy and run its tests")
            .takes::<policy::PolicyRequest>().returns::<policy::CheckResponse>(),
        Op::new("GET /policy/explain", "explainPolicy", "Explain the verdict on a connection")
            .query("src", Text, "Source.").required()
            .query("dst", Text, "Destination, with or without a port.").required()
            .query("proto", Text, "IP protocol.")
            .returns::<foreign::Explanation>(),
        Op::new("GET /policy/access", "listAccess", "List who can reach whom")
            .returns::<foreign::AccessList>(),
        Op::new("POST /policy/preview", "previewPolicy", "Validate a policy and compare its access")
            .takes::<policy::PolicyRequest>().returns::<foreign::Preview>(),
        Op::new("GET /policy/history", "listPolicyVersions", "List stored versions, newest first")
            .returns::<policy::HistoryResponse>(),
        Op::new("GET /policy/history/{version}", "getPolicyVersion", "Show a stored version")
            .path("version", Id, "")
            .returns::<policy::PolicyResponse>(),
        Op::new("POST /policy/rollback", "rollBackPolicy", "Set a stored version again")
            .if_match()
            .takes::<policy::RollbackRequest>().returns::<policy::PolicyResponse>(),
    ]
}

#[rustfmt::skip]
fn settings() -> Vec<Op> {
    vec![
        Op::new("GET /device-approval", "getDeviceApproval", "Show if new nodes need approval")
            .returns::<device_approval::Setting>(),
        Op::new("PUT /device-approval", "setDeviceApproval", "Set if new nodes need approval")
            .takes::<device_approval::Setting>().returns::<device_approval::Setting>(),
        Op::new("GET /dns/record", "listDnsRecords", "List additional DNS records")
            .returns::<dns::RecordsResponse>(),
        Op::new("POST /dns/record", "createDnsRecord", "Add an A or AAAA record")
            .takes::<dns::CreateRequest>().returns::<dns::RecordResponse>(),
        Op::new("DELETE /dns/record/{name}", "deleteDnsRecords", "Delete the records of a name")
            .query("value", Text, "Address of the only record to delete.")
            .returns::<Empty>(),
        Op::new("GET /certificate", "getCertificate", "Show the ACME certificate")
            .returns::<certificate::StatusJson>(),
        Op::new("POST /certificate/enable", "enableCertificate", "Serve the ACME certificate")
            .takes::<certificate::EnableRequest>().returns::<certificate::StatusJson>(),
        Op::new("POST /certificate/disable", "disableCertificate", "Stop serving the certificate")
            .returns::<certificate::StatusJson>(),
        Op::new("POST /certificate/renew", "renewCertificate", "Order a new certificate")
            .returns::<certificate::StatusJson>(),
    ]
}

#[rustfmt::skip]
fn cluster() -> Vec<Op> {
    vec![
        Op::new("GET /cluster/status", "getClusterStatus", "Show the status; needs no leader")
            .returns::<foreign::ClusterStatus>(),
        Op::new("GET /cluster/digest", "getClusterDigest", "Compute a hash of the state")
            .returns::<cluster::Digest>(),
        Op::new("GET /cluster/backup", "getBackup", "Download a backup file"),
        Op::new("GET /cluster/join-token", "listJoinTokens", "List join tokens")
            .returns::<foreign::JoinTokens>(),
        Op::new("POST /cluster/join-token", "createJoinToken", "Create a token for a new replica")
            .takes::<admin::CreateJoinToken>().returns::<admin::CreatedJoinToken>(),
        Op::new("DELETE /cluster/join-token/{id}", "revokeJoinToken", "Revoke an unused token")
            .path("id", Text, "")
            .returns::<Empty>(),
        Op::new("POST /cluster/sealing-key", "rotateSealingKey", "Seal the secrets again")
            .takes::<admin::RotateSealingKey>().returns::<admin::ActiveSealingKey>(),
        Op::new("POST /cluster/token-key", "rotateTokenKey", "Replace the key of identity tokens")
            .takes::<admin::RotateTokenKey>().returns::<Empty>(),
        Op::new("GET /cluster/time", "previewTimeReset", "Show the effect of a reset of the time")
            .returns::<admin::TimeReset>(),
        Op::new("POST /cluster/time", "resetTime", "Set the cluster time to the clocks")
            .takes::<admin::ResetTime>().returns::<admin::TimeReset>(),
        Op::new("POST /cluster/certificates", "renewPeerCertificates", "Renew peer certificates")
            .takes::<admin::RenewCertificates>().returns::<Empty>(),
        Op::new("POST /cluster/authority", "rotateAuthority", "Replace the certificate authority")
            .takes::<admin::RotateAuthority>().returns::<Empty>(),
        Op::new("POST /cluster/upgrade/finalize", "finalizeUpgrade", "Raise the feature level")
            .returns::<admin::UpgradeFinalized>(),
    ]
}

#[rustfmt::skip]
fn replicas() -> Vec<Op> {
    vec![
        Op::new("POST /cluster/leader", "transferLeadership", "Transfer leadership")
            .takes::<admin::TransferLeadership>().returns::<admin::MembershipChanged>(),
        Op::new("POST /cluster/replica/{id}/promote", "promoteReplica", "Make a replica a voter")
            .takes::<admin::ChangeMember>().returns::<admin::MembershipChanged>(),
        Op::new("POST /cluster/replica/{id}/demote", "demoteReplica", "Make a replica non-voting")
            .takes::<admin::ChangeMember>().returns::<admin::MembershipChanged>(),
        Op::new("POST /cluster/replica/{id}/remove", "removeReplica", "Remove a replica")
            .takes::<admin::ChangeMember>().returns::<admin::MembershipChanged>(),
        Op::new("POST /cluster/replica/{id}/replace", "replaceReplica", "Replace a replica")
            .takes::<admin::ReplaceMember>().returns::<admin::MembershipChanged>(),
        Op::new("POST /cluster/replica/{id}/drain", "drainReplica", "Move clients to other replicas")
            .returns::<admin::MembershipChanged>(),
        Op::new("POST /cluster/replica/{id}/undrain", "undrainReplica", "Accept clients again")
            .returns::<admin::MembershipChanged>(),
    ]
}
