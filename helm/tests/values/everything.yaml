# As many features as can be combined, with vendors on persistent volumes.
commonLabels: {team: storage}
commonAnnotations: {contact: storage@example.com}
clusterDomain: example.internal
extraObjects:
  - apiVersion: v1
    kind: ConfigMap
    metadata: {name: "{{ .Release.Name }}-more"}
  - |
    apiVersion: v1
    kind: ConfigMap
    metadata: {name: {{ include "ullage.fullname" . }}-text}
imagePullSecrets: [registry]
serviceAccount: {create: true, annotations: {team: storage}}
metad:
  replicas: 5
  persistence: {storageClass: fast, annotations: {backup: daily}}
  config: {raft_heartbeat_ms: 200, raft_keep_log_bytes: 2147483648}
gateway:
  domain: s3.example.com
  websiteDomain: sites.example.net
  trustedProxies: [10.0.0.0/8, "fd00::/8"]
  clusterIssuer: {enabled: true}
  config: {signature_v2: false, upload_memory: 1GiB, oidc_issuers: "https://192.0.2.10:6443"}
  extraEnv: [{name: ULLAGE_LOG, value: info}]
  extraVolumes: [{name: more, emptyDir: {}}]
  extraVolumeMounts: [{name: more, mountPath: /more}]
  nodeSelector: {disk: ssd}
  tolerations: [{key: storage, operator: Exists}]
vendor:
  replicas: 6
  zone: here
  persistence: {storageClass: "-", deviceClass: hdd, keepFree: 0}
  config: {scrub_rate: 16MiB}
service: {type: LoadBalancer, annotations: {lb: internal}, loadBalancerSourceRanges: [10.0.0.0/8], ipFamilyPolicy: PreferDualStack}
ingress:
  enabled: true
  className: nginx
  hosts: [s3.example.com, "*.s3.example.com"]
  tls: [{secretName: s3-tls, hosts: [s3.example.com]}]
console:
  oidcClientSecret: console-oidc
  ingress:
    enabled: true
    className: nginx
    hosts: [console.example.com]
    tls: [{secretName: console-tls, hosts: [console.example.com]}]
httpRoute:
  enabled: true
  parentRefs: [{name: public, namespace: gateways}]
  hostnames: [s3.example.com]
networkPolicy:
  enabled: true
  metricsFrom: [{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: monitoring}}}]
  consoleFrom: [{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: ingress-nginx}}}]
  gatewayEgress: [{to: [{ipBlock: {cidr: 192.0.2.0/24}}], ports: [{port: 443}, {port: 6443}]}]
  jobsEgress: [{to: [{ipBlock: {cidr: 198.51.100.0/24}}], ports: [{port: 443}]}]
classes:
  STANDARD: {copies: 3, zones: 3, writeQuorum: 2}
  CODED: {copies: 2, dataShards: 2, parityShards: 1}
  COLD: {copies: 2, write_quorum: 2, deviceClass: hdd, chunkBytes: 16MiB}
  EUROPE: {copies: 2, writeQuorum: 2, regions: [eu-*, uk], maxLatency: 40ms, minAvailability: 99.9%, maxPrice: 5}
buckets: [{name: backups, versioning: enabled, quota: {bytes: 2TiB, objects: 1000000}}]
policies: [{name: reader, statements: [{effect: Allow, actions: ["s3:GetObject"], resources: ["*"]}]}]
users:
  - {accessKey: backup, existingSecret: backup-user, policy: readwrite}
  - {accessKey: reports, existingSecret: reports-user, existingSecretKey: password, policy: reader}
adminTls: {certSecret: admin-tls}
metrics:
  tokenSecret: metrics-token
  serviceMonitor: {enabled: true, labels: {release: prometheus}}
  prometheusRule: {enabled: true, disabled: {QuotaFull: true}, additionalRuleLabels: {team: storage}}
  dashboards: {enabled: true}
backup:
  enabled: true
  follow: true
  target: s3://backups/ullage
  endpoint: https://s3.example.org
  existingSecret: backup-keys
  encryptionSecret: backup-encryption
restore: {enabled: true, until: "2026-12-20T14:00:00Z"}
