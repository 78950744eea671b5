#!/usr/bin/env bash
# Builds the RocksDB version in Cargo.lock, once per user, and configures cargo to use it.
#
# The librocksdb-sys crate compiles RocksDB's 343 files one by one. That takes 40 minutes or more on two cores, mostly for parsing
# the same headers. This script compiles the same files with the definitions from the crate's build.rs, but combines them into a
# few large translation units, like RocksDB's own unity build. It optimises only the files on the read, write and compaction
# paths (with -O2, as in RocksDB's own releases).
#
# The library is written to rocksdb-KEY in the user's cache, where KEY is a hash of the sources, the compiler and the flags.
# .cargo/config.toml points every cargo command in this checkout to it. Without that file, cargo builds RocksDB the slow way. All
# checkouts use the same path, because another one would make cargo rebuild the crates that build-cache.sh has restored.
#
# With --print-directory, it prints the library's directory in the cache and configures nothing. That is for a cross-compiler in CXX.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
# shellcheck source=common.sh
. integration/scripts/common.sh

# How many translation units are compiled. Fewer repeat less work; more keep more cores busy and need less memory each.
OPTIMISED_PARTS=6
UNOPTIMISED_PARTS=3
# Features that Ullage does not use, and code that runs only when a database is opened or an option is parsed. A file that is
# wrongly listed here still works, but slowly.
UNOPTIMISED='^(utilities|tools|test_util|trace_replay)/'
UNOPTIMISED+='|^options/(configurable|customizable|options_helper|options_parser)'
UNOPTIMISED+='|^cache/(charged|compressed_secondary|secondary|tiered)'
UNOPTIMISED+='|^db/(convenience|db_filesnapshot|db_info_dumper|experimental|external_sst|forward_iterator|import_column|multi_scan)'
UNOPTIMISED+='|^db/(repair|transaction_log|wal_edit|wal_manager|coalescing|attribute_group|event_helpers|version_util|manifest_ops)'
UNOPTIMISED+='|^db/blob/blob_(file_partition_manager|write_batch_transformer)'
UNOPTIMISED+='|^db/compaction/compaction_(picker_fifo|picker_universal|service_job)'
UNOPTIMISED+='|^db/db_impl/(compacted_db|db_impl_(debug|experimental|follower|readonly|secondary))'
UNOPTIMISED+='|^env/(env_chroot|env_encryption|fs_on_demand|fs_remap|file_system_tracer|mock_env)'
UNOPTIMISED+='|^memtable/(hash_|vectorrep|wbwi)'
UNOPTIMISED+='|^monitoring/(histogram_windowing|in_memory_stats|persistent_stats|thread_status_(impl|updater_debug))'
UNOPTIMISED+='|^table/(adaptive|cuckoo|plain|external_table|sst_file_|block_based/(multi_scan|hash_index))'
UNOPTIMISED+='|^util/(auto_tune_compressor|io_dispatcher|simple_mixed_compressor|ribbon_config)'
MARK='# Written by integration/scripts/rocksdb-library.sh.'
config=.cargo/config.toml

if [ "$(uname -s)" != Linux ] || [ -n "${ROCKSDB_LIB_DIR:-}" ] || [ -n "${ROCKSDB_COMPILE:-}" ]; then
    exit 0
fi
if [ -e "$config" ] && ! grep -qxF "$MARK" "$config"; then
    echo "$config was not written by this script, so cargo will compile RocksDB from source, which is slow." \
        "To avoid that, rename the file, run make again, and add your settings to the new one." >&2
    exit 0
fi
if ! grep -q '^rocksdb = .*default-features = false, features = \["bindgen-runtime", "lz4"\]' Cargo.toml; then
    echo "The rocksdb features in Cargo.toml differ from those that $0 builds. Update the script's flags." >&2
    exit 1
fi

read -ra compiler <<<"${CXX:-c++}"
read -ra more_flags <<<"${CXXFLAGS:-}"
# The flags on the second line are not from the crate. Without them, functions that could be interposed are not inlined, and every
# key comparison checks performance counters that Ullage never reads.
flags=(-fPIC -ffunction-sections -fdata-sections -std=c++20 -w -include cstdint
    -fno-semantic-interposition -DNPERF_CONTEXT -DNIOSTATS_CONTEXT
    -DNDEBUG -DLZ4=1 -DHAVE_ALIGNED_NEW -DHAVE_UINT128_EXTENSION
    -DOS_LINUX -DROCKSDB_PLATFORM_POSIX -DROCKSDB_LIB_IO_POSIX -DROCKSDB_SCHED_GETCPU_PRESENT
    -DROCKSDB_AUXV_GETAUXVAL_PRESENT -DROCKSDB_FALLOCATE_PRESENT -DROCKSDB_RANGESYNC_PRESENT "${more_flags[@]}")

key=$({
    grep -A 3 -E '^name = "(librocksdb-sys|lz4-sys)"' Cargo.lock
    "${compiler[@]}" --version
    uname -m
    cat integration/scripts/rocksdb-crc32c.cc
    echo "$OPTIMISED_PARTS $UNOPTIMISED_PARTS $UNOPTIMISED ${flags[*]}"
} | sha256sum | cut -c 1-16)
library=$CACHE/rocksdb-$key
mkdir -p .cargo
# The user of a build container often has no home directory.
mkdir -p "$CACHE" 2>/dev/null && [ -w "$CACHE" ] || library=$PWD/.cargo/rocksdb-$key

