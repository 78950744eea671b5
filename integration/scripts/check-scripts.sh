#!/usr/bin/env bash
# Runs shellcheck on every shell script in the repository. As root on Debian, it installs shellcheck if necessary.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
# shellcheck source=common.sh
. integration/scripts/common.sh

need "Checking the shell scripts" shellcheck
git ls-files -z --cached --others --exclude-standard '*.sh' .ci/run | xargs -0 shellcheck --external-sources --source-path=SCRIPTDIR
