"""Finds non-standard terms in docs, comments, messages and identifiers."""

import re
from collections.abc import Iterator, Mapping

# Keep this list short, and limit it to words that have no ordinary use here.
STANDARD_TERMS = {
    "anew": "again, or a verb with re-",
    "by itself": "automatically",
    "duties": "background tasks",
    "duty": "background task",
    "given up": "declared lost, aborted",
    "heard of": "last seen",
    "made again": "re-replicated, rebuilt",
    "patience": "timeout",
    "relief": "offload request",
    "room": "space, capacity",
    "set aside": "quarantined",
    "shut out": "revoked",
    "somebody": "the actor: the client, the operator",
    "told to end": "received SIGTERM",
    "upkeep": "repair and rebalancing",
    "whoever": "the actor: the client, the operator",
}
TERM = re.compile(r"\b(" + "|".join(STANDARD_TERMS) + r")\b")

# Released names and values cannot change, so the forms in which they appear are allowed.
RELEASED_NAMES = re.compile(
    r"""`[^`\n]*`                        # quoted as code
    | "(\S*|given\ up)"                  # a JSON name or value, a route or a layout name in a string
    | \.(room|upkeep)\b                  # two fields of the admin API
    | \b(room|upkeep)\??:
    | ullage_\w+ | RoomLow               # metrics and an alert
    | (?i:shutdown.patience.s)           # the alias of a setting
    """,
    re.VERBOSE,
)


def words(line: str) -> str:
    """Returns the line in lower case, with identifiers split into words."""
    line = RELEASED_NAMES.sub("", line)
    return re.sub(r"(?<=[a-z])(?=[A-Z])|_", " ", line).lower()


def problems(files: Mapping[str, str]) -> Iterator[str]:
    """Checks `files`, which maps each path to its text."""
    for path, text in files.items():
        for number, line in enumerate(text.split("\n"), 1):
            for term in TERM.findall(words(line)):
                yield f'{path}:{number}: instead of "{term}", write {STANDARD_TERMS[term]}'
