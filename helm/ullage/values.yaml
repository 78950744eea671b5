# The chart's default values. values.schema.json rejects unknown keys.
# README.md lists the most common changes. values-small.yaml and values-monitoring.yaml are presets.

# -- Replaces the chart's name in resource names and labels. Do not change it after installation
nameOverride: ""
# -- Prefix of all resource names, at most 40 characters. Do not change it after installation
fullnameOverride: ""
# -- Labels added to all resources
commonLabels: {}
# -- Annotations added to all resources
commonAnnotations: {}
# -- DNS domain of the Kubernetes cluster
clusterDomain: cluster.local
# -- Additional manifests, as maps or strings. They are rendered as templates
extraObjects: []

image:
  # -- Image for all services and jobs, including the registry
  repository: ullage
  # -- Image tag. If empty, the chart's appVersion is used
  tag: ""
  # -- Image digest (`sha256:…`). It takes precedence over the tag
  digest: ""
  # -- Image pull policy
  pullPolicy: IfNotPresent
# -- Secrets with registry credentials, as names or as `name: …`
imagePullSecrets: []

# The service account of the services and jobs. It needs no permissions. The job that generates Secrets has its own.
serviceAccount:
  # -- Create the service account
  create: false
  # -- Name of the service account. If empty, it is the full name when `create` is set, and otherwise `default`
  name: ""
  # -- Annotations of the service account, if the chart creates it
  annotations: {}

# -- Security context of all Pods. The user and group IDs are omitted on OpenShift. Elsewhere, set an ID to `null` to omit it
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
# -- Security context of all containers
containerSecurityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}

auth:
  # -- Access key of the root user. If empty, a key pair is generated, and the installation notes show how to read it
  rootUser: ""
  # -- Secret key of the root user, at least 8 characters
  rootPassword: ""
  # -- Existing Secret with the keys `rootUser` and `rootPassword`. Gateways reload it when it changes
  existingSecret: ""

secrets:
  # -- Run a job that generates missing Secrets. If false, create them before you install. A deleted KEK or cluster secret is never replaced
  create: true
  cluster:
    # -- Existing Secret with the cluster secret. For a new store, generate it with `ullage keygen` at most a day before you install
    existingSecret: ""
    # -- Key within that Secret
    key: cluster-secret
  kek:
    # -- Existing Secret with the key-encryption key (KEK). If this key is lost, all stored data is lost
    existingSecret: ""
    # -- Key within that Secret
    key: kek
  join:
    # -- Existing Secret with the join key, with which vendors enrol
    existingSecret: ""
    # -- Key within that Secret
    key: join-key

# A node runs all three services in one Pod, and treats each of its data volumes as a disk that can fail.
node:
  # -- Run nodes instead of the Pods of `metad`, `gateway` and `vendor`. Their `config` and the S3 settings of `gateway` still apply. Do not change it after installation
  enabled: false
  # -- Number of nodes: 1, 3 or 5
  replicas: 1
  disks:
    # -- Number of data volumes of each node. Each should be a separate drive
    count: 4
    # -- Size of each data volume. Its file system must be ext4, XFS or Btrfs
    size: 100Gi
    # -- StorageClass of the data volumes: empty for the cluster's default, `-` for none. Do not change it after installation
    storageClass: ""
    # -- Annotations of the PersistentVolumeClaims. Do not change them after installation
    annotations: {}
    # -- Device class of the data volumes, such as `hdd`. If empty, the default of `--disk` is used
    deviceClass: ""
    # -- Space to keep free on each data volume, as a size or a percentage. If empty, it is 5%, at most 10GiB
    keepFree: ""
  persistence:
    # -- Size of each node's volume for metadata and indexes, which should be on a solid-state drive
    size: 20Gi
    # -- StorageClass of that volume: empty for the cluster's default, `-` for none. Do not change it after installation
    storageClass: ""
    # -- Annotations of the PersistentVolumeClaims. Do not change them after installation
    annotations: {}
  podDisruptionBudget:
    # -- Create a PodDisruptionBudget, which limits evictions during node drains
    enabled: true
    # -- Maximum number of Pods that can be evicted at the same time
    maxUnavailable: 1
  # -- Resource requests and limits
  resources: {requests: {memory: 2Gi}}
  # -- Pod annotations
  podAnnotations: {}
  # -- Pod labels
  podLabels: {}
  # -- Node selector
  nodeSelector: {}
  # -- Tolerations
  tolerations: []
  # -- Affinity. Unless `podAntiAffinity` is set, the Pods require distinct hosts, because the store counts each as a machine
  affinity: {}
  # -- Topology spread constraints. If empty, the Pods are spread over zones and hosts where possible
  topologySpreadConstraints: []
  # -- Priority class name
  priorityClassName: ""
  # -- Overrides for the top-level `podSecurityContext`
  podSecurityContext: {}
  # -- Overrides for the top-level `containerSecurityContext`
  containerSecurityContext: {}
  # -- Additional environment variables
  extraEnv: []
  # -- Additional volumes
  extraVolumes: []
  # -- Additional volume mounts
  extraVolumeMounts: []
  # -- Liveness probe timing
  livenessProbe: {periodSeconds: 10, timeoutSeconds: 5, failureThreshold: 6}
  # -- Readiness probe timing
  readinessProbe: {periodSeconds: 5, timeoutSeconds: 5, failureThreshold: 2}
  # -- Startup probe timing. The probe waits until the node has the current metadata, and the default allows a day for a restore
  startupProbe: {periodSeconds: 5, timeoutSeconds: 5, failureThreshold: 17280}
  # -- Termination grace period, in seconds. What exceeds `gateway.drainSeconds` plus 40 is the longest wait for another node that is offline
  terminationGracePeriodSeconds: 280

