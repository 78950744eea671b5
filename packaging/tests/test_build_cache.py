"""The build cache reuses unchanged crates, and never a stale one. The tests run it on a small workspace with the real Cargo."""

import os
import re
import shutil
import subprocess
import time
import unittest
from pathlib import Path
from tempfile import TemporaryDirectory

ROOT = Path(__file__).resolve().parents[2]
PROGRAMS = {
    "plain": 'fn main() { print!("old") }',
    "including": 'fn main() { print!(include_str!("../../outside file")) }',
    "located": 'fn main() { print!(env!("CARGO_MANIFEST_DIR")) }',
}


class BuildCache(unittest.TestCase):
    def setUp(self) -> None:
        self.directory = Path(self.enterContext(TemporaryDirectory())).resolve()
        self.check_out("first")
        self.assertEqual(self.restore_and_build(), set(PROGRAMS))
        self.execute("integration/scripts/build-cache.sh", "save")

    def execute(self, *command: str) -> str:
        variables = {"XDG_CACHE_HOME": str(self.directory / "cache"), "CARGO_TARGET_DIR": "target", "CARGO_TERM_COLOR": "never"}
        result = subprocess.run(command, cwd=self.checkout, env=os.environ | variables, capture_output=True, text=True)
        self.assertEqual(result.returncode, 0, result.stderr)
        return result.stdout + result.stderr

    def check_out(self, name: str) -> None:
        self.checkout = self.directory / name
        shutil.rmtree(self.checkout, ignore_errors=True)
        shutil.copytree(ROOT / "integration/scripts", self.checkout / "integration/scripts")
        files = {
            ".gitignore": "target",
            "Cargo.toml": f"workspace.members = {list(PROGRAMS)}",
            "Makefile": "export",
            "integration/tests.toml": "",
            "outside file": "old",
        }
        for program, source in PROGRAMS.items():
            files[f"{program}/Cargo.toml"] = f'package.name = "ullage-{program}"'
            files[f"{program}/src/main.rs"] = source
        for path, text in files.items():
            (self.checkout / path).parent.mkdir(parents=True, exist_ok=True)
            (self.checkout / path).write_text(text)
        self.execute("git", "init")
        self.execute("cargo", "generate-lockfile", "--offline")

    def edit(self, name: str) -> Path:
        path = self.checkout / name
        path.write_text(path.read_text().replace("old", "new"))
        return path

    def restore_and_build(self) -> set[str]:
        """Returns the programs that Cargo has compiled."""
        self.execute("integration/scripts/build-cache.sh", "restore")
        return set(re.findall(r"Compiling ullage-(\w+)", self.execute("cargo", "build", "--release", "--offline")))

    def test_rebuilds_only_changed_sources_even_if_they_are_older_than_the_cache(self) -> None:
        self.check_out("first")
        os.utime(self.edit("plain/src/main.rs"), (1, 1))
        self.assertEqual(self.restore_and_build(), {"plain"})
        self.assertEqual(self.execute("target/release/ullage-plain"), "new")

    def test_rebuilds_a_source_that_changed_between_the_build_and_the_save(self) -> None:
        self.edit("plain/src/main.rs")
        self.execute("integration/scripts/build-cache.sh", "save")
        self.check_out("first")
        self.edit("plain/src/main.rs")
        self.assertEqual(self.restore_and_build(), {"plain"})

    def test_ignores_a_cache_from_a_machine_whose_clock_is_ahead(self) -> None:
        future = time.time() + 3600
        for path in (self.checkout / "target").rglob("*"):
            os.utime(path, (future, future))
        self.execute("integration/scripts/build-cache.sh", "save")
        self.check_out("first")
        self.edit("plain/src/main.rs")
        self.assertEqual(self.restore_and_build(), set(PROGRAMS))

    def test_ignores_a_truncated_archive(self) -> None:
        os.truncate(next(self.directory.glob("cache/ullage/*.tar")), 100_001)
        self.check_out("first")
        self.assertEqual(self.restore_and_build(), set(PROGRAMS))

    def test_another_directory_does_not_follow_the_saved_checkout(self) -> None:
        self.check_out("second")
        self.edit("outside file")
        self.assertEqual(self.restore_and_build(), {"including", "located"})
        self.assertEqual(self.execute("target/release/ullage-including"), "new")
        self.assertEqual(self.execute("target/release/ullage-located"), str(self.checkout / "located"))
