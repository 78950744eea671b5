#!/usr/bin/env bash
# Builds the binary that packages ship: optimise.sh BENCH OUTPUT. It is optimised across crates (the profile `dist`), guided by
# what a first build counts while BENCH loads it (https://doc.rust-lang.org/rustc/profile-guided-optimization.html).
# That needs llvm-profdata of rustc's LLVM: the toolchain's, one in PATH, or LLVM_PROFDATA. Without it there is no guidance.
set -euo pipefail
bench=$(realpath "${1:?optimise.sh BENCH OUTPUT}")
output=$(realpath --canonicalize-missing "${2:?optimise.sh BENCH OUTPUT}")
cd "$(dirname "${BASH_SOURCE[0]}")/.."

read -ra cargo <<<"${CARGO:-cargo}"
read -ra given_flags <<<"${RUSTFLAGS:-}"
host=$(rustc --print host-tuple)
llvm=$(rustc -vV | sed -n 's/^LLVM version: \([0-9]*\).*/\1/p')
work=$PWD/target/training
built=$PWD/target/$host/dist/ullage

# Builds with these flags of rustc. Naming the target keeps them away from build scripts.
build() {
    local IFS=$'\x1f' flags=("${given_flags[@]}" "$@")
    CARGO_ENCODED_RUSTFLAGS="${flags[*]}" "${cargo[@]}" build --profile dist --target "$host" --workspace --locked --bin ullage
}

# Prints the first llvm-profdata that reads what rustc's programs count.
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
    # By %c counts go straight to their file: the benchmark ends services by SIGKILL.
    local -x ULLAGE_BIN=$built LLVM_PROFILE_FILE=$work/counts/%p%c.profraw
    "$bench" commits --directory "$work/data" --only ullage --rounds 1 --seconds 3
    "$bench" cluster --directory "$work/data" --rounds 1 --seconds 3 \
        --rows put-4k,get-4k,head,put-128k,put-1m,get-1m,multipart-256m,list-100k,delete-4k
}

clean_up() {
    local code=$?
    [ "$code" = 0 ] || echo "No binary was made, for the reason above. QUICK=1 packs that of make build instead." >&2
    rm -rf "$work/counts" "$work/data"
}

if profdata=$(find_profdata); then
    rm -rf "$work"
    mkdir -p "$work"
    trap clean_up EXIT
    # Only counts can go straight to a file, no values.
    counts_only=-Cllvm-args=-disable-vp
    echo "1 of 3: building a binary that counts"
    build -Cprofile-generate -Cllvm-args=-runtime-counter-relocation "$counts_only"
    echo "2 of 3: loading it, as clusters on loopback with 5 GB of data in $work"
    train >"$work/figures"
    # What did not run here, such as code for other processors, must not be taken for rare and made small and slow:
    # --sparse leaves it out of the profile, and -pgso=false has nothing optimised for size.
    "$profdata" merge --sparse --output "$work/ullage.profdata" "$work/counts"
    echo "3 of 3: building by those counts"
    build "-Cprofile-use=$work/ullage.profdata" -Cllvm-args=-pgso=false "$counts_only"
else
    missing="Found no llvm-profdata of LLVM $llvm, so this binary is slower than it could be. Get it by \`rustup component add llvm-tools\`, or name it in LLVM_PROFDATA."
    echo "$missing" >&2
    # Who named one wants it used.
    [ -z "${LLVM_PROFDATA:-}" ] || exit 1
    build
    echo "$missing" >&2
fi
install -D "$built" "$output"
