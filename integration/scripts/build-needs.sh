#!/usr/bin/env bash
# Checks the build prerequisites: Rust, a C++ compiler and libclang (which generates the RocksDB bindings).
# As root on Debian, it installs the last two. Elsewhere, it prints the packages to install and fails.
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
# shellcheck source=common.sh
. "$here/common.sh"

required=1.100
missing=()

have_rust() {
    command -v cargo >/dev/null 2>&1 || return 1
    local have
    have=$(rustc --version | awk '{print $2}')
    [ "$(printf '%s\n%s\n' "$required" "$have" | sort -V | head -n1)" = "$required" ]
}

# Checks for both the library and clang's built-in headers, which Debian packages separately.
have_libclang() {
    local library header
    [ -n "${LIBCLANG_PATH:-}" ] && return 0
    library=$(compgen -G '/usr/lib/llvm-*/lib/libclang*.so*' || compgen -G '/usr/lib*/libclang*.so*' \
        || compgen -G '/usr/lib/*-linux-gnu/libclang*.so*' || compgen -G '/usr/lib64/llvm*/lib/libclang*.so*' || true)
    header=$(compgen -G '/usr/lib/llvm-*/lib/clang/*/include/stddef.h' || compgen -G '/usr/lib*/clang/*/include/stddef.h' || true)
    [ -n "$library" ] && [ -n "$header" ]
}

if ! have_rust; then
    echo "Ullage needs Rust $required or newer; found: $(rustc --version 2>/dev/null || echo none)." >&2
    echo "With rustup (https://rustup.rs): rustup update stable" >&2
    exit 1
fi
command -v c++ >/dev/null 2>&1 || missing+=(g++)
have_libclang || missing+=(libclang-dev)
[ ${#missing[@]} = 0 ] && exit 0

if can_apt; then
    apt_install "${missing[@]}"
    exit 0
fi
echo "Building RocksDB needs a C++ compiler and libclang. Please install:" >&2
if command -v dnf >/dev/null 2>&1; then
    echo "  sudo dnf install gcc-c++ clang-devel" >&2
elif command -v pacman >/dev/null 2>&1; then
    echo "  sudo pacman -S gcc clang" >&2
elif command -v zypper >/dev/null 2>&1; then
    echo "  sudo zypper install gcc-c++ clang-devel" >&2
else
    echo "  sudo apt-get install ${missing[*]}" >&2
fi
exit 1
