import json
import re
import shlex

from machines import Machine, Result, wait_until
from manual import ManualTest, follows_pages

CURL = "curl --cacert /etc/ullage/tls.crt --silent --show-error"
RESTORE = "restic --cacert /etc/ullage/tls.crt --quiet dump latest /hello.txt"
Keys = tuple[str, str]


def keys_in(output: str) -> Keys:
    """Returns the keys that `user create` has printed."""
    fields = dict(re.findall(r"^(\w+) +(\S+)$", output, re.MULTILINE))
    return fields["access_key"], fields["secret_key"]


def run_with(machine: Machine, keys: Keys, command: str) -> Result:
    return machine.run(f"AWS_ACCESS_KEY_ID={keys[0]} AWS_SECRET_ACCESS_KEY={shlex.quote(keys[1])} {command}")


class Applications(ManualTest):
    @follows_pages
    def test_keys_and_shares_open_only_what_the_pages_promise(self) -> None:
        nas = self.server()
        self.give_keys(nas)
        self.share_files(nas)
        self.check_that_links_end(nas)

    def give_keys(self, nas: Machine) -> None:
        page = self.page("tasks/application-key.md")
        old = keys_in(page.run(nas))
        # The quotes distinguish the placeholders from the names of the variables.
        page.replace("'ACCESS_KEY'", old[0])
        page.replace("'SECRET_KEY'", old[1])
        page.follow(nas, "2. Configure the application")
        page.run(nas, fails=True)
        page.follow(nas, "3. Check the key")
        nas.sh("sudo systemd-run --unit=trace --property=StandardOutput=file:/run/trace ullage admin trace")

        def denial_is_traced() -> bool:
            run_with(nas, old, "aws s3 ls s3://photos")
            return "s3:ListBucket" in nas.sh("sudo cat /run/trace || true")

        wait_until("the trace names the denied action", denial_is_traced)
        nas.sh("sudo systemctl stop trace")

        page.save(nas, "phone.json")
        phone = keys_in(page.run(nas))
        page.follow(nas, "Limit a key further")
        # This size needs a multipart upload.
        nas.sh("head --bytes=10M /dev/urandom > film.mp4")
        self.assertEqual(run_with(nas, phone, "aws s3 cp film.mp4 s3://photos/phone/").status, 0)
        nas.sh("aws s3 cp s3://photos/phone/film.mp4 - | cmp - film.mp4")
        for command in (
            "cp hello.txt s3://photos/",
            "cp s3://photos/phone/film.mp4 copy.mp4",
            "ls s3://photos/phone/",
            "rm s3://photos/phone/film.mp4",
        ):
            self.assertRegex(run_with(nas, phone, f"aws s3 {command}").output, "AccessDenied|Forbidden")

        created = json.loads(page.run(nas))["AccessKey"]
        new = created["AccessKeyId"], created["SecretAccessKey"]
        for keys in (old, new):
            self.assertEqual(run_with(nas, keys, RESTORE), Result(0, "Hello\n"))
        page.replace("OLD_KEY", old[0])
        page.follow(nas)
        for keys in (old, phone):
            self.wait_until_unknown(nas, keys)
        self.assertEqual(run_with(nas, new, RESTORE), Result(0, "Hello\n"))
        nas.sh("aws s3 cp s3://photos/phone/film.mp4 - | cmp - film.mp4")

    def wait_until_unknown(self, nas: Machine, keys: Keys) -> None:
        wait_until("the key is rejected", lambda: "InvalidAccessKeyId" in run_with(nas, keys, "aws s3 ls s3://backups").output)

    def share_files(self, nas: Machine) -> None:
        page = self.page("tasks/share-files.md")
        page.follow(nas, "Share one file for a limited time")
        self.assertIn("self-signed certificate", nas.run('curl "$link"').output)
        page.run(nas, fails=True)

        page.save(nas, "public.json")
        page.run(nas)
        page.run(nas, fails=True)
        self.assertIn("AccessDenied", nas.sh(f"{CURL} 'https://nas.example.org:9000/photos?prefix=public/'"))
        page.run(nas, fails=True)
        self.assertEqual(nas.sh("aws s3 cp s3://photos/public/hello.txt -"), "Hello\n")

    def check_that_links_end(self, nas: Machine) -> None:
        presign = "aws s3 presign s3://photos/greeting.txt"
        brief = nas.sh(f"{presign} --expires-in 1").strip()
        wait_until("the link expires", lambda: "Request has expired" in nas.sh(f"{CURL} '{brief}'"))

        keys = keys_in(nas.sh("sudo ullage admin user create links --bucket photos --read-only"))
        link = run_with(nas, keys, presign).output.strip()
        self.assertEqual(nas.sh(f"{CURL} '{link}'"), "Hello\n")
        nas.sh(f"sudo ullage admin key delete {keys[0]}")
        wait_until("the link is cancelled", lambda: "InvalidAccessKeyId" in nas.sh(f"{CURL} '{link}'"))
