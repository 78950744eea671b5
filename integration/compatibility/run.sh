#!/usr/bin/env bash
# Runs other projects' S3 test suites against a node with four disks: run.sh DIRECTORY BINARY [SUITE...]. The suites are downloaded
# once into DIRECTORY. Several contact public hosts by default, so everything runs in a network namespace that has only loopback.
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
# shellcheck source=../scripts/common.sh
. "$here/../scripts/common.sh"
usage="usage: run.sh DIRECTORY BINARY [SUITE...]"
mkdir -p "${1:?$usage}"
work=$(realpath "$1")
binary=$(realpath "${2:?$usage}")
shift 2
PATH=$PATH:/usr/sbin:/sbin

need "Running the suites" python3-venv openssl
if ! command -v ip >/dev/null || ! command -v go >/dev/null || ! [ -d /usr/share/gocode/src/github.com/minio/minio-go/v7 ]; then
    need "Running the suites" iproute2 golang-go golang-github-minio-minio-go-v7-dev
fi

checksum=$(cat "$here/requirements.txt" "$here/sources.txt" | sha256sum)
if [ "$(cat "$work/fetched" 2>/dev/null || true)" != "$checksum" ]; then
    echo "downloading the suites"
    rm -rf "$work/sources"
    python3 -m venv --clear "$work/venv"
    pip=("$work/venv/bin/pip" --quiet --disable-pip-version-check)
    "${pip[@]}" install --no-compile --requirement "$here/requirements.txt"
    "${pip[@]}" download --no-deps --no-build-isolation --no-binary :all: --dest "$work/sources" --requirement "$here/sources.txt"
    for archive in "$work"/sources/*.tar.gz; do
        mkdir "${archive%-*}"
        tar --extract --gzip --no-same-owner --strip-components 1 --file "$archive" --directory "${archive%-*}"
    done
    echo "$checksum" >"$work/fetched"
fi

exec unshare --map-root-user --net "$work/venv/bin/python" -B "$here/measure.py" "$work" "$binary" "$@"
