#!/usr/bin/env bash
# Assembles the files of a release: assemble.sh PACKAGES OUTPUT TOOLS ARCHITECTURE...
# PACKAGES has the output of `make package` for each architecture. The directory OUTPUT is created only if every step succeeds.
# Syft and Helm are installed into TOOLS. No packaged binary is run, so one machine can assemble all architectures.
# IMAGE_REPOSITORY sets the chart's default image, and SOURCE_URL the image's link to its source code. Nothing is uploaded.
set -euo pipefail
umask 022
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
# shellcheck source=../../integration/scripts/common.sh
. "$here/../../integration/scripts/common.sh"
(($# >= 4)) || fail "usage: assemble.sh PACKAGES OUTPUT TOOLS ARCHITECTURE..."
packages=$(realpath --canonicalize-missing "$1")
output=$(realpath --canonicalize-missing "$2")
tools=$(realpath --canonicalize-missing "$3")
architectures=("${@:4}")
cd "$here/../.."

version=$("$here/version.sh")
repository=${IMAGE_REPOSITORY:-ullage}
[[ $repository =~ ^([a-z0-9.-]+:[0-9]+/)?[a-z0-9._/-]+$ ]] \
    || fail "IMAGE_REPOSITORY=$repository is invalid. Use a lower-case name without a tag, such as registry.example.com/ullage."
[[ ! -e $output ]] || fail "$output already exists. Remove it, or choose another directory."
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
files=$work/files
mkdir "$files"

# Copies an architecture's packages, and unpacks its image's files into $work/ARCHITECTURE.
collect_packages() {
    local architecture=$1 file
    local name=ullage-$version-linux-$architecture deb=ullage_${version}_$architecture.deb image=image-$architecture.tar.gz
    local advice="Run \`make package\` on an $architecture machine and copy its output, or omit $architecture from ARCHITECTURES."
    for file in "$name.tar.gz" "$deb" "$image"; do
        [[ -s $packages/$file ]] || fail "$packages/$file is missing. $advice"
    done
    cp "$packages/$name.tar.gz" "$packages/$deb" "$files"
    mkdir "$work/$architecture"
    tar --extract --file "$packages/$image" --directory "$work/$architecture"
    # The image's archive has no version in its name, so it could be left over from another build.
    tar --extract --to-stdout --file "$files/$name.tar.gz" "$name/bin/ullage" | cmp --silent - "$work/$architecture/usr/bin/ullage" \
        || fail "$image and $name.tar.gz contain different binaries. $advice"
}

# Syft reads the Debian package records and the lock files that image.sh puts into the image.
write_sbom() {
    local architecture=$1
    SYFT_CHECK_FOR_APP_UPDATE=false SYFT_FILE_METADATA_SELECTION=none "$tools/syft/bin/syft" scan "dir:$work/$architecture" \
        --override-default-catalogers dpkg-db-cataloger,rust-cargo-lock-cataloger,javascript-lock-cataloger --select-catalogers=-file \
        --source-name "ullage-linux-$architecture" --source-version "$version" \
        --output "spdx-json=$files/ullage-$version-linux-$architecture.spdx.json"
}

package_chart() {
    local helm
    helm=$(integration/scripts/helm-tool.sh "$tools" 3)
    cp --recursive --dereference helm/ullage "$work/chart"
    sed --in-place "s|^  repository: ullage$|  repository: $repository|" "$work/chart/values.yaml"
    "$helm" package "$work/chart" --destination "$files" >/dev/null
}

for architecture in "${architectures[@]}"; do
    collect_packages "$architecture"
done
conda_install "$tools/syft" syft=1.44.0
for architecture in "${architectures[@]}"; do
    write_sbom "$architecture"
done
package_chart
"$here/oci-archive.sh" "$packages" "$files/ullage-$version.oci.tar" "${architectures[@]}"
(cd "$files" && sha256sum ullage* >SHA256SUMS)
mv --no-target-directory "$files" "$output"
printf '%s\n' "$output"/*
