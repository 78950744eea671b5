#!/usr/bin/env bash
# Installs the clients and tools that the tests run into the given directory:
# - from PyPI, a Python environment (requirements.txt);
# - from npm, the JavaScript clients (package-lock.json), if Node.js 26 or newer is on the PATH;
# - from Debian, the AWS CLI 2, rclone, restic, s3fs, bindfs, mergerfs, the AWS SDKs for Ruby and Go, Chromium, nats-server, systemd-nspawn,
#   strace, curl, the ext4, XFS and Btrfs tools, iproute2, nftables, promtool, nginx, Caddy and HAProxy;
# - from conda-forge, the MinIO client and server, Garage and SeaweedFS.
# It reports each tool that cannot be installed. The tests that need it are then skipped with a message, or fail if CI=true.
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
# shellcheck source=common.sh
. "$here/common.sh"
clients=$here/../tests/clients

tools=${1:?usage: test-tools.sh DIRECTORY}
mkdir -p "$tools"

# has_version NAME VERSION: succeeds if any program of that name on the PATH, not only the first, reports that version.
has_version() {
    local program
    while read -r program; do
        if "$program" --version 2>&1 | grep -qF "$2"; then
            return 0
        fi
    done < <(type -ap "$1")
    return 1
}

# Prints the first Ruby on the PATH that has the AWS SDK.
ruby_with_sdk() {
    local program
    while read -r program; do
        if "$program" -e 'require "aws-sdk-s3"' >/dev/null 2>&1; then
            echo "$program"
            return 0
        fi
    done < <(type -ap ruby)
    return 1
}

# Debian's directory for the sources of Go libraries.
go_libraries=/usr/share/gocode

