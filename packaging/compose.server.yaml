# A server with several disks, which serves S3 over HTTPS at port 9000. It needs a Linux host. docs/tasks/compose.md has the commands that
# prepare these two directories of the host:
#
#   /mnt/ullage   a mount point for each disk
#   /etc/ullage   node.toml (the settings), node.secret, tls.crt and tls.key
#
# `node.secret` contains the root keys and the key-encryption key. Keep a copy on another machine: no backup can be restored without it.
name: ullage-server

services:
  keygen:
    image: ullage
    profiles: [setup]
    command: [keygen, --node, /etc/ullage/node.secret]
    volumes: ["/etc/ullage:/etc/ullage"]
  node:
    image: ullage
    command: [node]
    # These variables take precedence over node.toml.
    environment:
      ULLAGE_CONFIG: /etc/ullage/node.toml
      ULLAGE_DATA: /var/lib/ullage
      ULLAGE_SECRET_FILE: /etc/ullage/node.secret
      ULLAGE_LISTEN: 0.0.0.0:9000
      ULLAGE_TLS_CERT_FILE: /etc/ullage/tls.crt
      ULLAGE_TLS_KEY_FILE: /etc/ullage/tls.key
      # The console and the admin API use plain HTTP, so their port is published only on the host's loopback address.
      ULLAGE_ADMIN_LISTEN: 0.0.0.0:9001
      ULLAGE_INSECURE: "true"
      # On three machines, uncomment this line and the cluster's ports below.
      # ULLAGE_BIND: 0.0.0.0
    ports:
      - 9000:9000
      - 127.0.0.1:9001:9001
      # - 9310:9310
      # - 9320:9320
      # - 9320:9320/udp
      # - 9330:9330
    volumes:
      - data:/var/lib/ullage
      - /etc/ullage:/etc/ullage:ro
      # With a volume for each disk, a dead disk could prevent the container's start, and a new one would need a restart.
      # `rslave` passes the host's later mounts on to the container.
      - {type: bind, source: /mnt/ullage, target: /mnt/ullage, bind: {propagation: rslave}}
    healthcheck:
      # Unlike `status`, this succeeds while a disk is dead.
      test: [CMD, /usr/bin/ullage, admin, --data, /var/lib/ullage, disk, list]
      start_period: 2m
      start_interval: 1s
      interval: 30s
    restart: unless-stopped
    stop_grace_period: 2m
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]

volumes:
  data:
