# promtool test rules alerts-test.yaml
# Each alert fires for the job `bad`, and not for the job `good`.
rule_files: [alerts.yaml]
tests:
  # After an outage of more than a day, only `up` is left.
  - interval: 1m
    input_series:
      - {series: 'up{job="hydrascale",instance="a"}', values: 0x60}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertstate="firing",alertname=~".*Down"})
        eval_time: 30m
        exp_samples: [{labels: '{job="hydrascale"}', value: 2}]
  - interval: 1m
    input_series:
      - {series: 'up{job="bad",instance="a"}', values: 1 0x60}
      - {series: 'up{job="good",instance="a"}', values: 1x60}
      - {series: 'hydrascale_raft_term{job="bad",instance="a"}', values: 1 stale}
      - {series: 'hydrascale_raft_term{job="good",instance="a"}', values: 1x60}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HydrascaleReplicaDown",alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{job="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'up{job="bad",instance="a"}', values: 1 0x60}
      - {series: 'up{job="good",instance="a"}', values: 1x60}
      - {series: 'hydrascale_raft_term{job="bad",instance="a"}', values: 1 stale}
      - {series: 'hydrascale_raft_term{job="good",instance="a"}', values: 1x60}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HydrascaleClusterDown",alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{job="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'hydrascale_raft_commits{job="bad",instance="a"}', values: 0x60}
      - {series: 'hydrascale_raft_commits{job="good",instance="a"}', values: 1x28 0 1x30}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HydrascaleReplicaDoesNotCommit",alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{job="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'hydrascale_raft_tolerated_failures{job="bad",instance="a"}', values: 0x60}
      - {series: 'hydrascale_raft_tolerated_failures{job="good",instance="a"}', values: 1x60}
      - {series: 'hydrascale_raft_is_leader{job="bad",instance="a"}', values: 1x60}
      - {series: 'hydrascale_raft_is_leader{job="good",instance="a"}', values: 1x60}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HydrascaleNoFailureTolerated",alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{job="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'hydrascale_raft_leaderships_total{job="bad",instance="a"}', values: 0+1x60}
      - {series: 'hydrascale_raft_leaderships_total{job="good",instance="a"}', values: 0x20 3x40}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HydrascaleFrequentElections",alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{job="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'hydrascale_raft_applied_index{job="bad",instance="a"}', values: 5x60}
      - {series: 'hydrascale_raft_applied_index{job="good",instance="a"}', values: 0+60x60}
      - {series: 'hydrascale_raft_committed_index{job="bad",instance="a"}', values: 0+60x60}
      - {series: 'hydrascale_raft_committed_index{job="good",instance="a"}', values: 30+60x60}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HydrascaleReplicaLags",alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{job="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'hydrascale_raft_log_sync_micros_total{job="bad",instance="a"}', values: 0+12000000x60}
      - {series: 'hydrascale_raft_log_sync_micros_total{job="good",instance="a"}', values: 0+60000x60}
      - {series: 'hydrascale_raft_log_syncs_total{job="bad",instance="a"}', values: 0+60x60}
      - {series: 'hydrascale_raft_log_syncs_total{job="good",instance="a"}', values: 0+60x60}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HydrascaleSlowDisk",alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{job="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'hydrascale_raft_proposals_failed_total{job="bad",instance="a"}', values: 0+60x60}
      - {series: 'hydrascale_raft_proposals_failed_total{job="good",instance="a"}', values: 0x25 9x35}
      - {series: 'hydrascale_raft_proposals_unknown_total{job="bad",instance="a"}', values: 5x60}
      - {series: 'hydrascale_raft_proposals_unknown_total{job="good",instance="a"}', values: 5x60}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HydrascaleWritesFail",alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{job="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'hydrascale_findings{job="bad",code="oidc_refresh_failed"}', values: 1x60}
      - {series: 'hydrascale_findings{job="good",code="rejoin_secret_used"}', values: 1x60}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HydrascaleOutsideServiceFails",alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{job="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'hydrascale_log_streams_stalled{job="bad"}', values: 1x60}
      - {series: 'hydrascale_log_streams_stalled{job="good"}', values: 0x60}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HydrascaleLogStreamStalled",alertstate="firing"})
        eval_time: 3m
        exp_samples: [{labels: '{job="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'hydrascale_raft_store_damages_total{job="bad",instance="a"}', values: 1x60}
      - {series: 'hydrascale_raft_store_damages_total{job="good",instance="a"}', values: 0x28 1 0x30}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HydrascaleStoreDamaged",alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{job="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'hydrascale_routers_failing{job="bad",instance="a"}', values: 1x60}
      - {series: 'hydrascale_routers_failing{job="good",instance="a"}', values: 0x60}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HydrascaleRouterFails",alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{job="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'hydrascale_acme_renewal_timestamp_seconds{job="bad",instance="a"}', values: 1x90}
      - {series: 'hydrascale_acme_renewal_timestamp_seconds{job="good",instance="a"}', values: 0x90}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HydrascaleCertificateNotRenewed",alertstate="firing"})
        eval_time: 80m
        exp_samples: [{labels: '{job="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'hydrascale_backups_failed_total{job="bad",instance="a"}', values: 0x10 1x50}
      - {series: 'hydrascale_backups_failed_total{job="good",instance="a"}', values: 5x60}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HydrascaleBackupFails",alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{job="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'hydrascale_backup_interval_seconds{job="bad",instance="a"}', values: 86400x60}
      - {series: 'hydrascale_backup_directory_age_seconds{job="bad",instance="a"}', values: 0+60x60}
      - {series: 'hydrascale_backup_bucket_age_seconds{job="bad",instance="a"}', values: 90000+60x60}
      - {series: 'hydrascale_backup_interval_seconds{job="good",instance="a"}', values: 86400x60}
      - {series: 'hydrascale_backup_directory_age_seconds{job="good",instance="a"}', values: 86000+60x60}
      - {series: 'hydrascale_backup_bucket_age_seconds{job="good",instance="a"}', values: 0x60}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HydrascaleBackupTooOld",alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{job="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'hydrascale_client_limit_hits_total{job="bad",instance="a"}', values: 0+120x60}
      - {series: 'hydrascale_client_limit_hits_total{job="good",instance="a"}', values: 0+5x60}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HydrascaleClientsLimited",alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{job="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'hydrascale_api_authentication_failures_total{job="bad",instance="a"}', values: 0+60x60}
      - {series: 'hydrascale_api_authentication_failures_total{job="good",instance="a"}', values: 0+5x60}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HydrascaleAuthenticationFails",alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{job="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'process_open_fds{job="bad",instance="a"}', values: 90x60}
      - {series: 'process_open_fds{job="good",instance="a"}', values: 10x60}
      - {series: 'process_max_fds{job="bad",instance="a"}', values: 100x60}
      - {series: 'process_max_fds{job="good",instance="a"}', values: 100x60}
      - {series: 'hydrascale_raft_term{job="bad",instance="a"}', values: 5x60}
      - {series: 'hydrascale_raft_term{job="good",instance="a"}', values: 5x60}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HydrascaleFewFilesLeft",alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{job="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'hydrascale_webhook_events_dropped_total{job="bad",instance="a"}', values: 0x20 1x40}
      - {series: 'hydrascale_webhook_events_dropped_total{job="good",instance="a"}', values: 5x20 0 5x40}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HydrascaleWebhookEventsLost",alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{job="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'hydrascale_disk_free_bytes{job="bad",instance="a"}', values: 1e9x60}
      - {series: 'hydrascale_disk_free_bytes{job="good",instance="a"}', values: 3e9x60}
      - {series: 'hydrascale_disk_size_bytes{job="bad",instance="a"}', values: 1e11x60}
      - {series: 'hydrascale_disk_size_bytes{job="good",instance="a"}', values: 1e11x60}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HydrascaleDiskNearlyFull",alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{job="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'hydrascale_round_trip_max_seconds{job="bad",instance="a"}', values: 0.3x60}
      - {series: 'hydrascale_round_trip_max_seconds{job="good",instance="a"}', values: 0.17x60}
      - {series: 'hydrascale_round_trip_limit_seconds{job="bad",instance="a"}', values: 0.25x60}
      - {series: 'hydrascale_round_trip_limit_seconds{job="good",instance="a"}', values: 0.25x60}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HydrascaleLongRoundTrip",alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{job="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'hydrascale_clock_offset_seconds{job="bad",instance="a"}', values: -10800x60}
      - {series: 'hydrascale_clock_offset_seconds{job="good",instance="a"}', values: 0.5x60}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HydrascaleClockWrong",alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{job="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'hydrascale_clock_unconfirmed{job="bad",instance="a"}', values: 1x60}
      - {series: 'hydrascale_clock_unconfirmed{job="good",instance="a"}', values: 0x60}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HydrascaleTimeUnconfirmed",alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{job="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'hydrascale_state_differences{job="bad",instance="a"}', values: 1x60}
      - {series: 'hydrascale_state_differences{job="good",instance="a"}', values: 0x60}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HydrascaleStateDiffers",alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{job="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'hydrascale_other_clusters{job="bad",instance="a"}', values: 1x60}
      - {series: 'hydrascale_other_clusters{job="good",instance="a"}', values: 0x60}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HydrascaleTwoClusters",alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{job="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'hydrascale_preflight_errors{job="bad"}', values: 1x60}
      - {series: 'hydrascale_preflight_errors{job="good"}', values: 1x2 0x58}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HydrascaleRestartWouldFail",alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{job="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'hydrascale_tls_certificate_expiry_timestamp_seconds{job="bad"}', values: 7200x60}
      - {series: 'hydrascale_tls_certificate_expiry_timestamp_seconds{job="good"}', values: 0x60}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HydrascaleTlsCertificateExpires",alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{job="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'hydrascale_findings{job="bad",code="replica_halted",severity="error"}', values: 1x480}
      - {series: 'hydrascale_findings{job="good",code="replica_halted",severity="error"}', values: 1x10 0x470}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HydrascaleStatusError",alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{job="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'hydrascale_findings{job="bad",code="config_differs",severity="warning"}', values: 1x480}
      - {series: 'hydrascale_findings{job="good",code="config_differs",severity="warning"}', values: 1x10 0x470}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HydrascaleStatusWarning",alertstate="firing"})
        eval_time: 7h
        exp_samples: [{labels: '{job="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'up{job="bad"}', values: 1 stale}
      - {series: 'up{job="good"}', values: 1x60}
      - {series: 'hydrascale_raft_term{job="bad"}', values: 1 stale}
      - {series: 'hydrascale_raft_term{job="good"}', values: 1x60}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HydrascaleClusterDown",alertstate="firing"})
        eval_time: 3m
        exp_samples: [{labels: '{job="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'up{job="other"}', values: 1x60}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HydrascaleNotScraped",alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'up{job="bad"}', values: 1x60}
      - {series: 'up{job="good"}', values: 1x60}
      - {series: 'hydrascale_raft_members{job="bad"}', values: 2x60}
      - {series: 'hydrascale_raft_members{job="good"}', values: 1x60}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HydrascaleReplicaMissing",alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{job="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'hydrascale_raft_tolerated_failures{job="bad"}', values: 0x60}
      - {series: 'hydrascale_raft_tolerated_failures{job="good"}', values: 0x60}
      - {series: 'hydrascale_raft_is_leader{job="bad"}', values: 1x60}
      - {series: 'hydrascale_raft_is_leader{job="good"}', values: 1x60}
      - {series: 'hydrascale_raft_members{job="bad"}', values: 2x60}
      - {series: 'hydrascale_raft_members{job="good"}', values: 1x60}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HydrascaleNoFailureTolerated",alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{job="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'hydrascale_findings{job="bad",code="rejoin_secret_used"}', values: 1x60}
      - {series: 'hydrascale_findings{job="good",code="rejoin_secret_used"}', values: 0x60}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HydrascaleReplicaRejoined",alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{job="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'hydrascale_findings{job="bad",code="tls_certificate_expiring"}', values: 1x60}
      - {series: 'hydrascale_findings{job="good",code="tls_certificate_expiring"}', values: 0x60}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HydrascaleTlsCertificateExpiresSoon",alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{job="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'hydrascale_findings{job="bad",code="policy_file_invalid"}', values: 1x60}
      - {series: 'hydrascale_findings{job="good",code="versions_differ"}', values: 1x60}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HydrascaleUrgentWarning",alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{job="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'hydrascale_acme_expiry_timestamp_seconds{job="bad"}', values: 7200x60}
      - {series: 'hydrascale_acme_expiry_timestamp_seconds{job="good"}', values: 86400x60}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HydrascaleTlsCertificateExpires",alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{job="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'hydrascale_peer_certificate_expiry_timestamp_seconds{job="bad"}', values: 1e6x60}
      - {series: 'hydrascale_peer_certificate_expiry_timestamp_seconds{job="good"}', values: 1e7x60}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HydrascalePeerCertificateExpires",alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{job="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'hydrascale_backup_interval_seconds{job="bad"}', values: 0x60}
      - {series: 'hydrascale_backup_interval_seconds{job="good"}', values: 86400x60}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HydrascaleBackupsOff",alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{job="bad"}', value: 1}]
