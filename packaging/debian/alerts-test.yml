# Tests of the alert rules: promtool test rules packaging/debian/alerts-test.yml
rule_files: [../monitoring/alerts.yml]
evaluation_interval: 1m
tests:
  - name: a healthy cluster fires nothing
    interval: 1m
    input_series:
      - { series: 'levee_volume_stalled_requests{volume="v"}', values: 0+0x40 }
      - { series: 'levee_chunks_waiting{volume="v"}', values: 0+0x40 }
      - { series: 'levee_volume_full{volume="v"}', values: 0+0x40 }
      - { series: levee_packs_unreadable, values: 0+0x40 }
      - { series: 'levee_volume_recent_latency_p99_seconds{volume="v"}', values: 0.001+0x40 }
      - { series: 'levee_repair_held', values: 0+0x40 }
      - { series: 'levee_repair_leaving_replicas{volume="v"}', values: 0+0x40 }
      - { series: 'levee_volume_copied_bytes_total{volume="v"}', values: 0+0x40 }
      - { series: 'levee_volume_bad_blocks_total{volume="v"}', values: 7+0x40 }
      - { series: 'up{job="levee-stored"}', values: 1+0x40 }
      - { series: 'up{job="levee-meta"}', values: 1+0x40 }
      - { series: 'levee_disk_failed{instance="n1",disk="1"}', values: 0+0x40 }
      - { series: 'levee_shard_oldest_io_seconds{instance="n1",disk="1"}', values: 0+0x40 }
      - { series: 'levee_shard_in_service{instance="n1",disk="1"}', values: 1+0x40 }
      - { series: 'levee_disk_read_errors_total{instance="n1",disk="1"}', values: 7+0x40 }
      - { series: 'levee_disk_used_bytes{instance="n1",disk="1"}', values: 50+0x40 }
      - { series: 'levee_disk_capacity_bytes{instance="n1",disk="1"}', values: 100+0x40 }
      - { series: 'levee_link_up{node="n2"}', values: 1+0x40 }
      - { series: 'levee_capacity_level{instance="a"}', values: 0+0x40 }
      - { series: 'levee_schedule_overdue{schedule="s"}', values: 0+0x40 }
      - { series: 'levee_schedule_uncovered_volumes{schedule="s"}', values: 0+0x40 }
      - { series: 'levee_meta_backup_age_seconds', values: 90000+0x40 }
      - { series: 'levee_credential_expiry_seconds{kind="token"}', values: 1300000+0x40 }
      - { series: 'levee_meta_volumes', values: 1+0x40 }
      - { series: 'levee_meta_keys_failing', values: 0+0x40 }
      - { series: 'levee_meta_leader', values: 1+0x40 }
      - { series: 'levee_meta_member_behind_entries{member="2"}', values: 0+0x40 }
      - { series: 'levee_meta_clock_error_seconds', values: 0+0x40 }
      - { series: 'levee_meta_clock_confirmed', values: 1+0x40 }
      - { series: 'levee_meta_commit_seconds_bucket{le="0.1"}', values: 0+9x40 }
      - { series: 'levee_meta_commit_seconds_bucket{le="1"}', values: 0+9x40 }
      - { series: 'levee_meta_commit_seconds_bucket{le="+Inf"}', values: 0+9x40 }
      - { series: 'levee_meta_requests_total{status="503"}', values: 7+0x40 }
      - { series: 'levee_meta_term', values: 7+0x40 }
      - { series: 'levee_replication_behind{group="g"}', values: 0+0x40 }
      - { series: 'levee_replication_two_primaries{group="g"}', values: 0+0x40 }
      - { series: 'levee_replication_suspended{group="g"}', values: 0+0x40 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples: []

  - name: each fault fires its alert
    interval: 1m
    input_series:
      - { series: 'levee_volume_stalled_requests{volume="v"}', values: 3+0x40 }
      - { series: 'levee_condition{kind="volume",subject="v",condition="down",severity="error"}', values: 1+0x40 }
      - { series: 'levee_chunks_waiting{volume="v"}', values: 1+0x40 }
      - { series: 'levee_volume_full{volume="v"}', values: 1+0x40 }
      - { series: levee_packs_unreadable, values: 1+0x40 }
      - { series: 'levee_volume_recent_latency_p99_seconds{volume="v"}', values: 1+0x40 }
      - { series: 'levee_condition{kind="repair",subject="chunks",condition="degraded",severity="warning"}', values: 1+0x40 }
      - { series: 'levee_repair_held', values: 1+0x40 }
      - { series: 'levee_repair_leaving_replicas{volume="v"}', values: 5+0x40 }
      - { series: 'levee_volume_copied_bytes_total{volume="v"}', values: 0+0x40 }
      - { series: 'levee_volume_bad_blocks_total{volume="v"}', values: 0+1x40 }
      - { series: 'levee_condition{kind="node",subject="n1",condition="down",severity="warning"}', values: 1+0x40 }
      - { series: 'up{job="levee-stored"}', values: 0+0x40 }
      - { series: 'up{job="levee-meta"}', values: 0+0x40 }
      - { series: 'levee_disk_failed{instance="n1",disk="1"}', values: 1+0x40 }
      - { series: 'levee_shard_oldest_io_seconds{instance="n1",disk="1"}', values: 9+0x40 }
      - { series: 'levee_shard_in_service{instance="n1",disk="1"}', values: 0+0x40 }
      - { series: 'levee_disk_read_errors_total{instance="n1",disk="1"}', values: 0+1x40 }
      - { series: 'levee_disk_used_bytes{instance="n1",disk="1"}', values: 90+0x40 }
      - { series: 'levee_disk_capacity_bytes{instance="n1",disk="1"}', values: 100+0x40 }
      - { series: 'levee_link_up{node="n2"}', values: 0+0x40 }
      - { series: 'levee_capacity_level{instance="a"}', values: 1+0x40 }
      - { series: 'levee_capacity_level{instance="b"}', values: 2+0x40 }
      - { series: 'levee_condition{kind="capacity",subject="disks",condition="filling",severity="warning"}', values: 1+0x40 }
      - { series: 'levee_schedule_overdue{schedule="s"}', values: 1+0x40 }
      - { series: 'levee_condition{kind="snapshot",subject="s",condition="failed",severity="warning"}', values: 1+0x40 }
      - { series: 'levee_schedule_uncovered_volumes{schedule="s"}', values: 1+0x40 }
      - { series: 'levee_meta_backup_age_seconds', values: 94000+0x40 }
      - { series: 'levee_credential_expiry_seconds{kind="token"}', values: 1200000+0x40 }
      - { series: 'levee_meta_volumes', values: 1+0x40 }
      - { series: 'levee_meta_keys_failing', values: 1+0x40 }
      - { series: 'levee_meta_leader', values: 0+0x40 }
      - { series: 'levee_meta_member_behind_entries{member="2"}', values: 2000+0x40 }
      - { series: 'levee_meta_clock_error_seconds', values: -90+0x40 }
      - { series: 'levee_meta_clock_confirmed', values: 0+0x40 }
      - { series: 'levee_meta_commit_seconds_bucket{le="0.1"}', values: 0+0x40 }
      - { series: 'levee_meta_commit_seconds_bucket{le="1"}', values: 0+9x40 }
      - { series: 'levee_meta_commit_seconds_bucket{le="+Inf"}', values: 0+9x40 }
      - { series: 'levee_meta_requests_total{status="503"}', values: 0+600x40 }
      - { series: 'levee_meta_term', values: 0+1x40 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="LeveeApiFails"}', value: 1 }
          - { labels: '{alertname="LeveeBadBlocks"}', value: 1 }
          - { labels: '{alertname="LeveeChunksWaiting"}', value: 1 }
          - { labels: '{alertname="LeveeClockUnconfirmed"}', value: 1 }
          - { labels: '{alertname="LeveeClocksDiffer"}', value: 1 }
          - { labels: '{alertname="LeveeClusterFillsUp"}', value: 1 }
          - { labels: '{alertname="LeveeClusterFull"}', value: 1 }
          - { labels: '{alertname="LeveeCredentialExpires"}', value: 1 }
          - { labels: '{alertname="LeveeDaemonUnreachable"}', value: 1 }
          - { labels: '{alertname="LeveeDiskAlmostFull"}', value: 1 }
          - { labels: '{alertname="LeveeDiskFailed"}', value: 1 }
          - { labels: '{alertname="LeveeDiskHangs"}', value: 1 }
          - { labels: '{alertname="LeveeDiskReadErrors"}', value: 1 }
          - { labels: '{alertname="LeveeDisksFillUp"}', value: 1 }
          - { labels: '{alertname="LeveeElections"}', value: 1 }
          - { labels: '{alertname="LeveeKeysFailing"}', value: 1 }
          - { labels: '{alertname="LeveeLinkDown"}', value: 1 }
          - { labels: '{alertname="LeveeMetaBackupOverdue"}', value: 1 }
          - { labels: '{alertname="LeveeMetaCommitsSlow"}', value: 1 }
          - { labels: '{alertname="LeveeMetaServerBehind"}', value: 1 }
          - { labels: '{alertname="LeveeMetaServerDown"}', value: 1 }
          - { labels: '{alertname="LeveeNoLeader"}', value: 1 }
          - { labels: '{alertname="LeveeNodeDown"}', value: 1 }
          - { labels: '{alertname="LeveePacksUnreadable"}', value: 1 }
          - { labels: '{alertname="LeveeRedundancyLost"}', value: 1 }
          - { labels: '{alertname="LeveeRepairHeld"}', value: 1 }
          - { labels: '{alertname="LeveeRepairStuck"}', value: 1 }
          - { labels: '{alertname="LeveeScheduleFailed"}', value: 1 }
          - { labels: '{alertname="LeveeScheduleMissesVolumes"}', value: 1 }
          - { labels: '{alertname="LeveeScheduleOverdue"}', value: 1 }
          - { labels: '{alertname="LeveeShardOutOfService"}', value: 1 }
          - { labels: '{alertname="LeveeVolumeDown"}', value: 1 }
          - { labels: '{alertname="LeveeVolumeFull"}', value: 1 }
          - { labels: '{alertname="LeveeVolumeSlow"}', value: 1 }
          - { labels: '{alertname="LeveeVolumeStalled"}', value: 1 }

  - name: a missing metadata backup fires after a day, until one is made
    interval: 1m
    input_series:
      - { series: 'levee_meta_leader{instance="a"}', values: 1+0x1520 }
      - { series: 'levee_meta_volumes{instance="a"}', values: 1+0x1520 }
      - { series: 'levee_meta_backup_age_seconds{instance="a"}', values: _x1510 0+60x10 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 23h
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 25h
        exp_samples:
          - { labels: '{alertname="LeveeMetaBackupMissing"}', value: 1 }
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 25h15m
        exp_samples: []

  - name: a replication group fires one alert, and a short lag none
    interval: 1m
    input_series:
      - { series: levee_meta_leader, values: 1+0x10 }
      - { series: 'levee_replication_behind{group="late"}', values: 1+0x10 }
      - { series: 'levee_replication_two_primaries{group="late"}', values: 0+0x10 }
      - { series: 'levee_replication_suspended{group="late"}', values: 0+0x10 }
      - { series: 'levee_replication_behind{group="brief"}', values: 0+0x7 1+0x2 }
      - { series: 'levee_replication_two_primaries{group="brief"}', values: 0+0x10 }
      - { series: 'levee_replication_suspended{group="brief"}', values: 0+0x10 }
      - { series: 'levee_replication_behind{group="split"}', values: 1+0x10 }
      - { series: 'levee_replication_two_primaries{group="split"}', values: 1+0x10 }
      - { series: 'levee_replication_suspended{group="split"}', values: 0+0x10 }
      - { series: 'levee_replication_behind{group="held"}', values: 1+0x10 }
      - { series: 'levee_replication_two_primaries{group="held"}', values: 0+0x10 }
      - { series: 'levee_replication_suspended{group="held"}', values: 1+0x10 }
    promql_expr_test:
      - expr: count by (alertname, group) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="LeveeReplicationBehind",group="late"}', value: 1 }
          - { labels: '{alertname="LeveeReplicationSuspended",group="held"}', value: 1 }
          - { labels: '{alertname="LeveeReplicationTwoPrimaries",group="split"}', value: 1 }
