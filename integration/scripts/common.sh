# shellcheck shell=bash
# Shared by the scripts beside this one; sourced, not run.

# Whether packages can be installed without asking anybody: Debian or a relative of it, as root.
can_apt() {
    [ "$(id -u)" = 0 ] && command -v apt-get >/dev/null 2>&1
}

# Installs Debian packages; the list of packages is fetched once per run.
apt_install() {
    echo "installing $* with apt-get"
    if [ -z "${APT_UPDATED:-}" ]; then
        apt-get update -qq || return 1
        APT_UPDATED=1
    fi
    # Another run of apt may be at work: five minutes are given to it.
    DEBIAN_FRONTEND=noninteractive apt-get -o DPkg::Lock::Timeout=300 install -y -qq --no-install-recommends "$@" >/dev/null
}

# Sees to it that programs are there: need WHAT PACKAGE... WHAT says what they are needed for, a package has the name of its program.
# Where they cannot be installed, names them and fails.
need() {
    local what=$1 package missing=()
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
        echo "$what needs ${missing[*]}. Please install: sudo apt-get install ${missing[*]}" >&2
        return 1
    fi
}

# Installs conda-forge packages into PREFIX, with their programs in PREFIX/bin: conda_install PREFIX NAME=VERSION...
# Does nothing if PREFIX already has exactly these packages. Without micromamba it says what is missing and fails.
conda_install() {
    local prefix=$1
    shift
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
}