# Prints the source directory of a crate, which is in cargo's registry cache or among vendored sources.
sources_of() {
    cargo metadata --locked --format-version 1 | grep -o "\"manifest_path\":\"[^\"]*/$1[^\"/]*/Cargo.toml\"" \
        | head -n 1 | sed 's/^"manifest_path":"//; s/\/Cargo.toml"$//'
}

# write_parts ROOT COUNT PREFIX: reads source file names, relative to ROOT, from standard input, and includes them in COUNT files PREFIX-N.cc.
write_parts() {
    awk -v root="$1" -v parts="$2" -v prefix="$3" '
        { names[NR] = $1 }
        END { for (n = 1; n <= NR; n++) printf "#include \"%s/%s\"\n", root, names[n] > (prefix "-" int((n - 1) * parts / NR) ".cc") }'
}

compile() {
    local crate lz4 work part name started=$SECONDS done=0
    crate=$(sources_of librocksdb-sys)
    lz4=$(sources_of lz4-sys)/liblz4/lib
    work=$(mktemp -d)
    # shellcheck disable=SC2064 # Expand $work now, because it is a local variable.
    trap "rm -rf '$work'" EXIT

    # The crate has a pregenerated build_version.cc.
    grep -Ev '^util/(build_version|crc32c)\.cc' "$crate/rocksdb_lib_sources.txt" | grep . >"$work/sources"
    grep -Ev "$UNOPTIMISED" "$work/sources" | write_parts "$crate/rocksdb" "$OPTIMISED_PARTS" "$work/O2"
    grep -E "$UNOPTIMISED" "$work/sources" | write_parts "$crate/rocksdb" "$UNOPTIMISED_PARTS" "$work/O0"
    cp "$crate/build_version.cc" "$work/O0-version.cc"
    cp integration/scripts/rocksdb-crc32c.cc "$work/O2-crc32c.cc"

    echo "Compiling RocksDB, once for all checkouts: 4 to 7 minutes on two cores"
    flags+=("-I$crate/rocksdb/include" "-I$crate/rocksdb" "-I$crate" "-I$lz4")
    for part in "$work"/O2-*.cc "$work"/O0-*.cc; do
        name=${part##*/}
        printf '%s\0' "-${name%%-*}" "$part" -o "$part.o"
    done | xargs -0 -n 4 -P "$(nproc)" sh -c '"$@" && echo done' compile "${compiler[@]}" -c "${flags[@]}" \
        | while read -r _; do
            done=$((done + 1))
            printf '  RocksDB: %d of %d parts after %d s\n' "$done" $((OPTIMISED_PARTS + UNOPTIMISED_PARTS + 2)) $((SECONDS - started))
        done
    # The linker keeps the first copy of an inline function or template, so the optimised parts must come first.
    "${compiler[@]}" -r -nostdlib -o "$work/rocksdb.o" "$work"/O2-*.o "$work"/O0-*.o

    # Store the headers with the library, so that it is never used with the headers of another version.
    rm -rf "$library.new" "$library"
    mkdir -p "$library.new"
    ar crs "$library.new/librocksdb.a" "$work/rocksdb.o"
    cp -R "$crate/rocksdb/include" "$library.new/include"
    mv "$library.new" "$library"
}

# Puts a static libstdc++ into a library's directory. The linker searches there first, so the binary needs no libstdc++.so.
add_static_libstdcxx() {
    local archive copy=$1/libstdc++.a
    archive=$("${compiler[@]}" -print-file-name=libstdc++.a)
    if [ ! -e "$archive" ]; then
        echo "libstdc++.a is not installed (libstdc++-static on Fedora), so the binary will need this machine's libstdc++ version." >&2
    elif ! cmp --silent integration/scripts/arc4random.cc "$1/arc4random.cc"; then
        "${compiler[@]}" -c -O2 -fPIC integration/scripts/arc4random.cc -o "$1/arc4random.o"
        install -m 644 "$archive" "$copy.new"
        ar rs "$copy.new" "$1/arc4random.o"
        mv "$copy.new" "$copy"
        cp integration/scripts/arc4random.cc "$1"
    fi
}

exec 8>"$library.lock"
flock 8
[ -s "$library/librocksdb.a" ] || compile >&2
add_static_libstdcxx "$library"
if [ "${1:-}" = --print-directory ]; then
    echo "$library"
    exit 0
fi

if [ ! -e "$config" ]; then
    cat >"$config.new" <<TOML
$MARK
[env]
ROCKSDB_LIB_DIR = "$library"
ROCKSDB_INCLUDE_DIR = "$library/include"
ROCKSDB_STATIC = "1"
TOML
    mv "$config.new" "$config"
elif ! grep -qF "\"$library\"" "$config"; then
    sed -i "/^ROCKSDB_/s|\"[^\"]*/rocksdb-[0-9a-f]*|\"$library|" "$config"
fi

# add_variable NAME VALUE: sets an environment variable for cargo, unless the configuration already does.
add_variable() {
    grep -q "^$1 *=" "$config" || sed -i "/^\[env\]/a $1 = \"$2\"" "$config"
}
# Build scripts read these. If they differed between make and plain cargo, each would rebuild after the other.
for name in AWS_LC_SYS_NO_JITTER_ENTROPY EXTRA_CFLAGS JEMALLOC_SYS_WITH_LG_PAGE; do
    [ -z "${!name:-}" ] || add_variable "$name" "${!name}"
done
# Unoptimised tests need more than the default stack of 2 MiB.
add_variable RUST_MIN_STACK 33554432
find .cargo -maxdepth 1 -type d -name 'rocksdb-*' ! -samefile "$library" -exec rm -rf {} +
