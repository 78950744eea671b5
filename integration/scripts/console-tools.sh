#!/usr/bin/env bash
# Checks for Node.js, and installs the packages in console/package-lock.json, which build and check the console.
# With --browser, it also installs Chromium and curl for the tests. Building the binary needs none of these.
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
# shellcheck source=common.sh
. "$here/common.sh"
cd "$here/../../console"

need_node "The console"
if [ "${1:-}" = --browser ]; then
    need "Testing the console" curl
    [ -n "${ULLAGE_CHROMIUM:-}" ] || need "Testing the console" chromium
fi

stamp=node_modules/.installed
checksum=$(sha256sum <package-lock.json)
if [ "$(cat "$stamp" 2>/dev/null || true)" != "$checksum" ]; then
    npm ci --include=dev --loglevel=error
    echo "$checksum" >"$stamp"
fi
