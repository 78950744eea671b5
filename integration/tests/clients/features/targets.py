"""Runs `ullage admin` for the scripts that need notification or replication targets."""

import json
import os
import subprocess
from pathlib import Path
from typing import Any


def admin(*arguments: str) -> Any:
    """Runs a command and returns its parsed JSON output."""
    return json.loads(subprocess.check_output([os.environ["ULLAGE_BIN"], "admin", "--json", *arguments]))


def add_target(*arguments: str, secret: str) -> str:
    """Creates a target and returns its ARN."""
    Path("secret").write_text(f"\ufeff{secret}\r\n", encoding="utf-8")
    return str(admin("target", "add", *arguments, "--secret-file", "secret")["arn"])


def finding_codes() -> set[str]:
    """Returns the codes of the store's health findings."""
    return {finding["code"] for finding in admin("status")["findings"]}
