import json
import re

from machines import Machine, wait_until
from manual import ManualTest, follows_pages, wait_until_healthy
from pages import Page

MINIO_URL = "http://minio.example.org:9000"
ULLAGE_URL = "https://nas.example.org:9000"
ROOT_PASSWORD = "minio-root-secret"
APPLICATION_SECRET = "paperless-secret"
CURL = "curl --cacert /etc/ullage/tls.crt --silent --show-error"
# The page's own commands must not depend on the test's alias.
MC = f"MC_HOST_source=http://minioadmin:{ROOT_PASSWORD}@minio.example.org:9000 mc --config-dir /tmp/mc --quiet"
AWS_AT_MINIO = f"AWS_ACCESS_KEY_ID=minioadmin AWS_SECRET_ACCESS_KEY={ROOT_PASSWORD} aws --endpoint-url {MINIO_URL}"


def read_in_region(machine: Machine, url: str, region: str) -> str:
    signature = f"--aws-sigv4 aws:amz:{region}:s3 --user paperless:{APPLICATION_SECRET} -H 'x-amz-content-sha256: UNSIGNED-PAYLOAD'"
    return machine.sh(f"{CURL} {signature} {url}/documents/letter.txt")


def allows_origin(machine: Machine, url: str, origin: str) -> bool:
    preflight = f"--include --request OPTIONS -H 'Origin: {origin}' -H 'Access-Control-Request-Method: PUT'"
    return f"access-control-allow-origin: {origin}" in machine.sh(f"{CURL} {preflight} {url}/documents/new.txt").lower()


def versions(machine: Machine, aws: str) -> list[list[str]]:
    query = "--bucket documents --prefix letter --query 'Versions[].[VersionId,ETag,LastModified]'"
    listed: list[list[str]] = json.loads(machine.sh(f"{aws} s3api list-object-versions {query}"))
    return listed


