"""Checks the chart with `node.enabled`, where each Pod runs all services and has several disks."""

import re
from collections.abc import Iterator
from pathlib import Path

import yaml

import cluster
from features import NAME, named
from objects import container_ports
from rendering import RELEASE, Chart, Object, RenderError, of_kind

SETTINGS = Path(__file__).parents[2] / "docs" / "reference" / "settings.md"


def problems(chart: Chart, nodes: Path) -> Iterator[str]:
    """Yields all problems. `nodes` is the values file that enables the most features of nodes."""
    objects = chart.objects(nodes, values={"node": {"replicas": 3}})
    yield from pod_has_disks_and_settings_of_all_services(objects)
    yield from every_port_is_reachable(objects)
    yield from store_chooses_layout_unless_class_is_set(chart)
    yield from existing_volumes_stay_in_use(chart)


def pod_has_disks_and_settings_of_all_services(objects: list[Object]) -> Iterator[str]:
    workloads = {each["metadata"]["name"] for each in of_kind(objects, "StatefulSet", "Deployment")}
    if workloads != {f"{NAME}-node", f"{NAME}-backup"}:
        yield f"nodes: the workloads are {workloads}"
    spec = named(objects, "StatefulSet", "node")["spec"]
    pod = spec["template"]["spec"]
    [container] = pod["containers"]
    env = {entry["name"]: entry.get("value", "") for entry in container["env"]}
    addresses = [env["ULLAGE_ADDRESS"].replace("$(ULLAGE_NAME)", f"{NAME}-node-{number}") for number in range(3)]
    mounts = {mount["name"]: mount["mountPath"] for mount in container["volumeMounts"]}
    disks = [mounts[claim["metadata"]["name"]] for claim in spec["volumeClaimTemplates"] if "storageClassName" in claim["spec"]]
    expected = {
        "PEERS": ",".join(addresses),
        "DISK": ";".join(f"{disk},keep_free=0,class=hdd" for disk in disks),
        "SECRET_FILE": mounts["secrets"],
        "REGION": "us-east-1",
        "VENDOR_REGION": "eu",
        "RAFT_HEARTBEAT_MS": "200",
        "SIGNATURE_V2": "false",
        "REQUEST_LOG": "-",
        "RESTORE_FROM": "s3://backups/ullage",
    }
    for name, value in expected.items():
        if env.get(f"ULLAGE_{name}") != value:
            yield f"nodes: ULLAGE_{name} is {env.get(f'ULLAGE_{name}')!r} instead of {value!r}"
    known = {"ULLAGE_LOG", *re.findall(r"ULLAGE_\w+", SETTINGS.read_text())}
    yield from (f"nodes: there is no setting {name}" for name in env if name.startswith("ULLAGE_") and name not in known)
    if "requiredDuringSchedulingIgnoredDuringExecution" not in pod["affinity"]["podAntiAffinity"]:
        yield "nodes: two Pods may share a host"
    for name, probe in container.items():
        if name.endswith("Probe") and (probe["httpGet"]["port"] == "admin") != ("scheme" in probe["httpGet"]):
            yield f"nodes: the {name} has the wrong scheme"


def every_port_is_reachable(objects: list[Object]) -> Iterator[str]:
    ports = container_ports(named(objects, "StatefulSet", "node")["spec"]["template"])
    # Only the kubelet's probes use this port.
    del ports["metad-admin"]
    served = [(port["port"], port["targetPort"]) for service in of_kind(objects, "Service") for port in service["spec"]["ports"]]
    if sorted(served) != sorted((number, name) for name, (number, _) in ports.items()):
        yield f"nodes: the Services have the ports {served}"
    policy = named(objects, "NetworkPolicy", "node")["spec"]
    allowed = {(port["port"], port.get("protocol", "TCP")) for rule in policy["ingress"] for port in rule["ports"]}
    public = [rule["ports"] for rule in policy["ingress"] if "from" not in rule]
    if allowed != set(ports.values()) or public != [[{"port": 9000}]] or {"ports": [{"port": 443}]} not in policy["egress"]:
        yield f"nodes: wrong network policy: {policy}"


def store_chooses_layout_unless_class_is_set(chart: Chart) -> Iterator[str]:
    two = {"STANDARD": {"copies": 2, "zones": 0}}
    shards = {"dataShards": 2, "parityShards": 2}
    hot = {"HOT": {"copies": 4}}
    cases: list[tuple[bool, Object, Object]] = [
        (False, {}, two),
        (True, {}, {}),
        (True, two, two),
        (True, hot, hot),
        (True, {"STANDARD": shards}, {"STANDARD": shards | {"zones": 1}}),
    ]
    for enabled, classes, expected in cases:
        values = {"node": {"enabled": enabled}, "classes": classes}
        [document] = named(chart.objects(values=values), "ConfigMap", "apply")["data"].values()
        if yaml.safe_load(document)["classes"] != expected:
            yield f"{values} applies {document}"


def existing_volumes_stay_in_use(chart: Chart) -> Iterator[str]:
    installed = {"enabled": True, "replicas": 3, "disks": {"count": 2}}
    objects = [*chart.objects(), *chart.objects(values={"node": installed})]
    own = tuple(f"{volume}-{NAME}-node-{pod}" for volume in ("data", "disk-0", "disk-1") for pod in range(3))
    both = ("kek", "cluster")
    cases: list[tuple[Object, tuple[str, ...], tuple[str, ...], str]] = [
        ({"replicas": 5}, own, both, ""),
        ({"replicas": 1}, own, both, f"unavailable: data-{NAME}-node-1,"),
        ({"disks": {"count": 1}}, own, both, f"unavailable: disk-1-{NAME}-node-0,"),
        ({"disks": {"count": 3}}, own, both, "node.disks.count was 2"),
        ({"disks": {"count": 2, "size": "1Ti"}}, own, both, f"patch pvc {' '.join(own[3:])} --patch"),
        ({"enabled": False}, own, both, "node.enabled=true"),
        ({}, (f"data-{NAME}-metad-0",), both, "node.enabled=false"),
        # The disks alone can hold a whole store.
        ({}, own[3:], ("cluster",), f"{NAME}-kek is missing"),
    ]
    for change, claims, secrets, expected in cases:
        with cluster.running(objects, RELEASE, {}, "", claims, secrets) as url:
            try:
                chart.text(values={"node": installed | change}, flags=(*cluster.SERVER_FLAGS, url))
                error = ""
            except RenderError as failure:
                error = str(failure)
        if bool(error) != bool(expected) or expected not in error:
            yield f"nodes: {change} with {claims}: {error or 'accepted'}"
