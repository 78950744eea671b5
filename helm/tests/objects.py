"""Checks what the Kubernetes schemas cannot: that the rendered objects are consistent and meet the chart's guarantees."""

from collections.abc import Iterator
from itertools import pairwise
from typing import Any

from rendering import Object, is_hook, name_of, of_kind, pods

STABLE_LABELS = {"app.kubernetes.io/name", "app.kubernetes.io/instance", "app.kubernetes.io/component"}
# Kubernetes adds this label to the Pods of a StatefulSet, so their template does not have it.
POD_NAME_LABEL = "statefulset.kubernetes.io/pod-name"
# The secrets that each component's Pods may mount. A node can read the Secrets of its Pods in full.
SECRETS = {
    "metad": {"cluster", "join"},
    "vendor": {"join"},
    "gateway": {"cluster", "kek", "root-access-key", "root-secret-key"},
    "node": {"cluster_secret", "kek", "join_key", "root_access_key", "root_secret_key"},
    "admin": {"root-access-key", "root-secret-key"},
    "backup": {"root-access-key", "root-secret-key"},
    "keygen": set(),
}


def problems(objects: list[Object], preexisting: set[str]) -> Iterator[str]:
    """Yields all problems. `preexisting` has the Secrets and service accounts that the values expect to exist."""
    yield from duplicates(objects)
    yield from selectors(objects)
    yield from ports(objects)
    yield from references(objects, preexisting)
    yield from budgets(objects)
    for owner, pod in pods(objects):
        claims = {claim["metadata"]["name"] for claim in owner["spec"].get("volumeClaimTemplates", [])}
        for problem in pod_problems(pod, claims):
            yield f"{name_of(owner)}: {problem}"


def duplicates(objects: list[Object]) -> Iterator[str]:
    names = [(resource["apiVersion"], name_of(resource)) for resource in objects]
    for name in {name for name in names if names.count(name) > 1}:
        yield f"{name[1]} is rendered twice"


def labels(resource: Object) -> dict[str, str]:
    return dict(resource["metadata"].get("labels", {}))


def matches(selector: dict[str, str], resource: Object) -> bool:
    return {item for item in selector.items() if item[0] != POD_NAME_LABEL} <= labels(resource).items()


def selectors(objects: list[Object]) -> Iterator[str]:
    """Selectors match the intended Pods, and use only labels that are stable across releases."""
    all_pods = [pod for _, pod in pods(objects)]
    for resource in of_kind(objects, "Deployment", "StatefulSet", "DaemonSet"):
        selector = resource["spec"]["selector"]["matchLabels"]
        if selector.keys() != STABLE_LABELS:
            yield f"{name_of(resource)} selects by {sorted(selector)}"
        if sum(matches(selector, pod) for pod in all_pods) != 1 or not matches(selector, resource["spec"]["template"]):
            yield f"{name_of(resource)} does not select exactly its own Pods"
        for claim in resource["spec"].get("volumeClaimTemplates", []):
            if labels(claim).keys() != STABLE_LABELS:
                yield f"{name_of(resource)}: its claims have labels that may change"
    for resource in of_kind(objects, "Service", "PodDisruptionBudget", "NetworkPolicy"):
        for selector in selected(resource):
            if selector.keys() >= STABLE_LABELS and not any(matches(selector, pod) for pod in all_pods):
                yield f"{name_of(resource)} selects no Pod: {selector}"
    for resource in of_kind(objects, "StatefulSet"):
        if resource["spec"]["serviceName"] not in [service["metadata"]["name"] for service in of_kind(objects, "Service")]:
            yield f"{name_of(resource)}: its Service is missing"


def selected(resource: Any) -> Iterator[dict[str, str]]:
    """Yields all Pod selectors within an object."""
    if isinstance(resource, dict):
        for key, value in resource.items():
            if key in ("selector", "podSelector") and isinstance(value, dict):
                yield value.get("matchLabels", value)
            else:
                yield from selected(value)
    elif isinstance(resource, list):
        for value in resource:
            yield from selected(value)


def container_ports(pod: Object) -> dict[str, tuple[int, str]]:
    """Returns each port's number and protocol, by name."""
    listed = [port for container in pod["spec"]["containers"] for port in container.get("ports", [])]
    return {port["name"]: (port["containerPort"], port.get("protocol", "TCP")) for port in listed}


