"""A fake Kubernetes API server, with just enough for Helm to render the chart against existing StatefulSets, claims and Secrets."""

import json
import threading
from collections import defaultdict
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

from rendering import Object, of_kind

# Helm's flags for rendering against an API, whose URL follows them.
SERVER_FLAGS = ("--is-upgrade", "--dry-run=server", "--disable-openapi-validation", "--kube-apiserver")
# The DNS domain of the running metadata nodes.
DOMAIN = "metad.example.org"
NOT_FOUND = {"kind": "Status", "apiVersion": "v1", "status": "Failure", "reason": "NotFound", "code": 404}


def discovery_responses(objects: list[Object]) -> dict[str, Any]:
    """Returns the discovery responses, by path, of an API server that supports the kinds in `objects`."""
    kinds: dict[str, set[str]] = defaultdict(set)
    for found in objects:
        kinds[found["apiVersion"]].add(found["kind"])
    responses: dict[str, Any] = {
        "/version": {"major": "1", "minor": "30", "gitVersion": "v1.30.0"},
        "/api": {"kind": "APIVersions", "versions": ["v1"]},
        "/apis": {"kind": "APIGroupList", "groups": []},
    }
    for version, names in kinds.items():
        group, _, short = version.rpartition("/")
        group_version = {"groupVersion": version, "version": short}
        if group:
            responses["/apis"]["groups"].append({"name": group, "versions": [group_version], "preferredVersion": group_version})
        resources = [{"name": f"{name.lower()}s", "namespaced": True, "kind": name, "verbs": ["get"]} for name in names]
        path = f"/apis/{version}" if group else f"/api/{version}"
        responses[path] = {"kind": "APIResourceList", "groupVersion": version, "resources": resources}
    return responses


@contextmanager
def running(
    objects: list[Object],
    release: str,
    replicas: dict[str, int],
    size: str,
    claims: tuple[str, ...] = (),
    secrets: tuple[str, ...] = ("kek", "cluster"),
) -> Iterator[str]:
    """Starts a server that supports the kinds in `objects`, and yields its URL. Each component in `replicas` has that many Pods
    with volumes of `size`, and the `claims` and the chart's `secrets` exist. So does a StatefulSet of nodes in `objects`."""
    claim_kind = {"apiVersion": "v1", "kind": "PersistentVolumeClaim"}
    secret_kind = {"apiVersion": "v1", "kind": "Secret"}
    responses = discovery_responses([*objects, claim_kind, secret_kind, {"apiVersion": "apps/v1", "kind": "DaemonSet"}])
    items = [claim_kind | {"metadata": {"name": name}} for name in claims]
    path = "/api/v1/namespaces/default/persistentvolumeclaims"
    responses[path] = {"apiVersion": "v1", "kind": "PersistentVolumeClaimList", "items": items}
    responses |= {f"{path}/{name}": item for name, item in zip(claims, items, strict=True)}
    for name in (f"{release}-ullage-{kind}" for kind in secrets):
        responses[f"/api/v1/namespaces/default/secrets/{name}"] = secret_kind | {"metadata": {"name": name}}
    for found in of_kind(objects, "StatefulSet"):
        if found["metadata"]["name"] == f"{release}-ullage-node":
            responses[f"/apis/apps/v1/namespaces/default/statefulsets/{release}-ullage-node"] = found
    for component, count in replicas.items():
        name = f"{release}-ullage-{component}"
        claim = {"spec": {"resources": {"requests": {"storage": size}}}}
        peers = {"name": "ULLAGE_PEERS", "value": ",".join(f"{name}-{number}.{DOMAIN}:9310" for number in range(count))}
        responses[f"/apis/apps/v1/namespaces/default/statefulsets/{name}"] = {
            "apiVersion": "apps/v1",
            "kind": "StatefulSet",
            "metadata": {"name": name, "namespace": "default"},
            "spec": {
                "replicas": count,
                "template": {"spec": {"containers": [{"env": [peers]}]}},
                "volumeClaimTemplates": [claim],
            },
        }

    class Handler(BaseHTTPRequestHandler):
        """Serves `responses`, and 404 for any other path."""

        def do_GET(self) -> None:
            response = responses.get(self.path.split("?")[0])
            body = json.dumps(response or NOT_FOUND).encode()
            self.send_response(200 if response else 404)
            self.send_header("Content-Type", "application/json")
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        def log_message(self, *_: object) -> None:
            """Keeps requests out of the test's output."""

    server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
    thread = threading.Thread(target=server.serve_forever, kwargs={"poll_interval": 0.01})
    thread.start()
    try:
        yield f"http://127.0.0.1:{server.server_port}"
    finally:
        server.shutdown()
        thread.join()
        server.server_close()
