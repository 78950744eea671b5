#!/usr/bin/env bash
# Builds the RocksDB that Cargo.lock names, once for this checkout, and tells cargo where it lies.
#
# The crate librocksdb-sys compiles RocksDB's 343 files one by one, which takes two cores 40 minutes and more, most of it for
# the same headers. Here the same files are compiled with the flags of the crate's build.rs, but included into a
# few large ones, as RocksDB's own unity build does: 3 to 6 minutes.
#
# The library goes to .cargo/rocksdb-KEY, where KEY stands for all that it was built from and with, and .cargo/config.toml
# names it to every cargo command in this checkout. Without either, plain cargo builds RocksDB by itself.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

# Files that RocksDB is compiled as. Fewer repeat less, more keep more cores busy.
PARTS=12
MARK='# Written by integration/scripts/rocksdb-library.sh.'
config=.cargo/config.toml

if [ "$(uname -s)" != Linux ] || [ -n "${ROCKSDB_LIB_DIR:-}" ] || [ -n "${ROCKSDB_COMPILE:-}" ]; then
    exit 0
fi
if [ -e "$config" ] && ! grep -qxF "$MARK" "$config"; then
    echo "$config is not Ullage's, so cargo compiles RocksDB by itself, which takes long." \
        "Move it aside, run make again, and add your settings to the new one." >&2
    exit 0
fi
if ! grep -q '^rocksdb = .*default-features = false, features = \["bindgen-runtime", "lz4"\]' Cargo.toml; then
    echo "Cargo.toml asks for other features of rocksdb than $0 builds: please adapt its flags." >&2
    exit 1
fi

read -ra compiler <<<"${CXX:-c++}"
read -ra more_flags <<<"${CXXFLAGS:-}"
# The second line is not the crate's: without it no function that others could replace is inlined, and each comparison of keys
# looks at counters that Ullage never reads.
flags=(-O3 -fPIC -ffunction-sections -fdata-sections -std=c++20 -w -include cstdint
    -fno-semantic-interposition -DNPERF_CONTEXT -DNIOSTATS_CONTEXT
    -DNDEBUG -DLZ4=1 -DHAVE_ALIGNED_NEW -DHAVE_UINT128_EXTENSION
    -DOS_LINUX -DROCKSDB_PLATFORM_POSIX -DROCKSDB_LIB_IO_POSIX -DROCKSDB_SCHED_GETCPU_PRESENT
    -DROCKSDB_AUXV_GETAUXVAL_PRESENT -DROCKSDB_FALLOCATE_PRESENT -DROCKSDB_RANGESYNC_PRESENT "${more_flags[@]}")

key=$({
    grep -A 3 -E '^name = "(librocksdb-sys|lz4-sys)"' Cargo.lock
    "${compiler[@]}" --version
    uname -m
    echo "$PARTS ${flags[*]}"
} | sha256sum | cut -c 1-16)
library=.cargo/rocksdb-$key

# Where cargo has put the sources of a crate: in its registry, or in a folder of vendored ones.
sources_of() {
    cargo metadata --locked --format-version 1 | grep -o "\"manifest_path\":\"[^\"]*/$1[^\"/]*/Cargo.toml\"" \
        | head -n 1 | sed 's/^"manifest_path":"//; s/\/Cargo.toml"$//'
}

compile() {
    local crate lz4 work began=$SECONDS done=0
    crate=$(sources_of librocksdb-sys)
    lz4=$(sources_of lz4-sys)/liblz4/lib
    work=$(mktemp -d)
    # shellcheck disable=SC2064 # The directory of now is meant.
    trap "rm -rf '$work'" EXIT

    # The crate has this one file ready-made.
    grep -v '^util/build_version.cc' "$crate/rocksdb_lib_sources.txt" | grep . >"$work/sources"
    awk -v parts="$PARTS" -v all="$(wc -l <"$work/sources")" -v work="$work" -v rocksdb="$crate/rocksdb" \
        '{ printf "#include \"%s/%s\"\n", rocksdb, $1 > (work "/part" int((NR - 1) * parts / all) ".cc") }' "$work/sources"
    cp "$crate/build_version.cc" "$work/version.cc"

    echo "Compiling RocksDB, once for this checkout: 3 to 6 minutes on two cores"
    flags+=("-I$crate/rocksdb/include" "-I$crate/rocksdb" "-I$crate" "-I$lz4")
    find "$work" -name '*.cc' -print0 | sort -zV \
        | xargs -0 -P "$(nproc)" -I{} sh -c '"$@" && echo done' compile "${compiler[@]}" "${flags[@]}" -c {} -o {}.o \
        | while read -r _; do
            done=$((done + 1))
            printf '  RocksDB: %d of %d parts after %d s\n' "$done" $((PARTS + 1)) $((SECONDS - began))
        done

    # Its headers lie beside it, so that a library of another version is never used by the wrong ones.
    rm -rf "$library.new"
    mkdir -p "$library.new"
    ar crs "$library.new/librocksdb.a" "$work"/*.o
    cp -R "$crate/rocksdb/include" "$library.new/include"
    mv "$library.new" "$library"
}

mkdir -p .cargo
exec 9>.cargo/rocksdb.lock
flock 9
[ -s "$library/librocksdb.a" ] || compile

if [ ! -e "$config" ]; then
    cat >"$config.new" <<TOML
$MARK
[env]
ROCKSDB_LIB_DIR = { value = "$library", relative = true }
ROCKSDB_INCLUDE_DIR = { value = "$library/include", relative = true }
ROCKSDB_STATIC = "1"
TOML
    mv "$config.new" "$config"
elif ! grep -qF "\"$library\"" "$config"; then
    sed -i "s,\.cargo/rocksdb-[0-9a-f]*,$library," "$config"
fi
find .cargo -maxdepth 1 -name 'rocksdb-*' ! -path "$library" -exec rm -rf {} +
