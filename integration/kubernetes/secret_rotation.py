"""Rotates the cluster secret with the commands in the chart's README."""

import json
import re
import secrets
import tempfile

from node import run
from release import CHART, SMALL, expect, release, step


def secret_rotation() -> None:
    with release("secret-rotation", SMALL) as store, tempfile.TemporaryDirectory() as directory:
        with step("install, and store objects"):
            store.install()
            load = store.store_objects()
            old_ca = json.loads(store.admin("--json", "secret", "status"))["ca"]
            vendor = store.pods()["ullage-vendor-0"]

        with step("run the README's commands"):
            (commands,) = re.findall(r"```sh\n(use_secrets.*?)```", (CHART / "README.md").read_text(), re.DOTALL)
            # The binary exists only in the image.
            commands = commands.replace("ullage keygen", f"echo {secrets.token_hex(32)} >")
            commands = commands.replace("kubectl ", f"kubectl --namespace {store.namespace} ")
            run("timeout", "600", "bash", "-ec", f"cd {directory}\n{commands}")

        with step("the old CA is retired, and the vendor serves its objects without a restart"):
            load.check()
            status = json.loads(store.admin("--json", "secret", "status"))
            expect(status["retired_cas"] == [old_ca], f"status: {status}")
            expect(store.pods()["ullage-vendor-0"] == vendor, "the vendor was restarted")