# Metadata nodes record where all data is stored. The store tolerates the loss of any minority of them.
metad:
  # -- Number of metadata nodes: 1, 3 or 5
  replicas: 3
  persistence:
    # -- Size of each node's volume
    size: 20Gi
    # -- StorageClass of the volumes: empty for the cluster's default, `-` for none. Do not change it after installation
    storageClass: ""
    # -- Annotations of the PersistentVolumeClaims. Do not change them after installation
    annotations: {}
  # -- Domain in which the names of these Pods also resolve outside the cluster. Required for vendors outside the cluster
  advertiseDomain: ""
  podDisruptionBudget:
    # -- Create a PodDisruptionBudget, which limits evictions during node drains
    enabled: true
    # -- Maximum number of Pods that can be evicted at the same time
    maxUnavailable: 1
  # -- Additional settings, as listed by `ullage metad --help`: `{raft_heartbeat_ms: 200}`
  config: {}
  # -- Resource requests and limits
  resources: {requests: {memory: 1Gi}}
  # -- Pod annotations
  podAnnotations: {}
  # -- Pod labels
  podLabels: {}
  # -- Node selector
  nodeSelector: {}
  # -- Tolerations
  tolerations: []
  # -- Affinity. Unless `podAntiAffinity` or `topologySpreadConstraints` is set, the Pods prefer distinct hosts
  affinity: {}
  # -- Topology spread constraints. If empty, the Pods are spread over zones and hosts where possible
  topologySpreadConstraints: []
  # -- Priority class name
  priorityClassName: ""
  # -- Overrides for the top-level `podSecurityContext`
  podSecurityContext: {}
  # -- Overrides for the top-level `containerSecurityContext`
  containerSecurityContext: {}
  # -- Additional environment variables
  extraEnv: []
  # -- Additional volumes
  extraVolumes: []
  # -- Additional volume mounts
  extraVolumeMounts: []
  # -- Liveness probe timing
  livenessProbe: {periodSeconds: 10, timeoutSeconds: 5, failureThreshold: 6}
  # -- Readiness probe timing
  readinessProbe: {periodSeconds: 5, timeoutSeconds: 5, failureThreshold: 3}
  # -- Startup probe timing. The default allows ten minutes
  startupProbe: {periodSeconds: 5, timeoutSeconds: 5, failureThreshold: 120}
  # -- Termination grace period, in seconds
  terminationGracePeriodSeconds: 60

