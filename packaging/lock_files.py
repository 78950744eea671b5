#!/usr/bin/env python3
"""Writes Cargo.lock and the console's package-lock.json to a directory, reduced to the libraries that `ullage` depends on.
The SBOM is generated from them. The complete files would add test tools and the libraries of other platforms."""

import json
import os
import re
import sys
from pathlib import Path

from licenses import linked


def cargo_lock() -> str:
    starts = tuple(f'[[package]]\nname = "{package["name"]}"\nversion = "{package["version"]}"\n' for package in linked())
    # Lists of dependencies would refer to entries that are omitted.
    text = re.sub(r"\ndependencies = \[[^]]*]", "", Path("Cargo.lock").read_text(encoding="utf-8"))
    header, *entries = text.strip().split("\n\n")
    kept = [entry for entry in entries if entry.startswith(starts)]
    if len(kept) != len(starts):
        sys.exit(f"found {len(kept)} of {len(starts)} crates in Cargo.lock: update {__file__} for its new layout")
    return "\n\n".join([header, *kept]) + "\n"


def package_lock() -> str:
    lock = json.loads(Path("console/package-lock.json").read_text(encoding="utf-8"))
    lock["packages"] = {path: package for path, package in lock["packages"].items() if path and not package.get("dev")}
    return json.dumps(lock, indent=2) + "\n"


def main() -> None:
    if len(sys.argv) != 2:
        sys.exit("usage: lock_files.py DIRECTORY")
    directory = Path(sys.argv[1]).resolve()
    os.chdir(Path(__file__).parent.parent)
    (directory / "Cargo.lock").write_text(cargo_lock(), encoding="utf-8")
    (directory / "package-lock.json").write_text(package_lock(), encoding="utf-8")


if __name__ == "__main__":
    main()
