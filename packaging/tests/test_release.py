"""Assembles a release from the real binary (ULLAGE_BIN, or that of `make build`) and inspects its files.

A machine builds only its own architecture, so small placeholders stand in for the other one's packages.
"""

import hashlib
import io
import json
import os
import platform
import shutil
import subprocess
import sys
import tarfile
import tomllib
import unittest
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

ROOT = Path(__file__).resolve().parents[2]
VERSION = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]["version"]
NATIVE, OTHER = ("arm64", "amd64") if platform.machine() == "aarch64" else ("amd64", "arm64")
REPOSITORY = "registry.example.com:5000/storage/ullage"
SOURCE = "https://example.com/storage/ullage"
TOOLS = os.environ.get("LINT_TOOLS", "target/lint-tools")
PLACEHOLDER = b"a binary for another architecture"


class CommandError(Exception):
    pass


def run(*command: str | Path, cwd: Path = ROOT, **variables: str) -> str:
    result = subprocess.run(command, cwd=cwd, env=os.environ | variables, capture_output=True, text=True)
    if result.returncode != 0:
        raise CommandError(result.stdout + result.stderr)
    return result.stdout


def require(is_met: bool, test: str, reason: str) -> None:
    """Skips a test visibly, because unittest only counts skipped tests. CI runs the test regardless."""
    if not is_met and os.environ.get("CI") != "true":
        print(f"\nSKIPPED {test}: {reason}", file=sys.stderr)
        raise unittest.SkipTest(reason)


def assemble(packages: Path, *architectures: str, repository: str = REPOSITORY) -> Path:
    output = packages / "output"
    arguments = (str(packages), str(output), TOOLS, *architectures)
    run("packaging/release/assemble.sh", *arguments, IMAGE_REPOSITORY=repository, SOURCE_URL=SOURCE)
    return output


def read_member(archive: bytes, name: str) -> bytes:
    with tarfile.open(fileobj=io.BytesIO(archive)) as tar:
        file = tar.extractfile(next(member for member in tar if member.name.removeprefix("./") == name))
        assert file is not None
        return file.read()


def write_archive(path: Path, name: str, content: bytes) -> None:
    member = tarfile.TarInfo(name)
    member.size = len(content)
    with tarfile.open(path, "w:gz") as tar:
        tar.addfile(member, io.BytesIO(content))


def write_placeholders(packages: Path) -> None:
    name = f"ullage-{VERSION}-linux-{OTHER}"
    write_archive(packages / f"{name}.tar.gz", f"{name}/bin/ullage", PLACEHOLDER)
    write_archive(packages / f"image-{OTHER}.tar.gz", "usr/bin/ullage", PLACEHOLDER)
    (packages / f"ullage_{VERSION}_{OTHER}.deb").write_bytes(PLACEHOLDER)


class ReleaseFiles(unittest.TestCase):
    packages: Path
    output: Path

    @classmethod
    def setUpClass(cls) -> None:
        require(bool(shutil.which("dpkg-shlibdeps")), cls.__name__, "a release includes a .deb, which needs dpkg-dev")
        has_syft = (ROOT / TOOLS / "syft/installed").exists()
        require(has_syft or bool(shutil.which("micromamba")), cls.__name__, "installing Syft needs micromamba")
        # For root, the release scripts install the missing packages.
        if os.geteuid() != 0:
            require(any(map(shutil.which, ("helm", "helm3", "npm"))), cls.__name__, "needs Helm 3, or npm to download it")
            # The image has files of two users, so Buildah needs subordinate user IDs.
            probe = subprocess.run("buildah unshare setpriv --reuid=65532 true", shell=True, capture_output=True)
            require(probe.returncode == 0, cls.__name__, "needs root, or buildah, uidmap and a range in /etc/subuid")
        cls.packages = Path(cls.enterClassContext(TemporaryDirectory()))
        for script in ("packaging/package.sh", "packaging/image.sh"):
            # No test depends on the compression level, and gzip's default takes three times as long.
            run(script, os.environ.get("ULLAGE_BIN", "target/release/ullage"), cls.packages, GZIP="-1")
        write_placeholders(cls.packages)
        (cls.packages / "ullage_0.0.1_amd64.deb").write_text("left over from an earlier version")
        cls.output = assemble(cls.packages, NATIVE, OTHER)

    def test_checksums_cover_exactly_the_documented_files(self) -> None:
        expected = {f"ullage-{VERSION}.oci.tar", f"ullage-{VERSION}.tgz"}
        for architecture in (NATIVE, OTHER):
            name = f"ullage-{VERSION}-linux-{architecture}"
            expected |= {f"{name}.tar.gz", f"{name}.spdx.json", f"ullage_{VERSION}_{architecture}.deb"}
        self.assertEqual({file.name for file in self.output.iterdir()}, expected | {"SHA256SUMS"})
        checked = run("sha256sum", "--check", "--strict", "SHA256SUMS", cwd=self.output, LC_ALL="C")
        self.assertEqual(set(checked.splitlines()), {f"{name}: OK" for name in expected})

    def test_each_platform_of_the_image_has_its_own_binary(self) -> None:
        archive = (self.output / f"ullage-{VERSION}.oci.tar").read_bytes()

        def blob(descriptor: dict[str, Any]) -> bytes:
            return read_member(archive, "blobs/" + descriptor["digest"].replace(":", "/"))

        (index,) = json.loads(read_member(archive, "index.json"))["manifests"]
        images = json.loads(blob(index))["manifests"]
        self.assertCountEqual([image["platform"]["architecture"] for image in images], [NATIVE, OTHER])
        for image in images:
            architecture = image["platform"]["architecture"]
            manifest = json.loads(blob(image))
            config = json.loads(blob(manifest["config"]))
            self.assertEqual((config["os"], config["architecture"]), ("linux", architecture))
            self.assertEqual(config["config"]["User"], "65532:65532")
            self.assertEqual(config["config"]["Labels"]["org.opencontainers.image.version"], VERSION)
            self.assertEqual(config["config"]["Labels"]["org.opencontainers.image.source"], SOURCE)
            name = f"ullage-{VERSION}-linux-{architecture}"
            packaged = read_member((self.output / f"{name}.tar.gz").read_bytes(), f"{name}/bin/ullage")
            (layer,) = manifest["layers"]
            in_image = read_member(blob(layer), "usr/bin/ullage")
            self.assertEqual(hashlib.sha256(in_image).hexdigest(), hashlib.sha256(packaged).hexdigest())

    def test_sbom_lists_shipped_libraries_and_no_test_tools(self) -> None:
        sbom = json.loads((self.output / f"ullage-{VERSION}-linux-{NATIVE}.spdx.json").read_text())
        names = {package["name"] for package in sbom["packages"]}
        self.assertEqual({"openraft", "librocksdb-sys", "preact", "libc6", "ca-certificates"} - names, set())
        self.assertEqual({"proptest", "bindgen", "windows-sys", "playwright-core"} & names, set())

    def test_chart_uses_the_released_image_and_includes_linked_files(self) -> None:
        helm = run("integration/scripts/helm-tool.sh", TOOLS, "3").strip()
        chart = self.output / f"ullage-{VERSION}.tgz"
        lines = [line.split() for line in run(helm, "template", chart).splitlines()]
        self.assertEqual({words[1].strip('"') for words in lines if words[:1] == ["image:"]}, {f"{REPOSITORY}:{VERSION}"})
        alerts = (ROOT / "docs/monitoring/alerts.yaml").read_bytes()
        self.assertEqual(read_member(chart.read_bytes(), "ullage/files/alerts.yaml"), alerts)

    def test_smoke_test_accepts_only_a_working_image(self) -> None:
        require(os.geteuid() == 0, self.id(), "chroot needs root")
        run("integration/scripts/test-image.sh", self.packages / f"image-{NATIVE}.tar.gz")
        with self.assertRaisesRegex(CommandError, "The store exited"):
            run("integration/scripts/test-image.sh", self.packages / f"image-{OTHER}.tar.gz")


