"""Checks the chart: renders it with all values in `values/`, and holds what comes out against Kubernetes' schemas and against
itself. Run by integration/scripts/check-chart.sh, which brings the tools."""

import argparse
import re
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

import yaml
from kubernetes_validate import SchemaNotFoundError, ValidationError, latest_version, validate

import cluster
import existing_data
import features
import objects
import values
from rendering import RELEASE, Chart, Object, Refused, name_of, of_kind, parsed, pods

TESTS = Path(__file__).parent
SOURCES = TESTS.parent / "ullage"
DEFAULTS = Path("/dev/null")
OPENSHIFT = ("--api-versions", "security.openshift.io/v1")
# Secrets and service accounts that the values of a case say are there.
GIVEN = {
    "everything": {"backup-user", "reports-user", "backup-keys"},
    "daemonset": {"minio", "mine", "vault-kek", "s3-tls", "my-account"},
    "given-secrets": {f"{RELEASE}-ullage-{kind}" for kind in ("cluster", "kek", "join", "root")},
}


def cases() -> list[Path]:
    """Values to render with."""
    return [DEFAULTS, *sorted(SOURCES.glob("values-*.yaml")), *sorted(TESTS.glob("values/*.yaml"))]


def rendered(charts: list[Chart]) -> Iterator[str]:
    """Every case, with every Helm, twice."""
    oldest = (yaml.safe_load((SOURCES / "Chart.yaml").read_text())["kubeVersion"]).removeprefix(">=").removesuffix("-0")
    for case in cases():
        texts = [chart.text(case) for chart in [*charts, charts[0]]]
        if len(set(texts)) > 1:
            yield f"{case.name}: not every rendering is the same"
        found = parsed(texts[0])
        for problem in objects.problems(found, GIVEN.get(case.stem, set())):
            yield f"{case.name}: {problem}"
        for version in (oldest, latest_version()):
            for each in found:
                try:
                    validate(each, version, strict=True)
                except ValidationError as error:
                    yield f"{case.name}: {name_of(each)}, Kubernetes {version}: {'.'.join(map(str, error.path))}: {error.message}"
                except SchemaNotFoundError:
                    if each["kind"] not in ("ServiceMonitor", "PrometheusRule", "HTTPRoute"):
                        yield f"{case.name}: Kubernetes {version} has no {each['apiVersion']} {each['kind']}"


def lasting(chart: Chart, next_release: Chart) -> Iterator[str]:
    """An upgrade restarts nothing that it does not change, and changes nothing that Kubernetes does not let change."""
    same_image = {"image": {"tag": "1"}}
    before = chart.objects(values=same_image)
    after = next_release.objects(values=same_image, flags=("--is-upgrade",))
    for old, new in zip(before, after, strict=True):
        if old["kind"] in ("Deployment", "StatefulSet") and old["spec"] != new["spec"]:
            yield f"{name_of(old)} differs in the next release of the chart"


def on_openshift(chart: Chart) -> Iterator[str]:
    """Ids are OpenShift's to give."""
    for owner, pod in pods(chart.objects(flags=OPENSHIFT)):
        for name in ("runAsUser", "runAsGroup", "fsGroup"):
            if name in pod["spec"]["securityContext"]:
                yield f"{name_of(owner)} has {name} on OpenShift"


def refused(charts: list[Chart]) -> Iterator[str]:
    """What cannot be is refused, by its name."""
    for case in yaml.safe_load((TESTS / "refused.yaml").read_text()):
        for chart in charts:
            try:
                chart.text(values=case["values"])
                yield f"not refused: {case['values']}"
            except Refused as error:
                # Each Helm writes paths in its own way.
                message = re.sub(r"(?<=\w)/(?=\w)", ".", str(error))
                for word in case["says"]:
                    if str(word) not in message:
                        yield f"{case['values']} is refused without saying {word!r}: {message}"