# Gateways serve the S3 API.
gateway:
  # -- Number of gateways, unless autoscaling is enabled
  replicas: 2
  autoscaling:
    # -- Create a HorizontalPodAutoscaler. Requires `resources.requests.cpu`
    enabled: false
    # -- Minimum number of gateways
    minReplicas: 2
    # -- Maximum number of gateways
    maxReplicas: 10
    # -- Target CPU utilisation, as a percentage of the requested CPU
    targetCPUUtilizationPercentage: 70
  # -- Region that clients use to sign requests
  region: us-east-1
  # -- Domain for virtual-hosted-style requests (`BUCKET.DOMAIN`). Requires a wildcard DNS record and certificate
  domain: ""
  # -- Domain for bucket websites (`BUCKET.DOMAIN`). Requires its own wildcard DNS record and certificate
  websiteDomain: ""
  # -- Addresses and networks of reverse proxies that are trusted to report the client's address: `[10.0.0.0/8]`
  trustedProxies: []
  clusterIssuer:
    # -- Let STS accept the tokens of this cluster's service accounts. Mounts the cluster's CA and a token for OIDC discovery
    enabled: false
    # -- The `issuer` in `kubectl get --raw /.well-known/openid-configuration`. If empty, `https://kubernetes.default.svc.<clusterDomain>` is used
    url: ""
  # -- How long in-flight requests may continue when a Pod shuts down, in seconds
  drainSeconds: 120
  podDisruptionBudget:
    # -- Create a PodDisruptionBudget, which limits evictions during node drains
    enabled: true
    # -- Maximum number of Pods that can be evicted at the same time
    maxUnavailable: 1
  # -- Additional settings, as listed by `ullage gateway --help`: `{upload_memory: 1GiB, request_log: "-"}`
  config: {}
  # -- Resource requests and limits. S3 Select can use another 896Mi: if you use it, request 1408Mi and set no lower limit
  resources: {requests: {memory: 512Mi}}
  # -- Pod annotations
  podAnnotations: {}
  # -- Pod labels
  podLabels: {}
  # -- Node selector
  nodeSelector: {}
  # -- Tolerations
  tolerations: []
  # -- Affinity. Unless `podAntiAffinity` or `topologySpreadConstraints` is set, the Pods prefer distinct hosts
  affinity: {}
  # -- Topology spread constraints. If empty, the Pods are spread over zones and hosts where possible
  topologySpreadConstraints: []
  # -- Priority class name
  priorityClassName: ""
  # -- Overrides for the top-level `podSecurityContext`
  podSecurityContext: {}
  # -- Overrides for the top-level `containerSecurityContext`
  containerSecurityContext: {}
  # -- Additional environment variables
  extraEnv: []
  # -- Additional volumes
  extraVolumes: []
  # -- Additional volume mounts
  extraVolumeMounts: []
  # -- Liveness probe timing
  livenessProbe: {periodSeconds: 10, timeoutSeconds: 5, failureThreshold: 6}
  # -- Readiness probe timing
  readinessProbe: {periodSeconds: 5, timeoutSeconds: 5, failureThreshold: 2}
  # -- Startup probe timing. The default allows ten minutes
  startupProbe: {periodSeconds: 2, timeoutSeconds: 5, failureThreshold: 300}
  # -- Termination grace period, in seconds. If null, it is `drainSeconds` plus 25
  terminationGracePeriodSeconds: null

