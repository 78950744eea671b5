# A small store in one container, with three vendors on one disk. The S3 API is at http://127.0.0.1:9000.
#
#   make package QUICK=1 && docker compose --file packaging/compose.yaml up --detach --wait
#   docker compose --file packaging/compose.yaml cp store:/var/lib/ullage/credentials .
#
# `credentials` contains the root keys in the AWS CLI's format. Also back up the file `kek` (the key-encryption key) from the same
# directory: without it, all stored data is lost.
name: ullage

services:
  store:
    image: ullage
    build:
      context: ../target/package
      dockerfile: ../../packaging/Dockerfile
    # Serve plain HTTP on the container's network. The port is published only on the host's loopback address.
    command: [standalone, --data, /var/lib/ullage, --listen, "0.0.0.0:9000", --insecure]
    ports: ["127.0.0.1:9000:9000"]
    volumes: ["data:/var/lib/ullage"]
    healthcheck:
      test: [CMD, /usr/bin/ullage, admin, --data, /var/lib/ullage, status]
      start_period: 2m
      start_interval: 1s
      interval: 30s
    restart: unless-stopped
    # Allow in-flight requests to finish.
    stop_grace_period: 1m
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]

volumes:
  data:
