"""Checks that single features render as the chart's README describes them."""

import re
from collections.abc import Iterator
from itertools import product
from pathlib import Path

import yaml

import cluster
from objects import POD_NAME_LABEL
from rendering import RELEASE, Chart, Object, RenderError, is_hook, name_of, of_kind, parsed, pods

NAME = f"{RELEASE}-ullage"


def problems(chart: Chart, everything: Path, readme: Path) -> Iterator[str]:
    """Yields all problems. `everything` is the values file that enables the most features."""
    objects = chart.objects(everything)
    yield from changes_rename_immutable_objects(chart)
    policy = yaml.safe_load(everything.read_text())["networkPolicy"]
    for restores in (False, True):
        rendered = chart.objects(everything, values={"restore": {"enabled": restores}})
        yield from policies_contain_configured_rules(rendered, policy, restores)
    yield from ingress_publishes_only_console(objects)
    yield from pods_use_service_account(objects)
    yield from replicas_prefer_distinct_hosts(chart)
    yield from vendors_name_their_hosts(chart)
    yield from outside_vendors_reach_each_pod(chart)
    yield from shards_replace_default_copies(chart)
    yield from backups_continue_with_restore_values(chart)
    yield from helm_does_not_wait_for_writes_to_preview(chart)
    yield from earlier_time_needs_stopped_metadata_nodes(chart)
    yield from restore_from_vendors_needs_no_location(chart)
    yield from readme_pods_are_restricted(readme.read_text())


def named(objects: list[Object], kind: str, suffix: str) -> Object:
    return next(resource for resource in of_kind(objects, kind) if resource["metadata"]["name"] == f"{NAME}-{suffix}")


def changes_rename_immutable_objects(chart: Chart) -> Iterator[str]:
    """`kubectl apply` cannot change a Job or a Pod, and does not run a finished Job again."""

    def specs(values: Object) -> dict[str, Object]:
        return {resource["metadata"]["name"]: resource["spec"] for resource in of_kind(chart.objects(values=values), "Job", "Pod")}

    before = specs({})
    changes: list[Object] = [{"image": {"tag": "next"}}, {"jobs": {"podLabels": {"a": "b"}}}, {"auth": {"existingSecret": "a"}}]
    for change in changes:
        for name, spec in specs(change).items():
            if before.get(name, spec) != spec:
                yield f"{change} changes {name}, which is immutable"
    if specs({"buckets": [{"name": "new"}]}).keys() == before.keys():
        yield "a new bucket starts no new Job"
    longest = chart.objects(values={"fullnameOverride": "a" * 40})
    yield from (f"{name_of(job)}: the name is too long" for job in of_kind(longest, "Job") if len(job["metadata"]["name"]) > 63)


def policies_contain_configured_rules(objects: list[Object], values: Object, restores: bool) -> Iterator[str]:
    expected = {"metad": "jobs" if restores else None, "vendor": None, "gateway": "gateway", "jobs": "jobs", "backup": "jobs"}
    for suffix, rules in expected.items():
        egress = named(objects, "NetworkPolicy", suffix)["spec"]["egress"]
        for value in ("gateway", "jobs"):
            if (values[f"{value}Egress"][0] in egress) != (rules == value) or {} in egress:
                yield f"the {suffix} policy has the wrong egress rules: {egress}"
    ingress = named(objects, "NetworkPolicy", "gateway")["spec"]["ingress"]
    if [rule["ports"] for rule in ingress if values["consoleFrom"][0] in rule.get("from", [])] != [[{"port": 9001}]]:
        yield f"networkPolicy.consoleFrom does not open the admin port: {ingress}"


def ingress_publishes_only_console(objects: list[Object]) -> Iterator[str]:
    paths = [path for ingress in of_kind(objects, "Ingress") for rule in ingress["spec"]["rules"] for path in rule["http"]["paths"]]
    published = [path["path"] for path in paths if path["backend"]["service"]["port"]["name"] == "admin"]
    if published != ["/console"]:
        yield f"these paths of the admin port are published: {published}"


