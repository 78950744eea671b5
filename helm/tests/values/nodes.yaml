# Five Pods with several disks, and the features that change their Pods.
node:
  enabled: true
  replicas: 5
  disks: {count: 2, storageClass: local, deviceClass: hdd, keepFree: 0}
  extraEnv: [{name: ULLAGE_LOG, value: info}]
metad: {config: {raft_heartbeat_ms: 200}}
vendor: {config: {region: eu, scrub_rate: 16MiB}}
gateway: {config: {signature_v2: false, request_log: "-"}}
tls: {enabled: true, certSecret: s3-tls}
adminTls: {certSecret: admin-tls}
ingress: {enabled: true, hosts: [s3.example.com]}
networkPolicy:
  enabled: true
  metricsFrom: [{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: monitoring}}}]
  jobsEgress: [{ports: [{port: 443}]}]
metrics: {tokenSecret: metrics-token, serviceMonitor: {enabled: true}}
backup: {enabled: true, follow: true, target: s3://backups/ullage, existingSecret: backup-keys}
restore: {enabled: true}
