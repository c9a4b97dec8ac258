//! Codes of findings. Their names are stored, and alert rules match them, so a name never changes.

use serde::{Deserialize, Deserializer, Serialize};

use super::Severity;

/// Declares each code with its meaning, name, severity and general remedy.
macro_rules! codes {
    ($($(#[doc = $meaning:literal])+ $code:ident = $name:literal, $severity:ident, $remedy:literal;)+) => {
        /// Kind of a [`Finding`](super::Finding).
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
        pub enum FindingCode {
            $($(#[doc = $meaning])+ #[serde(rename = $name)] $code,)+
        }

        impl FindingCode {
            /// All codes.
            pub const ALL: &[Self] = &[$(Self::$code),+];

            /// Returns the code with this name, or [`Self::Unclassified`] if there is none.
            pub fn from_name(name: &str) -> Self {
                match name {
                    $($name => Self::$code,)+
                    _ => Self::Unclassified,
                }
            }

            /// Returns the name in JSON, in metrics and in the state.
            pub const fn name(self) -> &'static str {
                match self { $(Self::$code => $name,)+ }
            }

            /// Returns the severity of all findings with this code.
            pub const fn severity(self) -> Severity {
                match self { $(Self::$code => Severity::$severity,)+ }
            }

            /// Returns the remedy of findings that have no specific one.
            pub const fn remedy(self) -> &'static str {
                match self { $(Self::$code => $remedy,)+ }
            }

            #[cfg(test)]
            pub(super) fn meaning(self) -> &'static str {
                match self { $(Self::$code => concat!($($meaning),+).trim_start(),)+ }
            }
        }
    };
}

impl<'de> Deserialize<'de> for FindingCode {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Ok(Self::from_name(&String::deserialize(deserializer)?))
    }
}

