#!/usr/bin/env bash
# Builds the multi-architecture image as an OCI archive: oci-archive.sh PACKAGES ARCHIVE ARCHITECTURE...
# The Dockerfile has no base image and runs no command, so Buildah needs no registry, daemon or emulator.
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
# shellcheck source=../../integration/scripts/common.sh
. "$here/../../integration/scripts/common.sh"
(($# >= 3)) || fail "usage: oci-archive.sh PACKAGES ARCHIVE ARCHITECTURE..."
packages=$1
archive=$2
need "Building the multi-architecture image" buildah

version=$("$here/version.sh")
revision=$(git -C "$here" rev-parse HEAD)
timestamp=${SOURCE_DATE_EPOCH:-$(git -C "$here" log -1 --format=%ct)}
labels=(title=Ullage licenses=Apache-2.0 "version=$version" "revision=$revision" ${SOURCE_URL:+"source=$SOURCE_URL"})

# Temporary storage keeps earlier builds out of the manifest. The vfs driver works on any file system.
work=$(mktemp -d)
buildah=(buildah --root "$work/storage" --runroot "$work/run" --storage-driver vfs)
# Without root, layers contain files of subordinate user IDs, which Buildah must remove.
trap '"${buildah[@]}" rmi --all --force >/dev/null; rm -rf "$work"' EXIT

for architecture in "${@:3}"; do
    "${buildah[@]}" build --quiet --pull-never --platform "linux/$architecture" --manifest localhost/ullage --timestamp "$timestamp" \
        "${labels[@]/#/--label=org.opencontainers.image.}" --file "$here/../Dockerfile" "$packages" >/dev/null
done
"${buildah[@]}" manifest push --quiet --all --format oci localhost/ullage "oci-archive:$archive:ullage:$version"
