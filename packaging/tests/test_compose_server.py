"""Follows docs/tasks/compose.md with the real binary and the settings of compose.server.yaml, but without a container."""

import os
import random
import re
import socket
import ssl
import subprocess
import time
import unittest
from http.client import HTTPResponse
from pathlib import Path
from tempfile import TemporaryDirectory

ROOT = Path(__file__).parents[2]
BINARY = ROOT / os.environ.get("ULLAGE_BIN", "target/release/ullage")
START_TIMEOUT_S = 120
SERVER_NAME = "nas.example.org"


class ComposeServer(unittest.TestCase):
    def test_server_passes_its_health_check_and_serves_https(self) -> None:
        work = Path(self.enterClassContext(TemporaryDirectory()))
        host = f"127.21.{random.randrange(256)}.{random.randrange(1, 255)}"

        def relocated(path: str) -> str:
            text = (ROOT / path).read_text().replace("0.0.0.0", host).replace("/var/lib/ullage", f"{work}/data")
            return re.sub(r"/(etc|mnt)/ullage", str(work), text)

        compose, page = relocated("packaging/compose.server.yaml"), relocated("docs/tasks/compose.md")
        env = dict(re.findall(r'^ +(ULLAGE_\w+): "?([^"\n]+)', compose, re.MULTILINE)) | {"ULLAGE_ADDRESS": host}
        commands = re.findall(r"(?:command: \[|test: \[CMD, /usr/bin/ullage, )(.*)\]", compose)
        keygen, serve, check = ([BINARY, *command.split(", ")] for command in commands)
        (settings,) = re.findall(r"```toml\n(.*?)```", page, re.DOTALL)
        (create_certificate,) = re.findall(r"^sudo (openssl (?:.*\\\n)*.*)", page, re.MULTILINE)
        (status,) = re.findall(r"^\$ docker compose exec node ullage (.*)", page, re.MULTILINE)

        (work / "node.toml").write_text(settings)
        subprocess.run(["sh", "-c", create_certificate], check=True, capture_output=True)
        subprocess.run(keygen, env={}, check=True, capture_output=True)
        with (work / "log").open("w") as log:
            node = self.enterContext(subprocess.Popen(serve, env=env, stdout=log, stderr=log))
        self.addCleanup(node.kill)

        def wait_for(command: list[Path | str], output: str) -> None:
            deadline = time.monotonic() + START_TIMEOUT_S
            while True:
                result = subprocess.run(command, env=env, check=False, capture_output=True, text=True)
                if result.returncode == 0 and re.search(output, result.stdout):
                    return
                self.assertTrue(node.poll() is None and time.monotonic() < deadline, f"{result}\n{(work / 'log').read_text()}")
                time.sleep(0.3)

        wait_for(check, r"(nas .*/disk-\d .*online.*\n){4}")
        wait_for([BINARY, *status.split()], r"3\+1 shards on 4 disks")

        trust = ssl.create_default_context(cafile=work / "tls.crt")
        connection = self.enterContext(socket.create_connection((host, 9000), timeout=START_TIMEOUT_S))
        tls = self.enterContext(trust.wrap_socket(connection, server_hostname=SERVER_NAME))
        tls.sendall(f"GET / HTTP/1.1\r\nHost: {SERVER_NAME}:9000\r\n\r\n".encode())
        with HTTPResponse(tls) as response:
            response.begin()
            self.assertIn(b"AccessDenied", response.read())
