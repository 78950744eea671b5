#!/usr/bin/env bash
# Installs the programs of a Kubernetes node into DIRECTORY/bin: programs.sh DIRECTORY. Kubernetes comes from conda-forge. containerd,
# runc, etcd and catatonit (the Pods' pause process) come from Debian, and are unpacked because installing them would start services.
# Needs Debian, root, and micromamba, mamba or conda.
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
# shellcheck source=../scripts/common.sh
. "$here/../scripts/common.sh"
mkdir -p "${1:?usage: programs.sh DIRECTORY}"
directory=$(cd "$1" && pwd)
mkdir -p "$directory/bin"
version=1.34

if ! can_apt; then
    echo "The Kubernetes test node requires Debian and root privileges" >&2
    exit 1
fi

# Each line below is a package and its program. Install the packages whose program is missing.
missing=()
while read -r package program; do
    PATH="$PATH:/usr/sbin:/usr/lib/cni" command -v "$program" >/dev/null 2>&1 || missing+=("$package")
done <<'PACKAGES'
buildah buildah
containernetworking-plugins host-local
iproute2 ip
iptables iptables
nftables nft
openssl openssl
util-linux unshare
PACKAGES
[[ ${#missing[@]} = 0 ]] || apt_install "${missing[@]}"

if ! [[ -x $directory/bin/catatonit ]]; then
    packages=$(mktemp -d)
    (cd "$packages" && apt-get download -qq catatonit containerd runc etcd-server 2>/dev/null)
    for package in "$packages"/*.deb; do
        dpkg-deb --extract "$package" "$packages/root"
    done
    mv "$packages/root/usr/sbin/runc" "$packages"/root/usr/bin/{containerd,containerd-shim-runc-v2,ctr,etcd,catatonit} "$directory/bin/"
    rm -r "$packages"
fi

if [[ $("$directory/bin/kubelet" --version 2>/dev/null) != "Kubernetes v$version."* ]]; then
    if ! conda=$(command -v micromamba || command -v mamba || command -v conda); then
        echo "Kubernetes $version is installed from conda-forge. Put micromamba, mamba or conda on the PATH" >&2
        exit 1
    fi
    rm -rf "$directory/conda"
    "$conda" create --quiet --yes --prefix "$directory/conda" --override-channels --channel conda-forge \
        "kubernetes-server=$version" "kubernetes-client=$version" >/dev/null
    ln --symbolic --force --relative "$directory"/conda/bin/kube{-apiserver,-controller-manager,-scheduler,-proxy,ctl,let} "$directory/bin/"
fi
