"""Runs a store with `--device` and a store with `--disk` side by side on each share, and injects failures. See run.sh."""

import contextlib
import os
import signal
import subprocess
import sys
import threading
import time
import traceback
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from store import Store, run, wait_for

MIB = 1 << 20
# The options of docs/operating/devices.md. With `nosharecache` and `nosharesock`, a second mount acts like another machine.
MOUNTS = {
    "nfs4": "-t nfs 127.0.0.1:/export/share -o vers=4.2,hard,nosharecache",
    "nfs3": "-t nfs 127.0.0.1:/export/share -o vers=3,hard,nosharecache",
    "smb": "-t cifs //127.0.0.1/share -o user=ullage,password=secret,uid=ullage,file_mode=0600,dir_mode=0700,nosharesock",
}


class Share:
    def __init__(self, name: str) -> None:
        self.name = name
        run("mkdir -p /export /mnt/share /mnt/second && mkfs.ext4 -qF /export.img 2G && mount /export.img /export")
        run("install -d -o ullage /export/share /export/share/disk")
        run("exportfs -o rw,sync,no_subtree_check 127.0.0.1:/export/share")
        self.start_server()
        self.mount()
        self.stores = [
            Store(f"{name}-device", "127.0.0.2", "--device", Path("/mnt/share/device")),
            Store(f"{name}-disk", "127.0.0.3", "--disk", Path("/mnt/share/disk")),
        ]

    def start_server(self) -> None:
        if self.name == "smb":
            self.daemon = subprocess.Popen(["smbd", "--foreground", "--no-process-group"], start_new_session=True)
            wait_for("Samba to listen", lambda: ":445 " in run("netstat -ltn"))
        else:
            self.daemon = subprocess.Popen(["rpc.mountd", "--foreground"], start_new_session=True)
            run("rpc.nfsd --grace-time 10 --lease-time 10")

    def kill_server(self) -> None:
        if self.name != "smb":
            run("rpc.nfsd 0 && exportfs -f")
        os.killpg(self.daemon.pid, signal.SIGKILL)
        self.daemon.wait()

    def mount(self, point: str = "/mnt/share") -> None:
        run(f"mount {MOUNTS[self.name]} {point}")

    def close(self) -> None:
        if self.daemon.poll() is not None:
            self.start_server()
        for store in self.stores:
            store.kill()
        run("umount --quiet --lazy /mnt/share /mnt/second || true")
        self.kill_server()
        run("umount --lazy /export && rm /export.img")

    @contextlib.contextmanager
    def writing(self) -> Iterator[None]:
        stop = threading.Event()

        def write(store: Store) -> None:
            while not stop.wait(0.1 if store.put() else 1):
                pass

        counts = {store: len(store.acknowledged) for store in self.stores}
        with ThreadPoolExecutor() as pool:
            writers = pool.map(write, self.stores)
            try:
                wait_for("writes", lambda: all(len(store.acknowledged) > count for store, count in counts.items()))
                yield
            finally:
                stop.set()
            list(writers)


def write_and_read(share: Share) -> None:
    for store in share.stores:
        wait_for(f"{store.name} to start", store.status)
        run(f"ullage admin --data /tmp/{store.name} class set STANDARD --copies 1 2>&1", "ullage")
        store.verify()
        assert all(store.put(size) for size in [20_000, 70_001, 4 * MIB])


def kill_during_writes(share: Share) -> None:
    with share.writing():
        for store in share.stores:
            store.kill()
    for store in share.stores:
        store.start()


def reclaim_space(share: Share) -> None:
    """The restart has sealed the segment with the large object."""
    before = {store: store.segment_bytes() for store in share.stores}
    for store in share.stores:
        for key in [key for key, body in store.acknowledged.items() if len(body) > MIB]:
            store.delete(key)
    wait_for("space to be freed", lambda: all(store.segment_bytes() < used - 3 * MIB for store, used in before.items()))


def server_restart(share: Share) -> None:
    with share.writing():
        share.kill_server()
        share.start_server()


def server_outage(share: Share) -> None:
    with share.writing():
        share.kill_server()
        for store in share.stores:
            store.wait_until_unhealthy()
        share.start_server()


def missing_mount(share: Share) -> None:
    run("umount --lazy /mnt/share && chown ullage /mnt/share")
    for store in share.stores:
        store.wait_until_unhealthy()
        store.kill()
        store.start()
    for store in share.stores:
        store.wait_until_unhealthy()
        assert not store.put()
    assert not list(Path("/mnt/share").iterdir())
    share.mount()


def second_process_is_rejected(share: Share) -> None:
    share.mount("/mnt/second")
    for store in share.stores:
        second = Store(f"{store.name}-second", "127.0.0.4", store.flag, Path("/mnt/second") / store.path.name)
        try:
            second.wait_for_log("is in use by another process")
        finally:
            second.kill()
    run("umount /mnt/second")


STEPS = [
    write_and_read,
    kill_during_writes,
    server_restart,
    server_outage,
    reclaim_space,
    second_process_is_rejected,
    missing_mount,
]


def passes(name: str) -> bool:
    with contextlib.closing(Share(name)) as share:
        try:
            for step in STEPS:
                print(time.strftime("%T"), name, step.__name__)
                step(share)
                for store in share.stores:
                    store.verify()
        except AssertionError:
            traceback.print_exc()
            for store in share.stores:
                print(store.name, store.request("GET", "/v1/status"))
            return False
    return True


if __name__ == "__main__":
    results = [passes(name) for name in sys.argv[1:] or MOUNTS]
    print(f"{results.count(True)} passed, {results.count(False)} failed")
    sys.exit(not all(results))