def beside_running(chart: Chart) -> Iterator[str]:
    """Pods that go for good are asked about first, and volumes that cannot change are not tried."""
    with cluster.running(chart.objects(), RELEASE, {"metad": 5, "vendor": 4}, "100Gi") as url:
        flags = (*cluster.BESIDE, url)
        sizes: Object = {"metad": {"persistence": {"size": "102400Mi"}}}
        for given, words in (
            (sizes, ["1 of the vendors", "vendor.replicas", "ullage admin vendor drain", "vendor.allowScaleDown"]),
            (sizes | {"vendor": {"kind": "DaemonSet", "hostPaths": [{"path": "/mnt"}]}}, ["4 of the vendors", "vendor.kind"]),
            ({"vendor": {"replicas": 4}}, ["metad.persistence.size", "100Gi", '"20Gi"', "--cascade=orphan"]),
        ):
            try:
                chart.text(values=given, flags=flags)
                yield f"not refused beside what runs: {given}"
            except Refused as error:
                yield from (f"{given}: {word!r} is missing in {error}" for word in words if word not in str(error))
        found = chart.objects(values=sizes | {"vendor": {"allowScaleDown": True}}, flags=flags)
        jobs = {job["metadata"]["name"]: job["spec"]["template"]["spec"] for job in of_kind(found, "Job")}
        weights = {
            job["metadata"]["name"]: int(job["metadata"]["annotations"]["helm.sh/hook-weight"]) for job in of_kind(found, "Job")
        }
        if weights[f"{RELEASE}-ullage-shrink-vendor"] >= weights[f"{RELEASE}-ullage-shrink-metad"]:
            yield "metadata nodes leave before it is known whether vendors are empty"
        nodes = [f"{RELEASE}-ullage-metad-{number}.{cluster.DOMAIN}:9310" for number in (4, 3)]
        for name, wanted in {
            "metad": ["admin", "metad", "remove", *nodes, "--if-there"],
            "vendor": ["admin", "vendor", "check-empty", f"{RELEASE}-ullage-vendor-", "--from", "3"],
        }.items():
            job = jobs.get(f"{RELEASE}-ullage-shrink-{name}", {"containers": [{"args": None}]})
            if job["containers"][0]["args"] != wanted:
                yield f"before {name} shrinks, this runs: {job['containers'][0]['args']}"


def coming_back(chart: Chart) -> Iterator[str]:
    """Metadata nodes that were removed do not come back with their old volumes."""
    more = {"metad": {"replicas": 5}}
    old = f"data-{RELEASE}-ullage-metad-3"
    for claims, wanted in (((), None), ((f"data-{RELEASE}-ullage-metad-1", old), f"delete pvc {old}\n")):
        with cluster.running(chart.objects(), RELEASE, {"metad": 3}, "20Gi", claims) as url:
            said = None
            try:
                chart.text(values=more, flags=(*cluster.BESIDE, url))
            except Refused as error:
                said = str(error)
        if (said is None) != (wanted is None) or (wanted or "") not in (said or ""):
            yield f"metadata nodes become 5 beside {claims}: {said}"


def versions() -> Iterator[str]:
    """The chart installs the product that it lies beside, and pages name its image."""
    chart = yaml.safe_load((SOURCES / "Chart.yaml").read_text())
    cargo = (TESTS.parents[1] / "Cargo.toml").read_text()
    version = re.search(r'^version = "(.*)"', cargo, re.MULTILINE)
    if version is None or {chart["appVersion"], chart["version"]} != {version[1]}:
        yield "Chart.yaml has another version than Cargo.toml"
    for page in (TESTS.parents[1] / "README.md", SOURCES / "README.md"):
        if set(re.findall(r"\bullage:(\d[\w.-]*)", page.read_text())) != {chart["appVersion"]}:
            yield f"{page} names another version than Chart.yaml, or none"


def main() -> int:
    """Prints what is wrong, and answers 1 if anything is."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("helm", nargs="+", type=Path, help="Helm programs that the chart must work with")
    programs: list[Path] = parser.parse_args().helm
    with tempfile.TemporaryDirectory() as work:

        def package(*flags: str) -> Path:
            command = [str(programs[0]), "package", str(SOURCES), "--destination", work, *flags]
            made = subprocess.run(command, capture_output=True, text=True, check=True).stdout
            return Path(made.rpartition(": ")[2].strip())

        released = package()
        charts = [Chart(helm, released) for helm in programs]
        next_release = Chart(programs[0], package("--version", "999.0.0", "--app-version", "999.0.0"))
        # Together they have all parts of the chart on.
        contexts = [DEFAULTS, *(TESTS / "values" / f"{name}.yaml" for name in ("everything", "daemonset", "outside"))]
        changes = yaml.safe_load((TESTS / "changes.yaml").read_text())
        found = [
            *versions(),
            *rendered(charts),
            *lasting(charts[0], next_release),
            *on_openshift(charts[0]),
            *refused(charts),
            *features.problems(charts[0], TESTS / "values" / "everything.yaml", SOURCES / "README.md"),
            *[problem for chart in charts for problem in existing_data.problems(chart)],
            *[problem for chart in charts for problem in (*beside_running(chart), *coming_back(chart))],
            *values.problems(charts[0], SOURCES, contexts, changes),
        ]
    for problem in found:
        print(problem, file=sys.stderr)
    print(f"chart: {len(cases())} sets of values, {len(found)} problems")
    return 1 if found else 0


if __name__ == "__main__":
    sys.exit(main())
