"""A single `ullage node` with one copy of each object, so that every read and write depends on the share."""

import contextlib
import hashlib
import hmac
import http.client
import json
import os
import subprocess
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

# Longer than an NFS client's longest pause between attempts to reconnect.
TIMEOUT_S = 180


def run(command: str, user: str = "root") -> str:
    return subprocess.check_output(command, shell=True, text=True, user=user, timeout=TIMEOUT_S)


def wait_for(what: str, condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + TIMEOUT_S
    while not condition():
        assert time.monotonic() < deadline, f"timed out waiting for {what}"
        time.sleep(1)


class Store:
    def __init__(self, name: str, host: str, flag: str, path: Path) -> None:
        self.name = name
        self.host = host
        self.flag = flag
        self.path = path
        self.log = Path(f"/host/{name}.log")
        self.acknowledged: dict[str, bytes] = {}
        secret = Path("/tmp/secret")
        if not secret.exists():
            run(f"ullage keygen --node {secret}", "ullage")
        self.secrets = dict(line.split(" = ") for line in secret.read_text().splitlines() if line.startswith("root_"))
        self.start()

    def start(self) -> None:
        command = (
            f"ullage node --name nas --data /tmp/{self.name} --secret-file /tmp/secret {self.flag} {self.path}"
            f" --address {self.host} --peers {self.host} --listen {self.host}:9000 --admin-listen {self.host}:9001"
            f" --create-store-at {time.strftime('%FT%TZ', time.gmtime())}"
            " --initial-deletion-delay-ms 0"  # `reclaim_space` waits for the segments to shrink.
        )
        with self.log.open("a") as log:
            self.process = subprocess.Popen(command.split(), stdout=log, stderr=log, user="ullage", group="users")

    def kill(self) -> None:
        self.process.kill()
        self.process.wait(TIMEOUT_S)

    def request(self, method: str, path: str, body: bytes = b"") -> bytes | None:
        """Sends a request to the admin API or to S3. Returns None if it fails."""
        port, service = (9001, "ullage") if path.startswith("/v1/") else (9000, "s3")
        now = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime())
        scope = f"{now[:8]}/us-east-1/{service}/aws4_request"
        headers = {"host": f"{self.host}:{port}", "x-amz-content-sha256": "UNSIGNED-PAYLOAD", "x-amz-date": now}
        names = ";".join(headers)
        canonical = "\n".join([method, path, "", *(f"{name}:{value}" for name, value in headers.items()), "", names])
        digest = hashlib.sha256(f"{canonical}\nUNSIGNED-PAYLOAD".encode()).hexdigest()
        signature = f"AWS4{self.secrets['root_secret_key']}".encode()
        for part in [*scope.split("/"), f"AWS4-HMAC-SHA256\n{now}\n{scope}\n{digest}"]:
            signature = hmac.digest(signature, part.encode(), "sha256")
        credential = f"{self.secrets['root_access_key']}/{scope}"
        headers["authorization"] = f"AWS4-HMAC-SHA256 Credential={credential}, SignedHeaders={names}, Signature={signature.hex()}"
        connection = http.client.HTTPConnection(self.host, port, timeout=TIMEOUT_S)
        try:
            connection.request(method, path, body, headers)
            response = connection.getresponse()
            return response.read() if response.status < 300 else None
        except (ConnectionError, http.client.HTTPException):
            return None
        finally:
            connection.close()

    def status(self) -> Any:
        assert self.process.poll() is None, f"{self.name} has exited"
        return json.loads(self.request("GET", "/v1/status") or "{}")

    def put(self, size: int = 100_000) -> bool:
        key = f"/cellar/{time.monotonic_ns()}"
        body = os.urandom(size)
        if self.request("PUT", key, body) is None:
            return False
        self.acknowledged[key] = body
        return True

    def delete(self, key: str) -> None:
        assert self.request("DELETE", key) is not None
        del self.acknowledged[key]

    def segment_bytes(self) -> int:
        """Returns the space that the segments occupy on the server."""
        return int(run(f"du -sk $(find /export/{self.path.relative_to('/mnt')} -name segments) || true").split()[0]) * 1024

    def wait_for_log(self, text: str) -> None:
        wait_for(f"{self.name} to log {text!r}", lambda: text in self.log.read_text())

    def wait_until_unhealthy(self) -> None:
        wait_for(f"{self.name} to report the failure", lambda: self.status().get("healthy") is False)
        print(time.strftime("%T"), self.name, self.status().get("summary"))

    def verify(self) -> None:
        """Waits until the store is healthy and writable, and reads every acknowledged object from the server."""
        wait_for(f"{self.name} to be healthy", lambda: self.status().get("healthy"))
        wait_for(f"{self.name} to accept a write", lambda: self.request("PUT", "/cellar") is not None and self.put())
        for file in self.path.rglob("*.seg"):
            with contextlib.suppress(FileNotFoundError), file.open() as segment:
                os.posix_fadvise(segment.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        for key, body in self.acknowledged.items():
            assert self.request("GET", key) == body, f"{self.name} cannot read {key}"
        wait_for(f"{self.name} to report no lost chunks", lambda: self.status().get("chunks", {}).get("lost") == 0)
