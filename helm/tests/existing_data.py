"""Installs and upgrades in a namespace that already has a store's volumes must not lose access to them."""

from collections.abc import Iterator
from dataclasses import dataclass, field

import cluster
from rendering import RELEASE, Chart, Object, RenderError, of_kind

NAME = f"{RELEASE}-ullage"
DAEMON_SET = {"vendor": {"kind": "DaemonSet", "hostPaths": [{"path": "/mnt"}]}}


@dataclass(frozen=True)
class Case:
    """The state of a namespace, the values to install, and the strings that the error must contain (empty for success)."""

    claims: dict[str, int]
    values: Object = field(default_factory=dict)
    error: tuple[str, ...] = ()
    running: dict[str, int] = field(default_factory=dict)
    secrets: tuple[str, ...] = ("kek", "cluster")


THREE = {"metad": 3, "vendor": 3}
FIVE_VENDORS = {"metad": 3, "vendor": 5}
CASES = [
    Case({}, secrets=()),
    Case(THREE),
    Case(FIVE_VENDORS, {"vendor": {"replicas": 5}}),
    Case(FIVE_VENDORS, error=("vendor.replicas=5", f"delete pvc data-{NAME}-vendor-3 data-{NAME}-vendor-4\n")),
    Case(FIVE_VENDORS, {"vendor": {"allowScaleDown": True}}, ("vendor.replicas=5",)),
    Case({"metad": 3, "vendor": 11}, error=("vendor.replicas=11",)),
    Case({"metad": 5, "vendor": 3}, error=("metad.replicas=5",)),
    Case(THREE, DAEMON_SET, ("vendor.kind=StatefulSet",)),
    Case({"metad": 3}, error=("vendor.kind=DaemonSet",)),
    Case({"metad": 3}, DAEMON_SET),
    # Claims remain after a proper shrink until the operator deletes them.
    Case(FIVE_VENDORS, running=THREE),
    # A restore starts without metadata volumes.
    Case({"vendor": 3}, {"metad": {"replicas": 1}}, running={"vendor": 3}),
    Case(THREE, error=(f"{NAME}-kek is missing", "Restore"), running=THREE, secrets=("cluster",)),
    Case(THREE, error=(f"{NAME}-cluster is missing",), secrets=("kek",)),
    Case(THREE, {"secrets": {"kek": {"existingSecret": "mine"}}}, secrets=("cluster",)),
]


def problems(chart: Chart) -> Iterator[str]:
    """Yields the cases that are wrongly accepted or rejected."""
    objects = chart.objects()
    sizes: Object = {"metad": {"persistence": {"size": "100Gi"}}}
    for case in CASES:
        claims = [f"data-{NAME}-{component}-{number}" for component, count in case.claims.items() for number in range(count)]
        # Another release's claim must be ignored.
        claims.append(f"data-{NAME}-2-vendor-9")
        with cluster.running(objects, RELEASE, case.running, "100Gi", tuple(claims), case.secrets) as url:
            try:
                chart.text(values=sizes | case.values, flags=(*cluster.SERVER_FLAGS, url))
                error = ""
            except RenderError as failure:
                error = str(failure)
        if bool(error) != bool(case.error) or not all(text in error for text in case.error):
            yield f"{case}: {error or 'accepted'}"

    with cluster.running(objects, RELEASE, {"vendor": 4}, "100Gi") as url:
        values = {"vendor": {"allowScaleDown": True}, "serviceAccount": {"create": True}}
        jobs = of_kind(chart.objects(values=values, flags=(*cluster.SERVER_FLAGS, url)), "Job")
    shrink = next(job for job in jobs if job["metadata"]["name"] == f"{NAME}-shrink-vendor")
    if shrink["spec"]["template"]["spec"]["serviceAccountName"] != "default":
        yield "the shrink Job uses a service account that does not exist before the upgrade"
