#!/usr/bin/env bash
# Runs `cargo nextest run`, and lists the tests that lacked a privilege or a tool: nextest.sh DIRECTORY ARGUMENT...
# Unless nextest is on the PATH, it is installed into DIRECTORY: from conda-forge if possible, and otherwise from source.
set -euo pipefail
tools=${1:?usage: nextest.sh DIRECTORY ARGUMENT...}
shift
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
# shellcheck source=common.sh
. integration/scripts/common.sh

version=0.9.132
prefix=$tools/nextest-$version
PATH=$prefix/bin:$PATH
# This also fails for a version that is too old.
if ! cargo-nextest nextest show-config version >/dev/null 2>&1 && ! conda_install "$prefix" "cargo-nextest=$version"; then
    echo "building nextest instead, which takes several minutes"
    cargo install --quiet --locked --root "$prefix" cargo-nextest --version "$version"
fi
hash -r

# A login shell allows 1,024 open files, and some tests open hundreds of connections or run several databases in one process.
open_files=16384
[ "$(ulimit -Sn)" -ge $open_files ] || ulimit -Sn $open_files 2>/dev/null || ulimit -Sn hard

report=target/nextest/${NEXTEST_PROFILE:-default}/junit.xml
rm -f "$report"
status=0
# A test cannot remove its files if it is killed, or if a service still writes to them. The name is short, because the directory
# contains Unix sockets.
scratch=$(mktemp -d -t ullage.XXXX)
trap 'rm -rf --one-file-system "$scratch" || true' EXIT
TMPDIR=$scratch cargo-nextest nextest run "$@" || status=$?
left=$(du --one-file-system --human-readable --threshold=10M --max-depth=2 "$scratch" || true)
[ -z "$left" ] || printf 'Removing the files that tests have left behind:\n%s\n' "$left"
if grep --no-messages --quiet 'SKIPPED[ :]' "$report"; then
    echo "These tests did not run, or ran only in part:"
    # The names come from the report, because a shared helper may not know which test has called it.
    awk -F '"' '
        /<testcase / { test = $4 " " $2 }
        sub(/.*SKIPPED( [^:]*(::[^:]+)*)?: /, "") { sub(/<.*/, ""); print "SKIPPED " test ": " $0 }
    ' "$report" | sort --unique
    [ "${CI:-}" != true ] || fail "CI must not skip tests."
fi
exit "$status"
