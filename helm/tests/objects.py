"""What Kubernetes' schemas do not see: whether the objects of one rendering fit each other, and keep the chart's promises."""

from collections.abc import Iterator
from itertools import pairwise
from typing import Any

from rendering import Object, is_hook, name_of, of_kind, pods

STABLE_LABELS = {"app.kubernetes.io/name", "app.kubernetes.io/instance", "app.kubernetes.io/component"}
# Kubernetes adds this label to the Pods of a StatefulSet, so their template does not have it.
POD_NAME_LABEL = "statefulset.kubernetes.io/pod-name"
# Which secrets a Pod may have, by its component: a node may read those of its Pods, whole.
SECRETS = {
    "metad": {"cluster", "join"},
    "vendor": {"join"},
    "gateway": {"cluster", "kek", "root-access-key", "root-secret-key"},
    "admin": {"root-access-key", "root-secret-key"},
    "keygen": set(),
}


def problems(objects: list[Object], given: set[str]) -> Iterator[str]:
    """All that is wrong. `given` are Secrets and service accounts that the values say are there."""
    yield from duplicates(objects)
    yield from selectors(objects)
    yield from ports(objects)
    yield from references(objects, given)
    yield from budgets(objects)
    for owner, pod in pods(objects):
        for problem in pod_problems(pod):
            yield f"{name_of(owner)}: {problem}"


def duplicates(objects: list[Object]) -> Iterator[str]:
    names = [(found["apiVersion"], name_of(found)) for found in objects]
    for name in {name for name in names if names.count(name) > 1}:
        yield f"{name[1]} is there twice"


def labels(found: Object) -> dict[str, str]:
    return dict(found["metadata"].get("labels", {}))


def matches(selector: dict[str, str], found: Object) -> bool:
    return {item for item in selector.items() if item[0] != POD_NAME_LABEL} <= labels(found).items()


def selectors(objects: list[Object]) -> Iterator[str]:
    """Selectors find what they are for, by labels that no release changes."""
    all_pods = [pod for _, pod in pods(objects)]
    for found in of_kind(objects, "Deployment", "StatefulSet", "DaemonSet"):
        selector = found["spec"]["selector"]["matchLabels"]
        if selector.keys() != STABLE_LABELS:
            yield f"{name_of(found)} selects by {sorted(selector)}"
        if sum(matches(selector, pod) for pod in all_pods) != 1 or not matches(selector, found["spec"]["template"]):
            yield f"{name_of(found)} does not select its Pods alone"
        for claim in found["spec"].get("volumeClaimTemplates", []):
            if labels(claim).keys() != STABLE_LABELS:
                yield f"{name_of(found)}: its claims have labels that may change"
    for found in of_kind(objects, "Service", "PodDisruptionBudget", "NetworkPolicy"):
        for selector in selected(found):
            if selector.keys() >= STABLE_LABELS and not any(matches(selector, pod) for pod in all_pods):
                yield f"{name_of(found)} selects no Pod: {selector}"
    for found in of_kind(objects, "StatefulSet"):
        if found["spec"]["serviceName"] not in [service["metadata"]["name"] for service in of_kind(objects, "Service")]:
            yield f"{name_of(found)}: its Service is not there"


def selected(found: Any) -> Iterator[dict[str, str]]:
    """All selectors of Pods within an object."""
    if isinstance(found, dict):
        for key, value in found.items():
            if key in ("selector", "podSelector") and isinstance(value, dict):
                yield value.get("matchLabels", value)
            else:
                yield from selected(value)
    elif isinstance(found, list):
        for value in found:
            yield from selected(value)


def container_ports(pod: Object) -> dict[str, tuple[int, str]]:
    """Number and protocol by name."""
    listed = [port for container in pod["spec"]["containers"] for port in container.get("ports", [])]
    return {port["name"]: (port["containerPort"], port.get("protocol", "TCP")) for port in listed}


def ports(objects: list[Object]) -> Iterator[str]:
    """Ports are those that containers have."""
    services = {found["metadata"]["name"]: found for found in of_kind(objects, "Service")}
    for name, service in services.items():
        for _, pod in pods(objects):
            if not matches(service["spec"]["selector"], pod):
                continue
            there = container_ports(pod)
            for port in service["spec"]["ports"]:
                if there.get(port["targetPort"], (0, ""))[1] != port.get("protocol", "TCP"):
                    yield f"Service {name}: no container has its port {port['name']}"
    for found in of_kind(objects, "NetworkPolicy"):
        chosen = [pod for _, pod in pods(objects) if matches(found["spec"]["podSelector"]["matchLabels"], pod)]
        open_ports = {port for pod in chosen for port in container_ports(pod).values()}
        for rule in found["spec"].get("ingress", []):
            for port in rule.get("ports", []):
                if (port["port"], port.get("protocol", "TCP")) not in open_ports:
                    yield f"{name_of(found)} opens port {port['port']}, which its Pods do not have"
    behind = [
        (found, path["backend"]["service"]["name"], path["backend"]["service"]["port"]["name"])
        for found in of_kind(objects, "Ingress")
        for rule in found["spec"]["rules"]
        for path in rule["http"]["paths"]
    ] + [
        (found, backend["name"], backend["port"])
        for found in of_kind(objects, "HTTPRoute")
        for rule in found["spec"]["rules"]
        for backend in rule["backendRefs"]
    ]
    for found, name, wanted in behind:
        listed = services.get(name, {"spec": {"ports": []}})["spec"]["ports"]
        if wanted not in [port[field] for port in listed for field in ("name", "port")]:
            yield f"{name_of(found)}: Service {name} has no port {wanted}"
    for found in of_kind(objects, "ServiceMonitor"):
        selector = found["spec"]["selector"]["matchLabels"]
        for component in ("metad", "gateway", "vendor"):
            scraped = [
                service
                for service in services.values()
                if matches(selector, service)
                and labels(service).get("app.kubernetes.io/component") == component
                and found["spec"]["endpoints"][0]["port"] in [port["name"] for port in service["spec"]["ports"]]
            ]
            if len(scraped) != 1:
                yield f"{name_of(found)} scrapes {component} by {len(scraped)} Services"


