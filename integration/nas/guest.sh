#!/bin/sh
# The first process of the guest that run.sh starts. It does the work of an init system and of the packages' installation scripts.
set -e
export PATH=/usr/sbin:/usr/bin:/sbin:/bin:/busybox
trap 'dmesg >/host/kernel.log; poweroff -nf' EXIT
mount -t proc proc /proc
mount -t sysfs sys /sys
mount -t devtmpfs dev /dev
busybox --install -s /busybox
ip link set lo up
hostname nas
echo '127.0.0.1 localhost nas' >/etc/hosts
cp /usr/share/base-passwd/passwd.master /etc/passwd
cp /usr/share/base-passwd/group.master /etc/group
echo 'ullage:*:1000:100::/tmp:/bin/sh' >>/etc/passwd
echo '_rpc:*:101:65534::/run/rpcbind:/bin/false' >>/etc/passwd
chmod 1777 /tmp
mkdir -p /run/rpcbind /run/samba /var/lib/nfs/sm /var/lib/nfs/sm.bak /var/lib/nfs/rpc_pipefs
touch /var/lib/nfs/etab /etc/exports
cp /host/ullage /usr/bin
modprobe --all loop nfsd nfsv3 nfsv4 cifs
mount -t nfsd nfsd /proc/fs/nfsd
mount -t rpc_pipefs pipefs /var/lib/nfs/rpc_pipefs
rpcbind
nfsdcld
printf '[global]\nload printers = no\n[share]\npath = /export/share\nread only = no\ncreate mask = 0600\n' >/etc/samba/smb.conf
printf 'secret\nsecret\n' | smbpasswd -s -a ullage

xargs python3 -u /host/shares.py </host/shares
touch /host/passed