# Vendors are the storage nodes. They store the encrypted object data.
vendor:
  # -- StatefulSet (Pods with persistent volumes) or DaemonSet (one Pod on each selected node, using directories of that node)
  kind: StatefulSet
  # -- Number of vendors in a StatefulSet. Run one more than the `copies` of any class, or a restart can block writes to that class
  replicas: 3
  # -- Allow `replicas` to decrease. Drain the highest-numbered vendors first: the upgrade fails if they still hold data
  allowScaleDown: false
  persistence:
    # -- Size of each vendor's volume. Its file system must be ext4, XFS or Btrfs
    size: 100Gi
    # -- StorageClass of the volumes: empty for the cluster's default, `-` for none. Do not change it after installation
    storageClass: ""
    # -- Annotations of the PersistentVolumeClaims. Do not change them after installation
    annotations: {}
    # -- Device class of the volumes, by which the storage classes in `classes` can select them
    deviceClass: ssd
    # -- Space to keep free on the volume, as a size or a percentage. If empty, it is 5%, at most 10GiB
    keepFree: ""
  # -- Host directories for a DaemonSet: `{path: /mnt/disk1, capacity: 500GiB, keepFree: 10%, class: hdd}`. The first also stores the vendor's identity
  hostPaths: []
  # -- Zone of all vendors. If empty, each vendor reads its node's zone from the Pod's label, which requires Kubernetes 1.35
  zone: ""
  # -- Failure domain that the `zones` of a class counts: `zone` or `host`. Copies are spread over hosts either way. With `host`, `zones: 2` also refuses writes that reach only one
  failureDomain: zone
  podDisruptionBudget:
    # -- Create a PodDisruptionBudget, which limits evictions during node drains
    enabled: true
    # -- Maximum number of Pods that can be evicted at the same time
    maxUnavailable: 1
  # -- Additional settings, as listed by `ullage vendor-agent --help`: `{scrub_rate: 16MiB}`
  config: {}
  # -- Resource requests and limits
  resources: {requests: {memory: 512Mi}}
  # -- Pod annotations
  podAnnotations: {}
  # -- Pod labels
  podLabels: {}
  # -- Node selector
  nodeSelector: {}
  # -- Tolerations
  tolerations: []
  # -- Affinity. Unless `podAntiAffinity` or `topologySpreadConstraints` is set, the Pods prefer distinct hosts
  affinity: {}
  # -- Topology spread constraints. If empty, the Pods are spread over zones and hosts where possible
  topologySpreadConstraints: []
  # -- Priority class name
  priorityClassName: ""
  # -- Overrides for the top-level `podSecurityContext`
  podSecurityContext: {}
  # -- Overrides for the top-level `containerSecurityContext`
  containerSecurityContext: {}
  # -- Additional environment variables
  extraEnv: []
  # -- Additional volumes
  extraVolumes: []
  # -- Additional volume mounts
  extraVolumeMounts: []
  # -- Liveness probe timing
  livenessProbe: {periodSeconds: 10, timeoutSeconds: 5, failureThreshold: 6}
  # -- Readiness probe timing
  readinessProbe: {periodSeconds: 5, timeoutSeconds: 5, failureThreshold: 3}
  # -- Startup probe timing. The default allows ten minutes
  startupProbe: {periodSeconds: 5, timeoutSeconds: 5, failureThreshold: 120}
  # -- Termination grace period, in seconds. While vendors in other zones are offline, a vendor keeps serving for all but the last 30 s of it
  terminationGracePeriodSeconds: 150

# The Service of the S3 API.
service:
  # -- Service type: ClusterIP, NodePort or LoadBalancer
  type: ClusterIP
  # -- Service port
  port: 9000
  # -- Service annotations
  annotations: {}
  # -- Load balancer class
  loadBalancerClass: ""
  # -- Client networks that the load balancer accepts
  loadBalancerSourceRanges: []
  # -- SingleStack, PreferDualStack or RequireDualStack. If empty, the cluster's default is used
  ipFamilyPolicy: ""

# Vendors outside the cluster, including those behind NAT. Requires `metad.advertiseDomain`.
outsideVendors:
  # -- Give each metadata node (port 9310) and each gateway (port 9330) its own Service. The gateways become a StatefulSet
  enabled: false
  service:
    # -- LoadBalancer, or ClusterIP behind your own TCP proxy
    type: LoadBalancer
    # -- Annotations of these Services, in addition to the host name for external-dns
    annotations: {}
    # -- Load balancer class
    loadBalancerClass: ""
    # -- Networks that the load balancers accept. Include the cluster's own, because its Pods use the same addresses
    loadBalancerSourceRanges: []

ingress:
  # -- Create an Ingress for the S3 API
  enabled: false
  # -- IngressClass name. If empty, the cluster's default is used
  className: ""
  # -- Annotations. The defaults lift the nginx limits that break S3 clients; other controllers ignore them
  annotations:
    nginx.ingress.kubernetes.io/proxy-body-size: "0"
    nginx.ingress.kubernetes.io/proxy-buffering: "off"
    nginx.ingress.kubernetes.io/proxy-request-buffering: "off"
    nginx.ingress.kubernetes.io/proxy-read-timeout: "600"
    nginx.ingress.kubernetes.io/proxy-send-timeout: "600"
  # -- Host names: `[s3.example.com, "*.s3.example.com"]`
  hosts: []
  # -- TLS certificates: `{secretName: s3-tls, hosts: [s3.example.com]}`
  tls: []

