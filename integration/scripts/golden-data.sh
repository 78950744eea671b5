#!/usr/bin/env bash
# Generates a release's data directory, which later releases must be able to open, and an inventory of its contents:
#   golden-data.sh BINARY OUT
# BINARY is the release's `ullage`; released-binary.sh builds it. data.tar.gz and inventory.json are written to OUT.
set -euo pipefail
binary=$(realpath "${1:?BINARY is missing}")
out=$(realpath "${2:?OUT is missing}")
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
ULLAGE_BIN=$binary ULLAGE_TEST_GOLDEN_OUT=$work \
    cargo test --release --workspace --locked --test standalone -- --ignored --exact released_data::make::make

# Store files sparsely, so that preallocated space does not enlarge the archive. RocksDB's info logs are not data, so omit them.
mkdir -p "$out" "$work/sparse"
cp -a --sparse=always "$work/data" "$work/sparse/"
tar -C "$work/sparse" --sparse --sort=name --owner=0 --group=0 --exclude='LOG' --exclude='LOG.old.*' -cf - data |
    gzip -9n >"$out/data.tar.gz"
cp "$work/inventory.json" "$out/"
ls -l "$out"
