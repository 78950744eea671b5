"""Renders the chart with Helm, and provides helpers for the resulting objects."""

import json
import subprocess
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import yaml

Object = dict[str, Any]
RELEASE = "u"
LOADER = getattr(yaml, "CSafeLoader", yaml.SafeLoader)


class RenderError(Exception):
    """Helm rejected the values. The message is its error output."""


@dataclass(frozen=True)
class Chart:
    """A packaged chart, and the Helm binary that renders it."""

    helm: Path
    package: Path

    def text(self, *files: Path, values: Object | None = None, flags: tuple[str, ...] = ()) -> str:
        """Returns the rendered manifests. `values` overrides the values in `files`."""
        command = [str(self.helm), "template", RELEASE, str(self.package), *flags]
        for file in files:
            command += ["--values", str(file)]
        stdin = json.dumps(values or {})
        result = subprocess.run([*command, "--values", "-"], input=stdin, capture_output=True, text=True, check=False)
        if result.returncode != 0:
            raise RenderError(result.stderr)
        return result.stdout

    def objects(self, *files: Path, values: Object | None = None, flags: tuple[str, ...] = ()) -> list[Object]:
        """Like `text`, but returns the parsed objects."""
        return parsed(self.text(*files, values=values, flags=flags))


def parsed(text: str) -> list[Object]:
    return [resource for resource in yaml.load_all(text, Loader=LOADER) if resource]


def name_of(resource: Object) -> str:
    """Returns the kind and name, for messages."""
    return f"{resource['kind']} {resource['metadata']['name']}"


def of_kind(objects: list[Object], *kinds: str) -> list[Object]:
    return [resource for resource in objects if resource["kind"] in kinds]


def is_hook(resource: Object) -> bool:
    return "helm.sh/hook" in resource["metadata"].get("annotations", {})


def pods(objects: list[Object]) -> list[tuple[Object, Object]]:
    """Returns each object that creates Pods, paired with its Pod template (`metadata` and `spec`)."""
    return [
        *((owner, owner) for owner in of_kind(objects, "Pod")),
        *((owner, owner["spec"]["template"]) for owner in of_kind(objects, "Deployment", "StatefulSet", "DaemonSet", "Job")),
        *((owner, owner["spec"]["jobTemplate"]["spec"]["template"]) for owner in of_kind(objects, "CronJob")),
    ]
