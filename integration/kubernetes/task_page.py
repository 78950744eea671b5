"""Follows docs/tasks/kubernetes.md, and compares what the commands print with the page, in which `...` stands for any text."""

import re
import socket
import subprocess
import sys
import tempfile
from contextlib import ExitStack
from pathlib import Path

from node import run, wait
from release import CHART, expect, release, step

ROOT = CHART.parents[1]
COMMAND_AND_OUTPUT = re.compile(r"^\$ ([^\n]*)\n(.*?)(?=^\$ |\Z)", re.MULTILINE | re.DOTALL)
# The test cluster has only one host. This line continues the page's values for `node`.
ONE_HOST = "  affinity: {podAntiAffinity: {}}\n"


def task_page() -> None:
    page = (ROOT / "docs/tasks/kubernetes.md").read_text()
    # run.sh has loaded the image, because there is no registry.
    page = page.replace("registry.example.org/", "")
    build, values, install, save_keys, *queries, forward, profile, store_file = re.findall(r"```\w+\n(.*?)```", page, re.DOTALL)
    with release("ullage", {}) as store, ExitStack() as cleanup:
        home = Path(cleanup.enter_context(tempfile.TemporaryDirectory()))
        (home / "helm").symlink_to(CHART.parent)

        with step("install, and save the keys"):
            image = pushed_image(build)
            (home / "ullage-values.yaml").write_text(values + ONE_HOST)
            shell(home, install + save_keys)
            (container,) = store.get("pod", "ullage-node-0")["spec"]["containers"]
            expect(container["image"] == image, f"the page pushes {image}, but the chart uses {container['image']}")
            for name in ("ullage-kek", "ullage-cluster"):
                saved = (home / "ullage-keys.yaml").read_text()
                expect(all(key in saved for key in store.get("secret", name)["data"].values()), f"{name} was not saved")

        with step("check the store"):
            wait("the page's output", 120, lambda: prints_as_shown(home, "".join(queries)))

        with step("store a file"):
            forwarder = cleanup.enter_context(subprocess.Popen(forward.split(), stdout=subprocess.DEVNULL))
            cleanup.callback(forwarder.terminate)
            wait("the forwarded port", 60, is_forwarded)
            shell(home, profile)
            prints_as_shown(home, store_file)


def pushed_image(build: str) -> str:
    return build.rpartition("docker push ")[2].strip()


def is_forwarded() -> bool:
    with socket.create_connection(("127.0.0.1", 9000)):
        return True


def shell(home: Path, commands: str) -> str:
    # The AWS CLI is installed next to Python.
    prologue = f"export HOME={home} PATH={Path(sys.executable).parent}:$PATH; cd"
    return run("bash", "-e", "-o", "pipefail", "-c", f"{prologue}\n{commands}")


def prints_as_shown(home: Path, block: str) -> bool:
    """Runs the commands of a `console` block, and raises an error if one prints something else."""
    for command, shown in COMMAND_AND_OUTPUT.findall(block):
        output = shell(home, command)
        pattern = ".*".join(re.escape(normalize(part)) for part in shown.split("..."))
        if not re.fullmatch(pattern, normalize(output)):
            raise RuntimeError(f"{command} printed:\n{output}\nThe page shows:\n{shown}")
    return True


def normalize(text: str) -> str:
    return " ".join(text.split())
