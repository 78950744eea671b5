"""Runs each suite, without modifying its code, and parses its results."""

import json
import re
import shutil
import subprocess
import sys
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Literal
from xml.etree import ElementTree

from store import ADDRESS, Store

HERE = Path(__file__).parent
GO_LIBRARIES = Path("/usr/share/gocode")
CASE_TIMEOUT_S = 300

Outcome = Literal["passed", "failed", "skipped"]


@dataclass(frozen=True)
class Case:
    name: str
    outcome: Outcome
    reason: str = ""


@dataclass(frozen=True)
class Run:
    store: Store
    source: Path
    log: Path


def pytest(run: Run, *arguments: str) -> Iterator[Case]:
    report = run.log.with_suffix(".xml")
    shutil.copy(HERE / "skip_rules.py", run.source)
    options = [
        "-p",
        "skip_rules",
        "-o",
        "addopts=",
        "-v",
        "--runxfail",
        "--tb=short",
        f"--timeout={CASE_TIMEOUT_S}",
        f"--junitxml={report}",
    ]
    with run.log.open("w") as log:
        command = [sys.executable, "-m", "pytest", *options, *arguments]
        result = subprocess.run(command, cwd=run.source, env=run.store.environment(), stdout=log, stderr=log, check=False)
    if result.returncode not in (0, 1):
        raise SystemExit(f"pytest did not finish the suite: see {run.log}")
    # A case that fails, and then fails to clean up, is reported twice.
    cases: dict[str, Case] = {}
    for element in ElementTree.parse(report).iter("testcase"):
        name = f"{element.attrib['classname'].rpartition('.')[2]}.{element.attrib['name']}"
        if failures := element.findall("failure") + element.findall("error"):
            case = Case(name, "failed", failures[0].get("message", ""))
        elif skips := element.findall("skipped"):
            case = Case(name, "skipped", skips[0].get("message", ""))
        else:
            case = Case(name, "passed")
        cases.setdefault(element.attrib["classname"] + name, case)
    yield from cases.values()


def swift(run: Run) -> Iterator[Case]:
    store = run.store
    lines = ["[s3api_test]", f"endpoint = https://{ADDRESS}", f"region = {store.region}", f"ca_cert = {store.certificate}"]
    for number, keys in enumerate([store.owner, store.other_account, store.third_account], start=1):
        lines += [f"access_key{number} = {keys.access}", f"secret_key{number} = {keys.secret}"]
    Path(store.environment()["SWIFT_TEST_CONFIG_FILE"]).write_text("\n".join(lines))
    return pytest(run, "test/s3api")


def moto(run: Run) -> Iterator[Case]:
    files = [str(file) for file in sorted(run.source.glob("tests/test_s3/*.py")) if b"mark.aws_verified" in file.read_bytes()]
    return pytest(run, "-m", "aws_verified", *files)


def minio_py(run: Run) -> Iterator[Case]:
    with run.log.open("w") as log:
        command = [sys.executable, "-u", str(HERE / "minio_py.py"), str(run.source / "tests/functional/tests.py")]
        subprocess.run(command, cwd=run.store.directory, env=run.store.environment(), stdout=log, check=True)
    # The status "NA", which the suite reports for a 501 response, counts as a failure.
    outcomes: dict[str, Outcome] = {"PASS": "passed", "SKIPPED": "skipped"}
    for line in run.log.read_text().splitlines():
        entry = json.loads(line)
        yield Case(entry["name"].removeprefix("minio-py:"), outcomes.get(entry["status"], "failed"), entry.get("message", ""))


# Maps a string in a case's source code to the reason for skipping the case.
MINIO_GO_SKIPPED = {
    "datafile-129-MB": "these cases transfer gigabytes in total",
    "x-minio-extract": "uses a MinIO extension",
    '!= "s3.amazonaws.com"': "expects MinIO's responses unless the host is Amazon's",
    "NOTIFY_BUCKET": "needs another AWS service",
}


def minio_go(run: Run) -> Iterator[Case]:
    """The suite cannot select cases, so it is compiled with a second file that runs the case named in its argument."""
    source = (GO_LIBRARIES / "src/github.com/minio/minio-go/v7/functional_tests.go").read_text()
    functions = dict(re.findall(r"(?ms)^func (\w+)\(\) \{(.*?)^\}", source))
    names = list(dict.fromkeys(re.findall(r"(test\w+)\(\)", functions["main"])))
    table = ", ".join(f'"{name}": {name}' for name in names)
    files = {
        "functional_tests.go": source,
        "one.go": f'package main\nimport "os"\nfunc init() {{ map[string]func(){{{table}}}[os.Args[1]](); os.Exit(0) }}\n',
    }
    run.source.mkdir(exist_ok=True)
    for file, text in files.items():
        (run.source / file).write_text(text)
    environment = run.store.environment() | {
        "GO111MODULE": "off",
        "GOPATH": str(GO_LIBRARIES),
        "GOCACHE": str(run.source / "cache"),
    }
    subprocess.run(["go", "build", "-o", "suite", *files], cwd=run.source, env=environment, check=True)
    with run.log.open("w", buffering=1) as log:
        for name in names:
            if reasons := [reason for mark, reason in MINIO_GO_SKIPPED.items() if mark in functions[name]]:
                yield Case(name, "skipped", reasons[0])
                continue
            command = [str(run.source / "suite"), name]
            result = subprocess.run(
                command,
                cwd=run.store.directory,
                env=environment,
                capture_output=True,
                text=True,
                timeout=CASE_TIMEOUT_S,
                check=False,
            )
            log.write(result.stderr)
            if result.returncode == 0 and set(re.findall(r"status=(\w+)", result.stderr)) <= {"PASS"}:
                yield Case(name, "passed")
            else:
                yield Case(name, "failed", " ".join(re.findall(r'(?:alert|error|message)="(.*?)" ', result.stderr)))


# Maps each suite's name to the region that it expects and the function that runs it.
SUITES: dict[str, tuple[str, Callable[[Run], Iterator[Case]]]] = {
    "swift": ("us-east-1", swift),
    "moto": ("us-east-1", moto),
    "minio-go": ("us-east-1", minio_go),
    "botocore": ("us-west-2", lambda run: pytest(run, "tests/integration/test_s3.py")),
    "s3transfer": ("us-west-2", lambda run: pytest(run, "tests/integration")),
    "minio": ("us-east-1", minio_py),
}