def pods_use_service_account(objects: list[Object]) -> Iterator[str]:
    for owner, pod in pods(objects):
        expected = f"{NAME}-keygen" if "keygen" in owner["metadata"]["name"] else NAME
        if pod["spec"]["serviceAccountName"] != expected:
            yield f"{name_of(owner)} does not use the service account {expected}"


def replicas_prefer_distinct_hosts(chart: Chart) -> Iterator[str]:
    """The default anti-affinity is added to other kinds of affinity, and replaced by the user's own."""
    own: Object = {"requiredDuringSchedulingIgnoredDuringExecution": []}
    objects = chart.objects(values={"vendor": {"affinity": {"nodeAffinity": {}}}, "metad": {"affinity": {"podAntiAffinity": own}}})
    vendor, metad = (named(objects, "StatefulSet", name)["spec"]["template"]["spec"]["affinity"] for name in ("vendor", "metad"))
    if vendor.keys() != {"nodeAffinity", "podAntiAffinity"} or metad != {"podAntiAffinity": own}:
        yield f"wrong affinity: {vendor} for vendors, {metad} for metadata nodes"


def outside_vendors_reach_each_pod(chart: Chart) -> Iterator[str]:
    """Every address that a metadata node or gateway advertises is the name and port of a Service for that Pod alone."""
    objects = chart.objects(values={"outsideVendors": {"enabled": True}, "metad": {"advertiseDomain": "a.test"}})
    published = {
        (f"{service['metadata']['annotations']['external-dns.alpha.kubernetes.io/hostname']}:{port['port']}", pod)
        for service in of_kind(objects, "Service")
        if (pod := service["spec"]["selector"].get(POD_NAME_LABEL))
        for port in service["spec"]["ports"]
    }
    advertised = set()
    for component, variable in (("metad", "ULLAGE_ADVERTISE"), ("gateway", "ULLAGE_VENDOR_ADVERTISE")):
        spec = named(objects, "StatefulSet", component)["spec"]
        address = next(entry["value"] for entry in spec["template"]["spec"]["containers"][0]["env"] if entry["name"] == variable)
        names = [f"{NAME}-{component}-{number}" for number in range(spec["replicas"])]
        advertised |= {(address.replace("$(POD_NAME)", name), name) for name in names}
    if published != advertised:
        yield f"outsideVendors publishes {sorted(published)}, but the Pods advertise {sorted(advertised)}"


def vendors_name_their_hosts(chart: Chart) -> Iterator[str]:
    host = {"name": "ULLAGE_MACHINE", "valueFrom": {"fieldRef": {"fieldPath": "spec.nodeName"}}}
    for config, rack in (({}, []), ({"rack": "r1"}, [{"name": "ULLAGE_RACK", "value": "r1"}])):
        pod = named(chart.objects(values={"vendor": {"config": config}}), "StatefulSet", "vendor")["spec"]["template"]["spec"]
        found = [entry for entry in pod["containers"][0]["env"] if entry["name"] in ("ULLAGE_MACHINE", "ULLAGE_RACK")]
        if found != [host, *rack]:
            yield f"vendors do not name their hosts: {found}"


def shards_replace_default_copies(chart: Chart) -> Iterator[str]:
    """Helm merges the default `copies` into STANDARD, and `ullage admin apply` rejects a class that has both."""
    shards = {"dataShards": 2, "parityShards": 1}
    objects = chart.objects(values={"classes": {"STANDARD": shards, "HOT": {"copies": 3}}})
    [document] = named(objects, "ConfigMap", "apply")["data"].values()
    classes = yaml.safe_load(document)["classes"]
    if classes != {"STANDARD": {**shards, "zones": 0}, "HOT": {"copies": 3}}:
        yield f"the apply document has the wrong classes: {classes}"


