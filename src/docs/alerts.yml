# Example Prometheus alert rules for raft. Adjust the thresholds to your workload.
groups:
  - name: raft
    rules:
      - alert: RaftNodeDown
        expr: up{job="raft"} == 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: Prometheus cannot scrape {{ $labels.instance }}.
          description: The node is stopped, frozen or unreachable. Run 'raft status'.

      - alert: RaftNodeNotMember
        expr: raft_is_non_member == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} is running, but is not a member of its cluster."
          description: Stop the node, or make it a member. Run 'raft status' for the commands.

      - alert: RaftNoLeader
        expr: raft_has_leader == 0 unless on (job, instance) raft_is_non_member == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} has no leader."
          description: If no node has a leader, all appends fail. Run 'raft status'.

      - alert: RaftVoterUnreachable
        expr: raft_voters_reachable < raft_voters
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} cannot reach every voter."
          description: The cluster may not survive another failure. Run 'raft status'.

      - alert: RaftFrequentLeaderChanges
        expr: increase(raft_leader_changes_total[15m]) > 4
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has seen many leader changes in 15 minutes."
          description: Look for packet loss, a slow disk or an overloaded machine.

      - alert: RaftFollowerLagging
        expr: raft_follower_lag_entries > 10000
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: Node {{ $labels.follower }} is far behind the leader.
          description: Check that the node is running, and check its disk and network.

      - alert: RaftDiskFull
        expr: increase(raft_appends_rejected_total{reason="disk_full"}[5m]) > 0
        labels:
          severity: critical
        annotations:
          summary: The cluster rejects appends because too many disks are full.
          description: Run 'raft status -v' to see what fills the disk and what to do.

      - alert: RaftDiskFillingUp
        expr: predict_linear(raft_disk_free_bytes[6h], 24 * 3600) < 0
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: The disk of {{ $labels.instance }} will be full within a day.
          description: Run 'raft status -v' to see what fills the disk and what to do.

      # The threshold suits a nightly backup. A negative age means that the clock has gone back.
      - alert: RaftBackupOld
        expr: min by (job) (abs(raft_backup_age_seconds)) > 26 * 3600
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: There has been no complete backup for {{ $value | humanizeDuration }}.
          description: Run the scheduled 'raft backup' by hand to see why it fails.

      - alert: RaftSlowDisk
        expr: histogram_quantile(0.99, rate(raft_fsync_duration_seconds_bucket[5m])) > 0.1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: Disk syncs on {{ $labels.instance }} take more than 100 ms.
          description: Slow syncs delay appends. Look for other programs that use the disk.

      - alert: RaftCorruptionFound
        expr: increase(raft_corruptions_found_total[1h]) > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has found corruption in its log."
          description: The node tries to repair it, but the disk may be failing.

      - alert: RaftCorruptionNotRepaired
        expr: raft_corruptions_unrepaired > 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} has not been able to repair its log."
          description: Run 'raft status -v' to see what is corrupt and what to do.

      - alert: RaftDatagramsDropped
        expr: rate(raft_datagrams_dropped_total{reason!="duplicate"}[5m]) > 1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} drops datagrams ({{ $labels.reason }})."
          description: Run 'raft help metrics dropped-datagrams' to see what this reason means.

      # The store writes a snapshot once the log has grown by 16 MB and by four times the size of
      # its last snapshot.
      - alert: RaftStoreRetainsLog
        expr: raft_store_retained_log_bytes > 256e6 + 10 * raft_store_snapshot_bytes
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: The key-value store keeps the log from being trimmed.
          description: It needs a newer snapshot. Run 'raft status -v' for the remedy.

      # No service works without a leader, which RaftNoLeader reports.
      - alert: RaftServiceDown
        expr: raft_service_up == 0 unless on (job, instance) raft_has_leader == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: The {{ $labels.service }} service of {{ $labels.instance }} is down.
          description: Run 'raft status -v' to see why, and what to do.

      - alert: RaftServiceRestarting
        expr: increase(raft_service_restarts_total[15m]) > 3
        labels:
          severity: warning
        annotations:
          summary: The {{ $labels.service }} service of {{ $labels.instance }} keeps restarting.
          description: It crashes or hangs. Check the node's log and the machine's free memory.

      - alert: RaftCertificateExpiring
        expr: (raft_tls_certificate_expiry_timestamp_seconds - time()) / 86400 < 30
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: >-
            A certificate in --tls-{{ $labels.file }} of {{ $labels.instance }} expires within 30
            days, or has expired.
          description: Run 'raft status -v' to see which one, and replace it in that file.

      - alert: RaftKeyRotationUneven
        expr: >
          max by (job) (raft_key_rotation_in_progress)
          > min by (job) (raft_key_rotation_in_progress)
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: A step of a cluster key rotation has reached only some nodes.
          description: A node may still accept the previous key. 'raft status -v' has the remedy.

      - alert: RaftKeyFileRejected
        expr: raft_key_file_rejected == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} ignores its key file, and may fail at its next start."
          description: Run 'raft status -v' to see why, and what to do.

      - alert: RaftClockWrong
        expr: abs(raft_clock_timestamp_seconds - timestamp(raft_clock_timestamp_seconds)) > 300
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: The clock of {{ $labels.instance }} differs from the clock of Prometheus.
          description: Run 'raft status -v' to compare the clocks, and correct the wrong one.

      - alert: RaftStoreFillingUp
        expr: max by (job) (raft_store_size_bytes / raft_store_quota_bytes) >= 0.8
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: The key-value store is {{ $value | humanizePercentage }} full.
          description: Run 'raft kv quota' to see what fills the store, and how to make room.

      - alert: RaftStoreFull
        expr: max by (job) (raft_store_full) == 1
        labels:
          severity: critical
        annotations:
          summary: The key-value store is full, and refuses writes that do not fit.
          description: Reads still work. Run 'raft kv quota' to see how to make room.
