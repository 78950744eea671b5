"""A minimal volume provisioner. Each claim gets a directory on the node as a `local` volume, so that kubelet applies `fsGroup`."""

import json
import shutil
import threading
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

from node import run

CLASS = {
    "apiVersion": "storage.k8s.io/v1",
    "kind": "StorageClass",
    "metadata": {"name": "directories", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}},
    "provisioner": "ullage/directories",
}


def volume(claim: dict[str, Any], directory: Path) -> dict[str, Any]:
    """Returns the PersistentVolume for a claim."""
    meta, spec = claim["metadata"], claim["spec"]
    this_node = {"key": "kubernetes.io/hostname", "operator": "In", "values": ["node"]}
    return {
        "apiVersion": "v1",
        "kind": "PersistentVolume",
        "metadata": {"name": directory.name},
        "spec": {
            "accessModes": spec["accessModes"],
            "capacity": spec["resources"]["requests"],
            "claimRef": {"name": meta["name"], "namespace": meta["namespace"], "uid": meta["uid"]},
            "local": {"path": str(directory)},
            "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [this_node]}]}},
            "persistentVolumeReclaimPolicy": "Retain",
            "storageClassName": spec["storageClassName"],
        },
    }


def provide(root: Path, get: Callable[[str], str]) -> None:
    """In the background, creates a volume for each claim and deletes released volumes. `get` fetches a path from the API server."""
    run("kubectl", "apply", "-f", "-", stdin=json.dumps(CLASS))

    def reconcile() -> None:
        for claim in json.loads(get("/api/v1/persistentvolumeclaims"))["items"]:
            directory = root / f"pvc-{claim['metadata']['uid']}"
            if claim["status"]["phase"] == "Pending" and not directory.exists():
                directory.mkdir()
                run("kubectl", "create", "-f", "-", stdin=json.dumps(volume(claim, directory)))
        for existing in json.loads(get("/api/v1/persistentvolumes"))["items"]:
            if existing["status"]["phase"] == "Released":
                run("kubectl", "delete", "pv", existing["metadata"]["name"])
                shutil.rmtree(existing["spec"]["local"]["path"])

    def forever() -> None:
        while True:
            try:
                reconcile()
            except (OSError, RuntimeError) as error:
                print(f"volumes: {error}", flush=True)
            time.sleep(1)

    threading.Thread(target=forever, daemon=True).start()
