#!/usr/bin/env bash
# Assembles the container image's files for packaging/Dockerfile: image.sh BINARY DIRECTORY writes image-ARCHITECTURE.tar.gz to
# DIRECTORY and prints its path. The shared libraries and CA certificates are copied from this machine, so they match a binary that
# was built here. To get their security fixes into the image, update this machine and rebuild.
set -euo pipefail
umask 022
binary=$(realpath "${1:?image.sh BINARY DIRECTORY}")
mkdir -p "${2:?image.sh BINARY DIRECTORY}"
out=$(realpath "$2")
cd "$(dirname "${BASH_SOURCE[0]}")/.."

# Use the architecture names of container images.
case $(uname -m) in
    x86_64) architecture=amd64 ;;
    aarch64) architecture=arm64 ;;
    *) architecture=$(uname -m) ;;
esac
SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct 2>/dev/null || date +%s)}
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
root=$work/root

install -D "$binary" "$root/usr/bin/ullage"
strip --strip-debug "$root/usr/bin/ullage"
install -D -m 644 LICENSE "$root/usr/share/doc/ullage/LICENSE"
packaging/licenses.py >"$root/usr/share/doc/ullage/LICENSES-OF-LIBRARIES"
packaging/lock_files.py "$root/usr/share/doc/ullage"

# The shared libraries and the dynamic loader keep the paths at which the binary expects them.
mapfile -t libraries < <(ldd "$binary" | grep -o '/[^ ]*')
certificates=
for file in /etc/ssl/certs/ca-certificates.crt /etc/pki/tls/certs/ca-bundle.crt /etc/ssl/ca-bundle.pem; do
    [[ -n $certificates || ! -s $file ]] || certificates=$file
done
[[ -n $certificates ]] || {
    echo "No CA certificate bundle was found to copy into the image. Install the package ca-certificates" >&2
    exit 1
}
for library in "${libraries[@]}"; do
    install -D "$(realpath "$library")" "$root/$library"
done
install -D -m 644 "$(realpath "$certificates")" "$root/etc/ssl/certs/ca-certificates.crt"

# Include the licences of their packages, and the package versions for vulnerability scanners.
if command -v dpkg-query >/dev/null 2>&1; then
    install -D -m 644 /usr/lib/os-release "$root/etc/os-release"
    # Where /lib is a link to /usr/lib, a package may list a file under either path.
    files=("${libraries[@]}" "${libraries[@]/#/\/usr}" "${libraries[@]/#\/usr/}" /usr/sbin/update-ca-certificates)
    { dpkg-query --search "${files[@]}" 2>/dev/null || true; } | cut -d : -f 1 | sort -u | while read -r package; do
        mkdir -p "$root/var/lib/dpkg/status.d" "$root/usr/share/doc/$package"
        dpkg-query --status "$package" >"$root/var/lib/dpkg/status.d/$package"
        cp --dereference "/usr/share/doc/$package/copyright" "$root/usr/share/doc/$package/copyright"
    done
fi

cat >"$root/etc/passwd" <<'PASSWD'
root:x:0:0:root:/:/sbin/nologin
ullage:x:65532:65532:ullage:/var/lib/ullage:/sbin/nologin
PASSWD
cat >"$root/etc/group" <<'GROUP'
root:x:0:
ullage:x:65532:
GROUP
echo 'hosts: files dns' >"$root/etc/nsswitch.conf"
mkdir -m 1777 "$root/tmp"

# pack OWNER [OPTIONS] FILES: appends to the archive.
pack() {
    local owner=$1
    shift
    tar --append --file "$work/image.tar" --directory "$root" --sort=name --mtime="@$SOURCE_DATE_EPOCH" \
        --owner="$owner" --group="$owner" --numeric-owner --format=gnu "$@"
}
pack 0 .
# A new volume inherits its owner from this directory.
mkdir -p "$root/var/lib/ullage"
chmod 700 "$root/var/lib/ullage"
pack 65532 ./var/lib/ullage
gzip --no-name <"$work/image.tar" >"$out/image-$architecture.tar.gz"
echo "$out/image-$architecture.tar.gz"