codes! {
    // Replicas and their hosts
    /// A replica has joined, but the cluster has not admitted it.
    ReplicaNotAdmitted = "replica_not_admitted", Error,
        "check that the other replicas reach it at its cluster.peer_advertise_addr";
    /// Writes through a replica do not commit.
    ReplicaNotReady = "replica_not_ready", Error, "see the log of that replica for details";
    /// The cluster has declared a replica dead.
    ReplicaDead = "replica_dead", Error, "restart it, or run `cluster replace`";
    /// A replica has stopped serving, because its state differs from the majority's state.
    ReplicaHalted = "replica_halted", Error,
        "keep a copy of its data directory, then run `cluster replace`";
    /// The states of two replicas differ.
    StateDiffers = "state_differs", Warning,
        "compare their data, keep copies of both data directories, and replace the wrong one \
         (`cluster replace`)";
    /// The data directory of a replica is an outdated copy.
    DataRolledBack = "data_rolled_back", Error, "run `cluster replace`";
    /// The stored data of a replica is damaged.
    StoreDamaged = "store_damaged", Error,
        "take a backup now (`backup create`). It rejoins if the other replicas have a quorum and \
         cluster.auto_repair is on; otherwise replace it or restore the backup";
    /// The configured name or address of a replica cannot be used, or a copy of a replica runs.
    ReplicaIdentityConflict = "replica_identity_conflict", Warning,
        "check that no other process uses its name, its peer address or a copy of its data";
    /// A replica has refused new clients in the last minute.
    ReplicaOverloaded = "replica_overloaded", Warning,
        "if this persists, add CPUs, bandwidth or non-voting replicas";
    /// A replica has used the rejoin secret within the last day.
    RejoinSecretUsed = "rejoin_secret_used", Warning,
        "unless that replica lost its data, remove it and replace the secret";
    /// A replica has rejoined at least three times within a day.
    RepeatedRepairs = "repeated_repairs", Warning, "check its disk and its host";
    /// Large messages from one replica do not reach another.
    LinkBroken = "link_broken", Warning, "fix the network between the two hosts";
    /// Changes wait for a link between two replicas.
    LinkSaturated = "link_saturated", Warning,
        "unless a replica is catching up, add bandwidth, fix packet loss, or write less";
    /// Large messages between two replicas are slow.
    LinkSlow = "link_slow", Warning, "check the link for packet loss, and both hosts for load";
    /// A replica is too far away for the timeouts of the cluster.
    RoundTripHigh = "round_trip_high", Warning,
        "move it closer, or raise cluster.raft.timing_multiplier on all replicas";
    /// The disk of a replica is slow.
    DiskSlow = "disk_slow", Warning, "check the disk, or move the data directory to a faster one";
    /// The disk of a replica is nearly full.
    DiskNearlyFull = "disk_nearly_full", Warning,
        "free some space or enlarge the disk; the replica stops when it is full";
    /// The clock of a replica differs from the cluster time.
    ClockOffset = "clock_offset", Warning, "check time synchronization (NTP) on its host";
    /// The HAProxy on the host of a replica does not answer.
    BalancerFailing = "balancer_failing", Warning,
        "see `journalctl -u hydrascale-balancer` on that host, and start that unit";
    /// The HAProxy on the host of a replica lacks a member, and the replica cannot add it.
    BalancerOutdated = "balancer_outdated", Warning,
        "run `hydrascale setup balancer --install` on that host";
    /// keepalived is not running on the host of a replica, or no host has the floating address.
    KeepalivedFailing = "keepalived_failing", Warning,
        "see `journalctl -u hydrascale-keepalived` on that host, then run `hydrascale setup \
         balancer --install` there";
    /// Several hosts have the floating address, because they do not hear each other.
    FloatingAddressDuplicated = "floating_address_duplicated", Warning,
        "allow VRRP (IP protocol 112, multicast) between the hosts; most clouds do not forward it, \
         and need their own load balancer";

    // Cluster
    /// The clocks of the replicas disagree or have jumped.
    ClusterTimeUnconfirmed = "cluster_time_unconfirmed", Warning,
        "correct the wrong clock, or run `cluster reset-time` on a replica whose clock is right";
    /// The cluster time is ahead of the clocks, so keys expire early.
    ClusterTimeAhead = "cluster_time_ahead", Warning,
        "if the clocks are right, run `cluster reset-time`";
    /// The zone that is preferred for the leader has no healthy voter.
    LeaderZoneUnavailable = "leader_zone_unavailable", Warning,
        "start or undrain a voter with that cluster.zone, or change cluster.preferred_leader_zone";
    /// The cluster is a drill, and contacts no outside service.
    ClusterIsDrill = "cluster_is_drill", Warning,
        "to put it to use, stop it and run `cluster recover` without --drill";
    /// Another cluster serves the same URL.
    ClusterConflict = "cluster_conflict", Warning,
        "compare the changes with `cluster conflicts` on both clusters, then run `cluster keep` \
         on the one that should keep serving";
    /// A copy of this cluster's disks or machines runs beside it, with a quorum of its own.
    ClusterCloned = "cluster_cloned", Warning,
        "stop the clones, or cut them off from server_url and the bucket; to test a restore, use \
         `backup restore --drill`";
    /// This replica serves no clients, because another cluster with the same URL takes precedence.
    ClusterDisplaced = "cluster_displaced", Error,
        "list this cluster's changes with `cluster conflicts`; then stop this replica, move its \
         data directory aside, and join its host to that cluster; to serve from this cluster \
         instead, run `cluster keep` on this host";
    /// This replica serves no clients, because its cluster was created empty beside older backups.
    ClusterEmptyBesideBackups = "cluster_empty_beside_backups", Error,
        "stop all replicas, then mount their old data directories, or move the new ones aside and \
         run `backup restore`; to start with an empty tailnet instead, run `cluster keep` on this \
         host";
    /// The replicas run different versions.
    VersionsDiffer = "versions_differ", Warning,
        "finish the upgrade soon (`cluster upgrade status`)";
    /// The replicas have different sealing keys.
    SealingKeysDiffer = "sealing_keys_differ", Warning,
        "install the same file on all of them (cluster.sealing_key_file) and run `systemctl \
         reload hydrascale` on each";
    /// Some secrets are not sealed under the first configured key.
    SealingOutdated = "sealing_outdated", Warning, "run `cluster rotate-sealing-key`";
    /// A scheduled backup has failed.
    BackupFailed = "backup_failed", Warning, "check the backup directory or bucket";
    /// A backup is damaged, forged or deleted, or does not match the recovery secret.
    BackupDamaged = "backup_damaged", Warning,
        "check the storage and the recovery secret; `backup list` shows the usable backups";
    /// Another running cluster writes its backups to the same bucket and prefix.
    BackupPrefixShared = "backup_prefix_shared", Warning,
        "stop the other cluster or give it its own prefix, and move its backups out of this one; \
         `backup list` shows them";
    /// A backup has changes that the cluster lacks, because all its disks were reverted.
    ClusterBehindBackup = "cluster_behind_backup", Warning,
        "restore that backup or repeat its revocations; then archive it elsewhere";

    // Configuration
    /// A key that must be equal on all replicas has different values.
    ConfigDiffers = "config_differs", Warning,
        "set the same value on all replicas, and run `systemctl reload hydrascale` on each";
    /// A value in the file of a replica is not the one that the tailnet uses.
    ConfigNotInForce = "config_not_in_force", Warning,
        "correct the file, or set its value on the other replicas too, and run `systemctl reload \
         hydrascale`";
    /// The configuration of a replica has an unknown key or an invalid value.
    ConfigInvalid = "config_invalid", Error,
        "correct it, check it with `configtest`, and run `systemctl reload hydrascale`; restart the \
         replica after you correct a variable";
    /// A replica could not reload its configuration.
    ConfigReloadFailed = "config_reload_failed", Warning, "correct the file and run `systemctl reload hydrascale` again";
    /// A changed key takes effect only after a restart.
    ConfigRestartRequired = "config_restart_required", Warning, "restart the replica";
    /// A configured value cannot be used.
    ConfigUnusable = "config_unusable", Warning, "correct the file, and check it with `configtest`";
    /// A running replica would not start again with its current configuration and files.
    RestartWouldFail = "restart_would_fail", Error,
        "fix this before the replica restarts, and verify it with `cluster upgrade check`";
    /// An optional file or setting of a replica is unusable. The replica starts without it.
    InputUnusable = "input_unusable", Warning, "fix it, or remove the setting";
    /// A replica could not apply its policy file.
    PolicyFileInvalid = "policy_file_invalid", Warning, "correct the file and run `systemctl reload hydrascale`";
    /// The policy has characters that can mislead its readers.
    PolicyHiddenCharacters = "policy_hidden_characters", Warning,
        "remove the characters; `policy get` shows where they are";
    /// A policy from 0.1.0 has the e-mail address of a user in another case.
    PolicyEmailCase = "policy_email_case", Warning,
        "review the warnings from `policy get`, and set the policy again";
    /// The policy in force exceeds a limit for new policies.
    PolicyOverBudget = "policy_over_budget", Warning, "make the named rule smaller";
    /// Netmaps lack rules or sources, because they would exceed a hard limit.
    PolicyRulesOmitted = "policy_rules_omitted", Warning,
        "make the named rule smaller, or delete unused nodes and routes";

    // Relays
    /// A relay address does not answer as its replica, or several replicas announce it.
    RelayAddressFailing = "relay_address_failing", Warning, "open the port, or correct the address";
    /// A STUN address does not answer as its replica, or several replicas announce it.
    StunAddressFailing = "stun_address_failing", Warning, "open the port, or correct the address";
    /// Some clients cannot use relays with a self-signed certificate.
    RelayCertificateUnsupported = "relay_certificate_unsupported", Warning,
        "upgrade old clients, use https in server_url without a separate relay port, or set \
         cluster.derp.cert_file on all replicas";
    /// A DERP map cannot be read, or a part of it is left out.
    DerpMapFailing = "derp_map_failing", Warning,
        "fix the source, or remove it from derp.urls or derp.paths";
    /// A region of a DERP map has the id of a replica's region.
    DerpRegionRenumbered = "derp_region_renumbered", Warning, "update the region id in its source";

    // Certificates and DNS
    /// A certificate file expires within a week, or within a quarter of its lifetime if that is less.
    TlsCertificateExpiring = "tls_certificate_expiring", Warning, "renew it";
    /// A certificate file has expired, so clients reject it.
    TlsCertificateExpired = "tls_certificate_expired", Error, "renew it now";
    /// ACME is configured but turned off.
    AcmeDisabled = "acme_disabled", Warning,
        "run `certificate enable`, or remove tls_letsencrypt_hostname";
    /// The last attempt to get the cluster's certificate has failed.
    AcmeOrderFailed = "acme_order_failed", Warning, "run `doctor` to check the name and the ports";
    /// A replica has other ACME settings than the cluster.
    AcmeSettingsDiffer = "acme_settings_differ", Warning, "set the same values on all replicas";
    /// A replica cannot listen for ACME challenges.
    AcmeListenerFailed = "acme_listener_failed", Warning,
        "check tls_letsencrypt_listen on that replica";
    /// The authority does not say when to renew. This delays no renewal.
    AcmeRenewalInfoMissing = "acme_renewal_info_missing", Warning,
        "if this persists, check the status of the certificate authority";
    /// The DNS provider does not accept changes of challenge records.
    DnsProviderFailing = "dns_provider_failing", Warning, "check the provider and dns.certificates";
    /// A challenge record did not become visible.
    DnsPropagationFailed = "dns_propagation_failed", Warning, "check the name servers of the zone";
    /// A replica cannot use its file of DNS records.
    DnsRecordsFileInvalid = "dns_records_file_invalid", Warning, "correct the file";
    /// The value of a DNS alias is not the name of a node or a service.
    DnsAliasStale = "dns_alias_stale", Warning, "change or delete the record";
    /// The group or the tag of a DNS profile does not exist.
    DnsProfileUnused = "dns_profile_unused", Warning, "define it, or run `dns profiles delete`";
    /// The base domains of two tailnets overlap.
    BaseDomainOverlap = "base_domain_overlap", Warning, "change dns.base_domain";
    /// The DNS provider does not accept changes of Funnel records.
    FunnelRecordsFailing = "funnel_records_failing", Warning,
        "check the provider and dns.certificates";
    /// Nodes have turned Funnel on, but no ingress works.
    FunnelUnavailable = "funnel_unavailable", Warning,
        "see how-to/publish-with-funnel.md for how to run an ingress";

    // Nodes
    /// Clients were refused as too old within the last day.
    ClientTooOld = "client_too_old", Warning, "update Tailscale on them";
    /// Tailscale's Rust client refuses a value in its netmap.
    NetmapRefused = "netmap_refused", Warning,
        "change the value, then restart the client";
    /// Several devices run with the keys of one node.
    NodeDuplicated = "node_duplicated", Warning,
        "on each copy, stop the client, delete its state directory and log in again";
    /// A node that serves its peers blocks incoming connections.
    NodeShieldsUp = "node_shields_up", Warning, "run `tailscale set --shields-up=false` on it";
    /// A node has a name that was reserved later.
    NodeNameReserved = "node_name_reserved", Warning, "run `nodes rename`";
    /// An attribute of a node has no effect.
    NodeAttributeIneffective = "node_attribute_ineffective", Warning, "see `nodes attributes list`";
    /// Subnet routers do not answer probes.
    RouterFailing = "router_failing", Warning,
        "check their clients and networks (`debug ping NODE`)";
    /// An approved route contains the address of a node or a service.
    RouteConflict = "route_conflict", Warning, "withdraw the route, or change that address";
    /// A tailnet uses more than 90% of its quota `stored_bytes`.
    StoredBytesHigh = "stored_bytes_high", Warning,
        "delete what the tailnet does not need, or raise the quota with `tailnets set`";
    /// Nodes or credentials have a tag that the policy no longer defines.
    TagRetired = "tag_retired", Warning, "delete them, change their tags, or define the tag again";

    // Credentials and users
    /// An OAuth client or a webhook has stopped, because its holder has left or has lost rights.
    SecretStopped = "secret_stopped", Warning, "run `credentials take-over`, or delete it";
    /// The next feature level would stop a secret that is in use, so the level does not rise automatically.
    UpgradeStopsSecret = "upgrade_stops_secret", Warning,
        "rotate or replace the secret, or accept that it stops with `cluster upgrade finalize`";
    /// An off-boarded user has seen a secret that still works.
    SecretExposed = "secret_exposed", Warning, "rotate the secret";
    /// API keys from an earlier version have more scopes than a new key can have.
    KeyScopesExceeded = "key_scopes_exceeded", Warning,
        "replace them, and run `apikeys delete`";
    /// A federated identity accepts the tokens of strangers.
    FederatedIdentityOpen = "federated_identity_open", Warning,
        "restrict it with `federated-identities update`";
    /// Keys are valid for longer than their maximum lifetime.
    KeyLifetimeExceeded = "key_lifetime_exceeded", Warning,
        "replace them, and run `preauthkeys expire` or `apikeys expire`";
    /// The secrets of OAuth clients are older than their maximum lifetime.
    ClientSecretExpired = "client_secret_expired", Warning, "run `oauth-clients rotate ID`";
    /// Credentials have more rights than their creators.
    CredentialExceedsCreator = "credential_exceeds_creator", Warning,
        "check each with `credentials show`, and replace it or run `credentials revoke`";
    /// A person has logged in with the name or e-mail address of another user.
    UserNameTaken = "user_name_taken", Warning, "if it is the same person, run `users link NAME`";
    /// A person has logged in with a reserved name.
    UserNameReserved = "user_name_reserved", Warning,
        "see `reservations list`, and run `reservations release` if the name is theirs";
    /// SCIM cannot deactivate some users.
    ScimUsersUnlinked = "scim_users_unlinked", Warning,
        "provision them with their ID at the provider as externalId, or run `users suspend`";

    // Identity providers and webhooks
    /// A person who is removed at the identity provider keeps access.
    OidcAccessUnlimited = "oidc_access_unlimited", Warning,
        "set oidc.refresh_interval or oidc.scim";
    /// An identity provider in the configuration file admits all of its accounts.
    OidcAdmitsAll = "oidc_admits_all", Warning,
        "set oidc.allowed_domains, allowed_groups or allowed_users, or set oidc.admit_all to true";
    /// A cluster from version 0.1.0 applies `oidc.expiry` to all logins.
    OidcExpiryAmbiguous = "oidc_expiry_ambiguous", Warning,
        "rename it to node.expiry to keep this, or set node.expiry_sso_only to true";
    /// The leader cannot read the provider's metadata or the client secret.
    OidcDiscoveryFailed = "oidc_discovery_failed", Warning,
        "run `doctor` on the leader to check the provider";
    /// The last login has failed because of the provider or its settings.
    OidcLoginFailed = "oidc_login_failed", Warning, "try a login with `oidc test`";
    /// The last refresh of tokens has failed.
    OidcRefreshFailed = "oidc_refresh_failed", Warning, "see the provider's log for details";
    /// Users have no refresh token, so the provider cannot revoke their access.
    OidcUsersUnchecked = "oidc_users_unchecked", Warning,
        "expire the user's nodes to require a login";
    /// A user has neither a name nor an e-mail address.
    OidcUserNameless = "oidc_user_nameless", Warning,
        "check the claims with `oidc test`; for Entra ID, set email_verified_required: false (see \
         reference/identity-providers.md)";
    /// The policy has SSH checks, but the provider does not announce the claim `auth_time`.
    OidcAuthTimeMissing = "oidc_auth_time_missing", Warning,
        "check with `oidc test` whether the provider sends the claim";
    /// A configured group does not match the groups that the provider sends.
    OidcGroupMismatch = "oidc_group_mismatch", Warning,
        "check the provider's groups with `oidc test`";
    /// The provider has refused the tokens of many users at once.
    OidcTokensRefused = "oidc_tokens_refused", Warning,
        "run `oidc grace end` to suspend them now, or `oidc grace lift` to keep their access";
    /// The endpoint of a webhook keeps failing.
    WebhookFailing = "webhook_failing", Warning, "fix the endpoint or run `webhooks delete`";
    /// Events were dropped within the last day.
    WebhookEventsDropped = "webhook_events_dropped", Warning, "run `audit list` to see the changes";
    /// The receiver of a log stream or of `audit.syslog` keeps failing.
    LogStreamStalled = "log_stream_stalled", Warning,
        "fix the receiver, or correct the stream with `audit streams set`";
    /// The archive of connections and sessions has used 90 % of its room, and soon refuses uploads.
    ArchiveFull = "archive_full", Warning,
        "raise `archive.max_size_mib` or the quota `archive_bytes`, or lower the setting `archive.max_age`";
    /// A replica cannot write the archive, or lacks a part of its copy.
    ArchiveFailing = "archive_failing", Warning,
        "fix the bucket or the disk; do not remove another replica until this has cleared";
    /// An access review is not finished at its due time.
    AccessReviewOverdue = "access_review_overdue", Warning,
        "remind its reviewers; `access reviews show` lists the undecided items";
    /// The next one of a repeating access review cannot start.
    AccessReviewNotStarted = "access_review_not_started", Warning,
        "start another review, and turn off the repetition of this one with `access reviews set`";

    // Inventories
    /// The provider of an inventory does not answer. Its attributes last for the grace period.
    InventoryUnreachable = "inventory_unreachable", Warning,
        "fix the provider, or correct its settings with `inventories set`";
    /// Many nodes would lose their attributes at once, which waits for a confirmation.
    InventoryRemovalHeld = "inventory_removal_held", Warning,
        "check the provider; if it is right, run `inventories sync --allow-removal`";
    /// The attributes from an inventory expire soon, or have expired.
    InventoryOutdated = "inventory_outdated", Warning,
        "import a newer file, fix the provider, or run `inventories delete`";
    /// There are inventories, but no serial numbers are collected.
    SerialNumbersOff = "serial_numbers_off", Warning,
        "run `settings set posture.collect_serial_numbers true`";
    /// Nodes report a serial number that does not belong to their device, and get no attributes.
    SerialNumberDuplicated = "serial_number_duplicated", Warning,
        "find them with `nodes posture serials --flagged`; delete each, or run `nodes posture confirm`";


    // Other versions
    /// The warning was recorded without a code, or has the code of a newer version. Its text says
    /// what to do.
    Unclassified = "unclassified", Warning, "";
}