def made_secrets(objects: list[Object]) -> dict[str, set[str]]:
    """Secrets that come with the chart, with their keys: as objects, or from the job that makes them."""
    made = {found["metadata"]["name"]: set(found["stringData"]) for found in of_kind(objects, "Secret")}
    for owner, pod in pods(objects):
        arguments = pod["spec"]["containers"][0].get("args", [])
        if owner["kind"] != "Job" or arguments[:1] != ["keygen"]:
            continue
        for flag, value in pairwise(arguments):
            if flag == "--root-keys":
                made[value] = {"rootUser", "rootPassword"}
            elif flag in ("--cluster-secret", "--kek", "--join-key"):
                name, key = value.split("/")
                made[name] = {key}
    return made


def references(objects: list[Object], given: set[str]) -> Iterator[str]:
    """Whatever a Pod names is there: Secrets, ConfigMaps, service accounts."""
    secrets = made_secrets(objects)
    maps = {found["metadata"]["name"]: found for found in of_kind(objects, "ConfigMap")}
    accounts = {found["metadata"]["name"]: found for found in of_kind(objects, "ServiceAccount")}
    for owner, pod in pods(objects):
        spec = pod["spec"]
        wanted = [
            (entry["valueFrom"]["secretKeyRef"]["name"], {entry["valueFrom"]["secretKeyRef"]["key"]})
            for container in spec["containers"]
            for entry in container.get("env", [])
            if "secretKeyRef" in entry.get("valueFrom", {})
        ]
        for source in sources(spec.get("volumes", [])):
            if secret := source.get("secret"):
                name = secret.get("name", secret.get("secretName"))
                wanted.append((name, {item["key"] for item in secret.get("items", [])}))
            if (listed := source.get("configMap")) and listed["name"] not in {*maps, "kube-root-ca.crt"}:
                yield f"{name_of(owner)}: nobody makes the ConfigMap {listed['name']}"
        for name, keys in wanted:
            if name not in given and not keys <= secrets.get(name, set()):
                yield f"{name_of(owner)}: nobody makes the Secret {name} with {sorted(keys)}"
        account = spec["serviceAccountName"]
        if account == "default" or account in given:
            continue
        if account not in accounts:
            yield f"{name_of(owner)}: nobody makes the service account {account}"
        moment = owner["metadata"].get("annotations", {}).get("helm.sh/hook", "")
        if moment.startswith("pre-") and not is_hook(accounts[account]):
            yield f"{name_of(owner)} runs before its service account is there"


def sources(volumes: list[Object]) -> Iterator[Object]:
    for volume in volumes:
        yield volume
        yield from volume.get("projected", {}).get("sources", [])


def budgets(objects: list[Object]) -> Iterator[str]:
    """Budgets leave a majority of the metadata nodes, and let every node be drained."""
    owners = of_kind(objects, "Deployment", "StatefulSet")
    for found in of_kind(objects, "PodDisruptionBudget"):
        selector = found["spec"]["selector"]["matchLabels"]
        replicas = [owner["spec"].get("replicas", 2) for owner in owners if matches(selector, owner["spec"]["template"])]
        away = found["spec"]["maxUnavailable"]
        if not replicas or away < 1 or replicas[0] < 2:
            yield f"{name_of(found)} lets no node be drained"
        elif selector["app.kubernetes.io/component"] == "metad" and (replicas[0] - away) * 2 <= replicas[0]:
            yield f"{name_of(found)} takes the majority away: {away} of {replicas[0]}"


def pod_problems(pod: Object) -> Iterator[str]:
    """What a Pod must have to run where Pods are `restricted`, and what only this chart promises."""
    spec = pod["spec"]
    component = labels(pod)["app.kubernetes.io/component"]
    if spec["enableServiceLinks"] or spec["automountServiceAccountToken"] != (component == "keygen"):
        yield "it gets variables of Services, or a token that it needs not"
    context = spec["securityContext"]
    if not context["runAsNonRoot"] or context["seccompProfile"]["type"] != "RuntimeDefault":
        yield "its security context is not restricted"
    volumes: dict[str, Object] = {volume["name"]: volume for volume in spec.get("volumes", [])} | {"data": {}}
    for container in spec["containers"]:
        context = container["securityContext"]
        if context["allowPrivilegeEscalation"] or context["capabilities"] != {"drop": ["ALL"]}:
            yield "the container's security context is not restricted"
        if not context["readOnlyRootFilesystem"]:
            yield "it may write into its image"
        names = [entry["name"] for entry in container.get("env", [])]
        if len(names) != len(set(names)):
            yield f"a variable is there twice: {sorted(names)}"
        for entry in container.get("env", []):
            if not isinstance(entry.get("value", ""), str):
                yield f"{entry['name']} is no text"
        for mount in container.get("volumeMounts", []):
            if mount["name"] not in volumes:
                yield f"there is no volume {mount['name']}"
        numbers = container_ports(pod)
        for probe in ("startupProbe", "livenessProbe", "readinessProbe"):
            if probe in container and container[probe]["httpGet"]["port"] not in numbers:
                yield f"its {probe} asks a port that it does not have"
    items = volumes.get("secrets", {}).get("projected", {"sources": []})["sources"]
    files = {item["path"] for source in items for item in source["secret"]["items"]}
    if files != SECRETS[component]:
        yield f"it has the secrets {sorted(files)}"
