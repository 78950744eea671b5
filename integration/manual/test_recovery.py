import re
import time
from datetime import UTC, datetime

from machines import Machine, wait_until
from manual import ManualTest, follows_pages, wait_until_healthy
from pages import Page

PUBLIC_NAME = "home.example.org"
VENDOR_UNIT = "/etc/systemd/system/ullage-vendor.service"
FRIEND_SECTION = "3. What your friend runs"
# The pages show whole seconds or minutes where the real output has fractions.
TIMESTAMP = r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?Z?"


def store_photos(nas: Machine) -> None:
    nas.sh("mkdir holiday; for name in beach hotel sunset; do head -c 3000000 /dev/urandom >holiday/$name.jpg; done")
    nas.sh("aws s3 sync holiday s3://photos/holiday")


def checksums(machine: Machine, directory: str) -> str:
    return machine.sh(f"(cd {directory} && sha256sum *)")


def stored_checksums(machine: Machine) -> str:
    machine.sh("rm -rf downloaded; aws s3 sync s3://photos/holiday downloaded")
    return checksums(machine, "downloaded")


def recoverable_time(nas: Machine) -> str:
    """Returns a whole second that is after all earlier writes, and before all later ones."""
    wait_until("the first metadata backup is complete", lambda: "any time since" in nas.sh("sudo ullage admin status --all"))
    second = int(time.time()) + 2
    wait_until("that second has passed", lambda: time.time() > second + 1)
    return f"{datetime.fromtimestamp(second, UTC):%Y-%m-%d %H:%M:%S}"


def resolve(machine: Machine, name: str, target: Machine) -> None:
    """Stands in for DNS and the router's port forwarding."""
    others = [line for line in machine.read("/etc/hosts").splitlines() if name not in line.split()]
    machine.write("/etc/hosts", "\n".join([*others, f"{target.address} {name}\n"]))


def at_section(path: str, heading: str) -> Page:
    """Opens a page below docs/ for a reader who is sent to one of its sections, and does not finish it."""
    page = Page(f"docs/{path}")
    while page.blocks[0].heading != heading:
        page.blocks.popleft()
    return page


class Recovery(ManualTest):
    @follows_pages
    def test_deleted_and_overwritten_objects_come_back(self) -> None:
        nas = self.server()
        store_photos(nas)
        at = f'--at "{recoverable_time(nas)}"'
        nas.sh("aws s3 rm --recursive s3://photos/holiday/; echo Later | aws s3 cp - s3://photos/later.txt")

        page = self.page("tasks/undo-a-deletion.md")
        page.replace('--at "2027-01-04 14:00"', at)
        # The terminal does not echo the reader's input.
        page.replace("[y/N] y", "[y/N]")
        page.follow(nas, "1. See what would come back")
        self.assertNotIn("holiday", nas.sh("aws s3 ls s3://photos/"))
        page.follow(nas, "2. Recover the objects", "3. Check the result")
        self.assertEqual(stored_checksums(nas), checksums(nas, "holiday"))

        nas.sh("echo Mistake | aws s3 cp - s3://photos/hello.txt")
        nas.sh(f"sudo ullage admin bucket recover photos {at} --to photos-old")
        self.assertEqual(nas.sh("aws s3 cp s3://photos-old/hello.txt -; aws s3 cp s3://photos/hello.txt -"), "Hello\nMistake\n")
        page.run(nas, typed="y\n")
        self.assertEqual(nas.sh("aws s3 cp s3://photos/later.txt -"), "Later\n")

        nas.sh("aws s3 rb --force s3://photos")
        nas.sh(f"sudo ullage admin bucket recover photos {at}")
        self.assertEqual(stored_checksums(nas), checksums(nas, "holiday"))
        page.follow(nas)

    @follows_pages
    def test_friends_restore_a_lost_server(self) -> None:
        nas = self.server()
        store_photos(nas)
        anna, ben = self.copy_to_friends(nas)
        photos = checksums(nas, "holiday")
        secret = nas.read("/etc/ullage/node.secret")
        lost_at = datetime.now(UTC)
        nas.cut_power()

        new = self.lan.machine("new-nas", disks=4)
        new.sh("sudo hostname nas")
        for name in ("nas", "nas.example.org", PUBLIC_NAME):
            resolve(new, name, new)
        self.install(new)
        for heading in ("1. Prepare the disks", "3. Create a certificate"):
            at_section("getting-started/single-server.md", heading).follow(new, heading)
        page = self.page("tasks/lost-server.md")
        page.allow_to_vary(TIMESTAMP)
        page.follow(new, "1. Prepare the new machine")
        new.write("/etc/ullage/node.secret", secret)
        page.follow(new, "2. Start the restore")

        # Anna follows the old name, and Ben is given a new one.
        resolve(anna, PUBLIC_NAME, new)
        page.run(new)
        self.assertIn("metadata_starting", new.run("sudo ullage admin status").output)
        resolve(ben, "new-home.example.org", new)
        ben.write(VENDOR_UNIT, re.sub("ExecStart=.*", r"\g<0> --cluster-address new-home.example.org", ben.read(VENDOR_UNIT)))
        page.run(ben)

        page.follow(new, "4. Check the time of the restored state")
        restored = re.search(TIMESTAMP, page.output)
        assert restored
        self.assertLess(datetime.fromisoformat(restored[0]), lost_at)
        page.follow(new)
        self.assertNotIn("Findings", new.sh("sudo ullage admin status --all"))
        new.sh("sudo ullage admin off-site check")

        # The new disks have all data, and the node starts without the restore setting.
        anna.cut_power()
        ben.cut_power()
        new.sh("sudo systemctl restart ullage-node")
        wait_until_healthy(new)
        at_section("getting-started/single-server.md", "5. Store a file").run(new)
        self.assertEqual(stored_checksums(new), photos)
        self.assertEqual(new.sh("aws s3 cp s3://photos/hello.txt -"), "Hello\n")

    def copy_to_friends(self, nas: Machine) -> tuple[Machine, Machine]:
        resolve(nas, PUBLIC_NAME, nas)
        page = self.page("tasks/off-site-copy.md")
        # A friend may or may not have had an audit.
        page.allow_to_vary(r"(?m)(?<=  )-$")
        page.follow(nas, "1. Let friends reach the server")
        anna = self.add_friend(nas, "anna", page)

        # Ben cannot be reached, like a friend behind a router.
        second_time = at_section("tasks/off-site-copy.md", "2. Invite a friend")
        second_time.replace("--name anna", "--name anna --outbound-only")
        second_time.replace("anna", "ben")
        ben = self.add_friend(nas, "ben", second_time)

        # The service must start again without the friend's help.
        anna.cut_power()
        anna.boot()
        resolve(anna, PUBLIC_NAME, nas)
        page.follow(nas)
        return anna, ben

    def add_friend(self, nas: Machine, name: str, page: Page) -> Machine:
        friend = self.lan.machine(name)
        self.install(friend)
        resolve(friend, PUBLIC_NAME, nas)
        page.follow(nas, "2. Invite a friend")
        page.replace("TOKEN", re.findall(r"ullage-join-\w+", page.output)[0])
        page.follow(friend, FRIEND_SECTION)
        return friend
