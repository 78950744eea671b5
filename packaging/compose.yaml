# A small store in one container: three vendors on one disk, S3 at http://127.0.0.1:9000.
#
#   make package QUICK=1 && docker compose --file packaging/compose.yaml up --detach --wait
#   docker compose --file packaging/compose.yaml cp store:/var/lib/ullage/credentials .
#
# `credentials` has the keys, as the AWS CLI reads them. Copy the kek beside it away too: without it all is lost.
name: ullage

services:
  store:
    image: ullage
    build:
      context: ../target/package
      dockerfile: ../../packaging/Dockerfile
    # Plain HTTP within the container's network; only this machine reaches it from outside.
    command: [standalone, --data, /var/lib/ullage, --listen, "0.0.0.0:9000", --insecure]
    ports: ["127.0.0.1:9000:9000"]
    volumes: ["data:/var/lib/ullage"]
    healthcheck:
      test: [CMD, /usr/bin/ullage, admin, --data, /var/lib/ullage, status]
      start_period: 2m
      start_interval: 1s
      interval: 30s
    restart: unless-stopped
    # Requests in progress end.
    stop_grace_period: 1m
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]

volumes:
  data:
