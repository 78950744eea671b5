"""The base of the tests that follow the manual's task pages."""

import atexit
import functools
import os
import shutil
import signal
import unittest
from collections.abc import Callable
from typing import TypeVar

from machines import Lan, Machine, wait_until
from pages import Page

LOG_LINES = 40
Test = TypeVar("Test", bound="ManualTest")


def follows_pages(test: Callable[[Test], None]) -> Callable[[Test], None]:
    """Makes a test fail unless it has reached the end of each of its pages, and adds the nodes' logs to a failure."""

    @functools.wraps(test)
    def checked(self: Test) -> None:
        try:
            test(self)
            for page in self.pages:
                page.finish()
        except AssertionError as error:
            for machine in self.lan.machines:
                if machine.init_pid:
                    log = machine.run(f"sudo journalctl --output=cat --lines={LOG_LINES} --identifier=ullage").output
                    error.add_note(f"The end of the log on {machine.name}:\n{log}")
            raise

    return checked


def wait_until_healthy(machine: Machine) -> None:
    wait_until(f"the store on {machine.name} is healthy", lambda: machine.run("sudo ullage admin status --check").status == 0)


class ManualTest(unittest.TestCase):
    def setUp(self) -> None:
        if os.geteuid() != 0 or not (shutil.which("apt-get") and shutil.which("systemd-nspawn")):
            reason = "needs root on Debian, and the package systemd-container"
            self.assertNotEqual(os.environ.get("CI"), "true", reason)
            self.skipTest(reason)
        self.lan = Lan()
        self.addCleanup(self.lan.close)
        # unittest runs no cleanup after a signal, which would leave loop devices and mounts behind.
        signal.signal(signal.SIGTERM, signal.default_int_handler)
        atexit.register(self.lan.close)
        self.pages: list[Page] = []

    def page(self, path: str) -> Page:
        """Opens a page below docs/."""
        self.pages.append(Page(f"docs/{path}"))
        return self.pages[-1]

    def install(self, machine: Machine) -> None:
        page = self.page("getting-started/install.md")
        # `make test-manual` has built the package.
        page.skip("make package")
        page.follow(machine, "Install the package")
        # `make test-install` covers the other ways to install Ullage.
        page.skip("make build")
        page.skip("cargo install")

    def server(self) -> Machine:
        """Returns the machine `nas` as "Set up a server" leaves it, which is where most task pages begin."""
        machine = self.lan.machine("nas", disks=4)
        self.install(machine)
        self.page("getting-started/single-server.md").follow(machine)
        return machine
