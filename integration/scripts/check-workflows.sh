#!/usr/bin/env bash
# Checks the GitHub Actions workflows with actionlint. Unless it is on the PATH, it is installed into the given directory.
set -euo pipefail
tools=$(realpath --canonicalize-missing "${1:?usage: check-workflows.sh DIRECTORY}")
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
# shellcheck source=common.sh
. integration/scripts/common.sh

# Without shellcheck, actionlint silently skips the steps' scripts.
need "Checking the workflows" shellcheck
command -v actionlint >/dev/null 2>&1 || conda_install "$tools/actionlint" actionlint=1.7.12
PATH=$PATH:$tools/actionlint/bin actionlint
