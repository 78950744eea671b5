from machines import Machine, host
from manual import ManualTest, follows_pages, wait_until_healthy
from pages import Page


class ThreeMachines(ManualTest):
    @follows_pages
    def test_grown_store_serves_without_its_first_machine(self) -> None:
        nas = self.server()
        nas.sh("head -c 30M /dev/urandom > film && aws s3 cp --quiet film s3://photos/")
        film = nas.sh("sha256sum < film")
        added = [self.machine_with_disks(name) for name in ("nas-2", "nas-3")]

        page = self.page("tasks/three-machines.md")
        page.follow(nas, "2. Create a certificate for all three")
        page.run(nas)
        page.run(nas)
        # The machines have no SSH.
        page.skip("scp ")
        for machine in added:
            machine.write("ullage.tar", "")
            machine.path("ullage.tar").write_bytes(nas.path("ullage.tar").read_bytes())
        on_nas_3 = Page(page.path)
        on_nas_3.blocks = page.blocks.copy()
        on_nas_3.replace("nas-2", "nas-3")
        page.follow(added[0], "4. Start the new machines")
        on_nas_3.follow(added[1], "4. Start the new machines")
        page.follow(nas, "5. Restart the first machine", "6. Convert the data")

        laptop = self.client_of(nas)
        nas.cut_power()
        # A machine without power does not even refuse connections.
        host("ip", "-n", nas.namespace, "link", "set", "eth0", "down")
        page.run(laptop)
        page.run(added[0])
        self.assertEqual(digest(laptop, "film", "nas-3"), film)

        # The AWS CLI now gets a refusal from the first address, instead of waiting for its timeout.
        host("ip", "-n", nas.namespace, "link", "set", "eth0", "up")
        shared_name = "".join(f"{machine.address} s3.example.org\n" for machine in (nas, *added))
        laptop.write("/etc/hosts", laptop.read("/etc/hosts") + shared_name)
        page.follow(laptop, "Let clients switch automatically")
        self.assertEqual(laptop.sh("aws --profile ullage s3 cp s3://photos/hello.txt -"), "Hello\n")

        nas.boot()
        wait_until_healthy(nas)
        self.assertEqual(digest(laptop, "test.bin", "nas"), laptop.sh("sha256sum < test.bin"))

    def machine_with_disks(self, name: str) -> Machine:
        machine = self.lan.machine(name, disks=4)
        self.install(machine)
        Page("docs/getting-started/single-server.md").follow(machine, "1. Prepare the disks")
        return machine

    def client_of(self, server: Machine) -> Machine:
        laptop = self.lan.machine("laptop")
        laptop.write("tls.crt", server.read("/etc/ullage/tls.crt"))
        laptop.sh("mkdir .aws")
        laptop.write(".aws/config", server.read(".aws/config").replace("/etc/ullage/", ""))
        laptop.write(".aws/credentials", server.read(".aws/credentials"))
        return laptop


def digest(client: Machine, key: str, server: str) -> str:
    return client.sh(f"aws --profile ullage --endpoint-url https://{server}.example.org:9000 s3 cp s3://photos/{key} - | sha256sum")
