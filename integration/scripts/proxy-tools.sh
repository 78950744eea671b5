#!/usr/bin/env bash
# Extracts nginx, Caddy and HAProxy from Debian's packages into the test tools. Installing them would need root, and start servers.
set -euo pipefail
tools=$(cd "${1:?usage: proxy-tools.sh DIRECTORY}" && pwd)
# shellcheck source=common.sh
. "$(dirname "${BASH_SOURCE[0]}")/common.sh"

root=$tools/proxies
if ! [ -e "$root/installed" ]; then
    work=$(mktemp -d)
    trap 'rm -rf "$work"' EXIT
    if can_apt; then
        apt-get update -qq
    fi
    mapfile -t libraries < <(apt-get install --simulate --no-install-recommends nginx haproxy | awk '/^Inst lib/ { print $2 }')
    (cd "$work" && apt-get download -qq -o APT::Sandbox::User=root nginx caddy haproxy "${libraries[@]}")
    for package in "$work"/*.deb; do
        dpkg -x "$package" "$root"
    done
    touch "$root/installed"
fi
for program in sbin/nginx bin/caddy sbin/haproxy; do
    wrapper=$tools/venv/bin/${program#*/}
    printf '#!/bin/sh\nLD_LIBRARY_PATH="%s" exec "%s" "$@"\n' "$root/usr/lib/$(uname -m)-linux-gnu" "$root/usr/$program" >"$wrapper"
    chmod +x "$wrapper"
done
