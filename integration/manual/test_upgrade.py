"""With ULLAGE_RELEASED_BIN, the stores start on that binary of the previous release. Otherwise they are current from the start."""

import os
import shutil

from machines import Machine, wait_until
from manual import ManualTest, follows_pages
from pages import Page, with_settings

RELEASED = os.environ.get("ULLAGE_RELEASED_BIN")
PAGE = "docs/tasks/upgrade.md"
SETUP_PAGE = "docs/getting-started/single-server.md"
ADMIN = "sudo ullage admin --data /var/lib/ullage-node"
STORE_FILM = "head -c 20M /dev/urandom > film && aws s3 cp --quiet film s3://photos/"
COMPARE_FILM = "aws s3 cp s3://photos/film - | cmp - film"
# The settings file differs from the new package's too, so that dpkg must decide which one to keep.
BUILD_OLD_PACKAGE = """
dpkg-deb --raw-extract target/package/ullage_*.deb old
mv released old/usr/bin/ullage
sed -i 's/^Version: .*/Version: 0.0.1/' old/DEBIAN/control
echo '# The previous release.' >> old/etc/ullage/node.toml
dpkg-deb --root-owner-group -Znone --build old old.deb
"""


class Upgrade(ManualTest):
    @follows_pages
    def test_server_keeps_its_objects_and_settings(self) -> None:
        nas, setup = self.old_machine("nas")
        self.start(nas, setup)
        self.store_files(nas, setup, disks=4)
        settings = nas.read("/etc/ullage/node.toml")

        page = Page(PAGE)
        page.follow(nas, "1. Prepare", "2. Install the new package", "3. Restart")
        page.run(nas)
        if RELEASED:
            page.compare(page.output)
        else:
            # This store has nothing to finalize.
            page.skip("The cluster is at format level")
        page.follow(nas, "4. Finalize")
        nas.sh(COMPARE_FILM)
        self.assertEqual(nas.read("/etc/ullage/node.toml"), settings)
        # The next test runs the rest.
        page.skip("$ for port")
        page.finish()

    @follows_pages
    def test_three_machines_are_upgraded_one_at_a_time(self) -> None:
        setups = dict(self.old_machine(name) for name in ("nas", "nas-2", "nas-3"))
        nas, *others = setups
        peers = [f"{machine.name}.example.org" for machine in setups]
        for machine, setup in setups.items():
            machine.write("/etc/ullage/node.secret", nas.read("/etc/ullage/node.secret"))
            settings = f'peers = {peers}\naddress = "{machine.name}.example.org"\n'
            machine.write("/etc/ullage/node.toml", with_settings(machine.read("/etc/ullage/node.toml"), settings))
            self.start(machine, setup)
        self.store_files(nas, setups[nas], disks=12)

        page = Page(PAGE)
        page.follow(nas, "1. Prepare")
        for machine in (*others, nas):
            if RELEASED and machine is nas:
                self.assertEqual(others[0].run(f"{ADMIN} upgrade finalize").status, 1)
                self.assertIn("can be finalized once all", others[0].sh(f"{ADMIN} upgrade status"))
            steps = Page(PAGE)
            steps.blocks = page.blocks.copy()
            steps.follow(machine, "2. Install the new package", "3. Restart")
            while steps.blocks[0].heading != "Three machines":
                steps.blocks.popleft()
            steps.follow(machine)
            nas.sh(f"{COMPARE_FILM} && {STORE_FILM}")
        while page.blocks[0].heading != "4. Finalize":
            page.blocks.popleft()
        self.assertEqual(page.run(nas).count(nas.sh("ullage --version").split()[1]), 3)
        # The page shows the output of a single server.
        page.skip("The cluster is at format level")
        page.follow(nas, "4. Finalize")
        nas.sh(COMPARE_FILM)

    def old_machine(self, name: str) -> tuple[Machine, Page]:
        """Follows "Set up a server" up to the first start, and returns the machine and the rest of that page."""
        machine = self.lan.machine(name, disks=4)
        if RELEASED:
            shutil.copy(RELEASED, machine.path("released"))
            machine.sh(f"{BUILD_OLD_PACKAGE}sudo apt install ./old.deb")
        else:
            self.install(machine)
        setup = Page(SETUP_PAGE)
        setup.follow(machine, "1. Prepare the disks", "2. Create the secret file", "3. Create a certificate")
        return machine, setup

    def start(self, machine: Machine, setup: Page) -> None:
        setup.run(machine)
        setup.run(machine)
        # The page shows the status of a single server with the current release.
        setup.skip("$ sudo ullage admin status")

    def store_files(self, machine: Machine, setup: Page, disks: int) -> None:
        wait_until("the store is healthy", lambda: f"healthy: {disks} disks" in machine.run(f"{ADMIN} status").output)
        setup.follow(machine)
        machine.sh(STORE_FILM)
