#!/usr/bin/env bash
# Copies compiled crates between target/release and the user's cache: build-cache.sh restore|save
#
# Cargo compares sources by modification time, so it would rebuild all of Ullage's crates in a fresh clone. The archive therefore
# lists each source's checksum and time. A restore gives that time back to the files with the same content, and touches the others.
# Cargo then rebuilds what it would have rebuilt after the same edits in the saved checkout.
set -euo pipefail
cd -P "$(dirname "${BASH_SOURCE[0]}")/../.."
# shellcheck source=common.sh
. integration/scripts/common.sh

# Git lists the sources.
[ -e .git ] || exit 0

key=$({
    cat Cargo.lock Cargo.toml integration/tests.toml integration/scripts/{build-cache.sh,rustc-for-tests.sh,arc4random.cc}
    # Cargo notices an edit of these files, but not a new one.
    git ls-files --cached --others --exclude-standard '*clippy.toml'
    grep ^export Makefile
    rustc --version --verbose
    cc --version
} | sha256sum | cut -c 1-16)
archive=$CACHE/build-$key.tar

# Runs a command on all source files.
with_sources() {
    local file
    git ls-files -z --cached --others --exclude-standard | while IFS= read -r -d '' file; do
        [ ! -f "$file" ] || printf '%s\0' "$file"
    done | xargs -0 "$@" --
}

restore_source_times() {
    local checksum time file
    local -A saved_times saved_checksums
    while read -r -d '' time file; do saved_times[$file]=$time; done <"$1/source-times"
    while read -r -d '' checksum file; do saved_checksums[$file]=$checksum; done <"$1/source-checksums"
    with_sources touch
    with_sources sha256sum --zero | while read -r -d '' checksum file; do
        [ "$checksum" != "${saved_checksums[$file]:-}" ] || touch --date="@${saved_times[$file]}" -- "$file"
    done
}

# Cargo records a source outside its package by absolute path, and does not notice a change of env!("CARGO_MANIFEST_DIR"). Such a
# crate would keep following the saved checkout, so it is rebuilt in any other directory.
forget_crates_with_absolute_paths() {
    local checkout unit
    checkout=$(<"$1/checkout")
    [ "$checkout" != "$PWD" ] || return 0
    for unit in "$1"/build/ullage*/*; do
        if grep -qsF "$checkout/" "$unit"/fingerprint/dep-* || grep -qsF "=$checkout" "$unit"/out/*.d; then
            rm -r "$unit"
        fi
    done
}

case ${1:-} in
restore)
    # Older times would hide edits from an existing build, whatever its profile.
    [ -e "$archive" ] && [ ! -e target ] || exit 0
    mkdir -p target/restoring
    # Files that are dated in the future would hide edits.
    if ! tar --extract --file "$archive" --directory target/restoring || [ -n "$(find target/restoring -newermt now -print -quit)" ]; then
        echo "Ignoring $archive, because it is damaged or dated in the future."
        rm -r target
        exit 0
    fi
    restore_source_times target/restoring
    forget_crates_with_absolute_paths target/restoring
    mv target/restoring target/release
    ;;
save)
    mkdir -p "$CACHE"
    # The times are read last, so that a concurrent edit causes a rebuild.
    with_sources sha256sum --zero >target/release/source-checksums
    with_sources stat --dereference --printf='%.9Y %n\0' >target/release/source-times
    echo "$PWD" >target/release/checkout
    trap 'rm -f "$archive.$$"' EXIT
    # The POSIX format keeps fractions of seconds, which Cargo compares.
    tar --create --format=posix --file "$archive.$$" --directory target/release build checkout source-{checksums,times}
    rm -f "$CACHE"/*.tar
    mv "$archive.$$" "$archive"
    ;;
*) fail "usage: build-cache.sh restore|save" ;;
esac
