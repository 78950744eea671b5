#!/usr/bin/env bash
# Packages a binary with its systemd units and settings: package.sh BINARY DIRECTORY writes a tarball and, if dpkg-deb is installed,
# a .deb to DIRECTORY, and prints their paths. The output is reproducible.
set -euo pipefail
umask 022
binary=$(realpath "${1:?package.sh BINARY DIRECTORY}")
mkdir -p "${2:?package.sh BINARY DIRECTORY}"
out=$(realpath "$2")
cd "$(dirname "${BASH_SOURCE[0]}")/.."

version=$("$binary" --version | awk '{print $2}')
# Use the architecture names of Debian and container images.
case $(uname -m) in
    x86_64) architecture=amd64 ;;
    aarch64) architecture=arm64 ;;
    *) architecture=$(uname -m) ;;
esac
# File timestamps are those of the last commit, unless SOURCE_DATE_EPOCH is set.
SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct 2>/dev/null || date +%s)}
export SOURCE_DATE_EPOCH
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# shellcheck source=../integration/scripts/common.sh
. integration/scripts/common.sh
need "Gathering the licences of libraries" python3 >&2
packaging/licenses.py >"$work/LICENSES-OF-LIBRARIES"

units=docs/examples/cluster/systemd
services=(metad gateway vendor-agent)
other_units=(ullage-node.service ullage-backup.service ullage-backup-follow.service ullage-backup.timer)

for shell in bash zsh fish; do
    "$binary" completion "$shell" >"$work/completion.$shell"
done

# install_files ROOT PREFIX ETC DOC: installs the files that both packages contain. The units refer to /usr/local/bin/ullage.
install_files() {
    local root=$1 prefix=$2 etc=$3 doc=$4 service unit
    install -D "$binary" "$root/$prefix/bin/ullage"
    # Keep function symbols for backtraces.
    strip --strip-debug "$root/$prefix/bin/ullage"
    for service in "${services[@]}"; do
        install -D -m 644 "$units/ullage-$service.service" "$root/$prefix/lib/systemd/system/ullage-$service.service"
        install -D -m 644 "packaging/settings/$service.toml" "$root/$etc/$service.toml"
    done
    install -D -m 644 packaging/settings/node.toml "$root/$etc/node.toml"
    for unit in "${other_units[@]}"; do
        install -D -m 644 "packaging/units/$unit" "$root/$prefix/lib/systemd/system/$unit"
    done
    install -D -m 644 "$work/completion.bash" "$root/$prefix/share/bash-completion/completions/ullage.bash"
    install -D -m 644 "$work/completion.zsh" "$root/$prefix/share/zsh/site-functions/_ullage"
    install -D -m 644 "$work/completion.fish" "$root/$prefix/share/fish/vendor_completions.d/ullage.fish"
    install -D -m 644 -t "$root/$doc" LICENSE "$work/LICENSES-OF-LIBRARIES" CHANGELOG.md packaging/README.md
}

name=ullage-$version-linux-$architecture
install_files "$work/$name" . etc .
tar --create --directory "$work" --sort=name --mtime="@$SOURCE_DATE_EPOCH" --owner=0 --group=0 --numeric-owner \
    --format=gnu "$name" | gzip --no-name >"$out/$name.tar.gz"
echo "$out/$name.tar.gz"

if ! command -v dpkg-deb >/dev/null 2>&1 || ! command -v dpkg-shlibdeps >/dev/null 2>&1; then
    echo "Skipping the .deb, which needs dpkg-deb and dpkg-shlibdeps (sudo apt-get install dpkg-dev)" >&2
    exit 0
fi
root=$work/deb
install_files "$root" usr etc/ullage usr/share/doc/ullage
sed -i 's|/usr/local/bin/ullage|/usr/bin/ullage|' "$root"/usr/lib/systemd/system/*.service
mv "$root/usr/share/doc/ullage/LICENSE" "$root/usr/share/doc/ullage/copyright"
# Debian's zsh reads site-functions only under /usr/local.
mv "$root/usr/share/zsh/site-functions" "$root/usr/share/zsh/vendor-completions"
install -D -m 755 -t "$root/DEBIAN" packaging/debian/*
(cd "$root" && find etc -type f -printf '/%p\n' | sort) >"$root/DEBIAN/conffiles"

# Find the shared libraries that the binary depends on, and their minimum versions.
mkdir "$work/debian"
echo 'Source: ullage' >"$work/debian/control"
libraries=$(cd "$work" && dpkg-shlibdeps -O "$root/usr/bin/ullage" | sed -n 's/^shlibs:Depends=//p')
cat >"$root/DEBIAN/control" <<CONTROL
Package: ullage
Version: $version
Architecture: $architecture
Maintainer: Ullage maintainers <maintainers@ullage.invalid>
Section: admin
Priority: optional
Depends: $libraries, passwd
Recommends: ca-certificates
Installed-Size: $(du --summarize --apparent-size --block-size=1024 --exclude=DEBIAN "$root" | cut -f1)
Description: S3-compatible object store that pools unused disk space
 Runs metadata nodes, vendor agents and S3 gateways as separate services, or all
 in one process with "ullage node" or "ullage standalone".
 Installing it starts no services.
CONTROL
find "$root" -exec touch --no-dereference --date="@$SOURCE_DATE_EPOCH" {} +
dpkg-deb --root-owner-group -Zzstd -z9 --build "$root" "$out/ullage_${version}_$architecture.deb" >/dev/null
echo "$out/ullage_${version}_$architecture.deb"
