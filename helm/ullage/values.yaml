# Values of the chart, each with what it is for. values.schema.json refuses misspelt ones.
# README.md has those that people change first; values-small.yaml and values-monitoring.yaml are ready-made choices.

# -- In the place of the chart's name in names and labels. Not to be changed later
nameOverride: ""
# -- What the names of all objects begin with, 40 characters at most. Not to be changed later
fullnameOverride: ""
# -- Labels of all objects
commonLabels: {}
# -- Annotations of all objects
commonAnnotations: {}
# -- The cluster's own domain, as its name servers have it
clusterDomain: cluster.local
# -- More objects, as maps or as text; templates in them are filled in
extraObjects: []

image:
  # -- Image of all services and jobs, with its registry
  repository: ullage
  # -- Its tag; empty: the chart's appVersion
  tag: ""
  # -- Its digest (`sha256:…`), which wins over the tag
  digest: ""
  # -- When nodes fetch it
  pullPolicy: IfNotPresent
# -- Secrets with logins for its registry: names, or `name: …`
imagePullSecrets: []

# The service account of services and jobs. It needs no permissions. The job that generates Secrets has its own.
serviceAccount:
  # -- Whether the chart creates it
  create: false
  # -- Its name; empty: the full name if the chart creates it, otherwise the namespace's `default`
  name: ""
  # -- Its annotations, if the chart creates it
  annotations: {}

# -- Security context of all Pods. On OpenShift the ids are left out; `null` leaves one out elsewhere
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
  # -- Access key of the root user. Empty: a pair is made, and NOTES say where it is
  rootUser: ""
  # -- Its secret key, 8 characters or more
  rootPassword: ""
  # -- Secret of yours that has both, as `rootUser` and `rootPassword`. Gateways reload it when it changes
  existingSecret: ""

secrets:
  # -- Whether a job makes the Secrets that are not there. Otherwise make them before you install. A deleted KEK or cluster secret is never replaced
  create: true
  cluster:
    # -- Secret of yours with the cluster's secret
    existingSecret: ""
    # -- Its key in that Secret
    key: cluster-secret
  kek:
    # -- Secret of yours with the key-encryption key. Without this key everything stored is lost
    existingSecret: ""
    # -- Its key in that Secret
    key: kek
  join:
    # -- Secret of yours with the key that lets vendors in
    existingSecret: ""
    # -- Its key in that Secret
    key: join-key

# Metadata nodes: they keep the table of what is where. Any minority of them may be lost.
metad:
  # -- 1, 3 or 5
  replicas: 3
  persistence:
    # -- Volume of each node
    size: 20Gi
    # -- Its storage class; empty: the cluster's default, `-`: none. Not to be changed later
    storageClass: ""
    # -- Annotations of its claim. Not to be changed later
    annotations: {}
  # -- Domain below which these Pods are known outside the cluster too, by their names; needed by vendors elsewhere
  advertiseDomain: ""
  podDisruptionBudget:
    # -- Whether drains of nodes are held back
    enabled: true
    # -- How many Pods a drain may take away at a time
    maxUnavailable: 1
  # -- More settings, by the names in `ullage metad --help`: `{raft_heartbeat_ms: 200}`
  config: {}
  # -- Requests and limits
  resources: {requests: {memory: 1Gi}}
  # -- Annotations of the Pods
  podAnnotations: {}
  # -- Labels of the Pods
  podLabels: {}
  # -- Labels that nodes must have
  nodeSelector: {}
  # -- Taints that are tolerated
  tolerations: []
  # -- Affinity. Unless `podAntiAffinity` or `topologySpreadConstraints` is set, the Pods prefer distinct hosts
  affinity: {}
  # -- Spread over nodes; empty: over zones and hosts, as far as that can be
  topologySpreadConstraints: []
  # -- Priority class
  priorityClassName: ""
  # -- Laid over the security context of all Pods
  podSecurityContext: {}
  # -- Laid over the security context of all containers
  containerSecurityContext: {}
  # -- More environment variables
  extraEnv: []
  # -- More volumes
  extraVolumes: []
  # -- Where they are mounted
  extraVolumeMounts: []
  # -- When a container is restarted
  livenessProbe: {periodSeconds: 10, timeoutSeconds: 5, failureThreshold: 6}
  # -- When a Pod counts as ready
  readinessProbe: {periodSeconds: 5, timeoutSeconds: 5, failureThreshold: 3}
  # -- How long a start may take: ten minutes
  startupProbe: {periodSeconds: 5, timeoutSeconds: 5, failureThreshold: 120}
  # -- How long a Pod may take to end
  terminationGracePeriodSeconds: 60

