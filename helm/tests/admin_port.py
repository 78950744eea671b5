"""Checks that the servers and clients of the admin ports agree on HTTPS and on the metrics token."""

from collections.abc import Iterator
from pathlib import Path

import cluster
from features import NAME, named
from objects import labels, sources
from rendering import RELEASE, Chart, Object, RenderError, name_of, of_kind, pods

HOST = f"{NAME}-admin.default.svc.example.internal"
SERVICES = ("gateway", "metad", "vendor")


def problems(chart: Chart, everything: Path) -> Iterator[str]:
    """Enables each feature without the other."""
    for cert, token in (("cert", ""), ("", "bearer")):
        values = {"adminTls": {"certSecret": cert}, "metrics": {"tokenSecret": token, "buckets": True}}
        objects = chart.objects(everything, values=values)
        yield from pod_problems(objects, cert, token)
        yield from monitor_problems(objects, cert, token)
        backend = named(objects, "Ingress", "console")["metadata"]["annotations"].get(
            "nginx.ingress.kubernetes.io/backend-protocol"
        )
        protocol = named(objects, "Service", "admin")["spec"]["ports"][0].get("appProtocol")
        if (backend, protocol) != (("HTTPS", "https") if cert else (None, None)):
            yield f"{values}: the console's Ingress uses {backend}, and its Service {protocol}"
    yield from shrinking_cannot_change_scheme(chart)


def secret_at(spec: Object, path: str) -> str:
    """Returns SECRET/KEY of the file at `path`, or `path` itself if no Secret is mounted there."""
    folder, _, file = path.rpartition("/")
    mounts = [mount["name"] for mount in spec["containers"][0].get("volumeMounts", []) if mount["mountPath"] == folder]
    for source in sources([volume for volume in spec.get("volumes", []) if volume["name"] in mounts]):
        if secret := source.get("secret"):
            for item in secret.get("items", [{"key": file, "path": file}]):
                if item["path"] == file:
                    return f"{secret.get('name', secret.get('secretName'))}/{item['key']}"
    return path


def pod_problems(objects: list[Object], cert: str, token: str) -> Iterator[str]:
    for owner, pod in pods(objects):
        component = labels(pod)["app.kubernetes.io/component"]
        container = pod["spec"]["containers"][0]
        env = {entry["name"]: entry.get("value", "") for entry in container.get("env", [])}
        is_client, serves_https = component in ("admin", "backup"), cert and component == "gateway"
        for name, applies, expected in (
            ("ULLAGE_ADMIN_TLS_CERT_FILE", serves_https, f"{cert}/tls.crt"),
            ("ULLAGE_ADMIN_TLS_KEY_FILE", serves_https, f"{cert}/tls.key"),
            ("ULLAGE_ADMIN_CA", cert and is_client, f"{cert}/ca.crt"),
            ("ULLAGE_ADMIN_ENDPOINT", is_client, f"{'https' if cert else 'http'}://{HOST}:9001"),
            ("ULLAGE_METRICS_TOKEN_FILE", token and component in SERVICES, f"{token}/token"),
        ):
            if (found := secret_at(pod["spec"], env.get(name, ""))) != (expected if applies else ""):
                yield f"{name_of(owner)}: {name} refers to {found!r}"
        for field, probe in container.items():
            if field.endswith("Probe") and probe["httpGet"].get("scheme") != ("HTTPS" if serves_https else None):
                yield f"{name_of(owner)}: its {field} has the wrong scheme"


def monitor_problems(objects: list[Object], cert: str, token: str) -> Iterator[str]:
    [monitor] = of_kind(objects, "ServiceMonitor")
    authorization = {"credentials": {"name": token, "key": "token"}} if token else None
    tls = {"serverName": HOST, "ca": {"secret": {"name": cert, "key": "ca.crt"}}}
    for component in SERVICES:
        scrapes = [
            (endpoint["path"], endpoint.get("authorization"), endpoint.get("scheme"), endpoint.get("tlsConfig"))
            for endpoint in monitor["spec"]["endpoints"]
            if all(
                (rule["regex"] == component) == (rule["action"] == "keep") for rule in endpoint["relabelings"] if "action" in rule
            )
        ]
        paths = ["/metrics", "/metrics/buckets"] if component == "gateway" else ["/metrics"]
        transport = ("https", tls) if cert and component == "gateway" else (None, None)
        if scrapes != [(path, authorization, *transport) for path in paths]:
            yield f"the ServiceMonitor scrapes {component} with {scrapes}"


def shrinking_cannot_change_scheme(chart: Chart) -> Iterator[str]:
    """The hooks that remove Pods run while the gateways still serve plain HTTP."""
    with cluster.running(chart.objects(), RELEASE, {"metad": 5, "gateway": 2}, "20Gi") as url:
        for cert, replicas, is_rejected in (("cert", 3, True), ("cert", 5, False), ("", 3, False)):
            values = {"adminTls": {"certSecret": cert}, "metad": {"replicas": replicas}}
            try:
                chart.text(values=values, flags=(*cluster.SERVER_FLAGS, url))
                if is_rejected:
                    yield f"not rejected for a running release: {values}"
            except RenderError as error:
                if not is_rejected or "separate upgrades" not in str(error):
                    yield f"{values}: {error}"
