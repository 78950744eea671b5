#!/usr/bin/env bash
# Tests devices on real NFS and Samba servers, with Linux's own clients: run.sh DIRECTORY BINARY [SHARE...]
#
# The servers, the clients and Ullage all run in a QEMU guest with Debian's kernel and no network card, so the host needs
# neither kernel modules nor services. The guest runs shares.py, and leaves its logs in DIRECTORY.
set -euo pipefail
here=$(dirname "$(realpath "${BASH_SOURCE[0]}")")
# shellcheck source=../scripts/common.sh
. "$here/../scripts/common.sh"

[ $# -ge 2 ] || fail "usage: $0 DIRECTORY BINARY [SHARE...]"
{ can_apt && [ "$(uname -m)" = x86_64 ]; } || fail "The NFS and Samba tests need root on Debian for amd64."
work=$(realpath -m "$1")
binary=$2
shift 2
need "Building the guest" mmdebstrap cpio
command -v qemu-system-x86_64 >/dev/null || apt_install qemu-system-x86

guest=$CACHE/nas-guest-$(sha256sum <"$here/image.sh" | cut -c 1-16)
[ -e "$guest/complete" ] || "$here/image.sh" "$guest"

mkdir -p "$work"
rm -f "$work"/{passed,*.log}
cp "$here"/{guest.sh,*.py} "$work"
strip -o "$work/ullage" "$binary"
echo "$@" >"$work/shares"
timeout --foreground 2h qemu-system-x86_64 -accel kvm -accel tcg -cpu Westmere -smp 1 -m 3G -nodefaults -display none -no-reboot -serial stdio \
    -kernel "$guest/kernel" -initrd "$guest/initrd.cpio" -append 'console=ttyS0 loglevel=1 panic=-1 mitigations=off' \
    -drive "file=$guest/root.img,format=raw,if=virtio,snapshot=on" \
    -virtfs "local,path=$work,mount_tag=host,security_model=none" </dev/null
[ -e "$work/passed" ] || fail "The NFS and Samba tests failed. The logs are in $work."
