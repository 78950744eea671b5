"""Validates dashboards against Grafana's dashboard model. Usage: check_dashboards.py FILE...

Each dashboard is parsed into the model and serialized again. A field that is unknown or has the wrong type does not survive
this round trip.
"""

import json
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from grafana_foundation_sdk.cog.encoder import JSONEncoder
from grafana_foundation_sdk.cog.plugins import register_default_plugins
from grafana_foundation_sdk.models.dashboard import Dashboard

# Fields of Prometheus annotations and of variables that Grafana writes, but that its model does not include.
UNMODELLED_FIELDS = {"step", "titleFormat", "definition"}


def differences(before: Any, after: Any, path: str) -> Iterator[str]:
    """Yields a message for each value of `before` that is missing or different in `after`."""
    if isinstance(before, dict) and isinstance(after, dict):
        for name, value in before.items():
            if name in after:
                yield from differences(value, after[name], f"{path}.{name}")
            elif name not in UNMODELLED_FIELDS:
                yield f"{path}.{name} is not a field of Grafana's dashboard model"
    elif isinstance(before, list) and isinstance(after, list) and len(before) == len(after):
        for index, (original, result) in enumerate(zip(before, after, strict=True)):
            yield from differences(original, result, f"{path}[{index}]")
    elif before != after:
        yield f"{path} is {before!r}, but Grafana reads it as {after!r}"


def main() -> None:
    register_default_plugins()
    problems = []
    for file in map(Path, sys.argv[1:]):
        dashboard = json.loads(file.read_text(encoding="utf-8"))
        round_tripped = json.loads(JSONEncoder().encode(Dashboard.from_json(dashboard)))
        problems += [f"{file.name}: {difference}" for difference in differences(dashboard, round_tripped, "")]
    if problems:
        sys.exit("\n".join(problems))


if __name__ == "__main__":
    main()
