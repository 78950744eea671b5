#!/usr/bin/env python3
"""Prints the licence texts of all libraries that are linked into `ullage`: those of each crate, and those of the C and C++
libraries that crates bundle. The output is reproducible for the same Cargo.lock. Fails if a text is missing."""

import json
import os
import re
import subprocess
import sys
from collections import defaultdict
from pathlib import Path
from typing import Any

PROGRAM = "ullage"
CONSOLE = "console/dist/app.js"
TEXT = re.compile(r"(licen[cs]e|copying|copyright|notice|unlicense)", re.IGNORECASE)
# Bundled libraries, by crate. Each must have its own licence text.
BUNDLED = {
    "librocksdb-sys": "rocksdb",
    "tikv-jemalloc-sys": "jemalloc",
    "lz4-sys": "liblz4",
    "aws-lc-sys": "aws-lc",
    "zstd-sys": "zstd",
}
RULE = "=" * 100
MIT = """Copyright (c) the authors of {name}, {home}

Permission is hereby granted, free of charge, to any person obtaining a copy of this software and associated documentation
files (the "Software"), to deal in the Software without restriction, including without limitation the rights to use, copy,
modify, merge, publish, distribute, sublicense, and/or sell copies of the Software, and to permit persons to whom the
Software is furnished to do so, subject to the following conditions:

The above copyright notice and this permission notice shall be included in all copies or substantial portions of the
Software.

THE SOFTWARE IS PROVIDED "AS IS", WITHOUT WARRANTY OF ANY KIND, EXPRESS OR IMPLIED, INCLUDING BUT NOT LIMITED TO THE
WARRANTIES OF MERCHANTABILITY, FITNESS FOR A PARTICULAR PURPOSE AND NONINFRINGEMENT. IN NO EVENT SHALL THE AUTHORS OR
COPYRIGHT HOLDERS BE LIABLE FOR ANY CLAIM, DAMAGES OR OTHER LIABILITY, WHETHER IN AN ACTION OF CONTRACT, TORT OR OTHERWISE,
ARISING FROM, OUT OF OR IN CONNECTION WITH THE SOFTWARE OR THE USE OR OTHER DEALINGS IN THE SOFTWARE.
"""

Package = dict[str, Any]


def run(*command: str) -> str:
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout


def linked() -> list[Package]:
    """Returns the third-party packages that are linked into the program, sorted by name and version."""
    host = re.search(r"^host: (.*)$", run("rustc", "-vV"), re.MULTILINE)
    if host is None:
        sys.exit("`rustc -vV` did not report the host target")
    metadata = json.loads(
        run("cargo", "metadata", "--locked", "--format-version=1", "--filter-platform", host[1])
    )
    packages = {package["id"]: package for package in metadata["packages"]}
    nodes = {node["id"]: node for node in metadata["resolve"]["nodes"]}
    pending = [package["id"] for package in packages.values() if package["name"] == PROGRAM]
    found: set[str] = set()
    while pending:
        package = pending.pop()
        if package in found:
            continue
        found.add(package)
        for dependency in nodes[package]["deps"]:
            # Skip dev-dependencies and build dependencies.
            if any(kind["kind"] is None for kind in dependency["dep_kinds"]):
                pending.append(dependency["pkg"])
    others = [packages[package] for package in found if packages[package]["source"] is not None]
    return sorted(others, key=lambda package: (package["name"], package["version"]))


def texts_in(directory: Path) -> list[str]:
    files = sorted(file for file in directory.iterdir() if file.is_file() and TEXT.match(file.name))
    return [file.read_text(encoding="utf-8", errors="replace") for file in files]


def texts_of(package: Package, apache: str) -> list[tuple[str, str]]:
    """Returns each licence text of a package, with the title of the library that it covers."""
    name, home = package["name"], package["repository"] or package["name"]
    directory = Path(package["manifest_path"]).parent
    title = f"{name} {package['version']} ({package['license'] or 'see below'}), {home}"
    texts = texts_in(directory)
    if not texts:
        # Some crates do not include their licence text. If they offer a choice of licences, one text is enough.
        choices = re.split(r"\s+OR\s+|/", package["license"] or "")
        if "Apache-2.0" in choices:
            texts = [apache]
        elif "MIT" in choices:
            texts = [MIT.format(name=name, home=home)]
        else:
            sys.exit(f"{name} {package['version']} ({package['license']}) contains no licence text")
    owned = [(title, text) for text in texts]
    if package["links"] is not None:
        inner = sorted(entry for entry in directory.iterdir() if entry.is_dir())
        bundled = [(library.name, text) for library in inner for text in texts_in(library)]
        owned += [(f"{library}, in {name} {package['version']}", text) for library, text in bundled]
        needed = BUNDLED.get(name)
        if needed is not None and needed not in (library for library, _ in bundled):
            sys.exit(f"{name} {package['version']} contains no licence text for {needed}")
    return owned


def console_texts() -> str:
    """Returns the licences of the console's libraries, from the comment at the start of its bundle."""
    comment = re.match(r"/\*! (.*?)\*/", Path(CONSOLE).read_text(encoding="utf-8"), re.DOTALL)
    if comment is None:
        sys.exit(f"{CONSOLE} does not begin with its licences: run `make console`")
    return comment[1].strip()


def main() -> None:
    os.chdir(Path(__file__).parent.parent)
    apache = Path("LICENSE").read_text(encoding="utf-8")
    packages = linked()
    missing = BUNDLED.keys() - {package["name"] for package in packages}
    if missing:
        sys.exit(f"{PROGRAM} no longer links {', '.join(sorted(missing))}: update {__file__}")
    # Most texts differ only in their line breaks, so group them by their normalised text.
    owners: dict[str, list[str]] = defaultdict(list)
    originals: dict[str, str] = {}
    for package in packages:
        for owner, text in texts_of(package, apache):
            key = " ".join(text.split())
            originals.setdefault(key, text.strip())
            if owner not in owners[key]:
                owners[key].append(owner)
    print(f"{PROGRAM} contains these libraries. Each licence text follows the list of libraries that it applies to.")
    for key, names in owners.items():
        print(f"\n{RULE}", *names, RULE, "", originals[key], sep="\n")
    print(f"\n{RULE}", "the web console", RULE, "", console_texts(), sep="\n")


if __name__ == "__main__":
    main()
