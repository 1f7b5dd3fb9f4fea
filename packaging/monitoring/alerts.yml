# Alert rules for Prometheus. The jobs must be called levee-meta and levee-stored, as in prometheus.yml beside this file.
# `page` names the page of the operations guide with the remedy. Severities: critical, guests wait or soon will; warning,
# redundancy or speed is reduced.
groups:
  - name: levee-guests
    rules:
      - alert: LeveeVolumeStalled
        expr: max by (volume) (levee_volume_stalled_requests) > 0
        for: 5s
        labels: { severity: critical }
        annotations:
          summary: "Volume {{ $labels.volume }} is stalled: {{ $value }} requests of its guest are older than a second"
          description: "No data is lost, and the guest continues once the cause is gone. `levee doctor` shows the cause."
          page: troubleshooting.md

      - alert: LeveeVolumeDown
        expr: levee_condition{kind="volume",severity="error",condition!~"stalled|waiting|full"} == 1
        for: 15s
        labels: { severity: critical }
        annotations:
          summary: "Volume {{ $labels.subject }}: {{ $labels.condition }}"
          description: It is unavailable, in whole or in part. `levee doctor` shows the cause and the remedy.
          page: lose-a-node.md

      - alert: LeveeChunksWaiting
        expr: levee_chunks_waiting > 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} chunks of volume {{ $labels.volume }} cannot be written"
          description: Too few of their copies are reachable, so guests wait. Start the nodes that are down.
          page: lose-a-node.md

      - alert: LeveePacksUnreadable
        expr: levee_packs_unreadable > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} packs have too few fragments to be read"
          description: Reads of that data wait. Start the nodes that are down; `levee doctor` names the volumes.
          page: cold-data.md

      - alert: LeveeVolumeFull
        expr: max by (volume) (levee_volume_full) == 1
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "Writes to volume {{ $labels.volume }} wait because disks are full"
          description: They continue as soon as there is space. Add disks or nodes, or delete volumes or snapshots.
          page: capacity.md

      - alert: LeveeVolumeSlow
        expr: levee_volume_recent_latency_p99_seconds > 0.2 unless rate(levee_volume_throttled_seconds_total[5m]) > 0.01
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The 99th percentile latency of volume {{ $labels.volume }} is {{ $value | humanizeDuration }}"
          description: Look for a slow disk (levee_shard_oldest_io_seconds, levee_volume_evictions_total) or link (levee_link_latency_seconds).
          page: troubleshooting.md

  - name: levee-redundancy
    rules:
      - alert: LeveeRedundancyLost
        expr: levee_condition{kind="repair",condition=~"degraded|unknown|unfit",severity!="info"} == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: Chunks have been degraded, crowded or unconfirmed for 15 minutes
          description: That is longer than a restart takes. They are repaired once the node is back or its disks are declared dead; `levee doctor` shows the progress.
          page: repair.md

      - alert: LeveeRepairHeld
        expr: levee_repair_held == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: Repair is held
          description: Unreachable disks are not declared dead, because the network may be the cause. `levee doctor` shows the details.
          page: repair.md

      - alert: LeveeRepairStuck
        expr: sum(levee_repair_leaving_replicas) > 0 and sum(rate(levee_volume_copied_bytes_total[15m])) == 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} copies wait to be moved to other disks, and nothing was copied for half an hour"
          description: Check the free space on other nodes. `levee doctor` shows what repair waits for.
          page: repair.md

      - alert: LeveeBadBlocks
        expr: sum by (volume) (increase(levee_volume_bad_blocks_total[1h])) > 0
        labels: { severity: warning }
        annotations:
          summary: "Blocks of volume {{ $labels.volume }} were unreadable or failed their checksums"
          description: They were read from another copy and repaired. The log of the daemon names the disk; replace it if this happens again.
          page: replace-a-disk.md

  - name: levee-nodes
    rules:
      - alert: LeveeNodeDown
        expr: levee_condition{kind="node",condition=~"down|stopped",severity!="info"} == 1
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "Node {{ $labels.subject }} is {{ $labels.condition }}"
          description: It holds copies and is not in maintenance. Its guests wait; others continue with the remaining copies. Start it, or move its volumes.
          page: lose-a-node.md

      - alert: LeveeDaemonUnreachable
        # Silent during maintenance windows.
        expr: (up{job="levee-stored"} == 0) unless on() (levee_condition{kind="maintenance"} == 1)
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "Prometheus cannot reach the storage daemon at {{ $labels.instance }}"
          description: If LeveeNodeDown is silent, the daemon works. Check the relaying meta server and the token.
          page: lose-a-node.md

      - alert: LeveeDiskFailed
        expr: levee_disk_failed == 1
        labels: { severity: critical }
        annotations:
          summary: "Disk {{ $labels.disk }} of {{ $labels.instance }} has failed"
          description: Its copies are re-replicated to other disks with free space. Replace it.
          page: replace-a-disk.md

      - alert: LeveeDiskHangs
        expr: max by (instance, disk) (levee_shard_oldest_io_seconds) > 5
        labels: { severity: critical }
        annotations:
          summary: "Disk {{ $labels.disk }} of {{ $labels.instance }} has not completed an operation for {{ $value | humanizeDuration }}"
          description: After 30 seconds it is taken out of service. Check the kernel's log.
          page: replace-a-disk.md

      - alert: LeveeShardOutOfService
        expr: levee_shard_in_service == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "Shard {{ $labels.shard }} of disk {{ $labels.disk }} of {{ $labels.instance }} is out of service"
          description: The daemon tries to recover it, and reports the disk as failed if it cannot.
          page: replace-a-disk.md

      - alert: LeveeDiskReadErrors
        expr: sum by (instance, disk) (increase(levee_disk_read_errors_total[1h])) > 0
        labels: { severity: warning }
        annotations:
          summary: "Disk {{ $labels.disk }} of {{ $labels.instance }} returned read errors"
          description: Guests got the data from other copies. After 64 unreadable blocks within an hour, the disk is taken out of service.
          page: replace-a-disk.md

      - alert: LeveeDiskAlmostFull
        expr: levee_disk_used_bytes / levee_disk_capacity_bytes > 0.85
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Disk {{ $labels.disk }} of {{ $labels.instance }} is {{ $value | humanizePercentage }} full"
          description: Writes that need its space will wait once it is full. Add disks or nodes, or rebalance.
          page: expand.md

      - alert: LeveeLinkDown
        expr: (levee_link_up == 0) unless on() (levee_condition{kind="maintenance"} == 1)
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} does not reach node {{ $labels.node }}"
          description: If LeveeNodeDown is silent for it, check the network between the two, and firewalls.
          page: lose-a-node.md

  - name: levee-capacity
    rules:
      - alert: LeveeClusterFillsUp
        expr: levee_capacity_level == 1
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The cluster is filling up: its usage is above the warning level"
          description: Add disks or nodes, or delete volumes or snapshots.
          page: capacity.md

      - alert: LeveeDisksFillUp
        expr: max by (subject) (levee_condition{kind="capacity",subject=~"disks|chunks"}) == 1
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "Some disks are running out of space, or of room for new chunks ({{ $labels.subject }})"
          description: Writes will wait, even if other disks have space. `levee doctor` names a disk and the remedy.
          page: capacity.md

      - alert: LeveeClassFillsUp
        expr: levee_class_level > ignoring (class) group_left levee_capacity_level
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The {{ $labels.class }} disks are above the warning level, or full"
          description: Add disks of this class, free space on them, or move volumes to another class.
          page: capacity.md

      - alert: LeveeClusterFull
        expr: levee_capacity_level >= 2
        labels: { severity: critical }
        annotations:
          summary: "The cluster is full"
          description: New volumes, clones, snapshots and larger sizes are rejected. Add disks or nodes.
          page: capacity.md

  - name: levee-backups
    rules:
      - alert: LeveeScheduleOverdue
        expr: levee_schedule_overdue == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Schedule {{ $labels.schedule }} is overdue"
          description: A run has not happened, or its backups are not complete after 12 hours. `levee doctor` shows which.
          page: snapshots.md

      - alert: LeveeScheduleFailed
        expr: levee_condition{kind="snapshot",condition="failed"} == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Schedule {{ $labels.subject }} did not complete"
          description: Snapshots or backups have failed, or no host makes the backups. `levee doctor` shows the cause.
          page: snapshots.md

      - alert: LeveeScheduleMissesVolumes
        expr: levee_schedule_uncovered_volumes > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Schedule {{ $labels.schedule }} no longer covers {{ $value }} volumes after a rename"
          description: It followed a renamed volume, and nothing protects the volume that has the name now. Create the schedule again.
          page: snapshots.md

      - alert: LeveeMetaBackupOverdue
        # The limit of `levee doctor`, 26 hours. Lower it to fit your timer.
        expr: max(levee_meta_backup_age_seconds) > 93600
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The last metadata backup was saved {{ $value | humanizeDuration }} ago"
          description: If all meta servers are lost, so are newer volumes. Check levee-meta-backup.service and its token.
          page: quorum-loss.md

      - alert: LeveeMetaBackupMissing
        expr: max(levee_meta_volumes) > 0 unless on() levee_meta_backup_age_seconds
        for: 1d
        labels: { severity: warning }
        annotations:
          summary: The cluster has volumes, but no metadata backup
          description: If all meta servers are lost, so are the volumes. Enable levee-meta-backup.timer.
          page: quorum-loss.md

  - name: levee-replication
    rules:
      - alert: LeveeReplicationBehind
        expr: levee_replication_behind == 1 unless levee_replication_suspended + levee_replication_two_primaries > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The standby of replication group {{ $labels.group }} is behind"
          description: If the primary site is lost, so are its newer writes. `levee doctor` shows the lag and the cause.
          page: replication.md

      - alert: LeveeReplicationTwoPrimaries
        expr: levee_replication_two_primaries == 1
        labels: { severity: critical }
        annotations:
          summary: "Replication group {{ $labels.group }} has two primaries"
          description: The sites' data diverges. Stop the guests at the superseded site, and rejoin it.
          page: replication.md

      - alert: LeveeReplicationSuspended
        expr: levee_replication_suspended == 1
        labels: { severity: critical }
        annotations:
          summary: "Replication group {{ $labels.group }} is suspended"
          description: Nothing is replicated until you decide which site has the good data. `levee doctor` shows how.
          page: replication.md

  - name: levee-meta
    rules:
      - alert: LeveeCredentialExpires
        expr: min by (kind) (levee_credential_expiry_seconds) < 14 * 86400
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "A {{ $labels.kind }} expires in {{ $value | humanizeDuration }}"
          description: The service or daemon that uses it stops working then. `levee doctor` names it.
          page: security.md

      - alert: LeveeKeysFailing
        expr: levee_meta_keys_failing > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Meta server {{ $labels.instance }} cannot unwrap the keys of {{ $value }} projects"
          description: As leader it may fail to open encrypted volumes. Restore its key provider; `levee doctor` shows the error.
          page: encryption.md

      - alert: LeveeNoLeader
        expr: (sum(levee_meta_leader) or vector(0)) < 1
        for: 15s
        labels: { severity: critical }
        annotations:
          summary: The meta servers have no leader
          description: Nothing can be created or attached; attached volumes continue, except for writes to new parts. Start the meta servers that are down.
          page: quorum-loss.md

      - alert: LeveeMetaServerDown
        expr: up{job="levee-meta"} == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "Meta server {{ $labels.instance }} is unreachable"
          description: The cluster works while a majority of the meta servers is up. Restart it. If it runs,
            check whether Prometheus' token has expired.
          page: quorum-loss.md

      - alert: LeveeMetaServerBehind
        expr: levee_meta_member_behind_entries > 1000
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "Meta server {{ $labels.member }} is {{ $value }} log entries behind"
          description: Until it catches up, it adds no redundancy. Check whether it is down or cut off, or has a slow disk.
          page: quorum-loss.md

      - alert: LeveeClocksDiffer
        expr: levee_condition{subject="clocks",condition="unfit"} == 1 or levee_meta_clock_error_seconds != 0
        labels: { severity: warning }
        annotations:
          summary: The clocks of the cluster's hosts differ by more than a minute
          description: levee doctor names the wrong clock. Correct it, and check NTP on its host.
          page: clocks.md

      - alert: LeveeClockUnconfirmed
        expr: levee_meta_clock_confirmed == 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "No other host confirms the time of meta server {{ $labels.instance }}"
          description: Expired volumes stay in the trash meanwhile. Check the host's clock. If it is right, nothing needs to be done.
          page: clocks.md

      - alert: LeveeMetaCommitsSlow
        expr: histogram_quantile(0.99, sum by (le) (rate(levee_meta_commit_seconds_bucket[5m]))) > 0.5
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The 99th percentile commit latency of the meta servers is {{ $value | humanizeDuration }}"
          description: A majority must make each change durable. Check the disks of the meta servers, and the network between them.
          page: troubleshooting.md

      - alert: LeveeApiFails
        expr: sum(rate(levee_meta_requests_total{status=~"5.."}[5m])) > 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The API returns {{ $value | humanize }} server errors per second"
          description: levee_meta_requests_total shows which, by route and status.
          page: troubleshooting.md

      - alert: LeveeElections
        expr: increase(levee_meta_term[10m]) > 3
        labels: { severity: warning }
        annotations:
          summary: The meta servers elect a new leader again and again
          description: Changes wait during each election. Check the load of their hosts, and the network between them.
          page: troubleshooting.md
