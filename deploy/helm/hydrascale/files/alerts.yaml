# Alert rules for Prometheus. All replicas of a cluster must have the same label `job`.
# If it does not start with `hydrascale`, the first two alerts end after a day.
# Each alert must keep that label, by which the Helm chart selects its own cluster.
# Each `expr` is one line, from which the tests read the names of metrics.
groups:
  - name: hydrascale
    rules:
      - alert: HydrascaleReplicaDown
        expr: up == 0 and on (job, instance) (up{job=~"hydrascale.*"} or last_over_time(hydrascale_raft_term[1d]))
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: The replica does not answer. Start it, or replace it.
          runbook_url: RUNBOOKS.md#hydrascalereplicadown
      - alert: HydrascaleClusterDown
        expr: group by (job) (up{job=~"hydrascale.*"} or last_over_time(hydrascale_raft_term[1d])) unless on (job) up == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: No replica answers, or all have left service discovery. Start a majority of them.
          runbook_url: RUNBOOKS.md#hydrascaleclusterdown
      - alert: HydrascaleNotScraped
        expr: absent_over_time(hydrascale_raft_term[1d])
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: Prometheus has no metrics of any replica from the last day. Check its targets.
          runbook_url: RUNBOOKS.md#hydrascalenotscraped
      - alert: HydrascaleReplicaMissing
        expr: max by (job) (hydrascale_raft_members) > count by (job) (up)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The cluster has more replicas than Prometheus has targets. `hydrascale cluster status` lists them.
          runbook_url: RUNBOOKS.md#hydrascalereplicamissing
      - alert: HydrascaleReplicaDoesNotCommit
        expr: hydrascale_raft_commits == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Changes through the replica do not commit. `hydrascale cluster status` names the disk or the link.
          runbook_url: RUNBOOKS.md#hydrascalereplicadoesnotcommit
      - alert: HydrascaleNoFailureTolerated
        expr: hydrascale_raft_tolerated_failures == 0 and hydrascale_raft_is_leader == 1 unless hydrascale_raft_members == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: One more failure stops all changes. Restore or add a replica.
          runbook_url: RUNBOOKS.md#hydrascalenofailuretolerated
      - alert: HydrascaleFrequentElections
        expr: sum by (job) (increase(hydrascale_raft_leaderships_total[15m])) > 5
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The leader changes often. Check disks and network, or raise cluster.raft.timing_multiplier.
          runbook_url: RUNBOOKS.md#hydrascalefrequentelections
      - alert: HydrascaleReplicaLags
        expr: hydrascale_raft_applied_index < on (job) group_left() max by (job) (hydrascale_raft_committed_index offset 2m)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The replica is more than two minutes behind. Check its disk and network.
          runbook_url: RUNBOOKS.md#hydrascalereplicalags
      - alert: HydrascaleSlowDisk
        expr: rate(hydrascale_raft_log_sync_micros_total[5m]) / rate(hydrascale_raft_log_syncs_total[5m]) / 1e6 > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Syncing the log takes more than 100 ms. Move the data directory to a faster disk.
          runbook_url: RUNBOOKS.md#hydrascaleslowdisk
      - alert: HydrascaleDiskNearlyFull
        expr: hydrascale_disk_free_bytes < hydrascale_disk_size_bytes / 10 and hydrascale_disk_free_bytes < 2 * 1024 ^ 3
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: The disk of the data directory is nearly full, and the replica stops when it is. Free some space or enlarge it.
          runbook_url: RUNBOOKS.md#hydrascaledisknearlyfull
      - alert: HydrascaleLongRoundTrip
        expr: hydrascale_round_trip_max_seconds > hydrascale_round_trip_limit_seconds
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Another replica is too far away for the timers. Move it closer, or raise cluster.raft.timing_multiplier.
          runbook_url: RUNBOOKS.md#hydrascalelongroundtrip
      - alert: HydrascaleClockWrong
        expr: abs(hydrascale_clock_offset_seconds) > 2
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The clock of the replica differs from the cluster time. Check the time service of its host.
          runbook_url: RUNBOOKS.md#hydrascaleclockwrong
      - alert: HydrascaleTimeUnconfirmed
        expr: max by (job) (hydrascale_clock_unconfirmed) == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: The cluster time does not follow the clocks. Correct them, or run `hydrascale cluster reset-time`.
          runbook_url: RUNBOOKS.md#hydrascaletimeunconfirmed
      - alert: HydrascaleStateDiffers
        expr: max by (job) (hydrascale_state_differences) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Replicas have different data. `hydrascale cluster status` names them and says what to do.
          runbook_url: RUNBOOKS.md#hydrascalestatediffers
      - alert: HydrascaleTwoClusters
        expr: max by (job) (hydrascale_other_clusters) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Another cluster runs under the same URL. `hydrascale cluster status` names it and says what to do.
          runbook_url: RUNBOOKS.md#hydrascaletwoclusters
      - alert: HydrascaleWritesFail
        expr: rate(hydrascale_raft_proposals_failed_total[5m]) + rate(hydrascale_raft_proposals_unknown_total[5m]) > 0
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: Changes keep failing. Run `hydrascale cluster status`.
          runbook_url: RUNBOOKS.md#hydrascalewritesfail
      - alert: HydrascaleOutsideServiceFails
        expr: max by (job, code) (hydrascale_findings{code=~"acme_order_failed|derp_map_failing|dns_provider_failing|dns_propagation_failed|funnel_records_failing|oidc_discovery_failed|oidc_login_failed|oidc_refresh_failed|oidc_tokens_refused|webhook_failing"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: A service that the cluster uses fails ({{ $labels.code }}). `hydrascale cluster status` names it.
          runbook_url: RUNBOOKS.md#hydrascaleoutsideservicefails
      - alert: HydrascaleLogStreamStalled
        expr: max by (job) (hydrascale_log_streams_stalled) > 0 or max by (job) (hydrascale_findings{code="log_stream_stalled"}) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: The audit log does not reach a receiver. `hydrascale audit streams list` shows the reason.
          runbook_url: RUNBOOKS.md#hydrascalelogstreamstalled
      - alert: HydrascaleReplicaRejoined
        expr: max by (job) (hydrascale_findings{code="rejoin_secret_used"}) > 0
        for: 1m
        labels: {severity: info}
        annotations:
          summary: A replica has rejoined with the rejoin secret. This is expected if it lost its data.
          runbook_url: RUNBOOKS.md#hydrascalereplicarejoined
      - alert: HydrascaleRestartWouldFail
        expr: hydrascale_preflight_errors > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: This replica would not start again. Keep it running, and run `hydrascale cluster upgrade check`.
          runbook_url: RUNBOOKS.md#hydrascalerestartwouldfail
      - alert: HydrascaleTlsCertificateExpiresSoon
        expr: max by (job) (hydrascale_findings{code="tls_certificate_expiring"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A certificate file expires within a week. `hydrascale cluster status` names it.
          runbook_url: RUNBOOKS.md#hydrascaletlscertificateexpiressoon
      - alert: HydrascaleTlsCertificateExpires
        expr: (hydrascale_tls_certificate_expiry_timestamp_seconds > 0) - time() < 6 * 3600 or (hydrascale_acme_expiry_timestamp_seconds > 0) - time() < 6 * 3600
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: A certificate for clients expires within six hours, or has expired. Renew it.
          runbook_url: RUNBOOKS.md#hydrascaletlscertificateexpires
      - alert: HydrascalePeerCertificateExpires
        expr: (hydrascale_peer_certificate_expiry_timestamp_seconds > 0) - time() < 30 * 86400
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: The certificate for other replicas expires within 30 days. Run `hydrascale cluster rotate-certificates`.
          runbook_url: RUNBOOKS.md#hydrascalepeercertificateexpires
      - alert: HydrascaleStatusError
        expr: max by (job, code) (hydrascale_findings{severity="error"}) > 0
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: The cluster reports {{ $labels.code }}. `hydrascale cluster status` shows the remedy.
          runbook_url: RUNBOOKS.md#hydrascalestatuserror
      - alert: HydrascaleStatusWarning
        expr: max by (job, code) (hydrascale_findings{severity="warning",code!="rejoin_secret_used"}) > 0
        for: 6h
        labels: {severity: warning}
        annotations:
          summary: The cluster reports {{ $labels.code }}. `hydrascale cluster status` shows the remedy.
          runbook_url: RUNBOOKS.md#hydrascalestatuswarning
      - alert: HydrascaleStoreDamaged
        expr: hydrascale_raft_store_damages_total > 0
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: The store of a replica is damaged, and the replica cannot rejoin. Run `hydrascale backup create` now.
          runbook_url: RUNBOOKS.md#hydrascalestoredamaged
      - alert: HydrascaleRouterFails
        expr: max by (job) (hydrascale_routers_failing) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: A subnet router does not answer probes. `hydrascale cluster status` names it.
          runbook_url: RUNBOOKS.md#hydrascalerouterfails
      - alert: HydrascaleCertificateNotRenewed
        expr: time() - max by (job) (hydrascale_acme_renewal_timestamp_seconds > 0) > 3600
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The renewal of the certificate is overdue. Run `hydrascale certificate status`.
          runbook_url: RUNBOOKS.md#hydrascalecertificatenotrenewed
      - alert: HydrascaleBackupFails
        expr: increase(hydrascale_backups_failed_total[1h]) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: A scheduled backup failed. The log of the replica has the reason.
          runbook_url: RUNBOOKS.md#hydrascalebackupfails
      - alert: HydrascaleBackupTooOld
        expr: hydrascale_backup_bucket_age_seconds > hydrascale_backup_interval_seconds + clamp_max(hydrascale_backup_interval_seconds, 3600) or hydrascale_backup_directory_age_seconds > hydrascale_backup_interval_seconds + clamp_max(hydrascale_backup_interval_seconds, 3600)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The next backup is overdue. Run `hydrascale cluster status`.
          runbook_url: RUNBOOKS.md#hydrascalebackuptooold
      - alert: HydrascaleBackupsOff
        expr: max by (job) (hydrascale_backup_interval_seconds) == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: No replica makes backups. Set backup.url or backup.directory.
          runbook_url: RUNBOOKS.md#hydrascalebackupsoff
      - alert: HydrascaleUrgentWarning
        expr: max by (job, code) (hydrascale_findings{code=~"archive_failing|archive_full|backup_damaged|backup_failed|backup_prefix_shared|cluster_behind_backup|cluster_cloned|dns_records_file_invalid|input_unusable|oidc_auth_time_missing|oidc_group_mismatch|oidc_users_unchecked|policy_file_invalid|repeated_repairs|replica_overloaded|unclassified"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: The cluster reports {{ $labels.code }}, which affects access or data. `hydrascale cluster status` shows the remedy.
          runbook_url: RUNBOOKS.md#hydrascaleurgentwarning
      - alert: HydrascaleClientsLimited
        expr: sum by (job, instance) (rate(hydrascale_client_limit_hits_total[5m])) > 1 or sum by (job, instance) (rate(derp_connections_refused_total[5m])) > 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Clients keep reaching a limit. The tailnet dashboard shows which one.
          runbook_url: RUNBOOKS.md#hydrascaleclientslimited
      - alert: HydrascaleAuthenticationFails
        expr: sum by (job) (rate(hydrascale_api_authentication_failures_total[5m])) > 0.5
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Many API requests have no valid key. The log names their sources.
          runbook_url: RUNBOOKS.md#hydrascaleauthenticationfails
      - alert: HydrascaleFewFilesLeft
        expr: process_open_fds / process_max_fds > 0.8 and on (job, instance) hydrascale_raft_term
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The replica is near its limit on open files. Raise the limit.
          runbook_url: RUNBOOKS.md#hydrascalefewfilesleft
      - alert: HydrascaleWebhookEventsLost
        expr: max by (job) (hydrascale_webhook_events_dropped_total) > max by (job) (hydrascale_webhook_events_dropped_total offset 15m)
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: Events were dropped because an endpoint failed for too long. Repair or delete the webhook.
          runbook_url: RUNBOOKS.md#hydrascalewebhookeventslost