console:
  # -- Existing Secret whose key `client-secret` holds the client secret for single sign-on. The other `console_oidc_*` settings go in `gateway.config`
  oidcClientSecret: ""
  ingress:
    # -- Create an Ingress for the web console (only the path /console of the admin port)
    enabled: false
    # -- IngressClass name. If empty, the cluster's default is used
    className: ""
    # -- Annotations. The defaults let uploads of any size through nginx; other controllers ignore them
    annotations:
      nginx.ingress.kubernetes.io/proxy-body-size: "0"
      nginx.ingress.kubernetes.io/proxy-buffering: "off"
      nginx.ingress.kubernetes.io/proxy-request-buffering: "off"
      nginx.ingress.kubernetes.io/proxy-read-timeout: "600"
      nginx.ingress.kubernetes.io/proxy-send-timeout: "600"
    # -- Host names, which must not serve S3 or websites: `[console.example.com]`
    hosts: []
    # -- TLS certificates: `{secretName: console-tls, hosts: [console.example.com]}`. Signing in sends the secret key, so use TLS
    tls: []

httpRoute:
  # -- Create a Gateway API HTTPRoute for the S3 API
  enabled: false
  # -- Gateway resources to attach the route to: `{name: public, namespace: gateways}`
  parentRefs: []
  # -- Host names
  hostnames: []
  # -- Annotations
  annotations: {}
  # -- Route timeouts, if the Gateway supports them: `{request: 0s}`
  timeouts: {}

tls:
  # -- Terminate TLS for the S3 API in the Ullage gateways
  enabled: false
  # -- Secret with `tls.crt` and `tls.key`, as cert-manager creates it. Gateways reload it when it changes
  certSecret: ""
  # -- Host name in the certificate, which `helm test` connects to. If empty, the Service's name is used
  host: ""
  # -- Key of the CA certificate in that Secret, such as `ca.crt`. `helm test` needs it if the CA is not publicly trusted
  caKey: ""

adminTls:
  # -- Secret with `tls.crt` and `tls.key`. If set, the gateways' admin port serves HTTPS. The certificate must name FULLNAME-admin.NAMESPACE.svc.CLUSTER_DOMAIN
  certSecret: ""
  # -- Key in that Secret of the certificate that jobs and the ServiceMonitor trust: `tls.crt` if it is self-signed, or empty for the system's CAs
  caKey: ca.crt

networkPolicy:
  # -- Create NetworkPolicies that allow only the connections that the store needs
  enabled: false
  # -- Allow S3 connections from anywhere. If false, only Pods with the label `<full name>-client: "true"` may connect
  allowExternal: true
  # -- Peers that may scrape metrics: `{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: monitoring}}}`
  metricsFrom: []
  # -- Peers that may reach the console's port, such as the ingress controller; same form as `metricsFrom`
  consoleFrom: []
  # -- Egress rules for replication targets, webhooks, NATS and OIDC issuers: `{to: [{ipBlock: {cidr: 192.0.2.0/24}}], ports: [{port: 443}]}`. An empty list blocks all of them, and `[{}]` allows all
  gatewayEgress: []
  # -- Egress rules that limit jobs to the gateways, DNS and these destinations, such as `backup.endpoint`. If empty, jobs may connect anywhere
  jobsEgress: []

# The following four values are applied with `ullage admin apply` after each install and upgrade. This reverts changes that were made to
# them in other ways, such as `ullage admin class set`. Nothing is deleted.
# A class can also constrain vendor location and quality: `{copies: 2, regions: [eu-*], maxLatency: 40ms, minAvailability: 99.9%}`.
# For erasure coding, give shards: `{dataShards: 4, parityShards: 2}` needs six vendors, and takes precedence over `copies`.
# `copies: auto` means 2. With `node.enabled`, it leaves STANDARD to the store, which chooses a layout for its machines and disks.
# -- Storage classes: `copies` (the replication factor), or `dataShards` and `parityShards` (erasure coding), and the number of `zones` that the copies must span. Also `writeQuorum`, `deviceClass`, `maxPrice`, `pieces` and `chunkBytes`
classes:
  STANDARD: {copies: auto, zones: 0}
