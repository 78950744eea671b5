"""The scheduler gives each vendor its own host where it can. The extra nodes are API objects without a kubelet, so their Pods
are scheduled but never run."""

import json

from node import run, wait
from release import CHART, Values, expect, release, step

# No zone labels, as on most bare-metal clusters. By free resources alone, every Pod would go to the large node.
MEMORY = {"large": "512Gi", "small-1": "1Gi", "small-2": "1Gi"}


def scheduling() -> None:
    values: Values = {"vendor.nodeSelector": {"simulated": "true"}, "vendor.tolerations": [{"operator": "Exists"}]}
    with release("scheduling", values) as store, step("three vendors get three hosts, and a fourth is still scheduled"):
        for name, memory in MEMORY.items():
            metadata = {"name": name, "labels": {"simulated": "true", "kubernetes.io/hostname": name}}
            status = {"capacity": {"cpu": "4", "memory": memory, "pods": "10"}}
            node = {"apiVersion": "v1", "kind": "Node", "metadata": metadata, "status": status}
            run("kubectl", "create", "--filename=-", stdin=json.dumps(node))
        rendered = store.helm("template", CHART, "--show-only=templates/vendor/pods.yaml", *store.options())
        vendors = json.loads(store.kubectl("create", "--dry-run=client", "--output=json", "--filename=-", stdin=rendered))
        # The test's volumes exist only on the real node.
        del vendors["spec"]["volumeClaimTemplates"]
        vendors["spec"]["template"]["spec"]["volumes"].append({"name": "data", "emptyDir": {}})
        store.kubectl("create", "--filename=-", stdin=json.dumps(vendors))

        def hosts() -> list[str]:
            return sorted(pod["spec"]["nodeName"] for pod in store.get("pods")["items"])

        wait("three scheduled Pods", 60, lambda: len(hosts()) == 3)
        expect(hosts() == sorted(MEMORY), f"the vendors are on {hosts()}")
        store.kubectl("scale", "statefulset/ullage-vendor", "--replicas=4")
        wait("four scheduled Pods", 60, lambda: len(hosts()) == 4)
        run("kubectl", "delete", "nodes", *MEMORY)
