#!/usr/bin/env bash
# Copies the compiled dependencies between target/release and the user's cache: dependency-cache.sh restore|save
# Ullage's own crates are never cached, because Cargo compares their sources by modification time and could reuse a stale build.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
# shellcheck source=common.sh
. integration/scripts/common.sh

key=$({
    cat Cargo.lock Cargo.toml integration/tests.toml
    grep ^export Makefile
    rustc --version --verbose
    cc --version
} | sha256sum | cut -c 1-16)
archive=$CACHE/dependencies-$key.tar

case ${1:-} in
restore)
    if [ -e "$archive" ] && [ ! -e target/release ]; then
        rm -rf target/restoring
        mkdir -p target/restoring
        tar --extract --file "$archive" --directory target/restoring
        mv target/restoring target/release
    fi
    ;;
save)
    [ ! -e "$archive" ] || exit 0
    mkdir -p "$CACHE"
    cd target/release
    trap 'rm -f "$archive.$$"' EXIT
    # The POSIX format keeps fractions of seconds, which Cargo compares.
    tar --create --format=posix --file "$archive.$$" --exclude='ullage*' --exclude='libullage*' .fingerprint build deps/lib* deps/*.d
    rm -f "$CACHE"/dependencies-*.tar
    mv "$archive.$$" "$archive"
    ;;
*) fail "usage: dependency-cache.sh restore|save" ;;
esac