# Gateways: they speak S3.
gateway:
  # -- How many, without autoscaling
  replicas: 2
  autoscaling:
    # -- Whether their number follows the load; wants `resources.requests.cpu`
    enabled: false
    # -- Fewest
    minReplicas: 2
    # -- Most
    maxReplicas: 10
    # -- Use of the requested CPU that is aimed at
    targetCPUUtilizationPercentage: 70
  # -- Region that clients sign for
  region: us-east-1
  # -- Domain whose sub-domains are buckets; wants a wildcard name and certificate
  domain: ""
  # -- Domain whose sub-domains are the websites of buckets; wants a wildcard name and certificate of its own
  websiteDomain: ""
  # -- Addresses and networks of proxies in front, whose word on who asks is believed: `[10.0.0.0/8]`
  trustedProxies: []
  clusterIssuer:
    # -- Whether STS accepts the tokens of this cluster's service accounts. Mounts the cluster's CA and a token for OIDC discovery
    enabled: false
    # -- `issuer` in `kubectl get --raw /.well-known/openid-configuration`; empty: `https://kubernetes.default.svc.<clusterDomain>`
    url: ""
  # -- How long requests in progress may go on when a Pod ends, in seconds
  drainSeconds: 120
  podDisruptionBudget:
    # -- Whether drains of nodes are held back
    enabled: true
    # -- How many Pods a drain may take away at a time
    maxUnavailable: 1
  # -- More settings, by the names in `ullage gateway --help`: `{upload_memory: 1GiB}`
  config: {}
  # -- Requests and limits. S3 Select can take 896Mi more: request 1408Mi where it is used, and set no limit below that
  resources: {requests: {memory: 512Mi}}
  # -- Annotations of the Pods
  podAnnotations: {}
  # -- Labels of the Pods
  podLabels: {}
  # -- Labels that nodes must have
  nodeSelector: {}
  # -- Taints that are tolerated
  tolerations: []
  # -- Affinity. Unless `podAntiAffinity` or `topologySpreadConstraints` is set, the Pods prefer distinct hosts
  affinity: {}
  # -- Spread over nodes; empty: over zones and hosts, as far as that can be
  topologySpreadConstraints: []
  # -- Priority class
  priorityClassName: ""
  # -- Laid over the security context of all Pods
  podSecurityContext: {}
  # -- Laid over the security context of all containers
  containerSecurityContext: {}
  # -- More environment variables
  extraEnv: []
  # -- More volumes
  extraVolumes: []
  # -- Where they are mounted
  extraVolumeMounts: []
  # -- When a container is restarted
  livenessProbe: {periodSeconds: 10, timeoutSeconds: 5, failureThreshold: 6}
  # -- When a Pod is sent requests
  readinessProbe: {periodSeconds: 5, timeoutSeconds: 5, failureThreshold: 2}
  # -- How long a start may take: ten minutes
  startupProbe: {periodSeconds: 2, timeoutSeconds: 5, failureThreshold: 300}
  # -- How long a Pod may take to end; empty: `drainSeconds` and 25 s
  terminationGracePeriodSeconds: null

# Vendors: they offer room, and hold what is stored, encrypted.
vendor:
  # -- StatefulSet: Pods with volumes. DaemonSet: one on each chosen node, with directories of that node
  kind: StatefulSet
  # -- How many of a StatefulSet. One more than the copies of any class, or a restart stops its writes
  replicas: 3
  # -- Whether `replicas` may go down. Drain the last ones first: the upgrade stops if they hold anything
  allowScaleDown: false
  persistence:
    # -- Volume of each vendor: ext4, XFS or Btrfs
    size: 100Gi
    # -- Its storage class; empty: the cluster's default, `-`: none. Not to be changed later
    storageClass: ""
    # -- Annotations of its claim. Not to be changed later
    annotations: {}
    # -- What storage classes of the store know its disks as
    deviceClass: ssd
    # -- Space that stays free on the volume, as a size or a percentage; empty: 5%, at most 10GiB
    keepFree: ""
  # -- Directories of the nodes, for a DaemonSet: `{path: /mnt/disk1, capacity: 500GiB, keepFree: 10%, class: hdd}`. The first keeps the vendor's identity
  hostPaths: []
  # -- Zone of all vendors; empty: that of the node, from the Pod's label (Kubernetes 1.35)
  zone: ""
  # -- What the `zones` of a class count: `zone`, or `host` to make each node a zone, so that `zones: 2` keeps copies on two nodes
  failureDomain: zone
  podDisruptionBudget:
    # -- Whether drains of nodes are held back
    enabled: true
    # -- How many Pods a drain may take away at a time
    maxUnavailable: 1
  # -- More settings, by the names in `ullage vendor-agent --help`: `{scrub_rate: 16MiB}`
  config: {}
  # -- Requests and limits
  resources: {requests: {memory: 512Mi}}
  # -- Annotations of the Pods
  podAnnotations: {}
  # -- Labels of the Pods
  podLabels: {}
  # -- Labels that nodes must have
  nodeSelector: {}
  # -- Taints that are tolerated
  tolerations: []
  # -- Affinity. Unless `podAntiAffinity` or `topologySpreadConstraints` is set, the Pods prefer distinct hosts
  affinity: {}
  # -- Spread over nodes; empty: over zones and hosts, as far as that can be
  topologySpreadConstraints: []
  # -- Priority class
  priorityClassName: ""
  # -- Laid over the security context of all Pods
  podSecurityContext: {}
  # -- Laid over the security context of all containers
  containerSecurityContext: {}
  # -- More environment variables
  extraEnv: []
  # -- More volumes
  extraVolumes: []
  # -- Where they are mounted
  extraVolumeMounts: []
  # -- When a container is restarted
  livenessProbe: {periodSeconds: 10, timeoutSeconds: 5, failureThreshold: 6}
  # -- When a Pod counts as ready
  readinessProbe: {periodSeconds: 5, timeoutSeconds: 5, failureThreshold: 3}
  # -- How long a start may take: ten minutes
  startupProbe: {periodSeconds: 5, timeoutSeconds: 5, failureThreshold: 120}
  # -- How long a Pod may take to end. All but 30 s of it, it serves on if vendors of other zones are away
  terminationGracePeriodSeconds: 150