# -- Buckets: `{name: backups, versioning: enabled, quota: {bytes: 2TiB}, policy: …}`
buckets: []
# -- Named policies for users and buckets: `{name: reader, statements: [{effect: Allow, actions: ["s3:GetObject"], resources: ["*"]}]}`. Quote account numbers and other text that looks like a number, because Helm converts it
policies: []
# -- Users: `{accessKey: backup, existingSecret: backup-user, existingSecretKey: secretKey, policy: readwrite}`
users: []

# External metadata backups, in addition to the one on the vendors. A restore also needs the vendors' data, the key-encryption key and the cluster secret.
backup:
  # -- Back up the metadata
  enabled: false
  # -- Back up continuously with a Deployment, at most 10 seconds behind. If false, a CronJob backs up on `schedule`
  follow: false
  # -- With `follow`, the time between full backups
  fullEvery: 24h
  # -- Without `follow`, the schedule in cron format
  schedule: "17 3 * * *"
  # -- Destination in another S3 store: `s3://BUCKET/PREFIX`
  target: ""
  # -- Endpoint URL of that store. If empty, Amazon S3 is used
  endpoint: ""
  # -- Region of that store
  region: us-east-1
  # -- Secret with `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY` for that store
  existingSecret: ""
  # -- Existing PersistentVolumeClaim to write backups to, instead of `target`
  existingClaim: ""
  # -- Size of each part of an upload to `target`. One part is held in memory, and a full backup can have 10,000
  partSize: 96MiB
  # -- Number of full backups to keep
  keep: 14
  # -- Secret whose entry `key`, created by `ullage keygen`, encrypts the backups. If empty, the store's own secrets do
  encryptionSecret: ""

# Previews a restore from the location that `backup` describes, or else from the vendors. Nothing changes until you run
# `ullage admin restore accept`, and these values can stay set afterwards. See "Restore" in the README.
restore:
  # -- Give the metadata nodes access to the backups, and start a preview if they cannot serve their own metadata
  enabled: false
  # -- Restore from the vendors even if `backup` describes a location
  fromVendors: false
  # -- Preview the state at this time, such as `2026-12-20T14:00:00Z`, even if the store works. If empty, the latest state is used
  until: ""

# The Pods that run during installs, upgrades, backups and tests.
jobs:
  # -- Resource requests and limits. A backup to S3 buffers a part of up to 96Mi in memory, so set no limit below 256Mi
  resources: {requests: {memory: 64Mi}}
  # -- Pod annotations
  podAnnotations: {}
  # -- Pod labels
  podLabels: {}
  # -- Node selector
  nodeSelector: {}
  # -- Tolerations
  tolerations: []
  # -- Affinity
  affinity: {}
  # -- Priority class name
  priorityClassName: ""
  # -- Additional environment variables
  extraEnv: []

metrics:
  # -- Existing Secret whose key `token` holds a bearer token that all services require for their metrics. Restart the Pods after you change the token
  tokenSecret: ""
  # -- Add `prometheus.io/*` annotations to the Pods, for a Prometheus without the operator. They are omitted if the ServiceMonitor is enabled
  scrapeAnnotations: true
  # -- Export per-bucket usage at /metrics/buckets on the gateways. The ServiceMonitor then scrapes this path too
  buckets: false
  serviceMonitor:
    # -- Create a ServiceMonitor for the Prometheus Operator
    enabled: false
    # -- Labels by which the Prometheus Operator selects this object
    labels: {}
    # -- Scrape interval
    interval: 30s
    # -- Additional target relabelings
    relabelings: []
    # -- Metric relabelings
    metricRelabelings: []
  prometheusRule:
    # -- Create a PrometheusRule with the alert rules
    enabled: false
    # -- Labels by which the Prometheus Operator selects this object
    labels: {}
    # -- Alerts to disable: `{QuotaFull: true}`
    disabled: {}
    # -- Labels added to all alerts
    additionalRuleLabels: {}
    # -- URL at which you publish docs/runbooks. If empty, the alerts link to a placeholder
    runbookUrl: ""
  dashboards:
    # -- Create a ConfigMap with the dashboards, for the Grafana sidecar
    enabled: false
    # -- Labels by which the sidecar selects the ConfigMap
    labels: {grafana_dashboard: "1"}
    # -- Annotations, such as the Grafana folder
    annotations: {grafana_folder: Ullage}
