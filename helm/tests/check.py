"""Checks the chart. Renders it with each file in `values/`, validates the output against the Kubernetes schemas, and checks that
the objects are consistent with each other. integration/scripts/check-chart.sh installs the tools and runs this."""

import argparse
import re
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

import yaml
from kubernetes_validate import SchemaNotFoundError, ValidationError, latest_version, validate

import admin_port
import cluster
import existing_data
import features
import nodes
import objects
import values
from rendering import RELEASE, Chart, Object, RenderError, name_of, of_kind, parsed, pods

TESTS = Path(__file__).parent
SOURCES = TESTS.parent / "ullage"
DEFAULTS = Path("/dev/null")
OPENSHIFT = ("--api-versions", "security.openshift.io/v1")
# Secrets and service accounts that the values of each case expect to exist.
PREEXISTING = {
    "everything": {"backup-user", "reports-user", "backup-keys", "backup-encryption", "admin-tls", "metrics-token"},
    "daemonset": {"minio", "mine", "vault-kek", "s3-tls", "my-account"},
    "nodes": {"s3-tls", "admin-tls", "metrics-token", "backup-keys"},
    "given-secrets": {f"{RELEASE}-ullage-{kind}" for kind in ("cluster", "kek", "join", "root")},
}


def cases() -> list[Path]:
    """Returns the values files to render."""
    return [DEFAULTS, *sorted(SOURCES.glob("values-*.yaml")), *sorted(TESTS.glob("values/*.yaml"))]


def check_rendering(charts: list[Chart]) -> Iterator[str]:
    """Every case renders valid objects, identically with each Helm version and when repeated."""
    oldest = (yaml.safe_load((SOURCES / "Chart.yaml").read_text())["kubeVersion"]).removeprefix(">=").removesuffix("-0")
    for case in cases():
        texts = [chart.text(case) for chart in [*charts, charts[0]]]
        if len(set(texts)) > 1:
            yield f"{case.name}: the output differs between runs or Helm versions"
        resources = parsed(texts[0])
        for problem in objects.problems(resources, PREEXISTING.get(case.stem, set())):
            yield f"{case.name}: {problem}"
        for version in (oldest, latest_version()):
            for each in resources:
                try:
                    validate(each, version, strict=True)
                except ValidationError as error:
                    yield f"{case.name}: {name_of(each)}, Kubernetes {version}: {'.'.join(map(str, error.path))}: {error.message}"
                except SchemaNotFoundError:
                    if each["kind"] not in ("ServiceMonitor", "PrometheusRule", "HTTPRoute"):
                        yield f"{case.name}: Kubernetes {version} has no {each['apiVersion']} {each['kind']}"


def check_next_release(chart: Chart, next_release: Chart) -> Iterator[str]:
    """A new chart version with the same image restarts no Pods and changes no immutable fields."""
    same_image = {"image": {"tag": "1"}}
    before = chart.objects(values=same_image)
    after = next_release.objects(values=same_image, flags=("--is-upgrade",))
    for old, new in zip(before, after, strict=True):
        if old["kind"] in ("Deployment", "StatefulSet") and old["spec"] != new["spec"]:
            yield f"{name_of(old)} differs in the next release of the chart"


def check_openshift(chart: Chart) -> Iterator[str]:
    """OpenShift assigns user and group IDs, so the chart must not set them."""
    for owner, pod in pods(chart.objects(flags=OPENSHIFT)):
        for name in ("runAsUser", "runAsGroup", "fsGroup"):
            if name in pod["spec"]["securityContext"]:
                yield f"{name_of(owner)} has {name} on OpenShift"


def check_invalid_values(charts: list[Chart]) -> Iterator[str]:
    """Invalid values are rejected with a message that names them."""
    for case in yaml.safe_load((TESTS / "invalid.yaml").read_text()):
        for chart in charts:
            try:
                chart.text(values=case["values"])
                yield f"not rejected: {case['values']}"
            except RenderError as error:
                # Helm versions use different separators in the paths of values.
                message = re.sub(r"(?<=\w)/(?=\w)", ".", str(error))
                for word in case["mentions"]:
                    if str(word) not in message:
                        yield f"{case['values']} is rejected without mentioning {word!r}: {message}"