def ports(objects: list[Object]) -> Iterator[str]:
    """Every port that an object refers to exists on a container or Service."""
    services = {resource["metadata"]["name"]: resource for resource in of_kind(objects, "Service")}
    for name, service in services.items():
        for _, pod in pods(objects):
            if not matches(service["spec"]["selector"], pod):
                continue
            exposed = container_ports(pod)
            for port in service["spec"]["ports"]:
                if exposed.get(port["targetPort"], (0, ""))[1] != port.get("protocol", "TCP"):
                    yield f"Service {name}: no container has its port {port['name']}"
    for resource in of_kind(objects, "NetworkPolicy"):
        selected_pods = [pod for _, pod in pods(objects) if matches(resource["spec"]["podSelector"]["matchLabels"], pod)]
        open_ports = {port for pod in selected_pods for port in container_ports(pod).values()}
        for rule in resource["spec"].get("ingress", []):
            for port in rule.get("ports", []):
                if (port["port"], port.get("protocol", "TCP")) not in open_ports:
                    yield f"{name_of(resource)} opens port {port['port']}, which its Pods do not have"
    backends = [
        (resource, path["backend"]["service"]["name"], path["backend"]["service"]["port"]["name"])
        for resource in of_kind(objects, "Ingress")
        for rule in resource["spec"]["rules"]
        for path in rule["http"]["paths"]
    ] + [
        (resource, backend["name"], backend["port"])
        for resource in of_kind(objects, "HTTPRoute")
        for rule in resource["spec"]["rules"]
        for backend in rule["backendRefs"]
    ]
    for resource, name, required in backends:
        listed = services.get(name, {"spec": {"ports": []}})["spec"]["ports"]
        if required not in [port[field] for port in listed for field in ("name", "port")]:
            yield f"{name_of(resource)}: Service {name} has no port {required}"
    for resource in of_kind(objects, "ServiceMonitor"):
        selector = resource["spec"]["selector"]["matchLabels"]
        # A node serves the metrics of all its services on the gateway's admin port.
        has_nodes = any(labels(each).get("app.kubernetes.io/component") == "node" for each in services.values())
        for component, expected in {"metad": int(not has_nodes), "gateway": 1, "vendor": int(not has_nodes)}.items():
            scraped = [
                service
                for service in services.values()
                if matches(selector, service)
                and labels(service).get("app.kubernetes.io/component") == component
                and resource["spec"]["endpoints"][0]["port"] in [port["name"] for port in service["spec"]["ports"]]
            ]
            if len(scraped) != expected:
                yield f"{name_of(resource)} scrapes {component} through {len(scraped)} Services"


def created_secrets(objects: list[Object]) -> dict[str, set[str]]:
    """Returns the keys of each Secret that the chart renders or that its keygen Job creates."""
    created = {resource["metadata"]["name"]: set(resource["stringData"]) for resource in of_kind(objects, "Secret")}
    for owner, pod in pods(objects):
        arguments = pod["spec"]["containers"][0].get("args", [])
        if owner["kind"] != "Job" or arguments[:1] != ["keygen"]:
            continue
        for flag, value in pairwise(arguments):
            if flag == "--root-keys":
                created[value] = {"rootUser", "rootPassword"}
            elif flag in ("--cluster-secret", "--kek", "--join-key"):
                name, key = value.split("/")
                created[name] = {key}
    return created


