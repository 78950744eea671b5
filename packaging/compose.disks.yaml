# A server with four disks, which survives the failure of one. The S3 API is at http://127.0.0.1:9000. It needs a Linux host.
# To serve other machines over HTTPS, use compose.server.yaml instead.
#
# Mount the disks at /mnt/ullage/disk-1 to disk-4, with `nofail` in /etc/fstab, and then run:
#
#   sudo chown 65532:65532 /mnt/ullage/disk-*
#   make image QUICK=1
#   docker compose --file packaging/compose.disks.yaml run --rm keygen
#   docker compose --file packaging/compose.disks.yaml up --detach --wait
#   docker compose --file packaging/compose.disks.yaml cp node:/etc/ullage/node.secret .
#
# `node.secret` contains the root keys and the key-encryption key. Keep a copy on another machine: no backup can be restored without it.
# To replace a disk, mount the new one at the same path and repeat the `chown`. The container keeps running.
name: ullage-disks

services:
  keygen:
    image: ullage
    profiles: [setup]
    # A new volume at this path belongs to the image's user.
    command: [keygen, --node, /var/lib/ullage/node.secret]
    volumes: ["secret:/var/lib/ullage"]
  node:
    image: ullage
    command: [node]
    environment:
      # A container's host name changes when it is recreated.
      ULLAGE_NAME: server-1
      ULLAGE_DATA: /var/lib/ullage
      ULLAGE_SECRET_FILE: /etc/ullage/node.secret
      ULLAGE_DISK: /mnt/ullage/disk-1;/mnt/ullage/disk-2;/mnt/ullage/disk-3;/mnt/ullage/disk-4
      # Serve plain HTTP on the container's network. The ports are published only on the host's loopback address.
      ULLAGE_LISTEN: 0.0.0.0:9000
      ULLAGE_ADMIN_LISTEN: 0.0.0.0:9001
      ULLAGE_INSECURE: "true"
      # For three servers, give each its own name and address and the same secret file, and publish the cluster's ports below.
      # ULLAGE_ADDRESS: 10.0.0.1
      # ULLAGE_PEERS: 10.0.0.1,10.0.0.2,10.0.0.3
      # ULLAGE_BIND: 0.0.0.0
    ports:
      - 127.0.0.1:9000:9000
      - 127.0.0.1:9001:9001
      # - 10.0.0.1:9310:9310
      # - 10.0.0.1:9320:9320
      # - 10.0.0.1:9320:9320/udp
      # - 10.0.0.1:9330:9330
    volumes:
      - data:/var/lib/ullage
      - secret:/etc/ullage:ro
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
  secret:
  data:
