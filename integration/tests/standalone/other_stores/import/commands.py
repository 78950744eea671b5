"""Runs `ullage admin`. Unless a test needs several imports, its import is called `old`."""

import json
import os
import subprocess
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

from common import until
from stores import ROOT_KEYS, URL


def run(line: str, data: str = os.environ["STORE_DATA"]) -> subprocess.CompletedProcess[str]:
    command = [os.environ["ULLAGE_BIN"], "admin", "--data", data, *line.split()]
    result = subprocess.run(command, capture_output=True, text=True, timeout=300, env={})
    assert ROOT_KEYS[1] not in result.stdout + result.stderr, f"`{line}` prints the source's secret"
    return result


def admin(line: str, data: str = os.environ["STORE_DATA"]) -> Any:
    """Runs a command that must succeed, and returns its JSON output."""
    result = run(f"--json {line}", data)
    assert result.returncode == 0, f"{line}: {result.stderr}{run('import status old').stdout}"
    return json.loads(result.stdout)


def fails(line: str, message: str, code: int = 1) -> str:
    """Runs a command that must fail with this message and exit status, and returns its standard output."""
    result = run(line)
    assert result.returncode == code and message in result.stderr, result
    return result.stdout


def key_flags(keys: tuple[str, str]) -> str:
    Path("secret").write_text(f"{keys[1]}\n")
    return f"--source-access-key={keys[0]} --source-secret-file secret"


def start_line(flags: str = "", url: str = URL, keys: tuple[str, str] = ROOT_KEYS, name: str = "old") -> str:
    return f"import start {name} --from {url} {key_flags(keys)} {flags}"


def first_pass(flags: str = "", url: str = URL, keys: tuple[str, str] = ROOT_KEYS) -> Any:
    """Starts the import, and pauses it after its first pass, so that only `verify` and `finish` make further passes."""
    admin(start_line(flags, url, keys))
    waited = admin("import status old --wait")
    assert waited["state"] == "following", waited
    admin("import pause old")
    return waited["last_copy"]


def status() -> Any:
    return admin("import status old")


def until_command(description: str, condition: Callable[[], object]) -> None:
    """As `until`, but a long wait polls less often, because each poll starts a process."""
    started = time.monotonic()

    def poll() -> object:
        time.sleep(min((time.monotonic() - started) / 4, 0.9))
        return condition()

    until(description, poll)


def wait_for(description: str, condition: Callable[[Any], object]) -> Any:
    """Returns the first status that meets the condition."""
    latest: dict[str, Any] = {}

    def poll() -> object:
        latest.update(status())
        return condition(latest)

    try:
        until_command(description, poll)
    except AssertionError as error:
        error.add_note(str(latest))
        raise
    return latest


def wait_for_findings(*codes: str) -> None:
    """Waits until these are the only health findings about imports."""

    def current() -> set[str]:
        return {it["code"] for it in json.loads(run("--json status").stdout)["findings"] if it["subject"]["kind"] == "import"}

    until_command(f"the findings are {codes}", lambda: current() == set(codes))


def assert_problems(*expected: tuple[str, str], flags: str = "") -> None:
    """Checks the whole list. An entry is `bucket` or `bucket/key`, and a part of the reason."""
    entries = admin(f"import problems old {flags}")
    left = [("/".join(filter(None, (it["bucket"], it["key"]))), it["reason"]) for it in entries]
    for subject, reason in expected:
        matching = [it for it in left if it[0] == subject and reason in it[1]]
        assert matching, f"{subject} is not reported with {reason!r}: {left}"
        left.remove(matching[0])
    assert not left, f"unexpected entries: {left}"


def assert_warnings(*expected: tuple[str, str]) -> None:
    assert_problems(*expected, flags="--warnings")
