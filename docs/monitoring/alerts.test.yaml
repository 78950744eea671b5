# promtool unit tests for alerts.yaml. Each alert must fire on its own fault and on no other, and clear when the fault ends.
rule_files: [alerts.yaml]
evaluation_interval: 1m
tests:
  # Chunks have no readable copy.
  - interval: 1m
    input_series:
      - {series: 'ullage_metad_chunks{copies="lost",instance="a"}', values: '0x9 3x19 0x10'}
    promql_expr_test:
      - {expr: &firing 'count by (alertname, severity) (ALERTS{alertstate="firing"})', eval_time: 8m, exp_samples: []}
      - {expr: *firing, eval_time: 12m, exp_samples: []}
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="UllageDataLost", severity="critical"}', value: 1}
      - {expr: *firing, eval_time: 35m, exp_samples: []}
  # Chunks have only one copy left.
  - interval: 1m
    input_series:
      - {series: 'ullage_metad_chunks{copies="last",instance="a"}', values: '0x9 3x29 0x10'}
    promql_expr_test:
      - {expr: *firing, eval_time: 15m, exp_samples: []}
      - expr: *firing
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="UllageDataOnLastCopy", severity="critical"}', value: 1}
      - {expr: *firing, eval_time: 45m, exp_samples: []}
  # Under-replicated chunks are not repaired.
  - interval: 1m
    input_series:
      - {series: 'ullage_metad_oldest_short_chunk_seconds{instance="a"}', values: '0+60x120 0x10'}
    promql_expr_test:
      - {expr: *firing, eval_time: 70m, exp_samples: []}
      - expr: *firing
        eval_time: 100m
        exp_samples:
          - {labels: '{alertname="UllageRepairStalled", severity="warning"}', value: 1}
      - {expr: *firing, eval_time: 125m, exp_samples: []}
  # A vendor finds damaged copies.
  - interval: 1m
    input_series:
      - {series: 'ullage_agent_damaged_copies_total{instance="a"}', values: '0x9 2x100'}
    promql_expr_test:
      - {expr: *firing, eval_time: 8m, exp_samples: []}
      - expr: *firing
        eval_time: 12m
        exp_samples:
          - {labels: '{alertname="UllageCopiesDamaged", severity="warning"}', value: 1}
      - {expr: *firing, eval_time: 80m, exp_samples: []}
  # A vendor fails its audits, and an operator later trusts it again.
  - interval: 1m
    input_series:
      - {series: 'ullage_metad_vendor_distrusted{vendor="v1",instance="a"}', values: '0x9 1x19 0x10'}
      - {series: 'ullage_metad_vendor_distrusted{vendor="v2",instance="a"}', values: '0x40'}
    promql_expr_test:
      - {expr: *firing, eval_time: 8m, exp_samples: []}
      - expr: *firing
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="UllageVendorDistrusted", severity="warning"}', value: 1}
      - {expr: *firing, eval_time: 35m, exp_samples: []}
  # A vendor serves a copy after signing its deletion receipt.
  - interval: 1m
    input_series:
      - {series: 'ullage_gateway_erased_copies_served_total{instance="a"}', values: '0x9 1x100'}
    promql_expr_test:
      - {expr: *firing, eval_time: 8m, exp_samples: []}
      - expr: *firing
        eval_time: 12m
        exp_samples:
          - {labels: '{alertname="UllageErasedCopyServed", severity="warning"}', value: 1}
      - {expr: *firing, eval_time: 80m, exp_samples: []}
  # Receipts fail verification.
  - interval: 1m
    input_series:
      - {series: 'ullage_gateway_receipts_refused_total{instance="a"}', values: '0x9 1x60'}
    promql_expr_test:
      - {expr: *firing, eval_time: 8m, exp_samples: []}
      - expr: *firing
        eval_time: 12m
        exp_samples:
          - {labels: '{alertname="UllageReceiptsRefused", severity="warning"}', value: 1}
      - {expr: *firing, eval_time: 40m, exp_samples: []}
  # A vendor does not complete its scrubs.
  - interval: 4m
    input_series:
      - {series: 'ullage_metad_scrub_age_seconds{vendor="v1",instance="a"}', values: '2588400+240x60 0x30'}
      - {series: 'ullage_metad_scrub_age_seconds{vendor="v2",instance="a"}', values: '0x90'}
    promql_expr_test:
      - {expr: *firing, eval_time: 90m, exp_samples: []}
      - expr: *firing
        eval_time: 3h
        exp_samples:
          - {labels: '{alertname="UllageScrubOld", severity="warning"}', value: 1}
      - {expr: *firing, eval_time: 5h, exp_samples: []}
  # Backups stop temporarily. A store that has never been backed up fires no alert.
  - interval: 4m
    input_series:
      - {series: 'ullage_health_finding{code="backup_old",severity="warning",instance="a"}', values: '0x405 1x120 0x150'}
      - {series: 'ullage_health_finding{code="backup_missing",severity="info",instance="b"}', values: '1x675'}
    promql_expr_test:
      - {expr: *firing, eval_time: 26h, exp_samples: []}
      - expr: *firing
        eval_time: 34h
        exp_samples:
          - {labels: '{alertname="UllageBackupOld", severity="warning"}', value: 1}
      - {expr: *firing, eval_time: 40h, exp_samples: []}
  # There is temporarily no leader.
  - interval: 15s
    input_series:
      - {series: 'ullage_metad_leads{instance="a"}', values: '1x19 0x19 1x20'}
      - {series: 'ullage_metad_leads{instance="b"}', values: '0x60'}
    promql_expr_test:
      - {expr: *firing, eval_time: 4m, exp_samples: []}
      - expr: *firing
        eval_time: 8m
        exp_samples:
          - {labels: '{alertname="UllageMetadataNoLeader", severity="critical"}', value: 1}
      - {expr: *firing, eval_time: 12m, exp_samples: []}
  # All metadata nodes are down.
  - interval: 15s
    input_series:
      - {series: 'ullage_metad_leads{instance="a"}', values: '1x19 stale _x19 1x20'}
      - {series: 'ullage_metad_build_info{instance="a",version="1"}', values: '1x19 stale _x19 1x20'}
      - {series: 'ullage_gateway_build_info{instance="g",version="1"}', values: '1x60'}
    promql_expr_test:
      - {expr: *firing, eval_time: 4m, exp_samples: []}
      - expr: *firing
        eval_time: 8m
        exp_samples:
          - {labels: '{alertname="UllageMetadataAbsent", severity="critical"}', value: 1}
          - {labels: '{alertname="UllageMetadataNoLeader", severity="critical"}', value: 1}
      - {expr: *firing, eval_time: 13m, exp_samples: []}
  # The leader loses its followers, but still reports that it is the leader.
  - interval: 15s
    input_series:
      - {series: 'ullage_metad_leads{instance="a"}', values: '1x60'}
      - {series: 'ullage_metad_members{role="voter",instance="a"}', values: '3x60'}
      - {series: 'ullage_metad_build_info{instance="a",version="1"}', values: '1x60'}
      - {series: 'ullage_metad_build_info{instance="b",version="1"}', values: '1x19 stale _x19 1x20'}
      - {series: 'ullage_metad_build_info{instance="c",version="1"}', values: '1x19 stale _x19 1x20'}
    promql_expr_test:
      - {expr: *firing, eval_time: 4m, exp_samples: []}
      - expr: *firing
        eval_time: 8m
        exp_samples:
          - {labels: '{alertname="UllageMetadataNoLeader", severity="critical"}', value: 1}
      - {expr: *firing, eval_time: 13m, exp_samples: []}
  # One of three metadata nodes is offline.
  - interval: 1m
    input_series:
      - {series: 'ullage_metad_raft_spare_voters{instance="a"}', values: '1x9 0x29 1x10'}
      - {series: 'ullage_metad_members{role="voter",instance="a"}', values: '3x60'}
    promql_expr_test:
      - {expr: *firing, eval_time: 8m, exp_samples: []}
      - {expr: *firing, eval_time: 20m, exp_samples: []}
      - expr: *firing
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="UllageMetadataQuorumAtRisk", severity="critical"}', value: 1}
      - {expr: *firing, eval_time: 45m, exp_samples: []}
  # A single-node metadata service has no spare voter, which fires no alert.
  - interval: 1m
    input_series:
      - {series: 'ullage_metad_raft_spare_voters{instance="a"}', values: '0x60'}
      - {series: 'ullage_metad_members{role="voter",instance="a"}', values: '1x60'}
    promql_expr_test:
      - {expr: *firing, eval_time: 45m, exp_samples: []}
  # A metadata disk is full.
  - interval: 1m
    input_series:
      - {series: 'ullage_metad_disk_low{instance="a"}', values: '0x9 1x9 0x10'}
    promql_expr_test:
      - {expr: *firing, eval_time: 8m, exp_samples: []}
      - expr: *firing
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="UllageMetadataDiskFull", severity="critical"}', value: 1}
      - {expr: *firing, eval_time: 25m, exp_samples: []}
  # A metadata disk is filling up.
  - interval: 4m
    input_series:
      - {series: 'ullage_metad_disk_free_bytes{instance="a"}', values: '40000-100x40 90000x60'}
      - {series: 'ullage_metad_disk_capacity_bytes{instance="a"}', values: '100000x100'}
      - {series: 'ullage_metad_disk_free_bytes{instance="b"}', values: '40000x100'}
      - {series: 'ullage_metad_disk_capacity_bytes{instance="b"}', values: '100000x100'}
    promql_expr_test:
      - {expr: *firing, eval_time: 30m, exp_samples: []}
      - expr: *firing
        eval_time: 2h
        exp_samples:
          - {labels: '{alertname="UllageMetadataDiskFilling", severity="warning"}', value: 1}
      - {expr: *firing, eval_time: 3h, exp_samples: []}
  # Raft log syncs are slow.
  - interval: 1m
    input_series:
      - {series: 'ullage_metad_raft_sync_seconds_bucket{instance="a",le="0.1"}', values: '0+100x90'}
      - {series: 'ullage_metad_raft_sync_seconds_bucket{instance="a",le="0.2"}', values: '0+100x19 2000+110x40 6400+100x30'}
      - {series: 'ullage_metad_raft_sync_seconds_bucket{instance="a",le="+Inf"}', values: '0+100x19 2000+110x40 6400+100x30'}
    promql_expr_test:
      - {expr: *firing, eval_time: 18m, exp_samples: []}
      - expr: *firing
        eval_time: 45m
        exp_samples:
          - {labels: '{alertname="UllageRaftSyncSlow", severity="warning"}', value: 1}
      - {expr: *firing, eval_time: 75m, exp_samples: []}
  # The leader changes repeatedly.
  - interval: 1m
    input_series:
      - {series: 'ullage_metad_raft_leader_changes_total{instance="a"}', values: '0x9 0+1x15 15x40'}
    promql_expr_test:
      - {expr: *firing, eval_time: 9m, exp_samples: []}
      - expr: *firing
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="UllageRaftLeaderChanges", severity="warning"}', value: 1}
      - {expr: *firing, eval_time: 60m, exp_samples: []}
  # The metadata service rejects calls because of overload.
  - interval: 1m
    input_series:
      - {series: 'ullage_metad_proposals_refused_total{instance="a"}', values: '0x60'}
      - {series: 'ullage_metad_calls_not_admitted_total{instance="a"}', values: '0x9 0+5x20 100x30'}
    promql_expr_test:
      - {expr: *firing, eval_time: 9m, exp_samples: []}
      - expr: *firing
        eval_time: 28m
        exp_samples:
          - {labels: '{alertname="UllageMetadataOverloaded", severity="warning"}', value: 1}
      - {expr: *firing, eval_time: 45m, exp_samples: []}
  # 2 % of requests fail.
  - interval: 1m
    input_series:
      - {series: 'ullage_gateway_requests_total{operation="GetObject",status="200"}', values: '0+98x500'}
      - {series: 'ullage_gateway_requests_total{operation="GetObject",status="500"}', values: '0x19 0+2x60 120x420'}
    promql_expr_test:
      - {expr: *firing, eval_time: 18m, exp_samples: []}
      - expr: *firing
        eval_time: 75m
        exp_samples:
          - {labels: '{alertname="UllageS3ErrorBudget", severity="critical"}', value: 1}
      - {expr: *firing, eval_time: 8h, exp_samples: []}
  # 0.1 % of requests fail.
  - interval: 1m
    input_series:
      - {series: 'ullage_gateway_requests_total{operation="GetObject",status="200"}', values: '0+999x120'}
      - {series: 'ullage_gateway_requests_total{operation="GetObject",status="500"}', values: '0+1x120'}
    promql_expr_test:
      - {expr: *firing, eval_time: 2h, exp_samples: []}
  # Requests return 503.
  - interval: 1m
    input_series:
      - {series: 'ullage_gateway_requests_total{operation="PutObject",status="200"}', values: '0+90x500'}
      - {series: 'ullage_gateway_requests_total{operation="PutObject",status="503"}', values: '0+10x60 600x440'}
    promql_expr_test:
      - expr: *firing
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="UllageS3ErrorBudget", severity="critical"}', value: 1}
      - expr: *firing
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="UllageS3ErrorBudget", severity="critical"}', value: 1}
          - {labels: '{alertname="UllageS3SlowDown", severity="warning"}', value: 1}
      - {expr: *firing, eval_time: 8h, exp_samples: []}
  # The same responses, caused by an account's rate limit.
  - interval: 1m
    input_series:
      - {series: 'ullage_gateway_requests_total{operation="PutObject",status="200"}', values: '0+90x30'}
      - {series: 'ullage_gateway_requests_total{operation="PutObject",status="503"}', values: '0+10x30'}
      - {series: 'ullage_gateway_refusals_total{reason="rate_limit"}', values: '0+10x30'}
    promql_expr_test:
      - {expr: *firing, eval_time: 30m, exp_samples: []}
  # A bucket reaches its quota.
  - interval: 1m
    input_series:
      - {series: 'ullage_metad_buckets{quota="full",instance="a"}', values: '0x9 1x30 0x10'}
    promql_expr_test:
      - {expr: *firing, eval_time: 20m, exp_samples: []}
      - expr: *firing
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="UllageQuotaFull", severity="info"}', value: 1}
      - {expr: *firing, eval_time: 45m, exp_samples: []}
  # An account approaches its quota.
  - interval: 1m
    input_series:
      - {series: 'ullage_metad_accounts_near_quota{instance="a"}', values: '0x9 1x30 0x10'}
    promql_expr_test:
      - {expr: *firing, eval_time: 20m, exp_samples: []}
      - expr: *firing
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="UllageAccountNearQuota", severity="info"}', value: 1}
      - {expr: *firing, eval_time: 45m, exp_samples: []}
  # Free space runs out.
  - interval: 4m
    input_series:
      - {series: 'ullage_metad_room_bytes{vendor="v1",device_class="ssd",state="free",instance="a"}', values: '48-0.5x90 3x30 90x400'}
      - {series: 'ullage_metad_room_bytes{vendor="v1",device_class="ssd",state="free",instance="b"}', values: '48-0.5x90 3x30 90x400'}
      - {series: 'ullage_metad_capacity_bytes{vendor="v1",device_class="ssd",instance="a"}', values: '100x520'}
      - {series: 'ullage_metad_capacity_bytes{vendor="v1",device_class="ssd",instance="b"}', values: '100x520'}
    promql_expr_test:
      - {expr: *firing, eval_time: 20m, exp_samples: []}
      - expr: *firing
        eval_time: 2h
        exp_samples:
          - {labels: '{alertname="UllageRoomLow", severity="warning"}', value: 1}
      - expr: *firing
        eval_time: 7h10m
        exp_samples:
          - {labels: '{alertname="UllageRoomLow", severity="critical"}', value: 1}
          - {labels: '{alertname="UllageRoomLow", severity="warning"}', value: 1}
      - {expr: *firing, eval_time: 9h, exp_samples: []}
  # An empty store starts to fill.
  - interval: 4m
    input_series:
      - {series: 'ullage_metad_room_bytes{vendor="v1",device_class="ssd",state="free",instance="a"}', values: '100-1x45'}
      - {series: 'ullage_metad_capacity_bytes{vendor="v1",device_class="ssd",instance="a"}', values: '100x45'}
    promql_expr_test:
      - {expr: *firing, eval_time: 3h, exp_samples: []}
  # Free space stays constant.
  - interval: 4m
    input_series:
      - {series: 'ullage_metad_room_bytes{vendor="v1",device_class="ssd",state="free",instance="a"}', values: '50x50'}
      - {series: 'ullage_metad_capacity_bytes{vendor="v1",device_class="ssd",instance="a"}', values: '100x50'}
    promql_expr_test:
      - {expr: *firing, eval_time: 3h, exp_samples: []}
  # A vendor is unresponsive.
  - interval: 1m
    input_series:
      - {series: 'ullage_metad_vendor_state{vendor="v1",state="dead",instance="a"}', values: '0x9 1x20 0x10'}
      - {series: 'ullage_metad_vendor_state{vendor="v1",state="dead",instance="b"}', values: '0x9 1x20 0x10'}
      - {series: 'ullage_metad_vendor_state{vendor="v2",state="dead",instance="a"}', values: '0x40'}
    promql_expr_test:
      - {expr: *firing, eval_time: 15m, exp_samples: []}
      - expr: *firing
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="UllageVendorDead", severity="warning"}', value: 1}
      - {expr: *firing, eval_time: 35m, exp_samples: []}
  # A vendor within its `--lost-after` time raises no alert until that time has passed.
  - interval: 1m
    input_series:
      - {series: 'ullage_metad_vendor_state{vendor="v1",state="dead",instance="a"}', values: '1x119 0x10'}
      - {series: 'ullage_metad_vendor_expected_back{vendor="v1",instance="a"}', values: '1x89 0x40'}
      - {series: 'ullage_health_finding{code="vendor_offline",severity="warning",instance="a"}', values: '1x89 0x40'}
      - {series: 'ullage_health_finding{code="data_under_replicated",severity="warning",instance="a"}', values: '1x119 0x10'}
      - {series: 'ullage_metad_chunks{copies="degraded",instance="a"}', values: '7x119 0x10'}
      - {series: 'ullage_metad_chunks{copies="degraded",instance="b"}', values: '7x119 0x10'}
      - {series: 'ullage_metad_postponed_chunks{instance="a"}', values: '7x89 0x40'}
      - {series: 'ullage_metad_postponed_chunks{instance="b"}', values: '0x130'}
      - {series: 'ullage_metad_oldest_short_chunk_seconds{instance="a"}', values: '0+60x119 0x10'}
    promql_expr_test:
      - {expr: *firing, eval_time: 85m, exp_samples: []}
      - expr: *firing
        eval_time: 115m
        exp_samples:
          - {labels: '{alertname="UllageVendorDead", severity="warning"}', value: 1}
          - {labels: '{alertname="UllageHealthFinding", severity="warning"}', value: 1}
          - {labels: '{alertname="UllageRepairStalled", severity="warning"}', value: 1}
      - {expr: *firing, eval_time: 125m, exp_samples: []}
  # Such a vendor does not mask another offline vendor or other under-replicated chunks.
  - interval: 1m
    input_series:
      - {series: 'ullage_metad_vendor_expected_back{vendor="v1",instance="a"}', values: '1x40'}
      - {series: 'ullage_metad_vendor_expected_back{vendor="v1",instance="b"}', values: '1x40'}
      - {series: 'ullage_health_finding{code="vendor_offline",severity="warning",instance="a"}', values: '2x29 1x10'}
      - {series: 'ullage_health_finding{code="data_under_replicated",severity="warning",instance="a"}', values: '1x40'}
      - {series: 'ullage_metad_chunks{copies="degraded",instance="a"}', values: '8x29 7x10'}
      - {series: 'ullage_metad_postponed_chunks{instance="a"}', values: '7x40'}
    promql_expr_test:
      - expr: 'count by (alertname, code) (ALERTS{alertstate="firing"})'
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="UllageHealthFinding", code="vendor_offline"}', value: 1}
          - {labels: '{alertname="UllageHealthFinding", code="data_under_replicated"}', value: 1}
      - {expr: *firing, eval_time: 35m, exp_samples: []}
  # A friend that is switched off raises no alert and masks no finding, and its free space does not hide full disks.
  - interval: 1m
    input_series:
      - {series: 'ullage_metad_off_site_stored_bytes{vendor="anna",instance="a"}', values: '5x90'}
      - {series: 'ullage_metad_vendor_state{vendor="anna",state="dead",instance="a"}', values: '1x90'}
      - {series: 'ullage_metad_vendor_expected_back{vendor="anna",instance="a"}', values: '1x90'}
      - {series: 'ullage_health_finding{code="vendor_offline",severity="warning",instance="a"}', values: '0x29 1x30 0x30'}
      - {series: 'ullage_metad_capacity_bytes{vendor="anna",instance="a"}', values: '1000x90'}
      - {series: 'ullage_metad_room_bytes{vendor="anna",state="free",instance="a"}', values: '995x90'}
      - {series: 'ullage_metad_capacity_bytes{vendor="disk",instance="a"}', values: '100x90'}
      - {series: 'ullage_metad_room_bytes{vendor="disk",state="free",instance="a"}', values: '60x90'}
    promql_expr_test:
      - {expr: *firing, eval_time: 25m, exp_samples: []}
      - {expr: 'ullage:free_share', eval_time: 25m, exp_samples: [{labels: 'ullage:free_share', value: 0.6}]}
      - expr: *firing
        eval_time: 55m
        exp_samples:
          - {labels: '{alertname="UllageHealthFinding", severity="warning"}', value: 1}
      - {expr: *firing, eval_time: 75m, exp_samples: []}
  # A device is missing.
  - interval: 1m
    input_series:
      - {series: 'ullage_agent_device_state{device="1",state="gone",instance="a"}', values: '0x9 1x20 0x10'}
      - {series: 'ullage_agent_device_state{device="1",state="healthy",instance="a"}', values: '1x9 0x20 1x10'}
    promql_expr_test:
      - {expr: *firing, eval_time: 15m, exp_samples: []}
      - expr: *firing
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="UllageDeviceFailed", severity="warning"}', value: 1}
      - {expr: *firing, eval_time: 35m, exp_samples: []}
  # A dead disk fires one alert, although it is also a vendor and a device.
  - interval: 1m
    input_series:
      - {series: 'ullage_disk_info{machine="m",path="/a",vendor="m:/a@12ab",state="failed"}', values: '1x40'}
      - {series: 'ullage_metad_vendor_state{vendor="m:/a@12ab",state="dead"}', values: '1x40'}
      - {series: 'ullage_agent_device_state{machine="m",disk="/a",device="1",state="gone"}', values: '1x40'}
      - {series: 'ullage_health_finding{code="disk_failed",severity="warning"}', values: '0x9 1x20 0x10'}
    promql_expr_test:
      - {expr: *firing, eval_time: 15m, exp_samples: []}
      - expr: 'count by (alertname, path) (ALERTS{alertstate="firing"})'
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="UllageDiskFailed", path="/a"}', value: 1}
      - {expr: *firing, eval_time: 35m, exp_samples: []}
  # A dead disk without a spare fires no alerts for its consequences, unless they outlast it.
  - interval: 1m
    input_series:
      - {series: 'ullage_health_finding{code="disk_failed",severity="warning"}', values: '1x39 0x40'}
      - {series: 'ullage_health_finding{code="class_degraded",severity="warning"}', values: '1x39 0x40'}
      - {series: 'ullage_health_finding{code="repair_blocked",severity="warning"}', values: '1x39 0x40'}
      - {series: 'ullage_health_finding{code="metadata_mirror_degraded",severity="warning"}', values: '1x39 0x40'}
      - {series: 'ullage_health_finding{code="vendor_backup_degraded",severity="warning"}', values: '1x39 0x40'}
      - {series: 'ullage_health_finding{code="data_under_replicated",severity="warning"}', values: '1x69 0x10'}
      - {series: 'ullage_metad_oldest_short_chunk_seconds', values: '4000x69 0x10'}
    promql_expr_test:
      - expr: *firing
        eval_time: 35m
        exp_samples:
          - {labels: '{alertname="UllageDiskFailed", severity="warning"}', value: 1}
      - expr: *firing
        eval_time: 65m
        exp_samples:
          - {labels: '{alertname="UllageHealthFinding", severity="warning"}', value: 1}
          - {labels: '{alertname="UllageRepairStalled", severity="warning"}', value: 1}
      - {expr: *firing, eval_time: 75m, exp_samples: []}
  # One of the disks behind an endpoint has damaged copies.
  - interval: 1m
    input_series:
      - {series: 'ullage_agent_damaged_copies_total{machine="m",disk="/a",instance="a"}', values: '0x80'}
      - {series: 'ullage_agent_damaged_copies_total{machine="m",disk="/b",instance="a"}', values: '0x4 1x75'}
    alert_rule_test:
      - alertname: UllageCopiesDamaged
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, machine: m, disk: /b, instance: a}
            exp_annotations:
              summary: Disk m:/b has found damaged copies
              description: The damaged copies are re-replicated from intact ones. Check the disk that stored them.
              runbook_url: https://docs.example.org/ullage/runbooks/CopiesDamaged.md
    promql_expr_test:
      - {expr: *firing, eval_time: 75m, exp_samples: []}
  # A cluster certificate is not renewed.
  - interval: 4m
    input_series:
      - {series: 'ullage_agent_certificate_expiry_timestamp_seconds{use="cluster",instance="a"}', values: '262800x50 36000000x30'}
      - {series: 'ullage_metad_certificate_expiry_timestamp_seconds{use="cluster",instance="b"}', values: '36000000x80'}
    promql_expr_test:
      - {expr: *firing, eval_time: 90m, exp_samples: []}
      - expr: *firing
        eval_time: 3h
        exp_samples:
          - {labels: '{alertname="UllageCertificateExpiring", severity="warning"}', value: 1}
      - {expr: *firing, eval_time: 4h, exp_samples: []}
  # In a node, the metadata service's valid certificate does not hide the gateway's.
  - interval: 4m
    input_series:
      - {series: 'ullage_metad_certificate_expiry_timestamp_seconds{use="cluster",instance="a"}', values: '36000000x80'}
      - {series: 'ullage_gateway_certificate_expiry_timestamp_seconds{use="cluster",instance="a"}', values: '262800x50 36000000x30'}
    promql_expr_test:
      - expr: *firing
        eval_time: 3h
        exp_samples:
          - {labels: '{alertname="UllageCertificateExpiring", severity="warning"}', value: 1}
      - {expr: *firing, eval_time: 4h, exp_samples: []}
  # A cluster certificate is about to expire.
  - interval: 4m
    input_series:
      - {series: 'ullage_metad_certificate_expiry_timestamp_seconds{use="cluster",instance="a"}', values: '90000x50 36000000x30'}
    promql_expr_test:
      - {expr: *firing, eval_time: 50m, exp_samples: []}
      - expr: *firing
        eval_time: 2h
        exp_samples:
          - {labels: '{alertname="UllageCertificateExpiring", severity="critical"}', value: 1}
          - {labels: '{alertname="UllageCertificateExpiring", severity="warning"}', value: 1}
      - {expr: *firing, eval_time: 4h, exp_samples: []}
  # The certificate of the S3 port is not renewed.
  - interval: 4m
    input_series:
      - {series: 'ullage_gateway_certificate_expiry_timestamp_seconds{use="s3",instance="a"}', values: '1213200x50 36000000x30'}
    promql_expr_test:
      - {expr: *firing, eval_time: 90m, exp_samples: []}
      - expr: *firing
        eval_time: 3h
        exp_samples:
          - {labels: '{alertname="UllageCertificateExpiring", severity="warning"}', value: 1}
      - {expr: *firing, eval_time: 4h, exp_samples: []}
  # A scrape target does not respond.
  - interval: 1m
    input_series:
      - {series: 'up{job="ullage-metad",instance="a"}', values: '1x9 0x20 1x10'}
      - {series: 'up{job="other",instance="b"}', values: '0x40'}
    promql_expr_test:
      - {expr: *firing, eval_time: 15m, exp_samples: []}
      - expr: *firing
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="UllageTargetDown", severity="warning"}', value: 1}
      - {expr: *firing, eval_time: 35m, exp_samples: []}
  # A service logs an error.
  - interval: 1m
    input_series:
      - {series: 'ullage_agent_log_errors_total{instance="a"}', values: '0x9 1x40'}
      - {series: 'ullage_gateway_log_errors_total{instance="b"}', values: '7x50'}
    promql_expr_test:
      - {expr: *firing, eval_time: 9m, exp_samples: []}
      - expr: *firing
        eval_time: 12m
        exp_samples:
          - {labels: '{alertname="UllageErrorLogged", severity="warning"}', value: 1}
      - {expr: *firing, eval_time: 30m, exp_samples: []}
  # A rolling upgrade stalls.
  - interval: 4m
    input_series:
      - {series: 'ullage_metad_build_info{version="0.2.0",instance="a"}', values: '1x59 stale'}
      - {series: 'ullage_metad_build_info{version="0.3.0",instance="a"}', values: '_x60 1x20'}
      - {series: 'ullage_agent_build_info{version="0.2.0",instance="b"}', values: '1x59 stale'}
      - {series: 'ullage_agent_build_info{version="0.3.0",instance="b"}', values: '_x60 1x20'}
      - {series: 'ullage_gateway_build_info{version="0.3.0",instance="c"}', values: '_x5 1x75'}
    promql_expr_test:
      - {expr: *firing, eval_time: 1h, exp_samples: []}
      - expr: *firing
        eval_time: 3h
        exp_samples:
          - {labels: '{alertname="UllageVersionsMixed", severity="warning"}', value: 1}
      - {expr: *firing, eval_time: 5h, exp_samples: []}
  # A webhook is offline until its queue is full. Every gateway reports it.
  - interval: 1m
    input_series:
      - {series: 'ullage_gateway_outbox_failing_targets{kind="notification",instance="a"}', values: '0x9 1x39 0x10'}
      - {series: 'ullage_gateway_outbox_failing_targets{kind="notification",instance="b"}', values: '0x9 1x39 0x10'}
      - {series: 'ullage_gateway_outbox_full_targets{kind="notification",instance="a"}', values: '0x34 1x14 0x10'}
    promql_expr_test:
      - {expr: *firing, eval_time: 20m, exp_samples: []}
      - expr: *firing
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="UllageDeliveriesStuck", severity="warning"}', value: 1}
      - expr: *firing
        eval_time: 45m
        exp_samples:
          - {labels: '{alertname="UllageDeliveriesStuck", severity="critical"}', value: 1}
          - {labels: '{alertname="UllageDeliveriesStuck", severity="warning"}', value: 1}
      - {expr: *firing, eval_time: 55m, exp_samples: []}
  # A replication destination rejects a version.
  - interval: 1m
    input_series:
      - {series: 'ullage_gateway_outbox_deliveries_total{kind="replication",outcome="failed",instance="a"}', values: '0x9 1x80'}
      - {series: 'ullage_gateway_outbox_deliveries_total{kind="replication",outcome="retried",instance="a"}', values: '0+1x90'}
    promql_expr_test:
      - {expr: *firing, eval_time: 9m, exp_samples: []}
      - expr: *firing
        eval_time: 12m
        exp_samples:
          - {labels: '{alertname="UllageReplicasFailed", severity="warning"}', value: 1}
      - {expr: *firing, eval_time: 80m, exp_samples: []}
  # Lifecycle rules have a backlog. Pending transitions fire no alert, because chunks shared by object copies may wait indefinitely.
  - interval: 4m
    input_series:
      - {series: 'ullage_metad_lifecycle_backlog{of="due",instance="a"}', values: '10000x194 0x20'}
      - {series: 'ullage_metad_lifecycle_backlog{of="transitions_pending",instance="a"}', values: '5x215'}
    promql_expr_test:
      - {expr: *firing, eval_time: 11h, exp_samples: []}
      - expr: *firing
        eval_time: 12h30m
        exp_samples:
          - {labels: '{alertname="UllageLifecycleBehind", severity="warning"}', value: 1}
      - {expr: *firing, eval_time: 13h30m, exp_samples: []}
  # The leader's clock jumps forward by four days, and is then corrected. A restart has left a small lag.
  - interval: 1m
    input_series:
      - {series: 'ullage_metad_lifecycle_clock_behind_seconds{instance="a"}', values: '90x9 345690x19 90x10'}
    promql_expr_test:
      - {expr: *firing, eval_time: 12m, exp_samples: []}
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="UllageLifecycleClockBehind", severity="warning"}', value: 1}
      - {expr: *firing, eval_time: 35m, exp_samples: []}
  # Findings without a dedicated alert, including an unknown code, across a leader change. Info findings fire no alert.
  - interval: 1m
    input_series:
      - {series: 'ullage_health_finding{code="class_unwritable",severity="critical",instance="a"}', values: '0x9 1x5 stale'}
      - {series: 'ullage_health_finding{code="class_unwritable",severity="critical",instance="b"}', values: '_x16 1x13 0x10'}
      - {series: 'ullage_health_finding{code="of_a_later_release",severity="warning",instance="a"}', values: '0x9 1x19 0x10'}
      - {series: 'ullage_health_finding{code="vendor_drained",severity="info",instance="a"}', values: '1x40'}
    promql_expr_test:
      - {expr: *firing, eval_time: 8m, exp_samples: []}
      - expr: 'count by (alertname, code, severity) (ALERTS{alertstate="firing"})'
        eval_time: 17m
        exp_samples:
          - {labels: '{alertname="UllageHealthFinding", code="class_unwritable", severity="critical"}', value: 1}
      - expr: 'count by (alertname, code, severity) (ALERTS{alertstate="firing"})'
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="UllageHealthFinding", code="class_unwritable", severity="critical"}', value: 1}
          - {labels: '{alertname="UllageHealthFinding", code="of_a_later_release", severity="warning"}', value: 1}
      - {expr: *firing, eval_time: 35m, exp_samples: []}
  # A finding and the per-vendor series together fire one alert, which names the vendor.
  - interval: 1m
    input_series:
      - {series: 'ullage_health_finding{code="vendor_lost",severity="warning",instance="a"}', values: '0x11 1x17 0x10'}
      - {series: 'ullage_metad_vendor_state{vendor="v1",state="dead",instance="a"}', values: '0x9 1x19 0x10'}
    promql_expr_test:
      - expr: 'count by (alertname, vendor) (ALERTS{alertstate="firing"})'
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="UllageVendorDead", vendor="v1"}', value: 1}
      - {expr: *firing, eval_time: 35m, exp_samples: []}
  # One of five metadata nodes is partitioned. It reports that it has no leader, but the others have one.
  - interval: 1m
    input_series:
      - {series: 'ullage_health_finding{code="metadata_no_quorum",severity="critical",instance="b"}', values: '0x9 1x19 0x10'}
      - {series: 'ullage_health_finding{code="metadata_node_offline",severity="warning",instance="a"}', values: '0x9 1x19 0x10'}
      - {series: 'ullage_metad_leads{instance="a"}', values: '1x40'}
      - {series: 'ullage_metad_leads{instance="b"}', values: '0x40'}
    promql_expr_test:
      - {expr: *firing, eval_time: 20m, exp_samples: []}
      - expr: *firing
        eval_time: 28m
        exp_samples:
          - {labels: '{alertname="UllageMetadataQuorumAtRisk", severity="warning"}', value: 1}
      - {expr: *firing, eval_time: 35m, exp_samples: []}
  # The leader reports that it has lost its quorum.
  - interval: 1m
    input_series:
      - {series: 'ullage_health_finding{code="metadata_no_quorum",severity="critical",instance="a"}', values: '0x9 1x19 0x10'}
      - {series: 'ullage_metad_leads{instance="a"}', values: '1x40'}
    promql_expr_test:
      - {expr: *firing, eval_time: 8m, exp_samples: []}
      - expr: *firing
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="UllageMetadataNoLeader", severity="critical"}', value: 1}
      - {expr: *firing, eval_time: 35m, exp_samples: []}
  # The only gateway of one of two clusters stops. The job name does not mention Ullage.
  - interval: 1m
    input_series:
      - {series: 'ullage_gateway_build_info{cluster="one",job="kubernetes-pods",instance="g"}', values: '1x9 stale _x19 1x10'}
      - {series: 'up{cluster="one",job="kubernetes-pods",instance="g"}', values: '1x9 0x19 1x11'}
      - {series: 'ullage_gateway_build_info{cluster="two",job="kubernetes-pods",instance="g"}', values: '1x40'}
      - {series: 'up{cluster="two",job="kubernetes-pods",instance="g"}', values: '1x40'}
      - {series: 'ullage_metad_build_info{cluster="one",job="kubernetes-pods",instance="m"}', values: '1x40'}
      - {series: 'ullage_metad_build_info{cluster="two",job="kubernetes-pods",instance="m"}', values: '1x40'}
      - {series: 'up{cluster="one",job="kubernetes-pods",instance="another-program"}', values: '0x40'}
      - {series: 'up{cluster="three",job="kubernetes-pods",instance="g"}', values: '0x40'}
    promql_expr_test:
      - {expr: *firing, eval_time: 8m, exp_samples: []}
      - expr: 'count by (alertname, cluster, instance) (ALERTS{alertstate="firing"})'
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="UllageGatewayAbsent", cluster="one"}', value: 1}
          - {labels: '{alertname="UllageTargetDown", cluster="one", instance="g"}', value: 1}
      - {expr: *firing, eval_time: 35m, exp_samples: []}
  # All Pods of one of two clusters disappear, together with their scrape targets.
  - interval: 1m
    input_series:
      - {series: 'ullage_metad_build_info{namespace="one",job="kubernetes-pods",instance="metad"}', values: '1x9 stale _x19 1x10'}
      - {series: 'ullage_gateway_build_info{namespace="one",job="kubernetes-pods",instance="gateway"}', values: '1x9 stale _x19 1x10'}
      - {series: 'ullage_metad_build_info{namespace="two",job="kubernetes-pods",instance="metad"}', values: '1x40'}
      - {series: 'ullage_gateway_build_info{namespace="two",job="kubernetes-pods",instance="gateway"}', values: '1x40'}
    promql_expr_test:
      - {expr: *firing, eval_time: 8m, exp_samples: []}
      - expr: 'count by (alertname, namespace) (ALERTS{alertstate="firing"})'
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="UllageGatewayAbsent", namespace="one"}', value: 1}
          - {labels: '{alertname="UllageMetadataAbsent", namespace="one"}', value: 1}
      - {expr: *firing, eval_time: 35m, exp_samples: []}
  # A standalone store stops.
  - interval: 1m
    input_series:
      - {series: 'ullage_standalone_build_info{job="kubernetes-pods",instance="s"}', values: '1x9 stale _x19 1x10'}
      - {series: 'up{job="kubernetes-pods",instance="s"}', values: '1x9 0x19 1x11'}
    promql_expr_test:
      - {expr: *firing, eval_time: 8m, exp_samples: []}
      - expr: *firing
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="UllageMetadataAbsent", severity="critical"}', value: 1}
          - {labels: '{alertname="UllageTargetDown", severity="warning"}', value: 1}
      - {expr: *firing, eval_time: 35m, exp_samples: []}
  # A vendor stays down for longer than a day.
  - interval: 1m
    input_series:
      - {series: 'ullage_agent_build_info{job="kubernetes-pods",instance="v"}', values: '1x9 stale _x1599 1x10'}
      - {series: 'up{job="kubernetes-pods",instance="v"}', values: '1x9 0x1599 1x11'}
    promql_expr_test:
      - expr: *firing
        eval_time: 26h
        exp_samples:
          - {labels: '{alertname="UllageTargetDown", severity="warning"}', value: 1}
      - {expr: *firing, eval_time: 26h55m, exp_samples: []}
