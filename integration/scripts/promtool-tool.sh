#!/usr/bin/env bash
# Prints the path of promtool. Unless it is on the PATH, it is extracted from Debian's package into the given directory:
# installing the package would start a Prometheus.
set -euo pipefail
tools=${1:?usage: promtool-tool.sh DIRECTORY}
mkdir -p "$tools"
tools=$(cd "$tools" && pwd)
# shellcheck source=common.sh
. "$(dirname "${BASH_SOURCE[0]}")/common.sh"

promtool=$(command -v promtool || echo "$tools/prometheus/usr/bin/promtool")
if ! [ -x "$promtool" ]; then
    if ! command -v apt-get >/dev/null 2>&1; then
        echo "Checking the alert rules needs promtool, which comes with Prometheus. Please put it on the PATH." >&2
        exit 1
    fi
    echo "downloading promtool" >&2
    work=$(mktemp -d)
    trap 'rm -rf "$work"' EXIT
    if can_apt; then
        apt-get update -qq >&2
    fi
    (cd "$work" && apt-get download -qq -o APT::Sandbox::User=root prometheus >&2)
    dpkg -x "$work"/prometheus_*.deb "$tools/prometheus"
fi
echo "$promtool"
