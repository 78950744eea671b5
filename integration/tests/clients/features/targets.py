"""`ullage admin` for the programs that need targets."""

import json
import os
import subprocess
from pathlib import Path
from typing import Any


def admin(*arguments: str) -> Any:
    """What a command answers."""
    return json.loads(subprocess.check_output([os.environ["ULLAGE_BIN"], "admin", "--json", *arguments]))


def add_target(*arguments: str, secret: str) -> str:
    """Makes a target, and answers its ARN."""
    Path("secret").write_text(f"\ufeff{secret}\r\n", encoding="utf-8")
    return str(admin("target", "add", *arguments, "--secret-file", "secret")["arn"])


def finding_codes() -> set[str]:
    """The codes of the store's health findings."""
    return {finding["code"] for finding in admin("status")["findings"]}
