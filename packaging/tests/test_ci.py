"""The CI script ends in time, names what it omits, and hides no failure. The tests run it with a stub for make."""

import os
import re
import shutil
import subprocess
import unittest
from pathlib import Path
from tempfile import TemporaryDirectory

ROOT = Path(__file__).resolve().parents[2]
PARTITION = "test-extended PARTITION=2/4"
FAILURE = "echo '        FAIL [   1.000s] (1/2) ullage::cluster a_test'"
# SIGALRM makes `timeout` act as if its limit had expired. The interrupted test then fails.
OVERRUN = f'trap "{FAILURE}; exit 2" TERM; kill -ALRM $PPID; while :; do sleep 1; done'


class Ci(unittest.TestCase):
    def run_ci(self, target: str = "none", action: str = "", minute: int = 0, commit: str = "0") -> int:
        """Runs the script from `minute` on, with `action` in place of `make TARGET`. Returns its exit code."""
        directory = Path(self.enterContext(TemporaryDirectory()))
        files = {name: (ROOT / name).read_text() for name in (".ci/run", "integration/scripts/common.sh")} | {
            "integration/scripts/build-cache.sh": "",
            "bin/git": f"echo {commit}",
            "bin/make": f'case "$*" in "{target}") {action} ;; esac',
            "bin/timeout": f'echo "limit $3"; exec {shutil.which("timeout")} "$@"',
        }
        for name, text in files.items():
            path = directory / name
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(f"#!/usr/bin/env bash\n{text}\n")
            path.chmod(0o755)
        variables = os.environ | {"PATH": f"{directory}/bin:{os.environ['PATH']}", "SECONDS": str(minute * 60)}
        result = subprocess.run([directory / ".ci/run"], env=variables, stdout=subprocess.PIPE, text=True, timeout=300)
        self.output = result.stdout
        self.states = dict(re.findall(r"^(\S+(?: P\S+)?) .*  (ok|FAILED|not \w+)", self.output, re.MULTILINE))
        return result.returncode

    def test_runs_every_part_of_the_tests_and_lints(self) -> None:
        self.assertEqual(self.run_ci(), 0)
        self.assertEqual(set(self.states.values()), {"ok"})
        tests, lints = re.findall(r"^(?:test|lint): (.*) ##", (ROOT / "Makefile").read_text(), re.MULTILINE)
        self.assertLessEqual({*tests.split(), *lints.split(), PARTITION}, set(self.states))

    def test_commit_selects_the_first_partition(self) -> None:
        self.run_ci(commit="000000f")
        partitions = list(self.states)[-7:]
        self.assertEqual((partitions[0], partitions[-1]), (PARTITION, "test-extended PARTITION=1/4"))

    def test_any_failure_fails_the_job_and_later_parts_still_run(self) -> None:
        for target in ("test-core", "clippy", PARTITION):
            self.assertEqual(self.run_ci(target, "exit 2"), 1)
            self.assertEqual((self.states[target], self.states["test-release"]), ("FAILED", "ok"))

    def test_starts_no_partition_after_minute_65(self) -> None:
        self.assertEqual(self.run_ci(minute=65), 0)
        self.assertEqual((self.states["test-core"], self.states[PARTITION]), ("ok", "not reached"))

    def test_stops_a_partition_at_minute_78_without_failing(self) -> None:
        self.assertEqual(self.run_ci(PARTITION, OVERRUN, minute=60), 0)
        self.assertEqual(self.states[PARTITION], "not finished")
        (limit,) = re.findall(rf"=== {PARTITION}\nlimit (\d+)", self.output)
        self.assertLessEqual(int(limit), 18 * 60)

    def test_failure_in_a_stopped_partition_counts(self) -> None:
        for failure in (FAILURE, "echo '✖ a test of the console (1ms)'", "echo 'FAIL: test_page (test_disks.Disks.test_page)'"):
            self.assertEqual(self.run_ci(PARTITION, f"{failure}; {OVERRUN}"), 1)

    def test_core_must_finish(self) -> None:
        self.assertEqual(self.run_ci("test-core", OVERRUN), 1)
        self.assertEqual(self.run_ci(minute=88), 1)
        self.assertNotIn("limit", self.output)
