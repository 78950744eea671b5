"""Checks the links and the wording of every file in the repository. Run it from the repository's root."""

import re
import subprocess
import sys
from pathlib import Path

import links
import wording

EXEMPT = re.compile(
    r"""(integration|protocol)/tests/released/[0-9a-f]{7}                     # recordings of releases
    | protocol/tests/golden/ | .*/released_fields\.txt                       # released layouts and JSON fields
    | model/src/rejection/legacy\.rs | model/src/namespace/tests/reasons\.rs  # texts that releases have stored
    | console/dist/ | console/src/api-types\.ts | .*package-lock\.json        # generated files
    | integration/docs/                                                      # these checks and their planted mistakes
    """,
    re.VERBOSE,
)


def text_of(path: Path) -> str:
    """Returns "" for a binary file or a symbolic link to a directory."""
    try:
        return path.read_text(encoding="utf-8")
    except (UnicodeDecodeError, IsADirectoryError):
        return ""


def main() -> int:
    listing = subprocess.check_output(["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"], text=True)
    files = {path: text_of(Path(path)) for path in listing.split("\0") if path and Path(path).exists()}
    files = {path: "" if EXEMPT.match(path) else text for path, text in files.items()}
    problems = [*links.problems(files), *wording.problems(files)]
    for problem in problems:
        print(problem)
    print(f"checked links and wording in {len(files)} files: {len(problems)} problems")
    return 1 if problems else 0


if __name__ == "__main__":
    sys.exit(main())
