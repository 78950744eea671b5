# shellcheck shell=bash
# Functions shared by the build and test scripts. Source this file instead of running it.

# RocksDB, compiled crates and tools, shared by all of this user's checkouts. `make setup` recreates it.
# shellcheck disable=SC2034 # The scripts that source this file use it.
CACHE=${XDG_CACHE_HOME:-~/.cache}/ullage

# Prints an error message and exits.
fail() {
    echo "$*" >&2
    exit 1
}

# Succeeds if packages can be installed non-interactively, that is, as root on Debian or a derivative.
can_apt() {
    [ "$(id -u)" = 0 ] && command -v apt-get >/dev/null 2>&1
}

# Installs Debian packages. The package index is updated once per run.
apt_install() {
    echo "installing $* with apt-get"
    if [ -z "${APT_UPDATED:-}" ]; then
        apt-get update -qq || return 1
        APT_UPDATED=1
    fi
    # Wait up to five minutes for another apt process to release the lock.
    DEBIAN_FRONTEND=noninteractive apt-get -o DPkg::Lock::Timeout=300 install -y -qq --no-install-recommends "$@" >/dev/null
}

# need PURPOSE PACKAGE...: installs the packages that are missing. Each package must be named after its program. If they cannot be
# installed, it prints PURPOSE and their names, and fails.
need() {
    local purpose=$1 package missing=()
    shift
    for package; do
        if [ "$package" = python3-venv ]; then
            python3 -c 'import ensurepip' >/dev/null 2>&1 || missing+=("$package")
        else
            command -v "$package" >/dev/null 2>&1 || missing+=("$package")
        fi
    done
    [ ${#missing[@]} = 0 ] && return
    if ! can_apt || ! apt_install "${missing[@]}"; then
        echo "$purpose needs ${missing[*]}. Please install: sudo apt-get install ${missing[*]}" >&2
        return 1
    fi
}

# need_node PURPOSE: fails with installation advice unless npm and Node.js 26 or newer are on the PATH. It does not install them,
# because Debian's Node.js is too old. The version matches `engines` in each package.json.
need_node() {
    local required=26 version
    version=$(node --version 2>/dev/null) || version=none
    if ! [[ $version =~ ^v([0-9]+)\. ]] || [ "${BASH_REMATCH[1]}" -lt "$required" ]; then
        echo "$1 needs Node.js $required or newer; found $version." >&2
    elif ! command -v npm >/dev/null 2>&1; then
        echo "$1 needs npm, which is not on the PATH." >&2
    else
        return 0
    fi
    echo "Please install Node.js $required with npm from https://nodejs.org/en/download, and put it first on the PATH." >&2
    return 1
}

# Installs conda-forge packages into PREFIX, with their programs in PREFIX/bin: conda_install PREFIX NAME=VERSION...
# Does nothing if PREFIX already has exactly these packages. Fails with a message if micromamba is missing.
conda_install() (
    local prefix=$1
    shift
    # Several checkouts can share the prefix.
    mkdir -p "$(dirname "$prefix")" && exec 7>"$prefix.lock" && flock 7 || return 1
    [ "$(cat "$prefix/installed" 2>/dev/null || true)" = "$*" ] && return
    if ! command -v micromamba >/dev/null 2>&1; then
        echo "Installing $* from conda-forge needs micromamba in PATH:" \
            "https://mamba.readthedocs.io/en/latest/installation/micromamba-installation.html" >&2
        return 1
    fi
    echo "installing $* with micromamba"
    rm -rf "$prefix"
    micromamba create --yes --quiet --prefix "$prefix" --override-channels --channel conda-forge "$@" >/dev/null \
        && echo "$*" >"$prefix/installed"
)