def check_resizing(chart: Chart) -> Iterator[str]:
    """An upgrade checks Pods before it removes them, and rejects a change of the volume size."""
    with cluster.running(chart.objects(), RELEASE, {"metad": 5, "vendor": 4}, "100Gi") as url:
        flags = (*cluster.SERVER_FLAGS, url)
        sizes: Object = {"metad": {"persistence": {"size": "102400Mi"}}}
        for overrides, words in (
            (sizes, ["1 of the vendors", "vendor.replicas", "ullage admin vendor drain", "vendor.allowScaleDown"]),
            (sizes | {"vendor": {"kind": "DaemonSet", "hostPaths": [{"path": "/mnt"}]}}, ["4 of the vendors", "vendor.kind"]),
            ({"vendor": {"replicas": 4}}, ["metad.persistence.size", "100Gi", '"20Gi"', "--cascade=orphan"]),
        ):
            try:
                chart.text(values=overrides, flags=flags)
                yield f"not rejected for a running release: {overrides}"
            except RenderError as error:
                yield from (f"{overrides}: {word!r} is missing from {error}" for word in words if word not in str(error))
        resources = chart.objects(values=sizes | {"vendor": {"allowScaleDown": True}}, flags=flags)
        jobs = {job["metadata"]["name"]: job["spec"]["template"]["spec"] for job in of_kind(resources, "Job")}
        weights = {
            job["metadata"]["name"]: int(job["metadata"]["annotations"]["helm.sh/hook-weight"]) for job in of_kind(resources, "Job")
        }
        if weights[f"{RELEASE}-ullage-shrink-vendor"] >= weights[f"{RELEASE}-ullage-shrink-metad"]:
            yield "metadata nodes are removed before the vendors are checked to be empty"
        nodes = [f"{RELEASE}-ullage-metad-{number}.{cluster.DOMAIN}:9310" for number in (4, 3)]
        for name, expected in {
            "metad": ["admin", "metad", "remove", *nodes, "--if-exists"],
            "vendor": ["admin", "vendor", "check-empty", f"{RELEASE}-ullage-vendor-", "--from", "3"],
        }.items():
            job = jobs.get(f"{RELEASE}-ullage-shrink-{name}", {"containers": [{"args": None}]})
            if job["containers"][0]["args"] != expected:
                yield f"the shrink Job for {name} has the wrong arguments: {job['containers'][0]['args']}"


def check_rejoining(chart: Chart) -> Iterator[str]:
    """Removed metadata nodes cannot rejoin with their old volumes."""
    more = {"metad": {"replicas": 5}}
    old = f"data-{RELEASE}-ullage-metad-3"
    for claims, expected in (((), None), ((f"data-{RELEASE}-ullage-metad-1", old), f"delete pvc {old}\n")):
        with cluster.running(chart.objects(), RELEASE, {"metad": 3}, "20Gi", claims) as url:
            message = None
            try:
                chart.text(values=more, flags=(*cluster.SERVER_FLAGS, url))
            except RenderError as error:
                message = str(error)
        if (message is None) != (expected is None) or (expected or "") not in (message or ""):
            yield f"scaling to 5 metadata nodes with the claims {claims}: {message}"


def check_versions() -> Iterator[str]:
    """The chart's version matches Cargo.toml, and the READMEs refer to the image of that version."""
    chart = yaml.safe_load((SOURCES / "Chart.yaml").read_text())
    cargo = (TESTS.parents[1] / "Cargo.toml").read_text()
    version = re.search(r'^version = "(.*)"', cargo, re.MULTILINE)
    if version is None or {chart["appVersion"], chart["version"]} != {version[1]}:
        yield "the versions in Chart.yaml and Cargo.toml differ"
    for page in (TESTS.parents[1] / "README.md", SOURCES / "README.md"):
        if set(re.findall(r"\bullage:(\d[\w.-]*)", page.read_text())) != {chart["appVersion"]}:
            yield f"{page} must refer to the image version in Chart.yaml, and to no other"


def main() -> int:
    """Prints all problems, and returns 1 if there are any."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("helm", nargs="+", type=Path, help="Helm binaries that the chart must work with")
    programs: list[Path] = parser.parse_args().helm
    with tempfile.TemporaryDirectory() as work:

        def package(*flags: str) -> Path:
            command = [str(programs[0]), "package", str(SOURCES), "--destination", work, *flags]
            output = subprocess.run(command, capture_output=True, text=True, check=True).stdout
            return Path(output.rpartition(": ")[2].strip())

        released = package()
        charts = [Chart(helm, released) for helm in programs]
        next_release = Chart(programs[0], package("--version", "999.0.0", "--app-version", "999.0.0"))
        # Together, these files enable every part of the chart.
        contexts = [DEFAULTS, *(TESTS / "values" / f"{name}.yaml" for name in ("everything", "daemonset", "outside", "nodes"))]
        changes = yaml.safe_load((TESTS / "changes.yaml").read_text())
        problems = [
            *check_versions(),
            *check_rendering(charts),
            *check_next_release(charts[0], next_release),
            *check_openshift(charts[0]),
            *check_invalid_values(charts),
            *admin_port.problems(charts[0], TESTS / "values" / "everything.yaml"),
            *nodes.problems(charts[0], TESTS / "values" / "nodes.yaml"),
            *features.problems(charts[0], TESTS / "values" / "everything.yaml", SOURCES / "README.md"),
            *[problem for chart in charts for problem in existing_data.problems(chart)],
            *[problem for chart in charts for problem in (*check_resizing(chart), *check_rejoining(chart))],
            *values.problems(charts[0], SOURCES, contexts, changes),
        ]
    for problem in problems:
        print(problem, file=sys.stderr)
    print(f"chart: {len(cases())} sets of values, {len(problems)} problems")
    return 1 if problems else 0


if __name__ == "__main__":
    sys.exit(main())
