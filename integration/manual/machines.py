"""Debian machines with systemd, disks and a LAN, on which the commands of the manual run unchanged.

A machine is a systemd-nspawn container with its own system disk. Its data disks are loop devices, which appear under names such as
/dev/sdb. It can open no other block device. The LAN is a bridge in a network namespace, and has no route to the host or beyond.
"""

import fcntl
import os
import pty
import re
import secrets
import select
import shlex
import signal
import stat
import struct
import subprocess
import termios
import time
from collections.abc import Callable
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory

ROOT = Path(__file__).resolve().parents[2]
PACKAGES = ROOT / "target/manual"
TOOLS = ROOT / "target/test-tools"
TIMEOUT_S = int(os.environ.get("ULLAGE_TEST_SETTLE_SECONDS", "180"))
POLL_INTERVAL_S = 0.5

USER = "sam"
HOME = f"/home/{USER}"
# Every machine knows these names, alone and followed by `.example.org`. The addresses are reserved for documentation.
ADDRESSES = {
    "nas": "192.0.2.11",
    "nas-2": "192.0.2.12",
    "nas-3": "192.0.2.13",
    "new-nas": "192.0.2.14",
    "minio": "192.0.2.20",
    "laptop": "192.0.2.30",
    "anna": "192.0.2.41",
    "ben": "192.0.2.42",
}
# The files are sparse.
DISK_BYTES = 10**12
EXT4_IOC_SHUTDOWN = 0x8004587D
EXT4_GOING_FLAGS_NOLOGFLUSH = 2
ESCAPE_SEQUENCE = re.compile(r"\x1b\[[0-9;?]*[A-Za-z]")

# Each command runs in a new shell, which takes over the variables and the directory of the previous one.
SHELL_PROLOGUE = """
[ ! -e ~/.shell-state ] || . ~/.shell-state
trap '{ export -p; echo "cd ${PWD@Q}"; } >~/.shell-state' EXIT
set -a -e -o pipefail
"""


def host(*command: str | Path) -> str:
    """Runs a command on the host, and returns its output."""
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout.strip()


