"""Follows a page of the manual, one code block after another. The language of a block determines what happens:

| language  | action                                                                                                   |
|-----------|----------------------------------------------------------------------------------------------------------|
| `sh`      | The commands run, and must succeed.                                                                      |
| `console` | Each command after `$ ` runs, and must print the lines below it. A query is repeated until it does.     |
| `toml`    | The settings are written to the last `.toml` file that the text has named, as a reader's editor would.  |
| others    | The test passes the real text to `compare`, or saves the block as a file with `save`.                    |

In the output on a page, `...` stands for any text. Sizes, times and random names may differ from the real ones.
"""

import re
import textwrap
import time
import tomllib
from collections import deque
from dataclasses import dataclass

from machines import POLL_INTERVAL_S, ROOT, TIMEOUT_S, Machine

HEADING_OR_BLOCK = re.compile(r"^#+ (?P<heading>[^\n]*)|^ *```(?P<language>\w*)\n(?P<body>.*?)^ *```", re.MULTILINE | re.DOTALL)
SETTINGS_FILE = re.compile(r"`(/[^`\s]+\.toml)`")
SETTING = r"^{} *= *(?:\[[^\]]*\]|.*)$"
# A command continues after a backslash. Its output ends at the next prompt.
COMMAND_AND_OUTPUT = re.compile(r"^\$ ((?:[^\n]*\\\n)*[^\n]*)\n(.*?)(?=^\$ |\Z)", re.MULTILINE | re.DOTALL)
# Commands that change nothing, and that a reader would repeat while the store starts or repairs itself.
QUERY = re.compile(r"^(sudo )?(ullage [^|;&]*\b(status|list)\b|journalctl |systemctl is-active |curl \S+/health/)")
VARYING = [
    r"\d{4}-\d\d-\d\d[T ]\d\d:\d\d(:\d\d(\.\d+)?)?(Z|\+00:00| UTC)?",
    r"\b\d+(\.\d+)? ?(B|[KMGT]i?B)\b",
    r"\b\d+(\.\d+)? ?(ms|s|min|h|seconds?|minutes?)\b",
    r"\b\d+ chunks?\b",
    # The suffix of a disk's name.
    r"@[0-9a-f]{4}\b",
    # Keys, tokens and IDs.
    r"\b[A-Z0-9]{20}\b|\b[0-9a-f]{16,}\b|(?<![\w/.-])(?=[\w+/=-]*[A-Z])(?=[\w+/=-]*[a-z])[\w+/=-]{32,}",
]


@dataclass(frozen=True)
class Block:
    line: int
    heading: str
    language: str
    body: str
    settings_file: str


class Page:
    def __init__(self, path: str) -> None:
        self.path = path
        self.blocks = deque(blocks_of((ROOT / path).read_text()))
        self.replacements: dict[str, str] = {}
        self.varying = list(VARYING)
        self.output = ""
        """What the last block has printed."""

    def replace(self, placeholder: str, value: str) -> None:
        """Fills in something that the page tells the reader to fill in, such as a token."""
        if not any(placeholder in block.body for block in self.blocks):
            raise AssertionError(f"{self.path} does not contain {placeholder}")
        self.replacements[placeholder] = value

    def allow_to_vary(self, pattern: str) -> None:
        """Declares a part of the output that differs between runs."""
        self.varying.insert(0, pattern)

    def follow(self, machine: Machine, *headings: str) -> None:
        """Runs the remaining blocks of these sections, which must come next. Without headings, it runs the rest of the page."""
        for heading in headings:
            self.expect_section(heading)
            while self.blocks and self.blocks[0].heading == heading:
                self.run(machine)
        while self.blocks and not headings:
            self.run(machine)

    def jump_to(self, heading: str) -> None:
        """Makes a later section the next one, as for a reader who follows a link to it and then returns."""
        self.blocks = deque(sorted(self.blocks, key=lambda block: block.heading != heading))
        self.expect_section(heading)

    def run(self, machine: Machine, *, fails: bool = False, typed: str = "") -> str:
        """Runs the next block, and returns its output. With `fails`, its last command must fail. `typed` answers questions."""
        block = self.blocks.popleft()
        body = self.fill_in(block.body)
        place = f"{self.path}:{block.line} on {machine.name}"
        if block.language == "toml":
            machine.write(block.settings_file, with_settings(machine.read(block.settings_file), body))
            return ""
        if block.language not in ("sh", "console"):
            raise AssertionError(f"{place}: a `{block.language}` block cannot be run")
        steps = COMMAND_AND_OUTPUT.findall(body) if block.language == "console" else [(body, "...")]
        if not steps:
            raise AssertionError(f"{place}: the block has no command")
        self.output = ""
        for number, (command, expected) in enumerate(steps, 1):
            must_fail = fails and number == len(steps)
            deadline = time.monotonic() + (TIMEOUT_S if block.language == "console" and QUERY.match(command) else 0)
            while True:
                result = machine.run(command, typed)
                if (result.status != 0) == must_fail and self.matches(expected, result.output):
                    break
                if time.monotonic() > deadline:
                    outputs = f"The page shows:\n{expected}\nIt printed:\n{result.output}"
                    raise AssertionError(f"{place}:\n{command}\nexited with {result.status}. {outputs}")
                time.sleep(POLL_INTERVAL_S)
            self.output += result.output
        return self.output

    def compare(self, text: str) -> None:
        """Checks that the next block shows `text`, such as a message that the test has received."""
        block = self.blocks.popleft()
        if not self.matches(self.fill_in(block.body), text):
            raise AssertionError(f"{self.path}:{block.line} shows:\n{block.body}\nThe real text is:\n{text}")

    def save(self, machine: Machine, path: str) -> None:
        """Saves the next block as a file."""
        machine.write(path, self.fill_in(self.blocks.popleft().body))

    def skip(self, beginning: str) -> None:
        """Omits the next block, which must have this beginning. The caller's comment says why the test cannot run it."""
        block = self.blocks.popleft()
        if not block.body.startswith(beginning):
            raise AssertionError(f"{self.path}:{block.line} does not begin with {beginning}")

    def finish(self) -> None:
        if self.blocks:
            raise AssertionError(f"the test has not run {self.path}:{self.blocks[0].line}")

    def expect_section(self, heading: str) -> None:
        if not self.blocks or self.blocks[0].heading != heading:
            raise AssertionError(f'the next block of {self.path} is not in the section "{heading}"')

    def fill_in(self, text: str) -> str:
        for placeholder, value in self.replacements.items():
            text = text.replace(placeholder, value)
        return text

    def matches(self, expected: str, output: str) -> bool:
        parts = [re.escape(self.normalize(part)) for part in expected.split("...")]
        return re.fullmatch(".*".join(parts), self.normalize(output)) is not None

    def normalize(self, text: str) -> str:
        for pattern in self.varying:
            text = re.sub(pattern, "*", text)
        return " ".join(text.split())


def blocks_of(text: str) -> list[Block]:
    blocks = []
    heading = ""
    for match in HEADING_OR_BLOCK.finditer(text):
        if match["heading"]:
            heading = match["heading"]
            continue
        before = text[: match.start()]
        files = SETTINGS_FILE.findall(before)
        body = textwrap.dedent(match["body"])
        blocks.append(Block(before.count("\n") + 1, heading, match["language"], body, files[-1] if files else ""))
    return blocks


def with_settings(file: str, settings: str) -> str:
    """Returns the text of a settings file in which `settings` replace the earlier values."""
    for name in tomllib.loads(settings):
        file = re.sub(SETTING.format(name), "", file, flags=re.MULTILINE)
    return settings + file
