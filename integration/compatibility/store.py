"""Runs a new node with four disks, TLS and the three accounts that the suites need."""

import json
import os
import secrets
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path

# The default ports are free, because the network namespace is private.
ADDRESS = "127.0.0.1:9000"
DISKS = 4
LAYOUT = "3+1 shards"
START_TIMEOUT_S = 120


@dataclass(frozen=True)
class Keys:
    access: str = field(default_factory=lambda: secrets.token_hex(10).upper())
    secret: str = field(default_factory=lambda: secrets.token_hex(20))

    def flags(self) -> list[str]:
        return ["--access-key", self.access, "--secret-key", self.secret]


@dataclass(frozen=True)
class Store:
    directory: Path
    region: str
    owner: Keys = field(default_factory=Keys)
    other_account: Keys = field(default_factory=Keys)
    third_account: Keys = field(default_factory=Keys)

    @property
    def certificate(self) -> str:
        return str(self.directory / "certificate.pem")

    def environment(self) -> dict[str, str]:
        """Returns a suite's entire environment, which excludes the caller's credentials, profiles and proxies."""
        return {
            "PATH": os.environ["PATH"],
            "HOME": str(self.directory),
            "TMPDIR": str(self.directory),
            "SSL_CERT_FILE": self.certificate,
            "REQUESTS_CA_BUNDLE": self.certificate,
            "AWS_CA_BUNDLE": self.certificate,
            "AWS_ENDPOINT_URL": f"https://{ADDRESS}",
            "AWS_DEFAULT_REGION": self.region,
            "AWS_ACCESS_KEY_ID": self.owner.access,
            "AWS_SECRET_ACCESS_KEY": self.owner.secret,
            "AWS_EC2_METADATA_DISABLED": "true",
            "MOTO_TEST_ALLOW_AWS_REQUEST": "true",
            "SWIFT_TEST_CONFIG_FILE": str(self.directory / "swift.conf"),
            "SERVER_ENDPOINT": ADDRESS,
            "ACCESS_KEY": self.owner.access,
            "SECRET_KEY": self.owner.secret,
            "ENABLE_HTTPS": "1",
            "MINT_MODE": "full",
        }


@contextmanager
def running(binary: Path, region: str, log: Path) -> Iterator[Store]:
    """Starts a store, and removes it afterwards."""
    with tempfile.TemporaryDirectory(dir=log.parent) as directory, log.open("w") as output:
        store = Store(Path(directory), region)
        key, data = f"{directory}/key.pem", f"{directory}/data"
        request = "openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=ullage -addext subjectAltName=IP:127.0.0.1"
        subprocess.run([*request.split(), "-keyout", key, "-out", store.certificate], check=True, stderr=output)
        secret_file = Path(directory, "node.secret")
        subprocess.run([binary, "keygen", "--node", secret_file], env={}, check=True, stdout=output, stderr=output)
        flags = ["--data", data, "--secret-file", str(secret_file), "--region", region]
        flags += ["--tls-cert-file", store.certificate, "--tls-key-file", key]
        flags += [f"--disk={directory}/disk-{number}" for number in range(DISKS)]
        admin = [str(binary), "admin", "--data", data]
        root = root_environment(secret_file)
        with subprocess.Popen([binary, "node", *flags], env={}, stdout=output, stderr=output) as process:
            try:
                wait_for_disks(process, admin, root, log)
                for command in [
                    ["account", "create", "owner", *store.owner.flags()],
                    ["account", "create", "other", *store.other_account.flags()],
                    ["account", "create", "third", *store.third_account.flags()],
                ]:
                    subprocess.run([*admin, *command], env=root, check=True, stdout=output, stderr=output)
                yield store
            finally:
                process.terminate()


def root_environment(secret_file: Path) -> dict[str, str]:
    keys = dict(line.split(" = ") for line in secret_file.read_text().splitlines() if line.startswith("root_"))
    return {"AWS_ACCESS_KEY_ID": keys["root_access_key"], "AWS_SECRET_ACCESS_KEY": keys["root_secret_key"]}


def wait_for_disks(process: subprocess.Popen[bytes], admin: list[str], root: dict[str, str], log: Path) -> None:
    """Waits until the node writes to all disks. It is ready as soon as one is online."""
    deadline = time.monotonic() + START_TIMEOUT_S
    while process.poll() is None and time.monotonic() < deadline:
        status = subprocess.run([*admin, "--json", "status"], env=root, check=False, capture_output=True)
        protection = json.loads(status.stdout or "{}").get("protection") or {}
        if (protection.get("disks_online"), protection.get("written_as")) == (DISKS, LAYOUT):
            return
        time.sleep(0.2)
    raise SystemExit(f"The store did not start: see {log}")
