"""With `node.enabled`, one Pod with several volumes survives the loss of a volume, gets another one, and grows to three Pods."""

import json
from typing import Any

from availability import voters
from node import READY, wait
from release import CHART, Release, Values, expect, expect_failure, release, step

POD = "ullage-node-0"
# The test cluster has only one host.
NODES: Values = {"node.enabled": True, "node.disks.count": 3, "node.affinity.podAntiAffinity": {}, "networkPolicy.enabled": True}


def one_node() -> None:
    with release("one-node", NODES) as store:
        with step("one Pod chooses its layout, and passes helm test"):
            store.install()
            store.test()
            expect(protection(store)["layout"] == "2+1 shards", f"wrong layout: {protection(store)}")
            load = store.store_objects()
        for volume in ("data", "disk-1"):
            with step(f"the Pod loses the volume {volume}"):
                wait_until_healthy(store, 3)
                store.kubectl("delete", "pvc", f"{volume}-{POD}", "--wait=false")
                replace_pod(store)
                wait_until_healthy(store, 3)
                load.check()
        with step("the Pod gets a fourth disk"):
            expect_failure(lambda: store.upgrade({"node.disks.count": 4}), "--cascade=orphan")
            store.kubectl("delete", "statefulset", "ullage-node", "--cascade=orphan")
            store.helm("upgrade", CHART, *store.options())
            replace_pod(store)
            wait_until_healthy(store, 4)
        with step("the store grows to three Pods"):
            store.upgrade({"node.replicas": 3})
            wait("three voters", 300, lambda: len(voters(store)) == 3)
            wait_until_healthy(store, 12)
            load.check()


def three_nodes() -> None:
    with release("three-nodes", NODES | {"node.replicas": 3, "node.disks.count": 2}) as store:
        with step("three Pods choose their layout, and pass helm test"):
            store.install()
            store.test()
            expect(protection(store)["layout"] == "4+2 shards", f"wrong layout: {protection(store)}")
            load = store.store_objects()
        with step("a new image replaces every Pod"), load:
            store.upgrade({"image.tag": "next"})


def protection(store: Release) -> Any:
    return json.loads(store.admin("--json", "status"))["protection"]


def replace_pod(store: Release) -> None:
    store.kubectl("delete", "pod", POD)
    wait(f"{POD} ready again", 300, lambda: store.kubectl("get", "pod", POD, READY) == "True")


def wait_until_healthy(store: Release, disks: int) -> None:
    def check() -> bool:
        status, listed = (json.loads(store.admin("--json", *command)) for command in (["status"], ["disk", "list"]))
        if not status["healthy"] or [disk["state"] for disk in listed] != ["online"] * disks:
            raise RuntimeError(f"{status['findings']} {listed}")
        return True

    wait(f"a healthy store with {disks} disks", 300, check)
