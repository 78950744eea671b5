#!/usr/bin/env bash
# Runs the console's tests. Outside CI, they are skipped if they need a package that this user cannot install.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
# shellcheck source=common.sh
. integration/scripts/common.sh

if [ "${CI:-}" != true ] && ! can_apt \
    && ! { need_node "Testing the console" && need "Testing the console" curl "${ULLAGE_CHROMIUM:-chromium}"; }; then
    echo "SKIPPED the console's tests: the packages above are not installed"
    exit 0
fi
integration/scripts/console-tools.sh --browser
cd console
exec npm test
