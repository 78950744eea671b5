#!/usr/bin/env bash
# Builds the binary for packages: optimise.sh BENCH OUTPUT. It uses link-time optimisation (the `dist` profile) and profile-guided
# optimisation (PGO), with BENCH as the training workload: https://doc.rust-lang.org/rustc/profile-guided-optimization.html
# PGO needs an llvm-profdata that matches rustc's LLVM, from LLVM_PROFDATA, the toolchain or the PATH. Without one, PGO is skipped.
set -euo pipefail
bench=$(realpath "${1:?optimise.sh BENCH OUTPUT}")
output=$(realpath --canonicalize-missing "${2:?optimise.sh BENCH OUTPUT}")
cd "$(dirname "${BASH_SOURCE[0]}")/.."

read -ra cargo <<<"${CARGO:-cargo}"
read -ra user_flags <<<"${RUSTFLAGS:-}"
host=$(rustc --print host-tuple)
llvm=$(rustc -vV | sed -n 's/^LLVM version: \([0-9]*\).*/\1/p')
work=$PWD/target/training
built=$PWD/target/$host/dist/ullage

# Builds with the given rustc flags. Passing --target keeps them from applying to build scripts.
build() {
    local IFS=$'\x1f' flags=("${user_flags[@]}" "$@")
    CARGO_ENCODED_RUSTFLAGS="${flags[*]}" "${cargo[@]}" build --profile dist --target "$host" --workspace --locked --bin ullage
}

# Prints the first llvm-profdata that matches rustc's LLVM version.
find_profdata() {
    local tool
    for tool in "${LLVM_PROFDATA:-}" "$(rustc --print sysroot)/lib/rustlib/$host/bin/llvm-profdata" "llvm-profdata-$llvm" llvm-profdata; do
        if [[ $("$tool" --version 2>/dev/null) == *"LLVM version $llvm."* ]]; then
            echo "$tool"
            return
        fi
    done
    return 1
}

train() {
    # %c (continuous mode) writes counters directly to the file, because the benchmark stops services with SIGKILL.
    local -x ULLAGE_BIN=$built LLVM_PROFILE_FILE=$work/counts/%p%c.profraw
    "$bench" commits --directory "$work/data" --only ullage --rounds 1 --seconds 3
    "$bench" cluster --directory "$work/data" --rounds 1 --seconds 3 \
        --rows put-4k,get-4k,head,put-128k,put-1m,get-1m,multipart-256m,list-100k,delete-4k
}

clean_up() {
    local code=$?
    [ "$code" = 0 ] || echo "The optimised build failed; see the error above. Use QUICK=1 to package the binary from make build instead." >&2
    rm -rf "$work/counts" "$work/data"
}

if profdata=$(find_profdata); then
    rm -rf "$work"
    mkdir -p "$work"
    trap clean_up EXIT
    # Continuous mode supports only counters, not value profiling.
    counts_only=-Cllvm-args=-disable-vp
    echo "1 of 3: building an instrumented binary"
    build -Cprofile-generate -Cllvm-args=-runtime-counter-relocation "$counts_only"
    echo "2 of 3: running the training workload: clusters on loopback, with 5 GB of data in $work"
    train >"$work/figures"
    # Code that did not run here, such as code for other CPUs, must not be treated as cold and optimised for size:
    # --sparse omits it from the profile, and -pgso=false disables profile-guided size optimisation.
    "$profdata" merge --sparse --output "$work/ullage.profdata" "$work/counts"
    echo "3 of 3: building with the collected profile"
    build "-Cprofile-use=$work/ullage.profdata" -Cllvm-args=-pgso=false "$counts_only"
else
    missing="llvm-profdata for LLVM $llvm was not found, so this binary is built without profile-guided optimisation and is slower. Install it with \`rustup component add llvm-tools\`, or set LLVM_PROFDATA to its path."
    echo "$missing" >&2
    # If the user set LLVM_PROFDATA, fail instead of ignoring it.
    [ -z "${LLVM_PROFDATA:-}" ] || exit 1
    build
    echo "$missing" >&2
fi
install -D "$built" "$output"
