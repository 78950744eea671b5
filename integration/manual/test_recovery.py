import re
import time
from datetime import UTC, datetime

from machines import USER, Machine, wait_until
from manual import ManualTest, follows_pages, wait_until_healthy
from pages import Page

PUBLIC_NAME = "home.example.org"
VENDOR_UNIT = "/etc/systemd/system/ullage-vendor.service"
FRIEND_SECTION = "3. What your friend runs"
PREVIEW_SECTION = "4. Check the preview"
SECRET_FILE = "/etc/ullage/node.secret"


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


def forward_ports(friends: tuple[Machine, Machine], target: Machine) -> None:
    for friend in friends:
        resolve(friend, PUBLIC_NAME, target)


def wait_until_photos_are_readable(machine: Machine) -> None:
    """A friend behind a router connects to a preview's gateway shortly after the report has counted it."""
    wait_until("the friends serve the preview", lambda: machine.run("aws s3 sync s3://photos/holiday downloaded").status == 0)


def time_of_preview(report: str) -> datetime:
    match = re.search(r"Time of this state: +(\S+ \S+ \S+)", report)
    assert match, report
    return datetime.strptime(match[1], "%Y-%m-%d %H:%M:%S %z")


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
        secret = nas.read(SECRET_FILE)
        lost_at = datetime.now(UTC)
        nas.cut_power()

        page = self.page("tasks/lost-server.md")
        new = self.start_preview(page, secret)

        # Anna follows the old name, and Ben is given a new one.
        resolve(anna, PUBLIC_NAME, new)
        page.run(new)
        refusal = new.run("sudo ullage admin restore accept --yes")
        self.assertEqual(refusal.status, 1, refusal.output)
        self.assertIn("--without-absent", refusal.output)
        resolve(ben, "new-home.example.org", new)
        ben.write(VENDOR_UNIT, re.sub("ExecStart=.*", r"\g<0> --cluster-address new-home.example.org", ben.read(VENDOR_UNIT)))
        page.run(ben)

        page.follow(new, PREVIEW_SECTION)
        self.assertLess(time_of_preview(page.output), lost_at)
        # The terminal does not echo the reader's input.
        page.replace("[y/N] y", "[y/N]")
        page.expect_section("5. Accept it")
        page.run(new, typed="y\n")
        page.follow(new)
        self.assertNotIn("Findings", new.sh("sudo ullage admin status --all"))
        new.sh("sudo ullage admin off-site check")

        # The new disks have all data, and the setting does not repeat the restore.
        anna.cut_power()
        ben.cut_power()
        new.sh("sudo systemctl restart ullage-node")
        wait_until_healthy(new)
        at_section("getting-started/single-server.md", "5. Store a file").run(new)
        self.assertEqual(stored_checksums(new), photos)
        self.assertEqual(new.sh("aws s3 cp s3://photos/hello.txt -"), "Hello\n")

    @follows_pages
    def test_rehearsal_leaves_the_server_with_its_friends(self) -> None:
        nas = self.server()
        store_photos(nas)
        friends = self.copy_to_friends(nas)
        page = self.page("tasks/rehearse-a-restore.md")
        page.follow(nas, "1. Stop the server")

        restore = at_section("tasks/lost-server.md", "1. Prepare the new machine")
        spare = self.start_preview(restore, nas.read(SECRET_FILE))
        forward_ports(friends, spare)
        restore.jump_to(PREVIEW_SECTION)
        restore.follow(spare, PREVIEW_SECTION)

        at_section("getting-started/single-server.md", "5. Store a file").run(spare)
        wait_until_photos_are_readable(spare)
        page.follow(spare, "3. Read your files")
        self.assertEqual(checksums(spare, "rehearsal/holiday"), checksums(nas, "holiday"))
        page.follow(spare, "4. Clean up the spare machine")
        self.assertEqual(spare.sh("sudo find /mnt/disk-* -mindepth 1 -not -name lost+found"), "")

        forward_ports(friends, nas)
        page.follow(nas)
        self.check_that_friends_protect(nas)

    @follows_pages
    def test_laptop_gets_a_folder_back_from_the_friends(self) -> None:
        nas = self.server()
        store_photos(nas)
        friends = self.copy_to_friends(nas)
        photos = checksums(nas, "holiday")
        secret = nas.read(SECRET_FILE)
        nas.sh("sudo systemctl stop ullage-node")

        laptop = self.lan.machine("laptop")
        self.install(laptop)
        resolve(laptop, PUBLIC_NAME, laptop)
        forward_ports(friends, laptop)
        page = self.page("tasks/get-a-folder-back.md")
        page.run(laptop)
        laptop.write("node.secret", secret)
        # A service stands in for the first terminal, and gets the signal of Ctrl+C.
        page.save(laptop, "terminal.sh")
        properties = "--property=KillSignal=SIGINT --property=SyslogIdentifier=ullage"
        laptop.sh(f"sudo systemd-run --unit=terminal --uid={USER} --same-dir {properties} bash terminal.sh")
        page.follow(laptop, "3. Wait for the friends")
        page.run(laptop)
        wait_until_photos_are_readable(laptop)
        page.follow(laptop, "4. Download the folder")
        self.assertEqual(checksums(laptop, "holiday"), photos)
        laptop.sh("sudo systemctl stop terminal")
        page.follow(laptop)

        forward_ports(friends, nas)
        nas.sh("sudo systemctl start ullage-node")
        self.check_that_friends_protect(nas)

    def start_preview(self, page: Page, secret: str) -> Machine:
        """Follows the first two steps of "Restore a lost server" on a new machine."""
        new = self.lan.machine("new-nas", disks=4)
        for name in ("nas.example.org", PUBLIC_NAME):
            resolve(new, name, new)
        self.install(new)
        for heading in ("1. Prepare the disks", "3. Create a certificate"):
            at_section("getting-started/single-server.md", heading).follow(new, heading)
        page.follow(new, "1. Prepare the new machine")
        new.write(SECRET_FILE, secret)
        page.follow(new, "2. Start the preview")
        return new

    def check_that_friends_protect(self, nas: Machine) -> None:
        """Checks that the server was never restored, and that a fifth object reaches its friends."""
        wait_until_healthy(nas)
        nas.sh("aws s3 cp holiday/beach.jpg s3://photos/later.jpg")
        wait_until("the new object is off-site", lambda: ": 5 objects" in nas.run("sudo ullage admin off-site check").output)
        self.assertNotIn("restore_needs_review", nas.sh("sudo ullage admin status --all"))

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
