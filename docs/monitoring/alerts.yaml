# Alert rules of Ullage for Prometheus. README.md beside this file says how to have them loaded; each alert has its page in
# docs/runbooks. Labels `cluster` and `namespace` tell stores apart where scrapes set them.
# critical wakes somebody, warning is for working hours, info is good to know.
#
# The metadata leader evaluates health and exports `ullage_health_finding` (docs/operating/health.md). That metric does not name machines,
# and a leader of an earlier release does not export it. So a rule of the form `SERIES or on (cluster, namespace) FINDING` prefers
# the series that has the labels or the count, and otherwise fires on the finding.
groups:
  - name: ullage-shares
    rules:
      - record: ullage:s3_error_share:5m
        expr: |
          sum by (cluster, namespace) (rate(ullage_gateway_requests_total{status=~"5.."}[5m]))
          /
          sum by (cluster, namespace) (rate(ullage_gateway_requests_total[5m]))
      - record: ullage:s3_error_share:30m
        expr: |
          sum by (cluster, namespace) (rate(ullage_gateway_requests_total{status=~"5.."}[30m]))
          /
          sum by (cluster, namespace) (rate(ullage_gateway_requests_total[30m]))
      - record: ullage:s3_error_share:1h
        expr: |
          sum by (cluster, namespace) (rate(ullage_gateway_requests_total{status=~"5.."}[1h]))
          /
          sum by (cluster, namespace) (rate(ullage_gateway_requests_total[1h]))
      - record: ullage:s3_error_share:6h
        expr: |
          sum by (cluster, namespace) (rate(ullage_gateway_requests_total{status=~"5.."}[6h]))
          /
          sum by (cluster, namespace) (rate(ullage_gateway_requests_total[6h]))
      - record: ullage:free_share
        expr: |
          sum by (cluster, namespace) (
            max by (cluster, namespace, vendor, device_class) (ullage_metad_room_bytes{state="free"})
          )
          /
          (
            sum by (cluster, namespace) (
              max by (cluster, namespace, vendor, device_class) (ullage_metad_capacity_bytes)
            ) > 0
          )
  - name: ullage-health
    rules:
      # Present while every chunk that lacks a copy waits for a vendor within its `--lost-after` time.
      - record: ullage:repair_postponed
        expr: |
          (max by (cluster, namespace) (ullage_metad_postponed_chunks) > 0)
          >=
          sum by (cluster, namespace) (
            max by (cluster, namespace, copies) (ullage_metad_chunks{copies=~"degraded|last|lost"})
          )
      # Every code that has no alert of its own, including the codes of later releases.
      - alert: UllageHealthFinding
        expr: |
          max by (cluster, namespace, code) (ullage_health_finding{
            severity="critical",
            code!~"data_lost|data_on_last_copy|metadata_no_quorum|metadata_disk_full|no_gateway"
          }) > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "The store reports {{ $labels.code }}"
          description: "`ullage admin status` shows the cause, the machine and the next step."
          runbook_url: https://docs.example.org/ullage/runbooks/HealthFinding.md
      - alert: UllageHealthFinding
        expr: |
          max by (cluster, namespace, code) (ullage_health_finding{
            severity="warning",
            code!~"vendor_lost|vendor_distrusted|device_failed|device_damaged|space_low|metadata_node_offline|backup_old|delivery_failing"
          }) > 0
          unless
          (
            max by (cluster, namespace, code) (ullage_health_finding{code="vendor_offline"})
            <= on (cluster, namespace) group_left ()
            sum by (cluster, namespace) (max by (cluster, namespace, vendor) (ullage_metad_vendor_expected_back))
          )
          unless
          (
            max by (cluster, namespace, code) (ullage_health_finding{code="data_under_replicated"})
            and on (cluster, namespace)
            ullage:repair_postponed
          )
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The store reports {{ $labels.code }}"
          description: "`ullage admin status` shows the cause, the machine and the next step."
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
          summary: "Chunks have no readable copy left"
          description: "No copy of them can be read now: what they belong to answers errors until a vendor is back."
          runbook_url: https://docs.example.org/ullage/runbooks/DataLost.md
      - alert: UllageDataOnLastCopy
        expr: |
          max by (cluster, namespace) (ullage_metad_chunks{copies="last"}) > 0
          or on (cluster, namespace)
          max by (cluster, namespace) (ullage_health_finding{code="data_on_last_copy"}) > 0
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: "Chunks are down to their last copy"
          description: "They should have more, and are lost if the vendor that has it is."
          runbook_url: https://docs.example.org/ullage/runbooks/DataOnLastCopy.md
      - alert: UllageRepairStalled
        expr: |
          max by (cluster, namespace) (ullage_metad_oldest_short_chunk_seconds) > 3600
          unless
          ullage:repair_postponed
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "A chunk has lacked a copy for {{ $value | humanizeDuration }}"
          description: "Missing copies are not made again, or very slowly."
          runbook_url: https://docs.example.org/ullage/runbooks/RepairStalled.md
      - alert: UllageCopiesDamaged
        expr: |
          increase(ullage_agent_damaged_copies_total[1h]) > 0
          or on (cluster, namespace)
          max by (cluster, namespace) (ullage_health_finding{code="device_damaged"}) > 0
        for: 0m
        labels: {severity: warning}
        annotations:
          summary: '{{ or $labels.instance "A vendor" }} has found damaged copies'
          description: "They are made again from others; the device that had them should be looked at."
          runbook_url: https://docs.example.org/ullage/runbooks/CopiesDamaged.md
      - alert: UllageVendorDistrusted
        expr: |
          max by (cluster, namespace, vendor) (ullage_metad_vendor_distrusted) > 0
          or on (cluster, namespace)
          max by (cluster, namespace) (ullage_health_finding{code="vendor_distrusted"}) > 0
        for: 0m
        labels: {severity: warning}
        annotations:
          summary: '{{ or $labels.vendor "A vendor" }} has failed its audits'
          description: "It could not show, again and again, that it has what it is to have. Its copies are made again elsewhere, unless a class could not be kept without it."
          runbook_url: https://docs.example.org/ullage/runbooks/VendorDistrusted.md
      - alert: UllageErasedCopyServed
        expr: |
          sum by (cluster, namespace) (increase(ullage_gateway_erased_copies_served_total[1h])) > 0
        for: 0m
        labels: {severity: warning}
        annotations:
          summary: "A vendor still has copies that it has signed as erased"
          description: "Somebody took an object back, and a vendor's receipt for it is not true."
          runbook_url: https://docs.example.org/ullage/runbooks/ErasedCopyServed.md
      - alert: UllageReceiptsRefused
        expr: |
          sum by (cluster, namespace) (increase(ullage_gateway_receipts_refused_total[15m])) > 0
        for: 0m
        labels: {severity: warning}
        annotations:
          summary: "Gateways refuse receipts of a vendor"
          description: "A vendor confirms what it was not sent: it is broken, or it lies."
          runbook_url: https://docs.example.org/ullage/runbooks/ReceiptsRefused.md
      - alert: UllageScrubOld
        expr: |
          max by (cluster, namespace, vendor) (ullage_metad_scrub_age_seconds) > 30 * 86400
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.vendor }} last verified all its copies {{ $value | humanizeDuration }} ago"
          description: "Bytes that rot are found late."
          runbook_url: https://docs.example.org/ullage/runbooks/ScrubOld.md
      - alert: UllageBackupOld
        expr: |
          max by (cluster, namespace) (ullage_health_finding{code="backup_old"}) > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The last backup of the metadata is more than a day old"
          description: "If all metadata nodes were lost, everything stored since would be."
          runbook_url: https://docs.example.org/ullage/runbooks/BackupOld.md
  - name: ullage-metadata
    rules:
      # A single node that is cut off also reports metadata_no_quorum, so the finding counts only while no other node leads.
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
          summary: "No metadata node leads"
          description: "Nothing can be written, and little read."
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
          summary: "The loss of one more metadata node stops the store"
          description: "As many metadata nodes are away as may be."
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
          description: "While that node leads, commands that add data are rejected; deletes still work."
          runbook_url: https://docs.example.org/ullage/runbooks/MetadataDiskFull.md
      - alert: UllageMetadataDiskFilling
        expr: |
          predict_linear(ullage_metad_disk_free_bytes[6h], 4 * 86400) < 0
          and
          ullage_metad_disk_free_bytes / ullage_metad_disk_capacity_bytes < 0.5
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The disk of metadata node {{ $labels.instance }} is full within four days"
          description: "As it went in the last six hours."
          runbook_url: https://docs.example.org/ullage/runbooks/MetadataDiskFilling.md
      - alert: UllageRaftSyncSlow
        expr: |
          histogram_quantile(0.99, rate(ullage_metad_raft_sync_seconds_bucket[5m])) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The disk of metadata node {{ $labels.instance }} is slow: one sync in a hundred takes {{ $value | humanizeDuration }}"
          description: "Every write waits for it; at half a second, elections begin."
          runbook_url: https://docs.example.org/ullage/runbooks/RaftSyncSlow.md
      - alert: UllageRaftLeaderChanges
        expr: |
          max by (cluster, namespace) (increase(ullage_metad_raft_leader_changes_total[15m])) > 3
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The leadership of the metadata nodes changes often"
          description: "Each change holds up writes for a moment."
          runbook_url: https://docs.example.org/ullage/runbooks/RaftLeaderChanges.md
      - alert: UllageMetadataOverloaded
        expr: |
          sum by (cluster, namespace) (
            rate(ullage_metad_proposals_refused_total[5m]) + rate(ullage_metad_calls_not_admitted_total[5m])
          ) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Metadata nodes turn calls away"
          description: "More is asked of them than they can do; clients are told to slow down."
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
          summary: "{{ $value | humanizePercentage }} of S3 requests fail"
          description: "At this rate, the errors that 99.9 % a month allows are used up in days."
          runbook_url: https://docs.example.org/ullage/runbooks/S3ErrorBudget.md
      - alert: UllageS3SlowDown
        expr: |
          sum by (cluster, namespace) (rate(ullage_gateway_requests_total{status="503"}[5m]))
          /
          sum by (cluster, namespace) (rate(ullage_gateway_requests_total[5m]))
          > 0.05
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of S3 requests are told to come again later"
          description: "Something is too small or away; the refusals say what."
          runbook_url: https://docs.example.org/ullage/runbooks/S3SlowDown.md
      - alert: UllageQuotaFull
        expr: |
          max by (cluster, namespace) (ullage_metad_buckets{quota="full"}) > 0
        for: 15m
        labels: {severity: info}
        annotations:
          summary: "{{ $value }} buckets have used up their quotas"
          description: "Writes to them are refused."
          runbook_url: https://docs.example.org/ullage/runbooks/QuotaFull.md
      - alert: UllageAccountNearQuota
        expr: |
          max by (cluster, namespace) (ullage_metad_accounts_near_quota) > 0
        for: 15m
        labels: {severity: info}
        annotations:
          summary: "{{ $value }} accounts have used 90 % of their quotas or more"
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
          summary: 'Deliveries to targets of {{ or $labels.kind "notifications or replication" }} fail'
          description: "It waits in their queues, and is tried again."
          runbook_url: https://docs.example.org/ullage/runbooks/DeliveriesStuck.md
      - alert: UllageDeliveriesStuck
        expr: |
          max by (cluster, namespace, kind) (ullage_gateway_outbox_full_targets) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The queues of {{ $value }} targets of {{ $labels.kind }} are full"
          description: "Changes that would make an event are refused; new versions are not replicated."
          runbook_url: https://docs.example.org/ullage/runbooks/DeliveriesStuck.md
      - alert: UllageReplicasFailed
        expr: |
          sum by (cluster, namespace) (increase(ullage_gateway_outbox_deliveries_total{kind="replication",outcome="failed"}[1h])) > 0
        for: 0m
        labels: {severity: warning}
        annotations:
          summary: "Replicas were given up"
          description: "Their destination lacks these versions until a resync."
          runbook_url: https://docs.example.org/ullage/runbooks/ReplicasFailed.md
      - alert: UllageLifecycleBehind
        expr: |
          min by (cluster, namespace, of) (ullage_metad_lifecycle_backlog{of=~"due|walks"}) > 0
        for: 12h
        labels: {severity: warning}
        annotations:
          summary: "Lifecycle rules have had a backlog ({{ $labels.of }}) for 12 hours"
          description: "Objects expire and change their class late."
          runbook_url: https://docs.example.org/ullage/runbooks/LifecycleBehind.md
      - alert: UllageLifecycleClockBehind
        expr: |
          max by (cluster, namespace) (ullage_metad_lifecycle_clock_behind_seconds) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The leader's clock is {{ $value | humanizeDuration }} ahead of lifecycle rules"
          description: "They are catching up. If that clock is wrong, objects expire early."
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
          summary: "Little room is left"
          description: "Less than 15 % is free, or less than half and nothing within five days."
          runbook_url: https://docs.example.org/ullage/runbooks/RoomLow.md
      - alert: UllageRoomLow
        expr: |
          ullage:free_share < 0.05
        for: 30m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the room is left"
          description: "Writes are about to be refused, and lost copies cannot be made again."
          runbook_url: https://docs.example.org/ullage/runbooks/RoomLow.md
      - alert: UllageVendorDead
        expr: |
          (
            max by (cluster, namespace, vendor) (ullage_metad_vendor_state{state="dead"}) == 1
            unless
            max by (cluster, namespace, vendor) (ullage_metad_vendor_expected_back) == 1
          )
          or on (cluster, namespace)
          max by (cluster, namespace) (ullage_health_finding{code="vendor_lost"}) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: '{{ with $labels.vendor }}Vendor {{ . }}{{ else }}A vendor{{ end }} is unresponsive'
          description: "After ten minutes its copies are made again elsewhere."
          runbook_url: https://docs.example.org/ullage/runbooks/VendorDead.md
      - alert: UllageDeviceFailed
        expr: |
          ullage_agent_device_state{state=~"read_only|gone"} == 1
          or on (cluster, namespace)
          max by (cluster, namespace) (ullage_health_finding{code="device_failed"}) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ if $labels.device }}Device {{ $labels.device }} of {{ $labels.instance }} is {{ $labels.state }}{{ else }}A device has failed{{ end }}"
          description: "Nothing is stored on it; if it is gone, its copies are made again elsewhere."
          runbook_url: https://docs.example.org/ullage/runbooks/DeviceFailed.md
  - name: ullage-services
    rules:
      - alert: UllageCertificateExpiring
        expr: |
          (
            ullage_metad_certificate_expiry_timestamp_seconds
            or ullage_agent_certificate_expiry_timestamp_seconds
            or ullage_gateway_certificate_expiry_timestamp_seconds{use="cluster"}
          ) - time() < 3 * 86400
          or
          ullage_gateway_certificate_expiry_timestamp_seconds{use="s3"} - time() < 14 * 86400
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The certificate ({{ $labels.use }}) of {{ $labels.instance }} ends in {{ $value | humanizeDuration }}"
          description: "It should have been renewed by now."
          runbook_url: https://docs.example.org/ullage/runbooks/CertificateExpiring.md
      - alert: UllageCertificateExpiring
        expr: |
          (
            ullage_metad_certificate_expiry_timestamp_seconds
            or ullage_agent_certificate_expiry_timestamp_seconds
            or ullage_gateway_certificate_expiry_timestamp_seconds
          ) - time() < 86400
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The certificate ({{ $labels.use }}) of {{ $labels.instance }} ends within a day"
          description: "After that, others refuse to speak with it."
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
          description: "No S3 request is served."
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
          summary: "No metadata node responds to Prometheus"
          description: "The store is probably down, and its health findings are unavailable."
          runbook_url: https://docs.example.org/ullage/runbooks/MetadataAbsent.md
      # The targets that have exported Ullage's metrics, whatever their job is called. They are remembered while they are down.
      - record: ullage:target
        expr: |
          group by (cluster, namespace, job, instance, pod) (
            ullage_metad_build_info or ullage_gateway_build_info or ullage_agent_build_info or ullage_standalone_build_info
          )
          or
          (last_over_time(ullage:target[1d]) and on (cluster, namespace, job, instance, pod) up == 0)
      # The job's name identifies targets that have never responded.
      - alert: UllageTargetDown
        expr: |
          (up == 0 and on (cluster, namespace, job, instance, pod) ullage:target)
          or
          up{job=~".*ullage.*"} == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not answer Prometheus"
          description: "It is down, or cannot be reached from there."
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
          description: "A line of level ERROR means that a person must look."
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
          summary: "Services of {{ $value }} releases run side by side"
          description: "An upgrade stands still."
          runbook_url: https://docs.example.org/ullage/runbooks/VersionsMixed.md
