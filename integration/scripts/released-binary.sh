#!/usr/bin/env bash
# Builds and caches the binary of an earlier release, for mixed-version tests, and prints its path.
#   released-binary.sh COMMIT
# ULLAGE_RELEASED_BIN specifies a binary to use instead.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

if [ -n "${ULLAGE_RELEASED_BIN:-}" ]; then
    echo "$ULLAGE_RELEASED_BIN"
    exit 0
fi
commit=${1:?COMMIT is missing}
directory=$PWD/target/released/$commit
if [ -x "$directory/ullage" ]; then
    echo "$directory/ullage"
    exit 0
fi

if ! git cat-file -e "$commit^{commit}" 2>/dev/null; then
    echo "This clone does not contain the released commit $commit. Run: git fetch --unshallow" >&2
    exit 1
fi
echo "Building the release at commit $commit. This is needed once, and takes about as long as a first build" >&2
rm -rf "$directory/source"
mkdir -p "$directory/source"
git archive "$commit" | tar -x -C "$directory/source"

# The released sources inherit this checkout's cargo configuration, and thus its prebuilt RocksDB. That works only for the same version.
rocksdb() { grep -A 3 '^name = "librocksdb-sys"' "$1"; }
if [ "$(rocksdb Cargo.lock)" != "$(rocksdb "$directory/source/Cargo.lock")" ]; then
    export ROCKSDB_COMPILE=1 ROCKSDB_INCLUDE_DIR=rocksdb/include
fi
(cd "$directory/source" && cargo build --release --workspace --locked --bin ullage --target-dir "$directory/target") >&2
mv "$directory/target/release/ullage" "$directory/ullage"
rm -rf "$directory/source" "$directory/target"
echo "$directory/ullage"
