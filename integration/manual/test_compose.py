"""The machines have no Docker engine. Each `docker` command is replaced by its service's program, user and variables."""

import re

from machines import ROOT, wait_until
from manual import ManualTest, follows_pages
from pages import Page

COMPOSE_FILE = "packaging/compose.server.yaml"
# Only the program is taken from the package. As in Docker, a new volume belongs to the image's user.
IMITATE_IMAGE = """
dpkg-deb --fsys-tarfile target/package/ullage_*.deb | sudo tar --extract --directory / ./usr/bin/ullage
sudo install --directory --owner=65532 --group=65532 --mode=700 /var/lib/ullage
mkdir packaging
"""
AS_IMAGE_USER = "setpriv --reuid=65532 --regid=65532 --clear-groups env --ignore-environment"


class Compose(ManualTest):
    @follows_pages
    def test_server_stores_a_file_over_https(self) -> None:
        compose = (ROOT / COMPOSE_FILE).read_text()
        variables = " ".join(map("=".join, re.findall(r"^ +(ULLAGE_\w+): (.+)", compose, re.MULTILINE)))
        keygen, serve = (command.replace(",", "") for command in re.findall(r"command: \[(.*)\]", compose))
        ullage = f"{AS_IMAGE_USER} {variables} /usr/bin/ullage"
        nas = self.lan.machine("nas", disks=4)
        nas.sh(IMITATE_IMAGE)
        nas.write(COMPOSE_FILE, compose)

        page = self.page("tasks/compose.md")
        page.replace("docker compose run --rm keygen", f"sudo {AS_IMAGE_USER} /usr/bin/ullage {keygen}")
        up = f"sudo systemd-run --unit=container --collect --property=SyslogIdentifier=ullage {ullage} {serve}"
        page.replace("docker compose up --detach --wait", up)
        page.replace("docker compose exec node ullage", f"sudo {ullage}")
        page.follow(nas, "1. Prepare the disks")
        page.run(nas)
        page.save(nas, "/etc/ullage/node.toml")
        page.follow(nas, "2. Create the settings and the certificate", "3. Create the secret file")
        page.run(nas)
        # The page repeats only queries that begin with `ullage`.
        shown = page.blocks[0].body.partition("\n")[2]
        status = f"sudo {ullage} admin status"
        wait_until("the store has started", lambda: page.matches(shown, nas.run(status).output))
        page.follow(nas)

        setup = Page("docs/getting-started/single-server.md")
        while setup.blocks[0].heading != "5. Store a file":
            setup.blocks.popleft()
        setup.follow(nas)
        self.assertIn("Ullage", nas.sh("curl --silent --fail http://127.0.0.1:9001/console/"))

        nas.sh(f"sudo systemctl stop container && sudo find /var/lib/ullage -mindepth 1 -delete && {up}")
        wait_until("the deleted volume is rebuilt", lambda: "hello.txt" in nas.run("aws s3 ls s3://photos").output)
