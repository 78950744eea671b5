"""Outbound-only vendors reach every gateway and metadata node through the Services of `outsideVendors`."""

import json

from node import wait
from release import SMALL, Values, expect, release, step

NAMESPACE = "outside-vendors"


def outside_vendors() -> None:
    # This node has no load balancer. The cluster's own DNS server resolves the Services' names instead.
    values: Values = {
        "outsideVendors": {"enabled": True, "service": {"type": "ClusterIP"}},
        "metad.advertiseDomain": f"{NAMESPACE}.svc.cluster.local",
        "networkPolicy.enabled": True,
        "gateway.replicas": 2,
        "vendor.replicas": 2,
        "vendor.config.outbound_only": True,
    }
    with release(NAMESPACE, SMALL | values) as store:
        with step("outbound-only vendors store and return objects through two gateways"):
            store.install()
            store.test()
            load = store.store_objects()

        with step("a drain moves copies between them"):
            store.admin("vendor", "drain", "ullage-vendor-1")
            wait("the drain", 300, lambda: "vendor_drained" in store.admin("status", "--json"))
            load.check()
            expect(json.loads(store.admin("status", "--json"))["healthy"], "the store is not healthy")
