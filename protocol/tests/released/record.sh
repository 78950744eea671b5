#!/usr/bin/env bash
# Records the wire messages and decisions of a release with the release's own code. See README.md.
#   record.sh COMMIT
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
cd "$here/../../.."

commit=$(git rev-parse --short=7 "${1:?usage: record.sh COMMIT}^{commit}")
if [ -e "$here/$commit" ]; then
    echo "$here/$commit already exists, and the recording of a release is never replaced" >&2
    exit 1
fi
work=$PWD/target/record/$commit
rm -rf "$work"
mkdir -p "$work/source" "$work/traces" "$work/recording"
git archive "$commit" | tar -x -C "$work/source"
cd "$work/source"

# In this copy, `decide` appends every command that it receives to a file named after the running test.
sed -i '/^pub fn decide[<(].*{$/a\    trace(at, command);' model/src/decide.rs
if ! grep -q 'trace(at, command);' model/src/decide.rs; then
    echo "model/src/decide.rs has no one-line signature of decide: adapt the sed command in record.sh" >&2
    exit 1
fi
cat >>model/src/decide.rs <<'RUST'

fn trace(at: LogPosition, command: &Command) {
    let directory = std::path::PathBuf::from(std::env::var_os("ULLAGE_TRACES").unwrap());
    let path = directory.join(std::thread::current().name().unwrap_or("unnamed"));
    let mut file = std::fs::File::options().create(true).append(true).open(path).unwrap();
    let entry = postcard::to_vec(&(at.index, crate::codec::encode(command))).unwrap();
    std::io::Write::write_all(&mut file, &entry).unwrap();
}
RUST
ULLAGE_TRACES=$work/traces PROPTEST_RNG_SEED=1 cargo test --locked -p ullage-model --tests

git -C "$here/../../.." show "$commit:model/src/decide.rs" >model/src/decide.rs
ULLAGE_TRACES=$work/traces ULLAGE_RECORDING=$work/recording \
    cargo test --locked -p ullage-protocol --test released -- --ignored --nocapture record_release

mv "$work/recording" "$here/$commit"
rm -rf "$work"