class InvalidInput(unittest.TestCase):
    def setUp(self) -> None:
        self.packages = Path(self.enterContext(TemporaryDirectory()))
        write_placeholders(self.packages)

    def test_missing_architecture_leaves_no_partial_release(self) -> None:
        with self.assertRaisesRegex(CommandError, f"{NATIVE}.tar.gz is missing"):
            assemble(self.packages, OTHER, NATIVE)
        self.assertFalse((self.packages / "output").exists())

    def test_rejects_image_from_another_build(self) -> None:
        write_archive(self.packages / f"image-{OTHER}.tar.gz", "usr/bin/ullage", b"an older binary")
        with self.assertRaisesRegex(CommandError, "different binaries"):
            assemble(self.packages, OTHER)

    def test_rejects_repository_with_tag(self) -> None:
        with self.assertRaisesRegex(CommandError, "without a tag"):
            assemble(self.packages, OTHER, repository="ullage:1")


class Versions(unittest.TestCase):
    def check(self, tag: str, version: str = "1.2.3", chart: str = "", app: str = "", heading: str = "") -> str:
        """Runs version.sh in a source tree of its own. Empty arguments agree with `version`."""
        tree = Path(self.enterContext(TemporaryDirectory()))
        for script in ("packaging/release/version.sh", "integration/scripts/common.sh"):
            (tree / script).parent.mkdir(parents=True)
            shutil.copy(ROOT / script, tree / script)
        (tree / "helm/ullage").mkdir(parents=True)
        (tree / "helm/ullage/Chart.yaml").write_text(f"version: {chart or version}\nappVersion: {app or version}\n")
        (tree / "Cargo.toml").write_text(f'version = "{version}"\n')
        (tree / "CHANGELOG.md").write_text(f"## {heading or version}\n")
        return run(tree / "packaging/release/version.sh", tag).strip()

    def test_tag_must_match_version(self) -> None:
        self.assertEqual(self.check("v1.2.3"), "1.2.3")
        for tag in ("v1.2.4", "1.2.3", "v1.2.30"):
            self.assertRaisesRegex(CommandError, "does not match", self.check, tag)

    def test_chart_must_match_version(self) -> None:
        self.assertRaisesRegex(CommandError, "has version 1.2.2", self.check, "", chart="1.2.2")
        self.assertRaisesRegex(CommandError, "has appVersion 1.2.2", self.check, "", app="1.2.2")

    def test_unreleased_version_can_be_built_but_not_tagged(self) -> None:
        self.assertEqual(self.check("", heading="1.2.3 (unreleased)"), "1.2.3")
        self.assertRaisesRegex(CommandError, "CHANGELOG.md", self.check, "v1.2.3", heading="1.2.3 (unreleased)")

    def test_rejects_prerelease_tag(self) -> None:
        self.assertRaisesRegex(CommandError, "suffix", self.check, "v1.2.3-rc1", version="1.2.3-rc1")
