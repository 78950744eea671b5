"""A release of the chart in its own namespace, operated with the commands that the chart's README gives."""

import base64
import json
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from load import Load
from node import run, wait

CHART = Path(__file__).parents[2] / "helm" / "ullage"
Values = dict[str, Any]
# The UID and the restart count of each Pod, by name.
Pods = dict[str, tuple[str, int]]
# One Pod of each kind. Vendors do not wait for each other when they stop.
SMALL: Values = {
    "metad.replicas": 1,
    "gateway.replicas": 1,
    "vendor.replicas": 1,
    "vendor.terminationGracePeriodSeconds": 30,
    "classes.STANDARD.copies": 1,
}


class Release:
    """The release `ullage`. `values` maps dotted paths to values, and accumulates all changes."""

    def __init__(self, namespace: str, values: Values) -> None:
        self.namespace = namespace
        self.values = dict(values)

    def helm(self, command: str, *arguments: str | Path) -> str:
        return run("helm", command, "ullage", "--namespace", self.namespace, *arguments)

    def kubectl(self, *arguments: str, stdin: str = "") -> str:
        return run("kubectl", "--namespace", self.namespace, *arguments, stdin=stdin)

    def get(self, *arguments: str) -> Any:
        return json.loads(self.kubectl("get", *arguments, "--output=json"))

    def install(self, changes: Values | None = None, chart: Path = CHART) -> None:
        self.helm("install", chart, "--wait", "--timeout=10m", *self.options(changes))

    def upgrade(self, changes: Values | None = None) -> None:
        self.helm("upgrade", CHART, "--wait", "--timeout=15m", *self.options(changes))

    def test(self) -> None:
        self.helm("test", "--logs")

    def options(self, changes: Values | None = None) -> list[str]:
        self.values |= changes or {}
        return [f"--set-json={name}={json.dumps(value)}" for name, value in self.values.items()]

    def admin(self, *arguments: str) -> str:
        """Runs `ullage admin` in a gateway."""
        return self.kubectl("exec", "service/ullage", "--", "ullage", "admin", *arguments)

    def pods(self) -> Pods:
        """Returns the Pods of the three services."""
        found = self.get("pods", "--selector=app.kubernetes.io/component in (metad, vendor, gateway)")["items"]
        return {
            pod["metadata"]["name"]: (
                pod["metadata"]["uid"],
                sum(container["restartCount"] for container in pod["status"].get("containerStatuses", [])),
            )
            for pod in found
        }

    def endpoint(self) -> str:
        return f"http://{self.get('service', 'ullage')['spec']['clusterIP']}:9000"

    def root_keys(self) -> tuple[str, str]:
        secret = self.get("secret", self.values.get("auth.existingSecret", "ullage-root"))["data"]
        return base64.b64decode(secret["rootUser"]).decode(), base64.b64decode(secret["rootPassword"]).decode()

    def put_secret(self, name: str, **data: str) -> None:
        secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "stringData": data}
        self.kubectl("apply", "--filename=-", stdin=json.dumps(secret))

    def store_objects(self) -> Load:
        """Stores objects. `check` on the result reads them again."""
        load = Load(self.endpoint(), self.root_keys())
        with load:
            wait("40 stored objects", 120, lambda: len(load.stored) >= 40)
        return load


@contextmanager
def release(namespace: str, values: Values) -> Iterator[Release]:
    """Creates a namespace that enforces `restricted` Pod security, and deletes it after success. Installs nothing."""
    store = Release(namespace, values)
    run("kubectl", "create", "namespace", namespace)
    run("kubectl", "label", "namespace", namespace, "pod-security.kubernetes.io/enforce=restricted")
    wait("the default service account", 60, lambda: store.get("serviceaccount", "default"))
    try:
        yield store
    except Exception:
        print(store.kubectl("get", "pods,jobs,events"), flush=True)
        raise
    store.kubectl("delete", "deployments,statefulsets", "--all")
    store.kubectl("delete", "pods", "--all", "--grace-period=1", "--wait=false")
    run("kubectl", "delete", "namespace", namespace, "--wait=false")


@contextmanager
def step(description: str) -> Iterator[None]:
    """Prints a step and its duration."""
    started = time.monotonic()
    print(f"  {description} …", flush=True)
    yield
    print(f"    {time.monotonic() - started:.0f} s", flush=True)


def expect(condition: object, problem: str) -> None:
    if not condition:
        raise AssertionError(problem)


def expect_failure(action: Callable[[], object], *texts: str) -> None:
    """Expects a command to fail with a message that contains all `texts`."""
    try:
        action()
    except RuntimeError as error:
        expect(all(text in str(error) for text in texts), f"expected {texts} in: {error}")
    else:
        raise AssertionError(f"expected a failure with {texts}")
