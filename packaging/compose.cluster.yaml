# A cluster of three nodes on one host, for trying failover. Their S3 APIs are at http://127.0.0.1:9000, :9010 and :9020.
#
#   make image QUICK=1
#   docker compose --file packaging/compose.cluster.yaml run --rm keygen
#   docker compose --file packaging/compose.cluster.yaml up --detach --wait
#   docker compose --file packaging/compose.cluster.yaml cp node-1:/etc/ullage/node.secret .
#
# `node.secret` contains the root keys and the key-encryption key. Keep a copy: without it, all stored data is lost.
name: ullage-cluster

x-node: &node
  image: ullage
  environment:
    ULLAGE_DATA: /var/lib/ullage
    ULLAGE_SECRET_FILE: /etc/ullage/node.secret
    ULLAGE_PEERS: node-1,node-2,node-3
    # Serve plain HTTP on the containers' network. The ports are published only on the host's loopback address.
    ULLAGE_LISTEN: 0.0.0.0:9000
    ULLAGE_INSECURE: "true"
  healthcheck:
    test: [CMD, /usr/bin/ullage, admin, --data, /var/lib/ullage, vendor, list]
    start_period: 2m
    start_interval: 1s
    interval: 30s
  restart: unless-stopped
  stop_grace_period: 2m
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

services:
  keygen:
    image: ullage
    profiles: [setup]
    # A new volume at this path belongs to the image's user.
    command: [keygen, --node, /var/lib/ullage/node.secret]
    volumes: ["secret:/var/lib/ullage"]
  node-1:
    <<: *node
    command: [node, --address, node-1]
    ports: ["127.0.0.1:9000:9000"]
    volumes: ["data-1:/var/lib/ullage", "secret:/etc/ullage:ro"]
  node-2:
    <<: *node
    command: [node, --address, node-2]
    ports: ["127.0.0.1:9010:9000"]
    volumes: ["data-2:/var/lib/ullage", "secret:/etc/ullage:ro"]
  node-3:
    <<: *node
    command: [node, --address, node-3]
    ports: ["127.0.0.1:9020:9000"]
    volumes: ["data-3:/var/lib/ullage", "secret:/etc/ullage:ro"]

volumes:
  secret:
  data-1:
  data-2:
  data-3:
