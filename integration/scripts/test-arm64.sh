#!/usr/bin/env bash
# Cross-builds Ullage for arm64, and tests it under qemu-user: test-arm64.sh NEXTEST_COMMAND...
# The command runs the native tests. They are repeated here with arm64 vendors in an amd64 cluster, and with an arm64 store on data that
# was written on amd64. Emulation checks formats and ARM's instructions, but neither its weaker memory ordering nor larger pages.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
# shellcheck source=common.sh
. integration/scripts/common.sh
TARGET=aarch64-unknown-linux-gnu
SYSROOT=/usr/aarch64-linux-gnu
[[ $# -gt 0 ]] || fail "Run \`make test-arm64\`."

if ! hash aarch64-linux-gnu-g++ qemu-aarch64 2>/dev/null; then
    can_apt || fail "Please install: sudo apt-get install g++-aarch64-linux-gnu qemu-user"
    apt_install g++-aarch64-linux-gnu qemu-user
fi
emulator="$(command -v qemu-aarch64) -cpu cortex-a72 -L $SYSROOT"
rocksdb=$(CXX=aarch64-linux-gnu-g++ integration/scripts/rocksdb-library.sh --print-directory)

(
    flags=(--workspace --locked --target "$TARGET")
    if [[ ! -d $(rustc --print target-libdir --target "$TARGET") ]]; then
        echo "Building Rust's standard library for arm64. To avoid that, run: rustup target add $TARGET"
        version=$(sed -n 's/^rust-version = "\(.*\)"/\1/p' Cargo.toml)
        conda_install "$CACHE/rust-with-sources" "rust=$version" "rust-src=$version"
        export PATH=$CACHE/rust-with-sources/bin:$PATH RUSTC_BOOTSTRAP=1 CARGO_TARGET_X86_64_UNKNOWN_LINUX_GNU_LINKER=cc
        flags+=(-Zbuild-std)
    fi
    export ROCKSDB_LIB_DIR=$rocksdb ROCKSDB_INCLUDE_DIR=$rocksdb/include BINDGEN_EXTRA_CLANG_ARGS=--sysroot=$SYSROOT
    export CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_LINKER=aarch64-linux-gnu-gcc CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_RUNNER=$emulator
    export CARGO_PROFILE_DEV_DEBUG=false CARGO_INCREMENTAL=0 JEMALLOC_SYS_WITH_LG_PAGE=16
    cargo test "${flags[@]}" --test golden
    cargo test "${flags[@]}" --lib golden
    # Unoptimised and emulated, a vendor takes many minutes to scan its segments after a crash.
    cargo build "${flags[@]}" --config profile.dev.package.ullage-vendor-agent.opt-level=1 --bin ullage
)

# run_emulated COMMAND FILTER NEXTEST_COMMAND...: runs tests in which `ullage COMMAND` is the arm64 binary.
run_emulated() {
    local command=$1 filter=$2 wrapper=$PWD/target/$TARGET/ullage
    shift 2
    cat >"$wrapper" <<SCRIPT
#!/bin/sh
[ "\$1" = $command ] || exec "$PWD/target/release/ullage" "\$@"
: >"$wrapper.used"
exec $emulator "$PWD/target/$TARGET/debug/ullage" "\$@"
SCRIPT
    chmod +x "$wrapper"
    rm -f "$wrapper.used"
    ULLAGE_BIN=$wrapper "$@" --test-threads 1 --filterset "$filter"
    [[ -e $wrapper.used ]] || fail "No test ran \`ullage $command\`, so the arm64 binary was not tested."
}
run_emulated vendor-agent 'test(corrupted_shards_are_rebuilt_once_repair_is_resumed) | test(rebalancing_and_drain_move_shards)' "$@"
# One emulated store takes minutes to start, so the limits are longer, and the Makefile selects one release with ULLAGE_TEST_RELEASE.
ULLAGE_TEST_READY_SECONDS=300 ULLAGE_TEST_SETTLE_SECONDS=600 NEXTEST_PROFILE=all run_emulated standalone 'test(released_data::opens_data_)' "$@"
