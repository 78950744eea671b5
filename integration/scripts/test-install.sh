#!/usr/bin/env bash
# Runs `make install`, and the `cargo install --git` command of docs/getting-started/install.md on the last commit of this clone. Each
# installed program must store and read an object.
# To save time, `cargo install` uses this checkout's RocksDB and compiled dependencies, and does not optimise Ullage's own crates.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

root=$(mktemp -d)
trap 'rm -rf "$root"' EXIT
make install PREFIX="$root/make"
integration/scripts/smoke-test.sh "$root/make/bin/ullage" standalone --data "$root/make/data"

read -ra command < <(grep '^cargo install ' docs/getting-started/install.md)
options=(--root "$root" --target-dir "$PWD/target" --rev "$(git rev-parse HEAD)")
for crate in ullage ullage-{model,protocol,files,node,admin-api,transport,metad,metad-{store,raft,recovery,health},gateway,gateway-core,vendor-agent,s3-{protocol,policy,select,client}}; do
    options+=(--config "profile.release.package.$crate.opt-level=0")
done
if [ -e .cargo/config.toml ]; then
    options+=(--config "$PWD/.cargo/config.toml")
fi
# In a shared target directory, Cargo would install what it has built from an earlier commit. A wrapper at a new path makes it compile
# Ullage's own crates again.
ln -s "$(command -v env)" "$root/env"
RUSTC_WORKSPACE_WRAPPER=$root/env "${command[@]/REPOSITORY_URL/file://$PWD}" "${options[@]}" --color never 2>&1 | tee "$root/log"
grep --quiet 'Compiling ullage-model ' "$root/log" || { echo 'cargo install has reused an earlier build.' >&2; exit 1; }
integration/scripts/smoke-test.sh "$root/bin/ullage" standalone --data "$root/data"
