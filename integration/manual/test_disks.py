from machines import DISK_BYTES, Machine, host, wait_until
from manual import ManualTest, follows_pages, wait_until_healthy


def store_file(machine: Machine) -> None:
    """Uploads the file `video`, which is large enough to have shards on every disk."""
    machine.sh("head --bytes=60M /dev/urandom >video && aws s3 cp --quiet video s3://photos/")


def check_file(machine: Machine) -> None:
    machine.sh("aws --profile ullage s3 cp --quiet s3://photos/video downloaded && cmp video downloaded")


def add_sixth_disk(machine: Machine) -> None:
    machine.sh(
        """
        sudo mkfs.ext4 -q /dev/sdg
        sudo mount --mkdir /dev/sdg /mnt/disk-6
        sudo chown ullage: /mnt/disk-6
        sudo sed -i 's|"/mnt/disk-5"|&, "/mnt/disk-6"|' /etc/ullage/node.toml
        sudo systemctl restart ullage-node
        """
    )


class Disks(ManualTest):
    @follows_pages
    def test_replaced_disk_protects_the_data_again_and_added_disks_give_space(self) -> None:
        nas = self.server()
        store_file(nas)
        nas.break_disk("/mnt/disk-2")
        page = self.page("tasks/replace-a-disk.md")
        page.follow(nas, "1. Find the dead disk", "2. Swap the drives")
        check_file(nas)
        nas.plug(self.lan.disk(), "/dev/sdc")
        page.follow(nas)

        # The file can now be read only if its shards were rebuilt on the new disk.
        nas.sh("sudo umount --lazy /mnt/disk-3")
        wait_until("the disk is missing", lambda: "missing" in nas.run("sudo ullage admin disk list").output)
        check_file(nas)
        # The node may still be closing its files.
        wait_until("the disk is mounted again", lambda: nas.run("sudo mount /mnt/disk-3").status == 0)
        wait_until_healthy(nas)

        nas.plug(self.lan.disk(2 * DISK_BYTES), "/dev/sdf")
        page = self.page("tasks/add-a-disk.md")
        page.follow(nas, "1. Prepare the disk", "2. Give it to Ullage", "3. Check the result")
        self.assertIn("usable space: 3.5 TiB", page.output)
        check_file(nas)

        nas.plug(self.lan.disk(), "/dev/sdg")
        add_sixth_disk(nas)
        wait_until_healthy(nas)
        wait_until("another layout is suggested", lambda: "layout_safer_available" in nas.run("sudo ullage admin status").output)
        lines = nas.sh("sudo ullage admin status").splitlines()
        page.compare("\n".join(line for line in lines if "layout_safer_available" in line or "class update" in line))

    @follows_pages
    def test_data_survives_a_dead_system_disk_and_the_removal_of_a_disk(self) -> None:
        old = self.server()
        store_file(old)
        secret = old.read("/etc/ullage/node.secret")
        laptop = self.lan.machine("laptop")
        laptop.path("video").write_bytes(old.path("video").read_bytes())
        laptop.write("tls.crt", old.read("/etc/ullage/tls.crt"))
        laptop.sh("mkdir .aws")
        laptop.write(".aws/config", old.read(".aws/config").replace("/etc/ullage/", ""))
        laptop.write(".aws/credentials", old.read(".aws/credentials"))
        old.cut_power()
        # Otherwise its kernel would keep the address.
        host("ip", "-n", old.namespace, "link", "delete", "eth0")
        host("ip", "-n", laptop.namespace, "neighbour", "flush", "all")

        nas = self.lan.machine("nas")
        # This takes the ID that the user `ullage` had on the old system.
        nas.sh("sudo useradd --system other")
        self.install(nas)
        for name, disk in old.disks.items():
            nas.plug(disk, name)
        page = self.page("tasks/dead-system-disk.md")
        page.follow(nas)
        self.assertEqual(nas.read("/etc/ullage/node.secret"), secret)
        self.assertIn("CERTIFICATE_VERIFY_FAILED", laptop.run("AWS_MAX_ATTEMPTS=1 aws --profile ullage s3 ls").output)
        laptop.write("tls.crt", nas.read("/etc/ullage/tls.crt"))
        check_file(laptop)
        self.assertEqual(laptop.sh("aws --profile ullage s3 cp s3://photos/hello.txt -"), "Hello\n")

        self.assertIn("is needed by class STANDARD", nas.run("sudo ullage admin disk drain /mnt/disk-4").output)
        self.page("tasks/remove-a-disk.md").follow(nas)
        self.assertNotIn("disk-4", nas.read("/etc/fstab"))
        check_file(laptop)
