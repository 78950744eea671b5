"""Runs each suite against a store of its own and prints the counts. Fails if the failures are not those in known-failures.toml."""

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
        sys.exit(f"No suite {', '.join(unknown)}. There are: {', '.join(SUITES)}")
    if any(json.loads(subprocess.check_output(["ip", "-json", "link", "show", "up"]))):
        sys.exit("This is no new network namespace. Start it with run.sh.")
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    known = tomllib.loads((HERE / "known-failures.toml").read_text())
    logs = work / "logs"
    logs.mkdir(exist_ok=True)
    surprises = 0
    for name in names:
        region, suite = SUITES[name]
        log = logs / f"{name}.log"
        print(f"{name}: running, see {log}", flush=True)
        with store.running(binary, region, logs / f"{name}-store.log") as started:
            cases = list(suite(Run(started, work / "sources" / name, log)))
        surprises += report(name, cases, {case: group["why"] for group in known.get(name, []) for case in group["cases"]})
    if surprises:
        sys.exit(f"{surprises} cases did not end as known-failures.toml says.")


def report(suite: str, cases: list[Case], known: dict[str, str]) -> int:
    """Prints a suite's results, and returns how many were not expected."""
    counts = Counter(case.outcome for case in cases)
    passed, failed = counts["passed"], counts["failed"]
    if passed == 0:
        sys.exit(f"No case of {suite} passed: see its log.")
    print(f"{suite}: {passed + failed} run, {passed} passed, {failed} failed, {counts['left out']} left out")
    failures = {case.name: case.reason for case in cases if case.outcome == "failed"}
    reasons = [f"left out: {case.reason}" for case in cases if case.outcome == "left out"]
    reasons += [f"failed: {known[name]}" for name in failures if name in known]
    for reason, count in Counter(reasons).items():
        print(f"  {count} {reason}")
    surprises = sorted(failures.keys() ^ known.keys())
    for name in surprises:
        print(f"  UNEXPECTED {name}: {' '.join(failures.get(name, 'did not fail').split()):.500}")
    return len(surprises)


if __name__ == "__main__":
    main()
