#!/usr/bin/env bash
# Runs the `cargo install --git` command of docs/getting-started/install.md on the last commit of this clone, and starts the installed program.
# To save time it uses this checkout's RocksDB and compiled dependencies, and does not optimise Ullage's own crates.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

root=$(mktemp -d)
trap 'rm -rf "$root"' EXIT
read -ra command < <(grep -o 'cargo install [^`]*' docs/getting-started/install.md)
options=(--root "$root" --target-dir "$PWD/target" --rev "$(git rev-parse HEAD)")
for crate in ullage ullage-{model,protocol,files,transport,metad,gateway,gateway-core,vendor-agent,s3-{protocol,policy,select,client}}; do
    options+=(--config "profile.release.package.$crate.opt-level=0")
done
if [ -e .cargo/config.toml ]; then
    options+=(--config "$PWD/.cargo/config.toml")
fi
"${command[@]/REPOSITORY_URL/file://$PWD}" "${options[@]}"
"$root/bin/ullage" --version