def references(objects: list[Object], preexisting: set[str]) -> Iterator[str]:
    """Every Secret, ConfigMap and service account that a Pod refers to exists."""
    secrets = created_secrets(objects)
    maps = {resource["metadata"]["name"]: resource for resource in of_kind(objects, "ConfigMap")}
    accounts = {resource["metadata"]["name"]: resource for resource in of_kind(objects, "ServiceAccount")}
    for owner, pod in pods(objects):
        spec = pod["spec"]
        required = [
            (entry["valueFrom"]["secretKeyRef"]["name"], {entry["valueFrom"]["secretKeyRef"]["key"]})
            for container in spec["containers"]
            for entry in container.get("env", [])
            if "secretKeyRef" in entry.get("valueFrom", {})
        ]
        for source in sources(spec.get("volumes", [])):
            if secret := source.get("secret"):
                name = secret.get("name", secret.get("secretName"))
                required.append((name, {item["key"] for item in secret.get("items", [])}))
            if (listed := source.get("configMap")) and listed["name"] not in {*maps, "kube-root-ca.crt"}:
                yield f"{name_of(owner)}: the chart does not create the ConfigMap {listed['name']}"
        for name, keys in required:
            if name not in preexisting and not keys <= secrets.get(name, set()):
                yield f"{name_of(owner)}: the chart does not create the Secret {name} with {sorted(keys)}"
        account = spec["serviceAccountName"]
        if account == "default" or account in preexisting:
            continue
        if account not in accounts:
            yield f"{name_of(owner)}: the chart does not create the service account {account}"
        hook = owner["metadata"].get("annotations", {}).get("helm.sh/hook", "")
        if hook.startswith("pre-") and not is_hook(accounts[account]):
            yield f"{name_of(owner)} runs before its service account exists"


def sources(volumes: list[Object]) -> Iterator[Object]:
    for volume in volumes:
        yield volume
        yield from volume.get("projected", {}).get("sources", [])


def budgets(objects: list[Object]) -> Iterator[str]:
    """Disruption budgets preserve a majority of the metadata nodes, and allow every node to be drained."""
    owners = of_kind(objects, "Deployment", "StatefulSet")
    for resource in of_kind(objects, "PodDisruptionBudget"):
        selector = resource["spec"]["selector"]["matchLabels"]
        replicas = [owner["spec"].get("replicas", 2) for owner in owners if matches(selector, owner["spec"]["template"])]
        unavailable = resource["spec"]["maxUnavailable"]
        if not replicas or unavailable < 1 or replicas[0] < 2:
            yield f"{name_of(resource)} blocks node drains"
        elif selector["app.kubernetes.io/component"] in ("metad", "node") and (replicas[0] - unavailable) * 2 <= replicas[0]:
            yield f"{name_of(resource)} can break the quorum: it allows {unavailable} of {replicas[0]} evictions"


def pod_problems(pod: Object, claims: set[str]) -> Iterator[str]:
    """Checks a Pod against the `restricted` Pod Security Standard and the chart's own guarantees."""
    spec = pod["spec"]
    component = labels(pod)["app.kubernetes.io/component"]
    if spec["enableServiceLinks"] or spec["automountServiceAccountToken"] != (component == "keygen"):
        yield "it has service links enabled, or the wrong automountServiceAccountToken"
    context = spec["securityContext"]
    if not context["runAsNonRoot"] or context["seccompProfile"]["type"] != "RuntimeDefault":
        yield "its security context is not restricted"
    volumes: dict[str, Object] = {volume["name"]: volume for volume in spec.get("volumes", [])} | {name: {} for name in claims}
    for container in spec["containers"]:
        context = container["securityContext"]
        if context["allowPrivilegeEscalation"] or context["capabilities"] != {"drop": ["ALL"]}:
            yield "the container's security context is not restricted"
        if not context["readOnlyRootFilesystem"]:
            yield "its root file system is writable"
        names = [entry["name"] for entry in container.get("env", [])]
        if len(names) != len(set(names)):
            yield f"a variable is set twice: {sorted(names)}"
        for entry in container.get("env", []):
            if not isinstance(entry.get("value", ""), str):
                yield f"{entry['name']} is not a string"
        for mount in container.get("volumeMounts", []):
            if mount["name"] not in volumes:
                yield f"there is no volume {mount['name']}"
        numbers = container_ports(pod)
        for probe in ("startupProbe", "livenessProbe", "readinessProbe"):
            if probe in container and container[probe]["httpGet"]["port"] not in numbers:
                yield f"its {probe} uses a port that it does not have"
    items = volumes.get("secrets", {}).get("projected", {"sources": []})["sources"]
    files = {item["path"] for source in items for item in source["secret"]["items"]}
    has_token = any(entry["name"] == "ULLAGE_METRICS_TOKEN_FILE" for entry in spec["containers"][0].get("env", []))
    if files != SECRETS[component] | ({"metrics-token"} if has_token else set()):
        yield f"it has the secrets {sorted(files)}"
