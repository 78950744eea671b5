#!/usr/bin/env bash
# Boots systemd in a container without a network, installs Ullage there as from the tarball, and runs the shell blocks of
# packaging/README.md. The only host directory that the container sees is /usr, read-only. Needs root.
#   systemd_container.sh BINARY EMPTY_DIRECTORY
set -euo pipefail
binary=$(realpath "${1:?BINARY is missing}")
root=$(realpath "${2:?EMPTY_DIRECTORY is missing}")/root
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."

mkdir -p "$root"/{usr/lib,etc/ullage,etc/systemd/system,srv,mnt/disk-2}
cp -L /etc/os-release "$root/usr/lib/"
cp -L /etc/os-release "$root/etc/"
cp -P /{bin,sbin,lib*} "$root/"
cp docs/examples/cluster/systemd/* packaging/units/* "$root/etc/systemd/system/"
cp packaging/settings/* "$root/etc/ullage/"
# With a machine id, systemd does not treat this as a first boot and enable every installed unit.
systemd-id128 new >"$root/etc/machine-id"
echo 'u ullage -' | systemd-sysusers --root "$root" -

{
    echo 'set -e'
    # shellcheck disable=SC2016 # It is expanded in the container.
    echo 'wait_for() { until [ -e "$1/ullage-device" ]; do sleep 0.1; done; }'
    # Each block is followed by a wait for the first disk, so that the agent can learn of the second only by the reload.
    awk '/^```sh$/ { inside = 1; next } /^```$/ { inside = 0; print "wait_for /srv/disk-1" } inside' packaging/README.md
    cat <<'CHECKS'
wait_for /mnt/disk-2/ullage
[ "$(systemctl show --value -p NRestarts ullage-vendor-agent)" = 0 ]
systemctl start ullage-backup.service
[ -n "$(ls /var/lib/ullage-backup/)" ]
# "Run a node of a cluster", in place of the separate services.
systemctl stop ullage-gateway
systemctl stop ullage-vendor-agent
systemctl stop ullage-metad
unset ULLAGE_ROOT_ACCESS_KEY ULLAGE_ROOT_SECRET_KEY_FILE
ullage keygen --node /node.secret
install --owner=ullage --mode=600 /node.secret /etc/ullage/
printf 'address = "127.0.0.1"\npeers = ["127.0.0.1"]\n' >>/etc/ullage/node.toml
systemctl enable --now ullage-node
wait_for /var/lib/ullage-node/device
until ullage admin --data /var/lib/ullage-node vendor list; do sleep 0.1; done
ln -sf node.secret /etc/ullage/root-secret-key
sed -n 's/^root_access_key = /ULLAGE_ROOT_ACCESS_KEY=/p' /node.secret >/etc/ullage/backup.env
rm -r /var/lib/ullage-backup/*
systemctl start ullage-backup.service
[ -n "$(ls /var/lib/ullage-backup/)" ]
ullage admin backup verify /var/lib/ullage-backup/ --key-file /node.secret
# The continuous backup, with its own key.
ullage keygen /etc/ullage/backup-key
mkdir -p /etc/systemd/system/ullage-backup-follow.service.d
printf '%s\n' '[Service]' LoadCredential=backup-key:/etc/ullage/backup-key \
    Environment=ULLAGE_BACKUP_KEY_FILE=/run/credentials/%n/backup-key >/etc/systemd/system/ullage-backup-follow.service.d/override.conf
systemctl enable --now ullage-backup-follow
until ullage admin backup verify /var/lib/ullage-backup/ --key-file /etc/ullage/backup-key; do sleep 0.5; done
# "Run a server with several disks", as a new store. The third disk is absent at the start, and is later mounted and then replaced.
systemctl stop ullage-backup-follow
systemctl stop ullage-node
rm -r /var/lib/ullage-node /node.secret
ullage keygen --node /node.secret
install --owner=ullage --mode=600 /node.secret /etc/ullage/
mkdir /mnt/{a,b,c}
echo 'LABEL=dead /mnt/c xfs nofail 0 0' >/etc/fstab
systemctl daemon-reload
new_disk() { mount -t tmpfs -o size=1G,mode=755 disk "$1" && chown ullage: "$1"; }
online() { ullage admin --data /var/lib/ullage-node disk list | grep -q "$1 .*online"; }
new_disk /mnt/a
new_disk /mnt/b
sed -i '/^address\|^peers/d; s|^# disk = .*|disk = ["/mnt/a", "/mnt/b", "/mnt/c"]|' /etc/ullage/node.toml
systemctl start ullage-node
until online /mnt/a && online /mnt/b; do sleep 0.3; done
[ -z "$(ls -A /mnt/c)" ]
new_disk /mnt/c
until online /mnt/c; do sleep 0.3; done
umount --lazy /mnt/c
new_disk /mnt/c
wait_for /mnt/c/ullage-disk/device
until online /mnt/c; do sleep 0.3; done
[ "$(systemctl show --value -p NRestarts ullage-node)" = 0 ]
touch /passed
CHECKS
} >"$root/readme.sh"
cat >"$root/etc/systemd/system/readme.service" <<'UNIT'
[Unit]
SuccessAction=exit-force
FailureAction=exit-force

[Service]
Type=oneshot
TimeoutStartSec=160
ExecStart=/bin/bash /readme.sh
ExecStopPost=/bin/sh -c 'journalctl --no-pager >/journal'
UNIT

# The second disk is mounted before the agent starts, so the unit's sandbox applies to it.
systemd-nspawn --quiet --directory "$root" --register=no --keep-unit --private-network --console=passive --link-journal=no \
    --bind-ro=/usr --tmpfs=/usr/local --bind-ro="$binary:/usr/local/bin/ullage" --tmpfs=/mnt/disk-2 \
    --boot -- systemd.unit=readme.service systemd.show_status=no || true
if ! [ -e "$root/passed" ]; then
    tail -n 100 "$root/journal" >&2
    exit 1
fi
