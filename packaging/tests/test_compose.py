"""Runs the commands and variables of compose.disks.yaml with the real binary, without a container."""

import os
import random
import re
import subprocess
import time
import unittest
from pathlib import Path
from tempfile import TemporaryDirectory

ROOT = Path(__file__).parents[2]
BINARY = ROOT / os.environ.get("ULLAGE_BIN", "target/release/ullage")
START_TIMEOUT_S = 120


class Compose(unittest.TestCase):
    def test_server_with_disks_passes_its_health_check(self) -> None:
        work = Path(self.enterClassContext(TemporaryDirectory()))
        host = f"127.21.{random.randrange(256)}.{random.randrange(1, 255)}"
        text = (ROOT / "packaging/compose.disks.yaml").read_text().replace("0.0.0.0", host)
        # The two services mount the secret's volume at different paths.
        text = re.sub(r"/(etc|var/lib)/ullage/node\.secret", f"{work}/node.secret", text)
        text = text.replace("/var/lib/ullage", f"{work}/data").replace("/mnt/ullage", str(work))
        env = dict(re.findall(r'^ +(ULLAGE_\w+): "?([^"\n]+)', text, re.MULTILINE)) | {"ULLAGE_ADDRESS": host}
        commands = re.findall(r"(?:command: \[|test: \[CMD, /usr/bin/ullage, )(.*)\]", text)
        keygen, serve, check = ([BINARY, *command.split(", ")] for command in commands)

        subprocess.run(keygen, env={}, check=True, capture_output=True)
        with (work / "log").open("w") as log:
            node = self.enterContext(subprocess.Popen(serve, env=env, stdout=log, stderr=log))
        self.addCleanup(node.kill)
        deadline = time.monotonic() + START_TIMEOUT_S
        while True:
            result = subprocess.run(check, env=env, check=False, capture_output=True, text=True)
            if result.returncode == 0 and len(re.findall(r"server-1.*/disk-\d .*online", result.stdout)) == 4:
                return
            self.assertTrue(node.poll() is None and time.monotonic() < deadline, f"{result}\n{(work / 'log').read_text()}")
            time.sleep(0.3)
