#!/usr/bin/env bash
# Generates a release's data, which later releases must be able to open, and inventories of its contents:
#   golden-data.sh BINARY OUT
# BINARY is the release's `ullage`; released-binary.sh builds it. The archives and inventories are written to OUT.
set -euo pipefail
binary=$(realpath "${1:?BINARY is missing}")
out=$(realpath "${2:?OUT is missing}")
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# generate TEST [CARGO_ARGUMENT...]
generate() {
    ULLAGE_BIN=$binary ULLAGE_TEST_GOLDEN_OUT=$work \
        cargo test --release --workspace --locked --test standalone "${@:2}" -- --ignored --exact "released_data::make::$1"
}
generate make
# The node's certificates expire after two weeks. It runs in the past, so that its tests do not change on that day.
cc -shared -fPIC -o "$work/wrong_clock.so" integration/tests/scripts/wrong_clock.c
for test in make_node make_friends; do
    WRONG_CLOCK_SECONDS=$((-2 * 365 * 24 * 3600)) \
        generate "$test" --config "target.'cfg(unix)'.runner = ['env', 'LD_PRELOAD=$work/wrong_clock.so']"
done

# Store files sparsely, so that preallocated space does not enlarge the archive. RocksDB's info logs are not data, so omit them.
mkdir -p "$out" "$work/sparse"
for name in data node friends; do
    cp -a --sparse=always "$work/$name" "$work/sparse/"
    tar -C "$work/sparse" --sparse --sort=name --owner=0 --group=0 --exclude='LOG' --exclude='LOG.old.*' -cf - "$name" |
        gzip -9n >"$out/$name.tar.gz"
done
cp "$work"/{,node-}inventory.json "$out/"
ls -l "$out"
