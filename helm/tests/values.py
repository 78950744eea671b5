"""Checks that every value in values.yaml is documented, is in the schema, and affects the rendered output."""

import json
import os
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import reduce
from pathlib import Path
from typing import Any

import yaml

from rendering import Chart, Object, RenderError

# Parent charts pass these on.
FROM_PARENTS = {"global", "enabled"}
# Other tests cover these: the first needs a running release, and the second cannot change without other values.
TESTED_ELSEWHERE = {("vendor", "allowScaleDown"), ("vendor", "kind")}


def problems(chart: Chart, sources: Path, contexts: list[Path], changes: Object) -> Iterator[str]:
    """Yields the problems of values.yaml in `sources`. Each value must have an effect with at least one of the values files in
    `contexts`. `changes` has alternative values for the keys where `different_value` cannot derive one."""
    text = (sources / "values.yaml").read_text()
    defaults = yaml.safe_load(text)
    yield from undocumented(text)
    yield from schema_mismatches(defaults, json.loads((sources / "values.schema.json").read_text()))
    left_over = set(changes) - {".".join(path) for path, _ in leaves(defaults)}
    yield from (f"changes.yaml: there is no value {name}" for name in sorted(left_over))

    before = [(context, chart.text(context)) for context in contexts]
    overrides = {context: yaml.safe_load(context.read_text()) for context in contexts}

    def has_effect(path: tuple[str, ...], default: Any) -> bool:
        # If a context overrides the value, then the default is a change too.
        for value in (changes.get(".".join(path), different_value(default)), default):
            changed = reduce(lambda below, name: {name: below}, reversed(path), value)
            # Most values have an effect only where their feature is enabled, so those contexts are tried first.
            for context, text in sorted(before, key=lambda it: not enables(overrides[it[0]], path)):
                try:
                    if chart.text(context, values=changed) != text:
                        return True
                except RenderError:
                    continue
        return False

    tried = [(path, default) for path, default in leaves(defaults) if path not in TESTED_ELSEWHERE]
    with ThreadPoolExecutor(os.cpu_count()) as pool:
        for (path, _), done in zip(tried, pool.map(lambda value: has_effect(*value), tried), strict=True):
            if not done:
                yield f"{'.'.join(path)} has no effect"


def enables(values: Any, path: tuple[str, ...]) -> bool:
    """Returns whether `values` set `enabled` in a map that contains `path`."""
    return isinstance(values, dict) and bool(path) and bool(values.get("enabled") or enables(values.get(path[0]), path[1:]))


def leaves(values: Object, prefix: tuple[str, ...] = ()) -> Iterator[tuple[tuple[str, ...], Any]]:
    """Yields each leaf value with its path."""
    for name, value in values.items():
        if isinstance(value, dict) and value:
            yield from leaves(value, (*prefix, name))
        else:
            yield (*prefix, name), value


def different_value(value: Any) -> Any:
    """Returns a different value of the same type."""
    match value:
        case bool():
            return not value
        case int():
            return value + 1
        case str():
            return f"1{value}" if value else "changed"
        case list():
            return ["changed"]
        case dict():
            return {"changed": "yes"}
    return 99


def undocumented(text: str) -> Iterator[str]:
    """Reports values without a preceding comment. A comment on a map covers all of its entries."""
    lines = text.splitlines()
    documented: int | None = None
    for number, line in enumerate(lines):
        indent = len(line) - len(line.lstrip())
        name = line.strip().partition(":")[0]
        if not name or name.startswith(("#", "-")):
            continue
        if documented is not None and indent > documented:
            continue
        documented = indent if lines[number - 1].strip().startswith("# -- ") else None
        if documented is None and not line.endswith(":"):
            yield f"values.yaml:{number + 1}: {name} has no comment that begins with `# -- `"


def schema_mismatches(values: Object, schema: Object, prefix: str = "") -> Iterator[str]:
    """Reports values that are missing from the schema, and vice versa."""
    known = schema.get("properties")
    if known is None:
        return
    for name in sorted((set(known) - (set() if prefix else FROM_PARENTS)) ^ set(values)):
        yield f"{prefix}{name} must be in both values.yaml and values.schema.json"
    for name in set(known) & set(values):
        if isinstance(values[name], dict) and values[name]:
            yield from schema_mismatches(values[name], known[name], f"{prefix}{name}.")