class Migration(ManualTest):
    def start_minio(self) -> None:
        minio = self.lan.machine("minio")
        variables = ["HOME=/root", "MINIO_ROOT_USER=minioadmin", f"MINIO_ROOT_PASSWORD={ROOT_PASSWORD}"]
        variables += ["MINIO_UPDATE=off", "MINIO_BROWSER=off"]
        minio.sh(f"sudo systemd-run env {' '.join(variables)} minio server --quiet --address :9000 /srv/minio")
        wait_until("MinIO is ready", lambda: minio.run(f"curl --fail {MINIO_URL}/minio/health/cluster").status == 0)
        wait_until("MinIO serves its users", lambda: minio.run(f"{MC} admin user list source").status == 0)

    def check_no_server_errors(self, nas: Machine) -> None:
        metrics = nas.sh("curl --silent --fail http://127.0.0.1:9001/metrics")
        counters = re.findall(r'^ullage_gateway_requests_total\S*status="(\d+)"\S* [1-9]', metrics, re.MULTILINE)
        self.assertIn("200", counters)
        self.assertEqual({"500", "502", "503", "504"} & set(counters), set())

    @follows_pages
    def test_import_moves_versions_and_keys_from_minio(self) -> None:
        nas = self.server()
        self.start_minio()
        nas.sh(f"""
            {MC} mb --with-versioning source/documents
            {MC} admin user add source paperless {APPLICATION_SECRET}
            {MC} admin policy attach source readwrite --user paperless
            for text in old new; do echo $text | {MC} pipe source/documents/letter.txt; done
        """)
        page = self.page("tasks/from-minio.md")
        page.replace("'ROOT_PASSWORD'", ROOT_PASSWORD)
        page.replace("'PAPERLESS_SECRET'", APPLICATION_SECRET)
        page.follow(nas, "1. Connect to MinIO", "2. Copy the users and policies", "3. Copy the data")
        self.assertEqual(page.output.count("letter.txt"), 2)
        self.assertIn("read-only until its import", nas.run("aws s3 cp hello.txt s3://documents/").output)

        # MinIO is in use until the last moment.
        nas.sh(f"echo last | {MC} pipe source/documents/letter.txt")
        page.follow(nas, "4. Stop the applications, and finish")

        self.assertEqual(read_in_region(nas, MINIO_URL, "eu-west-1"), "last\n")
        self.assertIn("AuthorizationHeaderMalformed", read_in_region(nas, ULLAGE_URL, "eu-west-1"))
        # The restart resets the counters.
        self.check_no_server_errors(nas)
        page.run(nas)
        page.run(nas)
        wait_until_healthy(nas)
        self.assertEqual(read_in_region(nas, ULLAGE_URL, "eu-west-1"), "last\n")

        self.assertTrue(allows_origin(nas, MINIO_URL, "https://app.example.org"))
        self.assertFalse(allows_origin(nas, ULLAGE_URL, "https://app.example.org"))
        page.save(nas, "cors.json")
        page.follow(nas)
        self.assertTrue(allows_origin(nas, ULLAGE_URL, "https://app.example.org"))
        self.assertFalse(allows_origin(nas, ULLAGE_URL, "https://other.example.org"))

        imported = versions(nas, "aws")
        self.assertEqual(len(imported), 3)
        self.assertEqual(imported, versions(nas, AWS_AT_MINIO))
        for (version, _, _), text in zip(imported, ("last\n", "new\n", "old\n"), strict=True):
            self.assertEqual(nas.sh(f"mc cat --version-id {version} ullage/documents/letter.txt"), text)
        self.assertEqual(nas.sh("aws s3 cp s3://documents/hello.txt -"), "Hello\n")
        self.assertIn("(404)", nas.run(f"{AWS_AT_MINIO} s3api head-object --bucket documents --key hello.txt").output)
        self.assertEqual(nas.run(f"grep --recursive --files-with-matches {ROOT_PASSWORD} .").output, "")
        self.check_no_server_errors(nas)

    @follows_pages
    def test_leaving_keeps_every_version_and_removes_the_store(self) -> None:
        nas = self.server()
        nas.sh("""
            sudo install --directory --owner=$USER /mnt/export
            head --bytes=20M /dev/urandom > film.mp4
            aws s3 cp film.mp4 s3://photos/2026/ --metadata camera=phone
            aws s3 mb s3://documents
            aws s3api put-bucket-versioning --bucket documents --versioning-configuration Status=Enabled
            for text in old new last; do echo $text | aws s3 cp - s3://documents/letter.txt; done
        """)
        page = self.page("tasks/leave.md")
        page.allow_to_vary(r"-v\d{4}-\d\d-\d\d-\d{6}-\d{3}")
        page.follow(nas, "1. Copy the objects", "2. Save what else you need", "3. Check the copy")
        self.assertIn('"camera":"phone"', nas.sh("rclone lsjson --recursive --metadata ullage:"))

        # rclone finds no difference although it has skipped an object. Only the number of bytes reveals that.
        nas.sh("aws s3 mb s3://odd && aws s3 cp hello.txt s3://odd/a.txt && aws s3 cp hello.txt s3://odd/./b.txt")
        copy_and_check = "rclone copy ullage:odd odd && rclone check --download ullage:odd odd && rclone size odd"
        self.assertIn("(6 Byte)", nas.sh(copy_and_check))
        self.assertIn("Total Size: 12", nas.sh("aws s3 ls --recursive --summarize s3://odd"))
        nas.sh("aws s3 mv s3://odd/./b.txt s3://odd/b.txt")
        self.assertIn("(12 Byte)", nas.sh(copy_and_check))

        # Only the number of objects reveals a skipped empty one.
        nas.sh("aws s3api put-object --bucket odd --key ./empty")
        self.assertRegex(nas.sh(copy_and_check), r"Total objects: 2\s+Total size: 12 B")
        self.assertIn("Total Objects: 3", nas.sh("aws s3 ls --recursive --summarize s3://odd"))
        nas.sh("aws s3 mv s3://odd/./empty s3://odd/empty && rm -r odd")
        self.assertIn("Total objects: 3", nas.sh(copy_and_check))
        # The store counts an object that stands for a folder, but rclone does not.
        nas.sh("aws s3api put-object --bucket odd --key folder/")
        self.assertIn("Total Objects: 4", nas.sh("aws s3 ls --recursive --summarize s3://odd"))
        self.assertIn("Total objects: 3", nas.sh(copy_and_check))

        # The page's other destination is an S3 store.
        self.start_minio()
        nas.sh(f"""
            rclone config create new s3 provider=Minio endpoint={MINIO_URL}
            rclone config update new access_key_id=minioadmin secret_access_key={ROOT_PASSWORD}
            rclone copy --metadata ullage: new:
            rclone check --download ullage: new:
            rclone check --download ullage:photos new:photos
        """)
        self.assertIn("(20971526 Byte)", nas.sh("rclone size new:photos"))
        film = json.loads(nas.sh(f"{AWS_AT_MINIO} s3api head-object --bucket photos --key 2026/film.mp4"))
        self.assertEqual((film["ContentType"], film["Metadata"]["camera"]), ("video/mp4", "phone"))

        self.download_without_rclone(nas, page)

        page.run(nas, typed="y\n")
        self.assertNotEqual(nas.run("pgrep --exact ullage").status, 0)
        nas.sh("sudo apt install ./target/package/ullage_*.deb && sudo systemctl enable --now ullage-node")
        wait_until_healthy(nas)
        nas.sh("aws s3 cp s3://photos/2026/film.mp4 - | cmp - film.mp4")
        nas.sh("sudo apt remove --yes ullage")

        page.run(nas, typed="y\n")
        self.assertEqual(nas.sh("sudo find /etc /mnt /usr /var/lib -iname '*ullage*'"), "")
        nas.sh("cmp film.mp4 /mnt/export/current/photos/2026/film.mp4 && cmp hello.txt /mnt/export/current/photos/hello.txt")
        self.assertEqual(nas.sh("cat /mnt/export/current/documents/letter.txt"), "last\n")
        self.assertEqual(nas.sh("cat /mnt/export/versions/documents/*"), "old\nnew\nlast\n")

    def download_without_rclone(self, nas: Machine, page: Page) -> None:
        nas.sh("""
            aws s3 mb s3://notes
            aws s3api put-bucket-versioning --bucket notes --versioning-configuration Status=Enabled
            for text in milk bread; do echo $text | aws s3 cp - s3://notes/./todo.txt; done
        """)
        # The machine has no package mirror, so boto3 comes from the test tools.
        python = "PYTHONPATH=/opt/python python3"
        page.replace("python3 download.py", f"{python} download.py")
        page.jump_to("Download a bucket without rclone")
        page.save(nas, "download.py")
        page.run(nas)
        self.assertEqual(nas.sh("cat /mnt/export/numbered/notes/{1,2}"), "bread\nmilk\n")

        # Each of these objects contains its own name. The empty one is deleted, so that only its old version remains.
        names = ["/x", "a", "a/b", "a//b", "t/", "../up", "größe", "n" * 300]
        for name in names:
            nas.sh(f"printf %s {name} > body && aws s3api put-object --bucket notes --key {name} --body body")
        nas.sh("aws s3api put-object --bucket notes --key ./empty && aws s3api delete-object --bucket notes --key ./empty")
        self.assertEqual(nas.sh(f"{python} download.py notes all"), "Downloaded all 11 versions.\n")
        index = [line.split() for line in nas.sh("cat all/index.txt").splitlines()]
        versions = [(json.loads(name), state, nas.sh(f"cat all/{number}")) for number, state, _, name in index]
        expected = [("./todo.txt", "current", "bread\n"), ("./todo.txt", "old", "milk\n"), ("./empty", "old", "")]
        self.assertCountEqual(versions, expected + [(name, "current", name) for name in names])

        # A version that cannot be downloaded stops the script.
        nas.sh(f"aws s3 cp hello.txt s3://notes/secret --sse-c AES256 --sse-c-key {'k' * 32}")
        failed = nas.run(f"{python} download.py notes all")
        self.assertNotEqual(failed.status, 0)
        self.assertNotIn("Downloaded all", failed.output)
        self.assertRegex(failed.output, r'Cannot download version \w+ of "secret": .*Bad Request')
