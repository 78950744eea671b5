"""Runs each suite against a new store and prints the counts. Fails if the failures differ from known-failures.toml."""

import json
import subprocess
import sys
import tomllib
from collections import Counter
from pathlib import Path

import store
from suites import HERE, SUITES, Case, Run


def main() -> None:
    work, binary, names = Path(sys.argv[1]), Path(sys.argv[2]), sys.argv[3:] or list(SUITES)
    if unknown := set(names) - set(SUITES):
        sys.exit(f"Unknown suite: {', '.join(unknown)}. Available suites: {', '.join(SUITES)}")
    if any(json.loads(subprocess.check_output(["ip", "-json", "link", "show", "up"]))):
        sys.exit("This script must run in a new network namespace. Start it with run.sh.")
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    known = tomllib.loads((HERE / "known-failures.toml").read_text())
    logs = work / "logs"
    logs.mkdir(exist_ok=True)
    unexpected = 0
    for name in names:
        region, suite = SUITES[name]
        log = logs / f"{name}.log"
        print(f"{name}: running, see {log}", flush=True)
        with store.running(binary, region, logs / f"{name}-store.log") as started:
            cases = list(suite(Run(started, work / "sources" / name, log)))
        unexpected += report(name, cases, {case: group["reason"] for group in known.get(name, []) for case in group["cases"]})
    if unexpected:
        sys.exit(f"{unexpected} results differ from known-failures.toml.")


def report(suite: str, cases: list[Case], known: dict[str, str]) -> int:
    """Prints a suite's results and returns the number of unexpected ones."""
    counts = Counter(case.outcome for case in cases)
    passed, failed = counts["passed"], counts["failed"]
    if passed == 0:
        sys.exit(f"No case of {suite} passed: see its log.")
    print(f"{suite}: {passed + failed} run, {passed} passed, {failed} failed, {counts['skipped']} skipped")
    failures = {case.name: case.reason for case in cases if case.outcome == "failed"}
    reasons = [f"skipped: {case.reason}" for case in cases if case.outcome == "skipped"]
    reasons += [f"failed: {known[name]}" for name in failures if name in known]
    for reason, count in Counter(reasons).items():
        print(f"  {count} {reason}")
    unexpected = sorted(failures.keys() ^ known.keys())
    for name in unexpected:
        print(f"  UNEXPECTED {name}: {' '.join(failures.get(name, 'did not fail').split()):.500}")
    return len(unexpected)


if __name__ == "__main__":
    main()