def readme_pods_are_restricted(readme: str) -> Iterator[str]:
    """The Pods in the README must be admitted under the `restricted` Pod Security Standard."""
    examples = [parsed(text)[0] for text in re.findall(r"```yaml\n(apiVersion: v1\nkind: Pod\n.*?)```", readme, re.DOTALL)]
    if not examples:
        yield "README.md has no Pods"
    for pod in examples:
        context = pod["spec"]["securityContext"]
        if not context.get("runAsNonRoot") or context.get("seccompProfile") != {"type": "RuntimeDefault"}:
            yield f"README.md: {name_of(pod)} is not restricted"
        for container in pod["spec"]["containers"]:
            if container.get("securityContext") != {"allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}}:
                yield f"README.md: the container of {name_of(pod)} is not restricted"


def restore_from_vendors_needs_no_location(chart: Chart) -> Iterator[str]:
    external = {"existingClaim": "backups", "encryptionSecret": "key"}
    until = "2026-12-20T14:00:00Z"
    for component in ("metad", "node"):
        for backup in ({}, external):
            restore = {"enabled": True, "fromVendors": bool(backup), "until": until}
            objects = chart.objects(values={"node": {"enabled": component == "node"}, "backup": backup, "restore": restore})
            pod = named(objects, "StatefulSet", component)["spec"]["template"]["spec"]
            found = {item["name"]: item["value"] for item in pod["containers"][0]["env"] if "RESTORE" in item["name"]}
            if found != {"ULLAGE_RESTORE_FROM": "vendors", "ULLAGE_RESTORE_UNTIL": until}:
                yield f"a restore from the vendors gives {component} the variables {found}"
            if any(volume["name"].startswith("backup") for volume in pod["volumes"]):
                yield f"a restore from the vendors mounts the external backup in {component}"


def backups_continue_with_restore_values(chart: Chart) -> Iterator[str]:
    """A backup that shares its volume with the metadata nodes must also share their host."""
    for component, follow, from_vendors in product(("metad", "node"), (False, True), (False, True)):
        values = {
            "node": {"enabled": component == "node"},
            "backup": {"enabled": True, "follow": follow, "existingClaim": "backups"},
            "restore": {"enabled": True, "fromVendors": from_vendors},
        }
        objects = chart.objects(values=values)
        [(backup, pod)] = pods([named(objects, "Deployment" if follow else "CronJob", "backup")])
        if backup["spec"].get("suspend") or backup["spec"].get("replicas") == 0:
            yield f"{values} stops the backup"
        terms = pod["spec"].get("affinity", {}).get("podAffinity", {}).get("requiredDuringSchedulingIgnoredDuringExecution", [])
        expected = [] if from_vendors else [named(objects, "StatefulSet", component)["spec"]["selector"]]
        if [term["labelSelector"] for term in terms] != expected:
            yield f"{values} gives the backup the affinity {terms}"


def helm_does_not_wait_for_writes_to_preview(chart: Chart) -> Iterator[str]:
    for restores in (False, True):
        jobs = of_kind(chart.objects(values={"restore": {"enabled": restores}}), "Job")
        [job] = [job for job in jobs if job["metadata"]["name"].startswith(f"{NAME}-apply-")]
        if is_hook(job) == restores or ("activeDeadlineSeconds" in job["spec"]) == restores:
            yield f"with restore.enabled={restores}, the apply Job has the wrong hook or deadline"


def earlier_time_needs_stopped_metadata_nodes(chart: Chart) -> Iterator[str]:
    """A rolling update cannot start the preview of an earlier time. Values that stay set must not block an upgrade."""
    earlier = {"enabled": True, "until": "2026-12-20T14:00:00Z"}
    node: Object = {"node": {"enabled": True}}
    cases: list[tuple[Object, Object, str]] = [
        ({}, {"restore": earlier}, f"delete statefulset {NAME}-metad "),
        (node, {"restore": earlier}, f"delete statefulset {NAME}-node "),
        (node, {"restore": {"enabled": True}}, ""),
        (node | {"restore": earlier}, {}, ""),
        (node | {"restore": earlier}, {"backup": {"existingClaim": "backups"}}, "restore.enabled=false"),
        (node | {"restore": earlier}, {"restore": earlier | {"enabled": False}}, ""),
    ]
    for installed, change, expected in cases:
        replicas = {} if installed else {"metad": 3}
        with cluster.running(chart.objects(values=installed), RELEASE, replicas, "20Gi") as url:
            try:
                chart.text(values=installed | change, flags=(*cluster.SERVER_FLAGS, url))
                error = ""
            except RenderError as failure:
                error = str(failure)
        if bool(error) != bool(expected) or expected not in error:
            yield f"{change} after {installed}: {error or 'accepted'}"
