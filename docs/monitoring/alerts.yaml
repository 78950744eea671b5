# Prometheus alert rules for Ullage. README.md in this directory explains how to load them, and each alert has a runbook in
# docs/runbooks. If the scrape configuration sets the labels `cluster` and `namespace`, they distinguish several stores.
# Severities: critical should page the on-call engineer, warning can wait for working hours, and info is informational.
#
# The metadata leader evaluates health and exports `ullage_health_finding` (docs/runbooks). That metric does not
# identify machines. Several rules therefore have the form
# `SERIES or on (cluster, namespace) FINDING`: they prefer the series, which has the labels or the count, and fall back to the finding.
groups:
  - name: ullage-shares
    rules:
      # Requests that an account's rate limit rejected are subtracted, because the operator intended that.
      - record: ullage:s3_error_share:5m
        expr: |
          sum by (cluster, namespace) (
            rate(ullage_gateway_requests_total{status=~"5.."}[5m]) or -rate(ullage_gateway_refusals_total{reason="rate_limit"}[5m])
          )
          /
          sum by (cluster, namespace) (rate(ullage_gateway_requests_total[5m]))
      - record: ullage:s3_error_share:30m
        expr: |
          sum by (cluster, namespace) (
            rate(ullage_gateway_requests_total{status=~"5.."}[30m]) or -rate(ullage_gateway_refusals_total{reason="rate_limit"}[30m])
          )
          /
          sum by (cluster, namespace) (rate(ullage_gateway_requests_total[30m]))
      - record: ullage:s3_error_share:1h
        expr: |
          sum by (cluster, namespace) (
            rate(ullage_gateway_requests_total{status=~"5.."}[1h]) or -rate(ullage_gateway_refusals_total{reason="rate_limit"}[1h])
          )
          /
          sum by (cluster, namespace) (rate(ullage_gateway_requests_total[1h]))
      - record: ullage:s3_error_share:6h
        expr: |
          sum by (cluster, namespace) (
            rate(ullage_gateway_requests_total{status=~"5.."}[6h]) or -rate(ullage_gateway_refusals_total{reason="rate_limit"}[6h])
          )
          /
          sum by (cluster, namespace) (rate(ullage_gateway_requests_total[6h]))
      # Friends are left out, because their space takes no writes.
      - record: ullage:free_share
        expr: |
          sum by (cluster, namespace) (
            max by (cluster, namespace, vendor, device_class) (ullage_metad_room_bytes{state="free"})
            unless on (cluster, namespace, vendor) ullage_metad_off_site_stored_bytes
          )
          /
          (
            sum by (cluster, namespace) (
              max by (cluster, namespace, vendor, device_class) (ullage_metad_capacity_bytes)
              unless on (cluster, namespace, vendor) ullage_metad_off_site_stored_bytes
            ) > 0
          )
  - name: ullage-health
    rules:
      # Present while every under-replicated chunk is waiting for a vendor that is within its `--lost-after` time.
      - record: ullage:repair_postponed
        expr: |
          (max by (cluster, namespace) (ullage_metad_postponed_chunks) > 0)
          >=
          sum by (cluster, namespace) (
            max by (cluster, namespace, copies) (ullage_metad_chunks{copies=~"degraded|last|lost"})
          )
      # Covers every code without a dedicated alert, including codes that later releases add.
      # While a disk has failed, UllageDiskFailed replaces the warnings that the failure causes. Critical consequences still fire.
      - alert: UllageHealthFinding
        expr: |
          max by (cluster, namespace, code) (ullage_health_finding{
            severity="critical",
            code!~"data_lost|data_on_last_copy|metadata_no_quorum|metadata_disk_full|no_gateway"
          }) > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "The store reports the health finding {{ $labels.code }}"
          description: "Run `ullage admin status` to see the cause, the affected machine and the next step."
          runbook_url: https://docs.example.org/ullage/runbooks/HealthFinding.md
      - alert: UllageHealthFinding
        expr: |
          max by (cluster, namespace, code) (ullage_health_finding{
            severity="warning",
            code!~"vendor_lost|vendor_distrusted|device_failed|disk_failed|device_damaged|scrub_overdue|space_low|metadata_node_offline|backup_old|delivery_failing|replication_failed"
          }) > 0
          unless
          (
            max by (cluster, namespace, code) (ullage_health_finding{code="vendor_offline"})
            <= on (cluster, namespace) group_left ()
            sum by (cluster, namespace) (
              max by (cluster, namespace, vendor) (ullage_metad_vendor_expected_back)
              unless on (cluster, namespace, vendor) ullage_metad_off_site_stored_bytes
            )
          )
          unless
          (
            max by (cluster, namespace, code) (ullage_health_finding{code="data_under_replicated"})
            and on (cluster, namespace)
            ullage:repair_postponed
          )
          unless
          (
            max by (cluster, namespace, code) (ullage_health_finding{
              code=~"class_degraded|data_under_replicated|repair_blocked|metadata_mirror_degraded|vendor_backup_degraded"
            })
            and on (cluster, namespace)
            ullage_health_finding{code="disk_failed"} > 0
          )
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The store reports the health finding {{ $labels.code }}"
          description: "Run `ullage admin status` to see the cause, the affected machine and the next step."
          runbook_url: https://docs.example.org/ullage/runbooks/HealthFinding.md
  - name: ullage-data
    rules:
      - alert: UllageDataLost
        expr: |
          max by (cluster, namespace) (ullage_metad_chunks{copies="lost"}) > 0
          or on (cluster, namespace)
          max by (cluster, namespace) (ullage_health_finding{code="data_lost"}) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Chunks have no readable copy"
          description: "Reads of the affected objects fail until a vendor with a copy is back online."
          runbook_url: https://docs.example.org/ullage/runbooks/DataLost.md
      - alert: UllageDataOnLastCopy
        expr: |
          max by (cluster, namespace) (ullage_metad_chunks{copies="last"}) > 0
          or on (cluster, namespace)
          max by (cluster, namespace) (ullage_health_finding{code="data_on_last_copy"}) > 0
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: "Chunks have only one copy left"
          description: "These chunks are under-replicated, and will be lost if the vendor with the last copy fails."
          runbook_url: https://docs.example.org/ullage/runbooks/DataOnLastCopy.md
      - alert: UllageRepairStalled
        expr: |
          max by (cluster, namespace) (ullage_metad_oldest_short_chunk_seconds) > 3600
          unless
          ullage:repair_postponed
          unless on (cluster, namespace)
          ullage_health_finding{code="disk_failed"} > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "A chunk has been under-replicated for {{ $value | humanizeDuration }}"
          description: "Repair is blocked or very slow. Run `ullage admin status` to see why."
          runbook_url: https://docs.example.org/ullage/runbooks/RepairStalled.md
      - alert: UllageCopiesDamaged
        expr: |
          increase(ullage_agent_damaged_copies_total[1h]) > 0
          or on (cluster, namespace)
          max by (cluster, namespace) (ullage_health_finding{code="device_damaged"}) > 0
        for: 0m
        labels: {severity: warning}
        annotations:
          summary: '{{ with $labels.disk }}Disk {{ $labels.machine }}:{{ . }}{{ else }}{{ or $labels.instance "A vendor" }}{{ end }} has found damaged copies'
          description: "The damaged copies are re-replicated from intact ones. Check the disk that stored them."
          runbook_url: https://docs.example.org/ullage/runbooks/CopiesDamaged.md
      - alert: UllageVendorDistrusted
        expr: |
          max by (cluster, namespace, vendor) (ullage_metad_vendor_distrusted) > 0
          or on (cluster, namespace)
          max by (cluster, namespace) (ullage_health_finding{code="vendor_distrusted"}) > 0
        for: 0m
        labels: {severity: warning}
        annotations:
          summary: '{{ or $labels.vendor "A vendor" }} has failed repeated storage audits'
          description: "The vendor could not prove that it stores its copies. They are being moved to other vendors, unless a storage class cannot be satisfied without it."
          runbook_url: https://docs.example.org/ullage/runbooks/VendorDistrusted.md
      - alert: UllageErasedCopyServed
        expr: |
          sum by (cluster, namespace) (increase(ullage_gateway_erased_copies_served_total[1h])) > 0
        for: 0m
        labels: {severity: warning}
        annotations:
          summary: "A vendor served a copy after signing its deletion receipt"
          description: "A user checked out an object, but a vendor still has a copy that it confirmed as deleted. The gateway's log names the vendor."
          runbook_url: https://docs.example.org/ullage/runbooks/ErasedCopyServed.md
      - alert: UllageReceiptsRefused
        expr: |
          sum by (cluster, namespace) (increase(ullage_gateway_receipts_refused_total[15m])) > 0
        for: 0m
        labels: {severity: warning}
        annotations:
          summary: "Gateways are rejecting invalid receipts from a vendor"
          description: "A receipt has an invalid signature or does not match the chunk that was sent. The vendor is faulty or dishonest."
          runbook_url: https://docs.example.org/ullage/runbooks/ReceiptsRefused.md
      - alert: UllageScrubOld
        expr: |
          max by (cluster, namespace, vendor) (ullage_metad_scrub_age_seconds) > 30 * 86400
          or on (cluster, namespace)
          max by (cluster, namespace) (ullage_health_finding{code="scrub_overdue"}) > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "A device{{ with $labels.vendor }} of {{ . }}{{ end }} has not been scrubbed for more than 30 days"
          description: "Without regular scrubs, bit rot is detected late."
          runbook_url: https://docs.example.org/ullage/runbooks/ScrubOld.md
      - alert: UllageBackupOld
        expr: |
          max by (cluster, namespace) (ullage_health_finding{code="backup_old"}) > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The last external metadata backup is more than a day old"
          description: "If all metadata nodes were lost, only the backup on the vendors, if it is enabled, could restore what was stored since then."
          runbook_url: https://docs.example.org/ullage/runbooks/BackupOld.md
  - name: ullage-metadata
    rules:
      # A single node that is cut off also reports metadata_no_quorum, so the finding counts only if no other node is the leader.
      - alert: UllageMetadataNoLeader
        expr: |
          max by (cluster, namespace) (ullage_metad_leads) < 1
          or
          (
            max by (cluster, namespace) (ullage_health_finding{code="metadata_no_quorum"}) > 0
            unless on (cluster, namespace)
            (
              ullage_metad_leads == 1
              unless on (cluster, namespace, instance)
              ullage_health_finding{code="metadata_no_quorum"} > 0
            )
          )
          or
          (
            count by (cluster, namespace) (ullage_metad_build_info) * 2
            <=
            max by (cluster, namespace) (ullage_metad_members{role="voter"})
          )
          or
          (
            count by (cluster, namespace) (ullage_gateway_build_info)
            unless
            count by (cluster, namespace) (ullage_metad_build_info)
          )
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The metadata service has no leader"
          description: "All writes and most reads fail."
          runbook_url: https://docs.example.org/ullage/runbooks/MetadataNoLeader.md
      - alert: UllageMetadataQuorumAtRisk
        expr: |
          max by (cluster, namespace) (ullage_health_finding{code="metadata_node_offline"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "A metadata node is offline"
          description: "The metadata service tolerates fewer failures than it should. `ullage admin status` names the node."
          runbook_url: https://docs.example.org/ullage/runbooks/MetadataQuorumAtRisk.md
      - alert: UllageMetadataQuorumAtRisk
        expr: |
          min by (cluster, namespace) (ullage_metad_raft_spare_voters) < 1
          and on (cluster, namespace)
          max by (cluster, namespace) (ullage_metad_members{role="voter"}) > 1
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: "One more metadata node failure will lose the quorum"
          description: "The store will stop serving requests if another voter fails."
          runbook_url: https://docs.example.org/ullage/runbooks/MetadataQuorumAtRisk.md
      - alert: UllageMetadataDiskFull
        expr: |
          ullage_metad_disk_low == 1
          or on (cluster, namespace)
          max by (cluster, namespace) (ullage_health_finding{code="metadata_disk_full"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: 'The disk of {{ with $labels.instance }}metadata node {{ . }}{{ else }}a metadata node{{ end }} is full'
          description: "While that node is the leader, commands that add data are rejected. Deletes still work."
          runbook_url: https://docs.example.org/ullage/runbooks/MetadataDiskFull.md
      - alert: UllageMetadataDiskFilling
        expr: |
          predict_linear(ullage_metad_disk_free_bytes[6h], 4 * 86400) < 0
          and
          ullage_metad_disk_free_bytes / ullage_metad_disk_capacity_bytes < 0.5
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The disk of metadata node {{ $labels.instance }} will be full within four days"
          description: "The prediction is based on the growth of the last six hours."
          runbook_url: https://docs.example.org/ullage/runbooks/MetadataDiskFilling.md
      - alert: UllageRaftSyncSlow
        expr: |
          histogram_quantile(0.99, rate(ullage_metad_raft_sync_seconds_bucket[5m])) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The disk of metadata node {{ $labels.instance }} is slow: p99 sync latency is {{ $value | humanizeDuration }}"
          description: "Every write waits for the Raft log to be synced. Syncs of half a second cause leader elections."
          runbook_url: https://docs.example.org/ullage/runbooks/RaftSyncSlow.md
      - alert: UllageRaftLeaderChanges
        expr: |
          max by (cluster, namespace) (increase(ullage_metad_raft_leader_changes_total[15m])) > 3
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The metadata leader changes frequently"
          description: "Each leader change briefly delays writes."
          runbook_url: https://docs.example.org/ullage/runbooks/RaftLeaderChanges.md
      - alert: UllageMetadataOverloaded
        expr: |
          sum by (cluster, namespace) (
            rate(ullage_metad_proposals_refused_total[5m]) + rate(ullage_metad_calls_not_admitted_total[5m])
          ) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The metadata service is overloaded"
          description: "Metadata nodes are rejecting calls, and S3 clients receive 503 SlowDown."
          runbook_url: https://docs.example.org/ullage/runbooks/MetadataOverloaded.md
  - name: ullage-s3
    rules:
      - alert: UllageS3ErrorBudget
        expr: |
          (
            ullage:s3_error_share:1h > 14.4 * 0.001 and ullage:s3_error_share:5m > 14.4 * 0.001
          )
          or
          (
            ullage:s3_error_share:6h > 6 * 0.001 and ullage:s3_error_share:30m > 6 * 0.001
          )
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value | humanizePercentage }} of S3 requests are failing"
          description: "At this rate, the monthly error budget for 99.9 % availability will be exhausted within days."
          runbook_url: https://docs.example.org/ullage/runbooks/S3ErrorBudget.md
      - alert: UllageS3SlowDown
        expr: |
          sum by (cluster, namespace) (
            rate(ullage_gateway_requests_total{status="503"}[5m]) or -rate(ullage_gateway_refusals_total{reason="rate_limit"}[5m])
          )
          /
          sum by (cluster, namespace) (rate(ullage_gateway_requests_total[5m]))
          > 0.05
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of S3 requests return 503"
          description: "A component is overloaded or offline. The label `reason` of ullage_gateway_refusals_total shows which one."
          runbook_url: https://docs.example.org/ullage/runbooks/S3SlowDown.md
      - alert: UllageQuotaFull
        expr: |
          max by (cluster, namespace) (ullage_metad_buckets{quota="full"}) > 0
        for: 15m
        labels: {severity: info}
        annotations:
          summary: "{{ $value }} buckets have reached their quotas"
          description: "Writes to these buckets are rejected."
          runbook_url: https://docs.example.org/ullage/runbooks/QuotaFull.md
      - alert: UllageAccountNearQuota
        expr: |
          max by (cluster, namespace) (ullage_metad_accounts_near_quota) > 0
        for: 15m
        labels: {severity: info}
        annotations:
          summary: "{{ $value }} accounts use 90 % or more of their quotas"
          description: "Writes that would exceed a quota are rejected."
          runbook_url: https://docs.example.org/ullage/runbooks/AccountNearQuota.md
  - name: ullage-bucket-rules
    rules:
      - alert: UllageDeliveriesStuck
        expr: |
          max by (cluster, namespace, kind) (ullage_gateway_outbox_failing_targets) > 0
          or on (cluster, namespace)
          max by (cluster, namespace) (ullage_health_finding{code="delivery_failing"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: 'Deliveries to {{ or $labels.kind "notification or replication" }} targets are failing'
          description: "The entries remain queued and are being retried."
          runbook_url: https://docs.example.org/ullage/runbooks/DeliveriesStuck.md
      - alert: UllageDeliveriesStuck
        expr: |
          max by (cluster, namespace, kind) (ullage_gateway_outbox_full_targets) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The queues of {{ $value }} {{ $labels.kind }} targets are full"
          description: "Changes that would generate an event are rejected, and new versions are not replicated."
          runbook_url: https://docs.example.org/ullage/runbooks/DeliveriesStuck.md
      - alert: UllageReplicasFailed
        expr: |
          sum by (cluster, namespace) (increase(ullage_gateway_outbox_deliveries_total{kind="replication",outcome="failed"}[1h])) > 0
          or
          max by (cluster, namespace) (ullage_health_finding{code="replication_failed"}) > 0
        for: 0m
        labels: {severity: warning}
        annotations:
          summary: "Bucket replication of object versions has failed permanently"
          description: "The destination lacks these versions until you resync the bucket."
          runbook_url: https://docs.example.org/ullage/runbooks/ReplicasFailed.md
      - alert: UllageLifecycleBehind
        expr: |
          min by (cluster, namespace, of) (ullage_metad_lifecycle_backlog{of=~"due|walks"}) > 0
        for: 12h
        labels: {severity: warning}
        annotations:
          summary: "Lifecycle rules have had a backlog ({{ $labels.of }}) for 12 hours"
          description: "Objects expire and transition to other storage classes late."
          runbook_url: https://docs.example.org/ullage/runbooks/LifecycleBehind.md
      - alert: UllageLifecycleClockBehind
        expr: |
          max by (cluster, namespace) (ullage_metad_lifecycle_clock_behind_seconds) > 3 * 86400
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The leader's clock is {{ $value | humanizeDuration }} ahead of lifecycle rules"
          description: "Lifecycle rules run late, because the store was stopped for that long or its clock has jumped."
          runbook_url: https://docs.example.org/ullage/runbooks/LifecycleClockBehind.md
  - name: ullage-vendors
    rules:
      - alert: UllageRoomLow
        expr: |
          max by (cluster, namespace) (ullage_health_finding{code="space_low"}) > 0
          or
          (predict_linear(ullage:free_share[1d], 5 * 86400) < 0 and ullage:free_share < 0.5)
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "Free space is low"
          description: "Less than 15 % of the capacity is free, or less than half is free and it is predicted to run out within five days."
          runbook_url: https://docs.example.org/ullage/runbooks/RoomLow.md
      - alert: UllageRoomLow
        expr: |
          ullage:free_share < 0.05
        for: 30m
        labels: {severity: critical}
        annotations:
          summary: "Only {{ $value | humanizePercentage }} of the capacity is free"
          description: "Writes will soon be rejected, and lost copies cannot be re-replicated."
          runbook_url: https://docs.example.org/ullage/runbooks/RoomLow.md
      - alert: UllageVendorDead
        expr: |
          (
            max by (cluster, namespace, vendor) (ullage_metad_vendor_state{state="dead"}) == 1
            unless
            max by (cluster, namespace, vendor) (ullage_metad_vendor_expected_back) == 1
            unless
            max by (cluster, namespace, vendor) (ullage_disk_info)
          )
          or on (cluster, namespace)
          max by (cluster, namespace) (ullage_health_finding{code="vendor_lost"}) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: '{{ with $labels.vendor }}Vendor {{ . }}{{ else }}A vendor{{ end }} is unresponsive'
          description: "After ten minutes, the vendor is declared lost and its chunks are re-replicated."
          runbook_url: https://docs.example.org/ullage/runbooks/VendorDead.md
      - alert: UllageDeviceFailed
        expr: |
          ullage_agent_device_state{state=~"read_only|gone",disk=""} == 1
          or on (cluster, namespace)
          max by (cluster, namespace) (ullage_health_finding{code="device_failed"}) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ if $labels.device }}Device {{ $labels.device }} of {{ $labels.instance }} is {{ $labels.state }}{{ else }}A device has failed{{ end }}"
          description: "The device accepts no new data. If its state is gone, its copies are re-replicated elsewhere."
          runbook_url: https://docs.example.org/ullage/runbooks/DeviceFailed.md
      - alert: UllageDiskFailed
        expr: |
          (
            max by (cluster, namespace, machine, path) (ullage_disk_info{state=~"missing|empty|hung|failed|read-only",vendor!=""})
            and on (cluster, namespace)
            ullage_health_finding{code="disk_failed"} > 0
          )
          or on (cluster, namespace)
          max by (cluster, namespace) (ullage_health_finding{code="disk_failed"}) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ if $labels.path }}Disk {{ $labels.machine }}:{{ $labels.path }}{{ else }}A disk{{ end }} has failed"
          description: "Run `ullage admin disk list` to see the cause. Mount the disk again, or mount a new one at its path."
          runbook_url: https://docs.example.org/ullage/runbooks/DiskFailed.md
  - name: ullage-services
    rules:
      # A node's services have the same labels, so each is compared before `or` merges them.
      - alert: UllageCertificateExpiring
        expr: |
          ullage_metad_certificate_expiry_timestamp_seconds - time() < 3 * 86400
          or ullage_agent_certificate_expiry_timestamp_seconds - time() < 3 * 86400
          or ullage_gateway_certificate_expiry_timestamp_seconds{use="cluster"} - time() < 3 * 86400
          or ullage_gateway_certificate_expiry_timestamp_seconds{use=~"s3|admin"} - time() < 14 * 86400
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The {{ $labels.use }} certificate of {{ with $labels.disk }}disk {{ $labels.machine }}:{{ . }}{{ else }}{{ $labels.instance }}{{ end }} expires in {{ $value | humanizeDuration }}"
          description: "It should have been renewed by now."
          runbook_url: https://docs.example.org/ullage/runbooks/CertificateExpiring.md
      - alert: UllageCertificateExpiring
        expr: |
          ullage_metad_certificate_expiry_timestamp_seconds - time() < 86400
          or ullage_agent_certificate_expiry_timestamp_seconds - time() < 86400
          or ullage_gateway_certificate_expiry_timestamp_seconds - time() < 86400
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The {{ $labels.use }} certificate of {{ with $labels.disk }}disk {{ $labels.machine }}:{{ . }}{{ else }}{{ $labels.instance }}{{ end }} expires within a day"
          description: "After it expires, other services or S3 clients refuse to connect."
          runbook_url: https://docs.example.org/ullage/runbooks/CertificateExpiring.md
      - alert: UllageGatewayAbsent
        expr: |
          max by (cluster, namespace) (ullage_health_finding{code="no_gateway"}) > 0
          or
          (
            group by (cluster, namespace) (last_over_time(ullage_gateway_build_info[6h]))
            unless
            group by (cluster, namespace) (ullage_gateway_build_info)
          )
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "No gateway is running"
          description: "All S3 requests fail."
          runbook_url: https://docs.example.org/ullage/runbooks/GatewayAbsent.md
      - alert: UllageMetadataAbsent
        expr: |
          group by (cluster, namespace) (
            last_over_time(ullage_metad_build_info[6h])
            or last_over_time(ullage_standalone_build_info[6h])
            or ullage_gateway_build_info
          )
          unless
          group by (cluster, namespace) (ullage_metad_build_info or ullage_standalone_build_info)
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Prometheus cannot scrape any metadata node"
          description: "The store is probably down, and its health findings are unavailable."
          runbook_url: https://docs.example.org/ullage/runbooks/MetadataAbsent.md
      # Targets that have exported Ullage's metrics, regardless of the job name. The series persists while a target is down.
      - record: ullage:target
        expr: |
          group by (cluster, namespace, job, instance, pod) (
            ullage_metad_build_info or ullage_gateway_build_info or ullage_agent_build_info or ullage_standalone_build_info
          )
          or
          (last_over_time(ullage:target[1d]) and on (cluster, namespace, job, instance, pod) up == 0)
      # Targets that have never responded are identified by their job name.
      - alert: UllageTargetDown
        expr: |
          (up == 0 and on (cluster, namespace, job, instance, pod) ullage:target)
          or
          up{job=~".*ullage.*"} == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Prometheus cannot scrape {{ $labels.instance }}"
          description: "The service is down, or is unreachable from Prometheus."
          runbook_url: https://docs.example.org/ullage/runbooks/TargetDown.md
      - alert: UllageErrorLogged
        expr: |
          increase(ullage_metad_log_errors_total[10m]) > 0
          or increase(ullage_gateway_log_errors_total[10m]) > 0
          or increase(ullage_agent_log_errors_total[10m]) > 0
          or increase(ullage_standalone_log_errors_total[10m]) > 0
        for: 0m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has logged an error"
          description: "Messages at level ERROR need an operator's attention. Read the service's log."
          runbook_url: https://docs.example.org/ullage/runbooks/ErrorLogged.md
      - alert: UllageVersionsMixed
        expr: |
          count by (cluster, namespace) (
            count by (cluster, namespace, version) (
              ullage_metad_build_info or ullage_gateway_build_info or ullage_agent_build_info
            )
          ) > 1
        for: 2h
        labels: {severity: warning}
        annotations:
          summary: "Services are running {{ $value }} different releases"
          description: "A rolling upgrade appears to have stalled."
          runbook_url: https://docs.example.org/ullage/runbooks/VersionsMixed.md