def wait_until(description: str, condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + TIMEOUT_S
    while not condition():
        if time.monotonic() > deadline:
            raise AssertionError(f"timed out after {TIMEOUT_S} s: {description}")
        time.sleep(POLL_INTERVAL_S)


@dataclass(frozen=True)
class Result:
    status: int
    output: str


@dataclass(frozen=True)
class Disk:
    loop_device: Path


class Lan:
    """Owns the machines and the disks of one test. `close` destroys them."""

    def __init__(self) -> None:
        self.cleanup = ExitStack()
        self.directory = Path(self.cleanup.enter_context(TemporaryDirectory(prefix="ullage-manual-")))
        self.machines: list[Machine] = []
        self.namespace = self.add_namespace()
        host("ip", "-n", self.namespace, "link", "add", "lan", "up", "type", "bridge")

    def close(self) -> None:
        self.cleanup.close()

    def machine(self, name: str, disks: int = 0) -> "Machine":
        """Boots a new machine whose name is in ADDRESSES, with empty disks from /dev/sdb onwards."""
        machine = Machine(self, name)
        self.machines.append(machine)
        machine.boot()
        for letter in "bcdefghijk"[:disks]:
            machine.plug(self.disk(), f"/dev/sd{letter}")
        return machine

    def disk(self, size: int = DISK_BYTES) -> Disk:
        """Returns a new disk without a file system."""
        file = self.directory / f"disk-{secrets.token_hex(4)}"
        with file.open("wb") as image:
            image.truncate(size)
        device = host("losetup", "--find", "--show", file)
        self.cleanup.callback(host, "losetup", "--detach", device)
        return Disk(Path(device))

    def add_namespace(self) -> str:
        name = f"ullage-manual-{secrets.token_hex(4)}"
        host("ip", "netns", "add", name)
        self.cleanup.callback(host, "ip", "netns", "delete", name)
        return name


class Machine:
    """Has the AWS CLI, rclone, restic, mc and minio. The home directory has the packages in `target/package`, as a checkout has."""

    def __init__(self, lan: Lan, name: str) -> None:
        self.name = name
        self.address = ADDRESSES[name]
        self.disks: dict[str, Disk] = {}
        self.container: subprocess.Popen[bytes] | None = None
        self.init_pid = 0
        self.namespace = lan.add_namespace()
        self.root = lan.directory / self.namespace
        self.console = self.root.with_suffix(".log")
        system_disk = self.root.with_suffix(".img")
        host("cp", "--sparse=always", host(Path(__file__).with_name("debian-image.sh")), system_disk)
        host("mount", "--mkdir", "--options=loop", system_disk, self.root)
        # Another machine that has booted meanwhile may still hold a copy of the mount.
        lan.cleanup.callback(host, "umount", "--lazy", self.root)

        port = f"port{len(lan.machines)}"
        host("ip", "-n", lan.namespace, "link", "add", port, "up", "type", "veth", "peer", "name", "eth0", "netns", self.namespace)
        host("ip", "-n", lan.namespace, "link", "set", port, "master", "lan")
        host("ip", "-n", self.namespace, "address", "add", f"{self.address}/24", "dev", "eth0")
        host("ip", "-n", self.namespace, "link", "set", "eth0", "up")
        host("ip", "-n", self.namespace, "link", "set", "lo", "up")

        # Machines in one cgroup would stop each other's services.
        self.cgroups = [parent / self.namespace for parent in own_cgroups()]
        for cgroup in self.cgroups:
            cgroup.mkdir()
            lan.cleanup.callback(remove_cgroup, cgroup)
        lan.cleanup.callback(self.cut_power)

    def boot(self) -> None:
        def enter_cgroups() -> None:
            for cgroup in self.cgroups:
                remove_child_cgroups(cgroup)
                (cgroup / "cgroup.procs").write_text("0")

        (site_packages,) = TOOLS.glob("venv/lib/*/site-packages")
        mounts = {
            PACKAGES: "/opt/packages",
            site_packages: "/opt/python",
            TOOLS / "venv/bin/rclone": "/usr/local/bin/rclone",
            TOOLS / "conda/bin/mc": "/usr/local/bin/mc",
            TOOLS / "conda/bin/minio": "/usr/local/bin/minio",
            Path("/usr/bin/restic"): "/usr/local/bin/restic",
        }
        command = ["systemd-nspawn", "--quiet", "--register=no", "--keep-unit", "--console=passive", "--link-journal=no"]
        command += ["--resolv-conf=off", "--timezone=off", f"--machine={self.namespace}", f"--hostname={self.name}"]
        command += [f"--directory={self.root}", f"--network-namespace-path=/run/netns/{self.namespace}"]
        command += [f"--bind-ro={source.resolve(strict=True)}:{target}" for source, target in mounts.items()]
        with self.console.open("w") as console:
            self.container = subprocess.Popen(
                [*command, "--boot"], stdin=subprocess.DEVNULL, stdout=console, stderr=console, preexec_fn=enter_cgroups
            )
        wait_until(f"{self.name} boots", self.has_booted)

        hosts = "".join(f"{address} {name}.example.org {name}\n" for name, address in ADDRESSES.items())
        self.write("/etc/hosts", f"127.0.0.1 localhost\n{hosts}")
        aws = '#!/bin/sh\nPYTHONPATH=/opt/python exec python3 -m awscli "$@"\n'
        self.write("/usr/local/bin/aws", aws, mode=0o755)
        self.sh("mkdir -p ~/target && ln -sfT /opt/packages ~/target/package")
        for name, disk in self.disks.items():
            self.plug(disk, name)
        # In a container, systemd ignores the devices in fstab.
        self.sh("sudo mount --all")

    def has_booted(self) -> bool:
        if self.container is None or self.container.poll() is not None:
            raise AssertionError(f"the container of {self.name} has exited:\n{self.console.read_text()}")
        children = subprocess.run(["pgrep", "--parent", str(self.container.pid), "--exact", "systemd"], capture_output=True)
        if children.returncode != 0:
            return False
        self.init_pid = int(children.stdout)
        return self.run("systemctl is-system-running --wait").output.strip() in ("running", "degraded")

    def cut_power(self) -> None:
        """Kills every process of the machine. Its disks keep their data, and `boot` starts it again."""
        if self.container is not None:
            with suppress(ProcessLookupError):
                os.kill(self.init_pid or self.container.pid, signal.SIGKILL)
            self.container.wait()
            # systemd-nspawn removes this directory only if /run is a tmpfs.
            with suppress(FileNotFoundError):
                Path("/run/systemd/nspawn/propagate", self.namespace).rmdir()
        self.container = None
        self.init_pid = 0

    def plug(self, disk: Disk, name: str) -> None:
        """Connects a disk under a device name. It replaces any disk that had this name."""
        if replaced := self.disks.get(name):
            self.path(replaced.loop_device).unlink(missing_ok=True)
        self.disks[name] = disk
        # `mount LABEL=...` searches the devices by the kernel's names.
        for device in (name, disk.loop_device):
            self.path(device).unlink(missing_ok=True)
            os.mknod(self.path(device), stat.S_IFBLK | 0o660, disk.loop_device.stat().st_rdev)

    def break_disk(self, mount_point: str) -> None:
        """Makes the ext4 file system at a mount point fail every request, as it does when its disk has died."""
        # Otherwise this would shut down the system disk.
        self.sh(f"mountpoint --quiet {shlex.quote(mount_point)}")
        descriptor = os.open(self.path(mount_point), os.O_RDONLY)
        try:
            fcntl.ioctl(descriptor, EXT4_IOC_SHUTDOWN, struct.pack("I", EXT4_GOING_FLAGS_NOLOGFLUSH))
        finally:
            os.close(descriptor)

    def path(self, path: str | Path) -> Path:
        """Returns the host's path of a file of this machine. A relative path begins in the user's home directory."""
        if not self.init_pid:
            raise AssertionError(f"{self.name} is switched off")
        return Path(f"/proc/{self.init_pid}/root{Path(HOME, path)}")

    def read(self, path: str) -> str:
        return self.path(path).read_text()

    def write(self, path: str, text: str, mode: int | None = None) -> None:
        """An existing file keeps its owner. A new one belongs to the owner of its directory."""
        file = self.path(path)
        is_new = not file.exists()
        file.write_text(text)
        if is_new:
            os.chown(file, file.parent.stat().st_uid, file.parent.stat().st_gid)
        if mode is not None:
            file.chmod(mode)

    def sh(self, script: str) -> str:
        """Runs commands that must succeed, and returns their output."""
        result = self.run(script)
        if result.status != 0:
            raise AssertionError(f"on {self.name}, this exited with {result.status}:\n{script}\nIt printed:\n{result.output}")
        return result.output

    def run(self, script: str, typed: str = "") -> Result:
        """Runs commands in a terminal, as a user with sudo. `typed` is the user's input."""
        controller, terminal = pty.openpty()
        termios.tcsetwinsize(terminal, (50, 200))
        command = ["nsenter", "--all", f"--target={self.init_pid}", f"--wdns={HOME}", "setpriv", "--init-groups"]
        command += [f"--reuid={USER}", f"--regid={USER}", "bash", "-c", SHELL_PROLOGUE + script]
        variables = {"PATH": "/usr/local/bin:/usr/bin:/bin", "HOME": HOME, "USER": USER, "LANG": "C.UTF-8"}
        variables |= {"TERM": "dumb", "PAGER": "cat"}
        # The input is not echoed, so that it cannot appear in the middle of the output.
        attributes = termios.tcgetattr(terminal)
        attributes[3] &= ~termios.ECHO
        termios.tcsetattr(terminal, termios.TCSANOW, attributes)
        os.write(controller, typed.encode())
        shell = subprocess.Popen(command, env=variables, stdin=terminal, stdout=terminal, stderr=terminal, start_new_session=True)
        try:
            output = read_until_exit(controller, shell)
        finally:
            os.close(controller)
            os.close(terminal)
        if shell.poll() is None:
            os.killpg(shell.pid, signal.SIGKILL)
            shell.wait()
            raise AssertionError(f"on {self.name}, this did not end within {TIMEOUT_S} s:\n{script}\nIt printed:\n{output}")
        return Result(shell.returncode, output)


def read_until_exit(terminal: int, process: subprocess.Popen[bytes]) -> str:
    """Returns the text that remains on the screen when the process exits or the timeout expires."""
    received = b""
    deadline = time.monotonic() + TIMEOUT_S
    while time.monotonic() < deadline:
        has_exited = process.poll() is not None
        if select.select([terminal], [], [], 0.05)[0]:
            received += os.read(terminal, 65536)
        elif has_exited:
            break
    lines = ESCAPE_SEQUENCE.sub("", received.decode(errors="replace")).split("\n")
    return "\n".join(line.rstrip("\r").rpartition("\r")[2].rstrip() for line in lines)


def own_cgroups() -> list[Path]:
    """Returns this process's cgroup in each hierarchy in which systemd tracks services."""
    paths = dict(line.split(":", 2)[1:] for line in Path("/proc/self/cgroup").read_text().splitlines())
    hierarchies = {"/sys/fs/cgroup": "", "/sys/fs/cgroup/unified": "", "/sys/fs/cgroup/systemd": "name=systemd"}
    return [Path(root + paths[name]) for root, name in hierarchies.items() if Path(root, "cgroup.procs").exists()]


def remove_child_cgroups(cgroup: Path) -> None:
    for child in cgroup.iterdir():
        if child.is_dir():
            remove_cgroup(child)


def remove_cgroup(cgroup: Path) -> None:
    remove_child_cgroups(cgroup)
    cgroup.rmdir()