# Where clients reach S3.
service:
  # -- ClusterIP, NodePort or LoadBalancer
  type: ClusterIP
  # -- Its port
  port: 9000
  # -- Its annotations
  annotations: {}
  # -- Class of the load balancer
  loadBalancerClass: ""
  # -- Networks that the load balancer lets in
  loadBalancerSourceRanges: []
  # -- SingleStack, PreferDualStack or RequireDualStack; empty: as the cluster does
  ipFamilyPolicy: ""

# Vendors outside the cluster, including those behind NAT. Requires `metad.advertiseDomain`.
outsideVendors:
  # -- Whether each metadata node (port 9310) and each gateway (port 9330) gets its own Service. The gateways become a StatefulSet
  enabled: false
  service:
    # -- LoadBalancer, or ClusterIP behind your own TCP proxy
    type: LoadBalancer
    # -- Annotations of these Services, in addition to the host name for external-dns
    annotations: {}
    # -- Class of the load balancers
    loadBalancerClass: ""
    # -- Networks that the load balancers accept. Include the cluster's own, because its Pods use the same addresses
    loadBalancerSourceRanges: []

ingress:
  # -- Whether S3 is behind an Ingress
  enabled: false
  # -- Class of the Ingress; empty: the cluster's default
  className: ""
  # -- Annotations. These lift bounds that S3 cannot live with where nginx serves; others ignore them
  annotations:
    nginx.ingress.kubernetes.io/proxy-body-size: "0"
    nginx.ingress.kubernetes.io/proxy-buffering: "off"
    nginx.ingress.kubernetes.io/proxy-request-buffering: "off"
    nginx.ingress.kubernetes.io/proxy-read-timeout: "600"
    nginx.ingress.kubernetes.io/proxy-send-timeout: "600"
  # -- Host names: `[s3.example.com, "*.s3.example.com"]`
  hosts: []
  # -- Certificates: `{secretName: s3-tls, hosts: [s3.example.com]}`
  tls: []

console:
  ingress:
    # -- Whether an Ingress publishes the web console (only the path /console of the admin port)
    enabled: false
    # -- Class of the Ingress; empty: the cluster's default
    className: ""
    # -- Annotations. These let uploads of any size through nginx; other controllers ignore them
    annotations:
      nginx.ingress.kubernetes.io/proxy-body-size: "0"
      nginx.ingress.kubernetes.io/proxy-buffering: "off"
      nginx.ingress.kubernetes.io/proxy-request-buffering: "off"
      nginx.ingress.kubernetes.io/proxy-read-timeout: "600"
      nginx.ingress.kubernetes.io/proxy-send-timeout: "600"
    # -- Host names, which must not serve S3 or websites: `[console.example.com]`
    hosts: []
    # -- Certificates: `{secretName: console-tls, hosts: [console.example.com]}`. Signing in sends the secret key, so use TLS
    tls: []

httpRoute:
  # -- Whether S3 is behind a Gateway of the Gateway API
  enabled: false
  # -- Gateways that take it: `{name: public, namespace: gateways}`
  parentRefs: []
  # -- Host names
  hostnames: []
  # -- Annotations
  annotations: {}
  # -- Time-outs of the route, where its Gateway knows them: `{request: 0s}`
  timeouts: {}

