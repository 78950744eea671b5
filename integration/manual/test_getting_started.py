from manual import ManualTest, follows_pages, wait_until_healthy


class GettingStarted(ManualTest):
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
        self.assertNotEqual(laptop.run("curl http://nas.example.org:9001/console/").status, 0)

    @follows_pages
    def test_admin_command_explains_a_missing_sudo_and_a_failed_start(self) -> None:
        nas = self.lan.machine("nas")
        self.install(nas)
        # The service fails, because it has no secret file.
        nas.sh("sudo systemctl start ullage-node")
        self.assertIn("with sudo", nas.run("ullage admin status").output)
        self.assertIn("journalctl --unit ullage-node", nas.run("sudo ullage admin status").output)
