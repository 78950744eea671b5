from machines import ROOT, USER, wait_until
from manual import ManualTest, follows_pages, wait_until_healthy


class GettingStarted(ManualTest):
    def test_every_task_page_has_a_test(self) -> None:
        tests = "".join(file.read_text() for file in ROOT.glob("integration/*/*.py"))
        pages = [page.name for page in ROOT.glob("docs/tasks/*.md")]
        self.assertGreater(len(pages), 10)
        self.assertEqual([page for page in pages if f'{page}"' not in tests], [])

    @follows_pages
    def test_quick_start(self) -> None:
        laptop = self.lan.machine("laptop")
        self.install(laptop)
        page = self.page("getting-started/quick-start.md")
        # The machine has no compiler, so it runs the command that `make run` ends with.
        page.skip("make run")
        laptop.sh(f"sudo systemd-run --uid={USER} --same-dir ullage standalone --data ./ullage-data")
        wait_until("the store is ready", lambda: laptop.run("ullage admin --data ./ullage-data status --check").status == 0)
        # The IDs, the vendors and their scores.
        page.allow_to_vary(r"\b(\d\.\d(?=  )|v\d\b|\d+(?=  ))")
        page.follow(laptop)

    @follows_pages
    def test_server_serves_other_computers_and_survives_a_power_cut(self) -> None:
        nas = self.server()
        laptop = self.lan.machine("laptop")
        laptop.write("tls.crt", nas.read("/etc/ullage/tls.crt"))
        laptop.sh("mkdir .aws")
        laptop.write(".aws/config", nas.read(".aws/config").replace("/etc/ullage/", ""))
        laptop.write(".aws/credentials", nas.read(".aws/credentials"))

        nas.cut_power()
        nas.boot()
        wait_until_healthy(nas)
        self.assertEqual(laptop.sh("aws --profile ullage s3 cp s3://photos/hello.txt -"), "Hello\n")
        self.assertIn("Ullage", nas.sh("curl --silent --fail http://127.0.0.1:9001/console/"))
        listening = {line.split()[4] for line in nas.sh("ss --no-header --listening --numeric --tcp --udp").splitlines()}
        self.assertEqual({address for address in listening if not address.startswith("127.")}, {"*:9000"})

        nas.sh("sudo sed -i 's/^root_secret_key = .*/root_secret_key = x/' /etc/ullage/node.secret")
        nas.run("sudo systemctl restart ullage-node")
        nas.sh("until sudo journalctl --unit ullage-node | grep -- '--secret-file.*is easy to guess'; do sleep 0.1; done")

    @follows_pages
    def test_admin_command_explains_a_missing_sudo_and_a_failed_start(self) -> None:
        nas = self.lan.machine("nas")
        self.install(nas)
        # The service fails, because it has no secret file.
        nas.sh("sudo systemctl start ullage-node")
        self.assertIn("with sudo", nas.run("ullage admin status").output)
        self.assertIn("journalctl --unit ullage-node", nas.run("sudo ullage admin status").output)