missing=()
has_version aws aws-cli/2. || missing+=(awscli)
command -v restic >/dev/null 2>&1 || missing+=(restic)
command -v bindfs >/dev/null 2>&1 || missing+=(bindfs)
command -v mergerfs >/dev/null 2>&1 || missing+=(mergerfs)
command -v s3fs >/dev/null 2>&1 || missing+=(s3fs)
command -v rclone >/dev/null 2>&1 || missing+=(rclone)
ruby_with_sdk >/dev/null || missing+=(ruby-aws-sdk-s3)
command -v go >/dev/null 2>&1 || missing+=(golang-go)
[ -d "$go_libraries/src/github.com/aws/aws-sdk-go-v2/service/s3" ] || missing+=(golang-github-aws-aws-sdk-go-v2-dev)
command -v chromium >/dev/null 2>&1 || missing+=(chromium)
command -v systemd-nspawn >/dev/null 2>&1 || missing+=(systemd-container)
command -v strace >/dev/null 2>&1 || missing+=(strace)
PATH="$PATH:/usr/sbin:/sbin" command -v mkfs.ext4 >/dev/null 2>&1 || missing+=(e2fsprogs)
PATH="$PATH:/usr/sbin:/sbin" command -v mkfs.xfs >/dev/null 2>&1 || missing+=(xfsprogs)
PATH="$PATH:/usr/sbin:/sbin" command -v mkfs.btrfs >/dev/null 2>&1 || missing+=(btrfs-progs)
PATH="$PATH:/usr/sbin:/sbin" command -v mount >/dev/null 2>&1 || missing+=(mount)
PATH="$PATH:/usr/sbin:/sbin" command -v tc >/dev/null 2>&1 || missing+=(iproute2)
PATH="$PATH:/usr/sbin:/sbin" command -v nft >/dev/null 2>&1 || missing+=(nftables)
PATH="$PATH:/usr/sbin:/sbin" command -v nats-server >/dev/null 2>&1 || missing+=(nats-server)
command -v curl >/dev/null 2>&1 || missing+=(curl)
command -v openssl >/dev/null 2>&1 || missing+=(openssl)
command -v dpkg-shlibdeps >/dev/null 2>&1 || missing+=(dpkg-dev)
command -v python3 >/dev/null 2>&1 || missing+=(python3)
python3 -c 'import ensurepip' >/dev/null 2>&1 || missing+=(python3-venv)
if [ ${#missing[@]} != 0 ]; then
    if can_apt; then
        # One unavailable package fails the whole installation, so retry the packages one at a time.
        if ! apt_install "${missing[@]}"; then
            for package in "${missing[@]}"; do
                apt_install "$package" \
                    || echo "$package could not be installed; its tests will be skipped." >&2
            done
        fi
    else
        echo "Some tests will be skipped. To run them: sudo apt-get install ${missing[*]}" >&2
    fi
fi

# Compile the Go client here, in parallel with the other installations, because it would delay a test by half a minute. Go's
# build cache skips the work if nothing has changed.
GO111MODULE=off GOFLAGS='' GOPATH=$go_libraries GOCACHE=$tools/go go build -o "$tools/go-aws-sdk" "$clients/sdk.go" &
go_build=$!

stamp="$tools/installed"
checksum=$(cat "$here/requirements.txt" "$clients/minio/requirements.txt" | sha256sum)
if [ "$(cat "$stamp" 2>/dev/null || true)" != "$checksum" ]; then
    rm -rf "$tools/venv"
    if python3 -m venv "$tools/venv" \
        && "$tools/venv/bin/pip" install --quiet --disable-pip-version-check \
            -r "$here/requirements.txt" -r "$clients/minio/requirements.txt"; then
        echo "$checksum" >"$stamp"
    else
        rm -rf "$tools/venv"
        echo "The clients from PyPI could not be installed; their tests will be skipped." >&2
    fi
fi

if ! [ -d "$tools/venv/bin" ]; then
    echo "MinIO and the JavaScript, Ruby and Go clients are installed into the Python environment, which is missing; their tests will be skipped." >&2
    wait "$go_build" || true
    exit 0
fi

# install_js PROGRAM SOURCE DIRECTORY: installs the packages in SOURCE/package-lock.json. Node.js resolves packages from
# its working directory, so PROGRAM is a wrapper that runs node in DIRECTORY.
install_js() {
    local program=$tools/venv/bin/$1 source=$2 packages=$tools/$3 checksum
    if ! need_node "$1"; then
        rm -f "$program"
        echo "SKIPPED: $1 was not installed; its test will be skipped." >&2
        return
    fi
    checksum=$(sha256sum <"$source/package-lock.json")
    if [ "$(cat "$packages/installed" 2>/dev/null || true)" != "$checksum" ]; then
        rm -rf "$packages"
        mkdir -p "$packages"
        cp "$source/package.json" "$source/package-lock.json" "$packages/"
        if npm ci --prefix "$packages" --silent --no-audit --no-fund; then
            echo "$checksum" >"$packages/installed"
        else
            rm -rf "$packages" "$program"
            echo "The packages of $1 could not be installed; its test will be skipped." >&2
            return
        fi
    fi
    printf '#!/bin/sh\ncd "%s" && exec node "$@"\n' "$packages" >"$program"
    chmod +x "$program"
}
install_js node-aws-sdk "$here/js" js
install_js node-minio "$clients/minio" minio

if conda_install "$tools/conda" minio-client=2025.08.13.08.35.41 minio-server=2025.01.20.14.49.07 garage=2.2.0 seaweedfs=4.18; then
    ln -sf ../../conda/bin/{mc,minio,garage,weed} "$tools/venv/bin/"
else
    rm -f "$tools"/venv/bin/{mc,minio,garage,weed}
    echo "MinIO, its client, Garage and SeaweedFS could not be installed; their tests will be skipped." >&2
fi

program=$tools/venv/bin/promtool
rm -f "$program"
if promtool=$("$here/promtool-tool.sh" "$tools"); then
    ln -s "$promtool" "$program"
else
    echo "promtool could not be installed; its tests will be skipped." >&2
fi

"$here/proxy-tools.sh" "$tools" || echo "nginx, Caddy and HAProxy could not be installed; their tests will be skipped." >&2

program=$tools/venv/bin/ruby-aws-sdk
if ruby=$(ruby_with_sdk); then
    printf '#!/bin/sh\nexec "%s" "$@"\n' "$ruby" >"$program"
    chmod +x "$program"
else
    rm -f "$program"
    echo "The AWS SDK for Ruby is not installed; its test will be skipped." >&2
fi

program=$tools/venv/bin/go-aws-sdk
if wait "$go_build"; then
    ln -f "$tools/go-aws-sdk" "$program"
else
    rm -f "$program"
    echo "The AWS SDK for Go client could not be built; its test will be skipped." >&2
fi
