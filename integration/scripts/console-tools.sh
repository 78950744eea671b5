#!/usr/bin/env bash
# Gets what building and checking the console needs: Node.js, and the packages of console/package-lock.json.
# With --browser also Chromium, for its tests. Building the binary needs none of this.
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
# shellcheck source=common.sh
. "$here/common.sh"
cd "$here/../../console"

# Debian's npm brings Node.js along.
need "The console" npm
if ! printf '%s\n' v18.19.0 "$(node --version)" | sort --version-sort --check=quiet; then
    echo "The console needs Node.js 18.19 or newer, and here is $(node --version)." >&2
    exit 1
fi
if [ "${1:-}" = --browser ] && [ -z "${ULLAGE_CHROMIUM:-}" ]; then
    need "Testing the console" chromium
fi

stamp=node_modules/.installed
wanted=$(sha256sum <package-lock.json)
if [ "$(cat "$stamp" 2>/dev/null || true)" != "$wanted" ]; then
    npm ci --include=dev --loglevel=error
    echo "$wanted" >"$stamp"
fi
