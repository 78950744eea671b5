#!/usr/bin/env python3
"""Prints the licence texts of all libraries that `ullage` is linked with: of each crate what it brings, and of C and C++
libraries inside a crate what these bring. The same Cargo.lock gives the same bytes. Fails if a text is missing."""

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
# Libraries whose own texts must be found in the crates that contain them.
CONTAINED = {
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
    """The packages that end up in the program, by name and version, without those of this repository."""
    host = re.search(r"^host: (.*)$", run("rustc", "-vV"), re.MULTILINE)
    if host is None:
        sys.exit("rustc does not say which machine this is")
    metadata = json.loads(
        run("cargo", "metadata", "--locked", "--format-version=1", "--filter-platform", host[1])
    )
    packages = {package["id"]: package for package in metadata["packages"]}
    nodes = {node["id"]: node for node in metadata["resolve"]["nodes"]}
    ahead = [package["id"] for package in packages.values() if package["name"] == PROGRAM]
    found: set[str] = set()
    while ahead:
        package = ahead.pop()
        if package in found:
            continue
        found.add(package)
        for dependency in nodes[package]["deps"]:
            # Neither what only tests nor what only building needs.
            if any(kind["kind"] is None for kind in dependency["dep_kinds"]):
                ahead.append(dependency["pkg"])
    others = [packages[package] for package in found if packages[package]["source"] is not None]
    return sorted(others, key=lambda package: (package["name"], package["version"]))


def texts_in(directory: Path) -> list[str]:
    files = sorted(file for file in directory.iterdir() if file.is_file() and TEXT.match(file.name))
    return [file.read_text(encoding="utf-8", errors="replace") for file in files]


def texts_of(package: Package, apache: str) -> list[tuple[str, str]]:
    """Each text of a package with whose it is."""
    name, home = package["name"], package["repository"] or package["name"]
    directory = Path(package["manifest_path"]).parent
    title = f"{name} {package['version']} ({package['license'] or 'see below'}), {home}"
    texts = texts_in(directory)
    if not texts:
        # Some crates leave the text in their repository. Of several licences one is enough.
        choices = re.split(r"\s+OR\s+|/", package["license"] or "")
        if "Apache-2.0" in choices:
            texts = [apache]
        elif "MIT" in choices:
            texts = [MIT.format(name=name, home=home)]
        else:
            sys.exit(f"{name} {package['version']} ({package['license']}) brings no licence text")
    owned = [(title, text) for text in texts]
    if package["links"] is not None:
        inner = sorted(entry for entry in directory.iterdir() if entry.is_dir())
        contained = [(library.name, text) for library in inner for text in texts_in(library)]
        owned += [(f"{library}, in {name} {package['version']}", text) for library, text in contained]
        needed = CONTAINED.get(name)
        if needed is not None and needed not in (library for library, _ in contained):
            sys.exit(f"{name} {package['version']} has no licence text of {needed}")
    return owned


def console_texts() -> str:
    """The licences of the console's libraries, from the comment with which its script begins."""
    comment = re.match(r"/\*! (.*?)\*/", Path(CONSOLE).read_text(encoding="utf-8"), re.DOTALL)
    if comment is None:
        sys.exit(f"{CONSOLE} does not begin with its licences: run `make console`")
    return comment[1].strip()


def main() -> None:
    os.chdir(Path(__file__).parent.parent)
    apache = Path("LICENSE").read_text(encoding="utf-8")
    packages = linked()
    missing = CONTAINED.keys() - {package["name"] for package in packages}
    if missing:
        sys.exit(f"{PROGRAM} is not linked with {', '.join(sorted(missing))} any more: correct {__file__}")
    # Most texts are the same but for their line breaks.
    owners: dict[str, list[str]] = defaultdict(list)
    shown: dict[str, str] = {}
    for package in packages:
        for owner, text in texts_of(package, apache):
            same = " ".join(text.split())
            shown.setdefault(same, text.strip())
            if owner not in owners[same]:
                owners[same].append(owner)
    print(f"{PROGRAM} contains these libraries. Each text stands below those that it belongs to.")
    for same, names in owners.items():
        print(f"\n{RULE}", *names, RULE, "", shown[same], sep="\n")
    print(f"\n{RULE}", "the web console", RULE, "", console_texts(), sep="\n")


if __name__ == "__main__":
    main()
