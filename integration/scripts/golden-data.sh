#!/usr/bin/env bash
# Makes the data directory of a release that later ones must open, and the list of what it holds:
#   golden-data.sh BINARY OUT
# BINARY is the release's `ullage`; released-binary.sh builds it. OUT gets data.tar.gz and inventory.json.
set -euo pipefail
binary=$(realpath "${1:?BINARY is missing}")
out=$(realpath "${2:?OUT is missing}")
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
ULLAGE_BIN=$binary ULLAGE_TEST_GOLDEN_OUT=$work \
    cargo test --release --workspace --locked --test standalone -- --ignored --exact ahead::released_data::make::make

# Room that is only reserved takes none in the archive; what RocksDB logs for people is no data.
mkdir -p "$out" "$work/sparse"
cp -a --sparse=always "$work/data" "$work/sparse/"
tar -C "$work/sparse" --sparse --sort=name --owner=0 --group=0 --exclude='LOG' --exclude='LOG.old.*' -cf - data |
    gzip -9n >"$out/data.tar.gz"
cp "$work/inventory.json" "$out/"
ls -l "$out"
