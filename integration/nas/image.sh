#!/usr/bin/env bash
# Builds the kernel, initial RAM disk and root file system of the guest that run.sh starts: image.sh DIRECTORY
set -euo pipefail
guest=$1

rm -rf "$guest"
mkdir -p "$guest"/initrd/{dev,root}
root=$guest/root
# The host's release has the C library that the binary needs. Packages are only unpacked, so none of their scripts run.
mmdebstrap --quiet --variant=extract \
    --include=linux-image-amd64,busybox-static,base-passwd,dash,libc-bin,mount,e2fsprogs,libstdc++6,python3,nfs-kernel-server,samba,cifs-utils \
    "$(sed -n 's/^VERSION_CODENAME=//p' /etc/os-release)" "$root"
for directory in bin sbin lib lib64; do
    [ -e "$root/$directory" ] || ln -s "usr/$directory" "$root/$directory"
done
kernel=$(basename "$root"/lib/modules/*)
mv "$root/boot/vmlinuz-$kernel" "$guest/kernel"
chroot "$root" depmod "$kernel"
chroot "$root" modprobe --set-version "$kernel" --show-depends --all virtio_pci virtio_blk ext4 9p 9pnet_virtio \
    | awk '$1 == "insmod" && !seen[$2]++ {print $2}' >"$guest/initrd/modules"
while read -r module; do
    install -D "$root$module" "$guest/initrd$module"
done <"$guest/initrd/modules"
cp "$root/bin/busybox" "$guest/initrd"
mkdir -p "$root"/{dev,proc,sys,run,tmp,host,busybox}
install /dev/stdin "$guest/initrd/init" <<'INIT'
#!/busybox sh
while read -r module; do /busybox insmod "$module"; done </modules
/busybox mount -t devtmpfs dev /dev
/busybox mount -t ext4 /dev/vda /root
/busybox mount -t 9p -o trans=virtio,msize=512000 host /root/host
exec /busybox switch_root /root /bin/sh /host/guest.sh
INIT
(cd "$guest/initrd" && find . | cpio --quiet --create --format=newc) >"$guest/initrd.cpio"
mkfs.ext4 -q -d "$root" "$guest/root.img" 8G
rm -rf "$root" "$guest/initrd"
touch "$guest/complete"
