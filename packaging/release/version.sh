#!/usr/bin/env bash
# Prints the version in Cargo.toml, after checking that the chart has the same one: version.sh [TAG]. With a git tag, it also checks
# that the tag names this version and that the changelog lists it as released.
set -euo pipefail
tag=${1:-}
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
# shellcheck source=../../integration/scripts/common.sh
. integration/scripts/common.sh

version=$(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml)
for field in version appVersion; do
    found=$(sed -n "s/^$field: //p" helm/ullage/Chart.yaml)
    [[ $found == "$version" ]] || fail "helm/ullage/Chart.yaml has $field $found, but Cargo.toml has $version. Make them equal."
done
if [[ -n $tag ]]; then
    [[ $tag == "v$version" ]] || fail "The tag $tag does not match version $version in Cargo.toml. Tag v$version, or change the version."
    # dpkg would consider 1.0.0-rc1 newer than 1.0.0.
    [[ $version =~ ^[0-9]+\.[0-9]+\.[0-9]+$ ]] || fail "Version $version has a suffix, which releases do not support. Use MAJOR.MINOR.PATCH."
    grep --quiet --line-regexp --fixed-strings "## $version" CHANGELOG.md \
        || fail "CHANGELOG.md does not list $version as released. Change its heading to \"## $version\"."
fi
echo "$version"
