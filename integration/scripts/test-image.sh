#!/usr/bin/env bash
# A smoke test of the image's files: test-image.sh ARCHIVE starts a store from them as the image's user, and writes and reads an
# object. It uses chroot, because the release is built inside a container, where no container runtime is available.
set -euo pipefail
archive=${1:?usage: test-image.sh ARCHIVE}
# shellcheck source=common.sh
. "$(dirname "${BASH_SOURCE[0]}")/common.sh"
[[ -s $archive ]] || fail "$archive is missing. Run \`make package\` first."
[[ $(id -u) == 0 ]] || fail "Testing the image uses chroot. Run it as root."

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
mkdir "$work/root"
tar --extract --file "$archive" --directory "$work/root"

"$(dirname "${BASH_SOURCE[0]}")/smoke-test.sh" chroot --userspec 65532:65532 "$work/root" /usr/bin/ullage standalone --data /var/lib/ullage
