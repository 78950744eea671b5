#!/usr/bin/env bash
# Prints the path of a disk image with a minimal Debian system, from which the tests of the manual boot their machines. The image is
# built once and cached. It has the host's Debian release, so that a binary built on the host runs in it.
set -euo pipefail
here=$(dirname "${BASH_SOURCE[0]}")
# shellcheck source=../scripts/common.sh
. "$here/../scripts/common.sh"
can_apt || fail "The tests of the manual need root on Debian."

release=$(sed -n 's/^VERSION_CODENAME=//p' /etc/os-release)
# CI archives $CACHE, and the archive would not keep this file sparse.
image=$CACHE-images/$release-$(sha256sum <"${BASH_SOURCE[0]}" | cut -c 1-16).img
mkdir -p "$CACHE-images"
exec 7>"$image.lock"
flock 7

if ! [ -e "$image" ]; then
    need "Building a Debian image" debootstrap >&2
    echo "Building a Debian image for the tests of the manual. This is needed once, and takes about a minute." >&2
    root=$(mktemp -d)
    trap 'rm -rf --one-file-system "$root"' EXIT
    debootstrap --variant=minbase --include=systemd-sysv,dbus,sudo,curl,openssl,ca-certificates,e2fsprogs,python3,iproute2,procps \
        "$release" "$root" >/dev/null
    rm -rf "$root"/var/cache/apt/* "$root"/var/lib/apt/lists/* "$root"/usr/share/{doc,locale,man}/*
    # The machines have no route to a name server, and each gets its own name and ID.
    rm "$root"/etc/{resolv.conf,hostname}
    : >"$root/etc/machine-id"
    chmod 755 "$root"
    useradd --root "$root" --create-home --shell /bin/bash sam
    printf '%s\n' 'sam ALL=(ALL:ALL) NOPASSWD: ALL' 'Defaults !use_pty' 'Defaults env_keep += "PAGER"' >"$root/etc/sudoers.d/sam"
    mkfs.ext4 -q -F -d "$root" "$image.partial" 16G >/dev/null
    mv "$image.partial" "$image"
fi
echo "$image"
