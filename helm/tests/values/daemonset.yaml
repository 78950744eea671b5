# Vendors on the nodes' spare disks, autoscaled gateways, existing Secrets, and TLS at the gateways.
fullnameOverride: store
image: {repository: registry.example.com/ullage, digest: "sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef"}
serviceAccount: {name: my-account}
auth: {existingSecret: minio}
secrets:
  cluster: {existingSecret: mine, key: cluster}
  kek: {existingSecret: vault-kek}
gateway:
  autoscaling: {enabled: true}
  resources: {requests: {cpu: "1", memory: 1Gi}}
vendor:
  kind: DaemonSet
  nodeSelector: {storage: "yes"}
  hostPaths:
    - {path: /mnt/disk1, capacity: 500GiB}
    - {path: /mnt/disk2, class: hdd, keepFree: 10%}
tls: {enabled: true, certSecret: s3-tls, host: s3.example.com, caKey: ca.crt}
backup: {enabled: true, existingClaim: backups}
ingress: {enabled: true, hosts: [s3.example.com]}
