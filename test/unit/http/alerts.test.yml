# Input for `promtool test rules`. In each case one series becomes unhealthy and another does not.
rule_files:
  - ../../../src/docs/alerts.yml
evaluation_interval: 1m
tests:
  - interval: 1m
    input_series:
      - { series: 'up{job="raft",instance="a"}', values: 1x9 0x60 }
      - { series: 'up{job="other",instance="b"}', values: 0x70 }
      - { series: 'raft_has_leader{instance="a"}', values: 1x9 0x60 }
      # A removed node.
      - { series: 'raft_has_leader{instance="c"}', values: 1x9 0x60 }
      - { series: 'raft_is_non_member{instance="c"}', values: 0x9 1x60 }
      # An election that happens to coincide with a scrape.
      - { series: 'raft_has_leader{instance="b"}', values: 1x8 0 1x19 0 1x40 }
      - { series: 'raft_voters{instance="a"}', values: 3x70 }
      - { series: 'raft_voters{instance="b"}', values: 3x70 }
      - { series: 'raft_voters_reachable{instance="a"}', values: 3x9 2x60 }
      - { series: 'raft_voters_reachable{instance="b"}', values: 3x70 }
      - { series: 'raft_leader_changes_total{instance="a"}', values: 1x9 1+1x60 }
      - { series: 'raft_leader_changes_total{instance="b"}', values: 1x19 2x50 }
      - { series: 'raft_follower_lag_entries{follower="2"}', values: 0x9 0+5000x60 }
      - { series: 'raft_follower_lag_entries{follower="3"}', values: 50x70 }
      - { series: 'raft_appends_rejected_total{reason="disk_full"}', values: 0x9 0+1x60 }
      - { series: 'raft_appends_rejected_total{reason="if_last_mismatch"}', values: 0+1x70 }
      - { series: 'raft_corruptions_found_total{instance="a"}', values: 0x9 1x60 }
      - { series: 'raft_corruptions_found_total{instance="b"}', values: 0x70 }
      - { series: 'raft_corruptions_unrepaired{instance="a"}', values: 0x9 1x60 }
      - { series: 'raft_corruptions_unrepaired{instance="b"}', values: 0x29 1 0x40 }
      - { series: 'raft_datagrams_dropped_total{reason="wrong_key"}', values: 0x9 0+600x60 }
      - { series: 'raft_datagrams_dropped_total{reason="duplicate"}', values: 0+600x70 }
      - series: 'raft_store_retained_log_bytes{instance="a"}'
        values: 100000000x9 900000000x60
      # This store retains more than 256 MB, but not too much for the size of its snapshot.
      - series: 'raft_store_retained_log_bytes{instance="b"}'
        values: 300000000x70
      - series: 'raft_store_snapshot_bytes{instance="a"}'
        values: 0x70
      - series: 'raft_store_snapshot_bytes{instance="b"}'
        values: 50000000x70
      - { series: 'raft_fsync_duration_seconds_bucket{le="0.1"}', values: 0+10x9 90x60 }
      - { series: 'raft_fsync_duration_seconds_bucket{le="1"}', values: 0+10x70 }
      - { series: 'raft_fsync_duration_seconds_bucket{le="+Inf"}', values: 0+10x70 }
      - { series: 'raft_disk_free_bytes{instance="a"}', values: 1000-1x70 }
      - { series: 'raft_disk_free_bytes{instance="b"}', values: 1000000-1x70 }
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 9m
        exp_samples: []
      - expr: >
          count by (alertname, instance, follower, reason)
          (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - { labels: '{alertname="RaftNodeDown",instance="a"}', value: 1 }
          - { labels: '{alertname="RaftNodeNotMember",instance="c"}', value: 1 }
          - { labels: '{alertname="RaftNoLeader",instance="a"}', value: 1 }
          - { labels: '{alertname="RaftVoterUnreachable",instance="a"}', value: 1 }
          - { labels: '{alertname="RaftFrequentLeaderChanges",instance="a"}', value: 1 }
          - { labels: '{alertname="RaftFollowerLagging",follower="2"}', value: 1 }
          - { labels: '{alertname="RaftDiskFull",reason="disk_full"}', value: 1 }
          - { labels: '{alertname="RaftSlowDisk"}', value: 1 }
          - { labels: '{alertname="RaftCorruptionFound",instance="a"}', value: 1 }
          - { labels: '{alertname="RaftCorruptionNotRepaired",instance="a"}', value: 1 }
          - { labels: '{alertname="RaftDatagramsDropped",reason="wrong_key"}', value: 1 }
          - labels: '{alertname="RaftStoreRetainsLog",instance="a"}'
            value: 1
      - expr: count by (instance) (ALERTS{alertname="RaftDiskFillingUp",alertstate="firing"})
        eval_time: 65m
        exp_samples:
          - { labels: '{instance="a"}', value: 1 }
  - interval: 1m
    input_series:
      - { series: 'raft_service_up{job="down",service="store"}', values: 1x4 0x10 }
      - { series: 'raft_has_leader{job="down"}', values: 1x15 }
      - { series: 'raft_service_up{job="restarted",service="store"}', values: 1x9 0 1x4 }
      - { series: 'raft_service_restarts_total{job="restarted"}', values: 0x9 1x5 }
      - { series: 'raft_service_restarts_total{job="crashing"}', values: 0+1x15 }
      - { series: 'raft_service_up{job="leaderless",service="store"}', values: 0x15 }
      - { series: 'raft_has_leader{job="leaderless"}', values: 0x15 }
      - { series: 'raft_store_size_bytes{job="roomy"}', values: 79x15 }
      - { series: 'raft_store_quota_bytes{job="roomy"}', values: 100x15 }
      - { series: 'raft_store_size_bytes{job="filling"}', values: 80x15 }
      - { series: 'raft_store_quota_bytes{job="filling"}', values: 100x15 }
      - { series: 'raft_store_full{job="filling"}', values: 0x15 }
      - { series: 'raft_store_full{job="full",instance="a"}', values: 1x15 }
      - { series: 'raft_store_full{job="full",instance="b"}', values: 1x15 }
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="RaftServiceDown",job="down"}', value: 1 }
          - { labels: '{alertname="RaftServiceRestarting",job="crashing"}', value: 1 }
          - { labels: '{alertname="RaftNoLeader",job="leaderless"}', value: 1 }
          - { labels: '{alertname="RaftStoreFillingUp",job="filling"}', value: 1 }
          - { labels: '{alertname="RaftStoreFull",job="full"}', value: 1 }
  - interval: 1m
    input_series:
      - { series: 'raft_tls_certificate_expiry_timestamp_seconds{job="31d"}', values: 2678400x15 }
      - { series: 'raft_tls_certificate_expiry_timestamp_seconds{job="29d"}', values: 2505600x15 }
      - { series: 'raft_tls_certificate_expiry_timestamp_seconds{job="expired"}', values: 1x15 }
      - series: 'raft_tls_certificate_expiry_timestamp_seconds{job="renewed"}'
        values: 86400x8 9000000x6
      - { series: 'raft_clock_timestamp_seconds{job="right"}', values: 2+60x15 }
      - { series: 'raft_clock_timestamp_seconds{job="ahead"}', values: 3600+60x15 }
      - { series: 'raft_clock_timestamp_seconds{job="behind"}', values: -3600+60x15 }
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="RaftCertificateExpiring",job="29d"}', value: 1 }
          - { labels: '{alertname="RaftCertificateExpiring",job="expired"}', value: 1 }
          - { labels: '{alertname="RaftClockWrong",job="ahead"}', value: 1 }
          - { labels: '{alertname="RaftClockWrong",job="behind"}', value: 1 }
  - interval: 1m
    input_series:
      - { series: 'raft_backup_age_seconds{job="nightly",instance="1"}', values: 86400+60x20 }
      - { series: 'raft_backup_age_seconds{job="nightly",instance="cut off"}', values: 200000x20 }
      - { series: 'raft_backup_age_seconds{job="stopped",instance="1"}', values: 172800x20 }
      - { series: 'raft_backup_age_seconds{job="stopped",instance="2"}', values: 172801x20 }
      - { series: 'raft_backup_age_seconds{job="wrong clock"}', values: -31536000x20 }
    alert_rule_test:
      - alertname: RaftBackupOld
        eval_time: 15m
        exp_alerts:
          - exp_labels: { job: stopped, severity: warning }
            exp_annotations:
              summary: There has been no complete backup for 2d 0h 0m 0s.
              description: Run the scheduled 'raft backup' by hand to see why it fails.
          - exp_labels: { job: wrong clock, severity: warning }
            exp_annotations:
              summary: There has been no complete backup for 365d 0h 0m 0s.
              description: Run the scheduled 'raft backup' by hand to see why it fails.
  - interval: 1m
    input_series:
      - { series: 'raft_key_rotation_in_progress{job="missed",instance="1"}', values: 0x15 }
      - { series: 'raft_key_rotation_in_progress{job="missed",instance="2"}', values: 1x15 }
      - { series: 'raft_key_rotation_in_progress{job="even",instance="1"}', values: 1x15 }
      - { series: 'raft_key_rotation_in_progress{job="even",instance="2"}', values: 1x15 }
      - { series: 'raft_key_file_rejected{job="damaged"}', values: 1x15 }
      - { series: 'raft_key_file_rejected{job="even"}', values: 0x15 }
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 12m
        exp_samples:
          - { labels: '{alertname="RaftKeyRotationUneven",job="missed"}', value: 1 }
          - { labels: '{alertname="RaftKeyFileRejected",job="damaged"}', value: 1 }
