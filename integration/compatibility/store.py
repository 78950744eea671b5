"""Runs a new standalone store with TLS and the three accounts that the suites need."""

import os
import secrets
import subprocess
import tempfile
import time
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path

# The default ports are free, because the network namespace is private.
ADDRESS = "127.0.0.1:9000"
READY = "http://127.0.0.1:9001/health/ready"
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
        flags = ["--data", data, "--region", region, "--tls-cert-file", store.certificate, "--tls-key-file", key]
        with subprocess.Popen([binary, "standalone", *flags], env={}, stdout=output, stderr=output) as process:
            try:
                wait_until_ready(process, log)
                for command in [
                    ["account", "create", "owner", *store.owner.flags()],
                    ["account", "create", "other", *store.other_account.flags()],
                    ["account", "create", "third", *store.third_account.flags()],
                ]:
                    subprocess.run(
                        [binary, "admin", "--data", data, "--region", region, *command],
                        env={},
                        check=True,
                        stdout=output,
                        stderr=output,
                    )
                yield store
            finally:
                process.terminate()


def wait_until_ready(process: subprocess.Popen[bytes], log: Path) -> None:
    direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    deadline = time.monotonic() + START_TIMEOUT_S
    while process.poll() is None and time.monotonic() < deadline:
        try:
            direct.open(READY, timeout=START_TIMEOUT_S).close()
        except OSError:
            time.sleep(0.2)
        else:
            return
    raise SystemExit(f"The store did not start: see {log}")
