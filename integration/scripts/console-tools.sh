#!/usr/bin/env bash
# Installs the tools that build and check the console: Node.js and the packages in console/package-lock.json.
# With --browser, it also installs Chromium and curl for the tests. Building the binary needs none of these.
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
# shellcheck source=common.sh
. "$here/common.sh"
cd "$here/../../console"

# Debian's npm package depends on Node.js.
need "The console" npm
if ! printf '%s\n' v18.19.0 "$(node --version)" | sort --version-sort --check=quiet; then
    echo "The console needs Node.js 18.19 or newer; found $(node --version)." >&2
    exit 1
fi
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
