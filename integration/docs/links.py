"""Finds references to files and headings that do not exist. Links to other hosts are not fetched."""

import posixpath
import re
from collections import Counter
from collections.abc import Iterator, Mapping

CODE_BLOCK = re.compile(r"^ *```.*?^ *```", re.MULTILINE | re.DOTALL)
CODE_SPAN = re.compile(r"`[^`\n]*`")
LINK = re.compile(r"\]\(([^)\s]+)\)")
HEADING = re.compile(r"^#+ +(.*)", re.MULTILINE)
# Source files, messages and alert rules name a page by its path from the repository's root.
PAGE_PATH = re.compile(r"(?<![\w.-])docs/[\w/-]+\.md(?:#[\w-]+)?")


def blank(pattern: re.Pattern[str], text: str) -> str:
    """Removes the matches but keeps their line breaks, so that line numbers stay correct."""
    return pattern.sub(lambda match: "\n" * match[0].count("\n"), text)


def anchors(page: str) -> set[str]:
    """Returns the anchors that GitHub generates for the headings of a page."""
    titles = (LINK.sub("", title).strip().lower() for title in HEADING.findall(blank(CODE_BLOCK, page)))
    counts = Counter(re.sub(r"[^\w\- ]", "", title).replace(" ", "-") for title in titles)
    return {f"{name}-{repeat}" if repeat else name for name, count in counts.items() for repeat in range(count)}


def references(path: str, text: str) -> Iterator[tuple[int, str, str]]:
    """Yields the line number, the target's path from the root, and the anchor (or "") of each reference."""
    is_page = path.endswith(".md")
    prose = blank(CODE_SPAN, blank(CODE_BLOCK, text)) if is_page else ""
    for number, line in enumerate(prose.split("\n"), 1):
        for link in LINK.findall(line):
            if not re.match(r"[a-z]+:", link):
                file, _, anchor = link.partition("#")
                yield number, posixpath.normpath(posixpath.join(posixpath.dirname(path), file)) if file else path, anchor
    for number, line in enumerate(text.split("\n"), 1):
        for mention in PAGE_PATH.findall(LINK.sub("", line) if is_page else line):
            file, _, anchor = mention.partition("#")
            yield number, file, anchor


def problems(files: Mapping[str, str]) -> Iterator[str]:
    """Checks `files`, which maps each path to its text. Every page below docs/ must also be linked from another page."""
    directories = {path[:index] for path in files for index, character in enumerate(path) if character == "/"}
    linked = set()
    for path, text in files.items():
        for number, target, anchor in references(path, text):
            if path.endswith(".md") and target != path:
                linked.add(target)
            if target not in files and target not in directories:
                yield f"{path}:{number}: {target} does not exist"
            elif anchor and target.endswith(".md") and anchor not in anchors(files[target]):
                yield f"{path}:{number}: {target} has no heading #{anchor}"
    for path in files:
        if path.startswith("docs/") and path.endswith(".md") and path not in linked:
            yield f"{path}: no other page links to this page"
