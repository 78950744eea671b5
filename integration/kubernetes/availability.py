"""The chart with its default values keeps serving clients through upgrades, resizing and lost volumes."""

import json
import time
from collections.abc import Iterator
from contextlib import contextmanager

from node import READY, wait
from release import Release, expect, release, step

# The time limit for `helm install` and `helm test` together on a new cluster.
INSTALL_SECONDS = 180


def availability() -> None:
    with release("availability", {}) as store:
        with step("helm install with default values, and helm test"):
            started = time.monotonic()
            store.install()
            store.test()
            expect(time.monotonic() - started <= INSTALL_SECONDS, f"the install took longer than {INSTALL_SECONDS} s")
            load = store.store_objects()

        with step("an upgrade without changes restarts nothing"):
            before = store.pods()
            store.upgrade()
            expect(store.pods() == before, f"Pods were restarted: {before}, then {store.pods()}")

        @contextmanager
        def under_load(description: str) -> Iterator[None]:
            with step(description), load:
                yield
                wait("full replication", 600, lambda: is_fully_replicated(store))

        with under_load("a new image replaces every Pod"):
            store.upgrade({"image.tag": "next"})
            kept = {uid for uid, _ in before.values()} & {uid for uid, _ in store.pods().values()}
            expect(not kept, f"{len(kept)} Pods were not replaced")
        with under_load("scale from 3 to 5 metadata nodes"):
            resize_metad(store, 5)
        with under_load("scale from 5 to 3 metadata nodes"):
            resize_metad(store, 3)
        with under_load("a metadata node loses its volume"):
            lose_volume(store, "ullage-metad-1")
            wait("ullage-metad-1 as a voter", 120, lambda: "ullage-metad-1" in voters(store))
        with under_load("a vendor loses its volume"):
            store.admin("vendor", "revoke", "--yes", "ullage-vendor-1")
            lose_volume(store, "ullage-vendor-1")


def is_fully_replicated(store: Release) -> bool:
    status = json.loads(store.admin("--json", "status"))
    return status["healthy"] and not any(count for state, count in status["chunks"].items() if state != "full")


def resize_metad(store: Release, count: int) -> None:
    store.upgrade({"metad.replicas": count})
    wait(f"{count} voters", 300, lambda: voters(store) == {f"ullage-metad-{number}" for number in range(count)})


def voters(store: Release) -> set[str]:
    nodes = json.loads(store.admin("--json", "metad", "list"))["members"]
    return {node["address"].split(".")[0] for node in nodes if node["voter"]}


def lose_volume(store: Release, pod: str) -> None:
    store.kubectl("delete", "pvc", f"data-{pod}", "--wait=false")
    store.kubectl("delete", "pod", pod)
    wait(f"{pod} ready again", 600, lambda: store.kubectl("get", "pod", pod, READY) == "True")
