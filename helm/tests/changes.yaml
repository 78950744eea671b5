# Alternative values for the keys where values.py cannot derive one from the type. It uses them to check that each key has an effect.
clusterDomain: example.net
fullnameOverride: changed
extraObjects: [{apiVersion: v1, kind: ConfigMap, metadata: {name: changed}}]
image.digest: "sha256:0000000000000000000000000000000000000000000000000000000000000000"
image.pullPolicy: Always
imagePullSecrets: [changed]
podSecurityContext.fsGroupChangePolicy: Always
auth.existingSecret: changed
auth.rootPassword: changed-too
metad.replicas: 1
metad.config: {raft_heartbeat_ms: 200}
gateway.config: {upload_memory: 1GiB}
vendor.config: {scrub_rate: 16MiB}
vendor.persistence.keepFree: 10%
vendor.kind: DaemonSet
vendor.hostPaths: [{path: /mnt/changed}]
service.type: NodePort
service.ipFamilyPolicy: PreferDualStack
httpRoute.parentRefs: [{name: changed}]
networkPolicy.metricsFrom: [{podSelector: {}}]
classes.STANDARD.zones: 1
classes.STANDARD.copies: 3
buckets: [{name: changed}]
policies: [{name: changed, statements: []}]
users: [{accessKey: changed, existingSecret: changed, policy: none}]
backup.target: s3://changed/too
backup.endpoint: https://changed
metrics.prometheusRule.disabled: {DataLost: true}
vendor.failureDomain: host
gateway.clusterIssuer.url: https://changed
networkPolicy.consoleFrom: [{podSelector: {}}]
networkPolicy.gatewayEgress: [{}]
networkPolicy.jobsEgress: [{}]
console.ingress.tls: [{secretName: changed}]
outsideVendors.service.type: ClusterIP
node.replicas: 3