tls:
  # -- Whether gateways serve S3 under TLS themselves
  enabled: false
  # -- Secret with `tls.crt` and `tls.key`, as cert-manager writes it; read again when it changes
  certSecret: ""
  # -- Name in the certificate by which `helm test` reaches the gateways; empty: the Service's
  host: ""
  # -- Key in that Secret with the authority's certificate, if `helm test` needs one that systems do not know: `ca.crt`
  caKey: ""

networkPolicy:
  # -- Whether Pods take connections only from whom they need
  enabled: false
  # -- Whether S3 may be reached from everywhere; otherwise only from Pods with the label `<full name>-client: "true"`
  allowExternal: true
  # -- Who may read metrics: `{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: monitoring}}}`
  metricsFrom: []
  # -- Peers that may reach the console's port, such as the ingress controller; same form as `metricsFrom`
  consoleFrom: []
  # -- Egress rules for replication targets, webhooks, NATS and OIDC issuers: `{to: [{ipBlock: {cidr: 192.0.2.0/24}}], ports: [{port: 443}]}`. Empty: none is reachable; `[{}]`: all are
  gatewayEgress: []
  # -- Egress rules that limit jobs to the gateways, DNS and these destinations, such as `backup.endpoint`. Empty: no limit
  jobsEgress: []

# What the store has after each install and upgrade (`ullage admin apply`): what was set otherwise since, by `ullage admin class set`
# for example, is set back. Nothing is deleted.
# Classes also bound where vendors are and how good they must be: `{copies: 2, regions: [eu-*], maxLatency: 40ms, minAvailability: 99.9%}`.
# -- Storage classes: `copies`, and how many `zones` they must be in; also least, deviceClass, maxPrice, pieces, chunkBytes
classes:
  STANDARD: {copies: 2, zones: 0}
# -- Buckets: `{name: backups, versioning: enabled, quota: {bytes: 2TiB}, policy: …}`
buckets: []
# -- Policies for users and buckets to name: `{name: reader, statements: [{effect: Allow, actions: ["s3:GetObject"], resources: ["*"]}]}`. Quote account numbers and other text that looks like a number, because Helm converts it
policies: []
# -- Users: `{accessKey: backup, existingSecret: backup-user, existingSecretKey: secretKey, policy: readwrite}`
users: []

# Backups of the metadata, which together with vendors and key-encryption key are the store.
backup:
  # -- Whether backups are made by themselves
  enabled: false
  # -- When, as cron has it
  schedule: "17 3 * * *"
  # -- Where to, at another S3 store: `s3://BUCKET/PREFIX`
  target: ""
  # -- URL of that store; empty: Amazon's
  endpoint: ""
  # -- Its region
  region: us-east-1
  # -- Secret with `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY` for it
  existingSecret: ""
  # -- Claim of a volume to write to, in the place of another store
  existingClaim: ""
  # -- How many are kept
  keep: 14

# Jobs that install, upgrade, back up and test.
jobs:
  # -- Requests and limits. A backup to S3 holds a part of up to 96Mi in memory: set no limit below 256Mi
  resources: {requests: {memory: 64Mi}}
  # -- Annotations of the Pods
  podAnnotations: {}
  # -- Labels of the Pods
  podLabels: {}
  # -- Labels that nodes must have
  nodeSelector: {}
  # -- Taints that are tolerated
  tolerations: []
  # -- Affinity
  affinity: {}
  # -- Priority class
  priorityClassName: ""
  # -- More environment variables
  extraEnv: []

metrics:
  # -- Annotations by which a Prometheus without operator finds the Pods; never beside a ServiceMonitor
  scrapeAnnotations: true
  # -- Whether gateways say what each bucket holds, too: at /metrics/buckets, which a ServiceMonitor has scraped
  buckets: false
  serviceMonitor:
    # -- Whether Prometheus' operator is told to scrape
    enabled: false
    # -- Labels that the operator goes by
    labels: {}
    # -- How often
    interval: 30s
    # -- More relabelings of targets
    relabelings: []
    # -- Relabelings of metrics
    metricRelabelings: []
  prometheusRule:
    # -- Whether Prometheus' operator gets the alert rules
    enabled: false
    # -- Labels that the operator goes by
    labels: {}
    # -- Alerts to leave out: `{QuotaFull: true}`
    disabled: {}
    # -- Labels of all alerts
    additionalRuleLabels: {}
    # -- The URL at which you publish docs/runbooks; empty: the alerts link to a placeholder
    runbookUrl: ""
  dashboards:
    # -- Whether Grafana's sidecar gets the dashboards
    enabled: false
    # -- Labels that the sidecar goes by
    labels: {grafana_dashboard: "1"}
    # -- Annotations, such as the folder
    annotations: {grafana_folder: Ullage}
