"""Mistakes in the commands, sources that cannot be read, and buckets that an import must not take over."""

import socket
import ssl
import subprocess
from pathlib import Path

from commands import admin, assert_problems, fails, first_pass, start_line
from common import client
from compare import assert_equal, assert_same_objects
from proxy import Proxy, Response
from stores import ADDRESS, ROOT_KEYS, URL, keys_in, minio_user, put, source, store

fails(start_line(), "lists no buckets")
source.create_bucket(Bucket="data", ObjectLockEnabledForBucket=True)
put("data", "object", ObjectLockLegalHoldStatus="ON", ChecksumAlgorithm="CRC32")

closed, redirected = socket.socket(), Proxy()
closed.bind(("127.0.0.1", 0))
for url, message in {
    ADDRESS: "http://HOST:PORT",
    f"ftp://{ADDRESS}": "http://HOST:PORT",
    f"{URL}/data": "path",
    f"http://user:password@{ADDRESS}": "password",
    f"http://127.0.0.1:{closed.getsockname()[1]}": "refused",
    Proxy(lambda _: Response(body=b"<html>A web console</html>")).url: "S3 port",
    Proxy(lambda _: Response(307, headers={"location": redirected.url})).url: "307",
}.items():
    fails(start_line(url=url), message)
assert_equal(redirected.requests, [])
Path("text").write_text("not a certificate")
for flags, message in {
    "--bucket missing": "NoSuchBucket",
    "--bucket data/object": "data/object",
    "--rate 0": "must not be 0",
    "--rate fast": "fast",
    "--source-ca text": "PEM",
}.items():
    fails(start_line(flags), message)
fails(start_line("--source-ca missing"), "--source-ca missing", code=2)
fails(start_line(keys=("unknown", "secret")), "InvalidAccessKeyId")
fails(start_line(keys=(ROOT_KEYS[0], "wrong")), "SignatureDoesNotMatch")
fails(start_line(keys=(ROOT_KEYS[0], "")), "secret")
for name in ("_old", "ü", "x" * 64):
    fails(start_line(name=name), "1 to 63 letters")
for command in ("status", "problems", "pause", "resume", "verify", "finish", "cancel", "remove"):
    fails(f"import {command} old", "does not exist")
USER = "--access-key application --secret-key application-secret"
admin(f"user create application --policy readwrite {USER}")
for line in (start_line(), "import status"):
    fails(f"{USER} {line}", "root")
assert_equal((admin("import status"), store.list_buckets()["Buckets"]), ([], []))

# MinIO silently omits the locks for a key that may not read them.
first_pass(keys=minio_user("weak", "data", ("s3:GetObject", "s3:GetBucket*", "s3:List*")))
assert "may not read the `retention`" in fails("import finish old", "not finished")
assert_equal(keys_in("data"), [])
admin("import cancel old")
admin("import remove old")

request = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
for flags in (
    "-subj /CN=ca -keyout ca.key -out ca.crt",
    "-subj /CN=source -keyout tls.key -out tls.crt -CA ca.crt -CAkey ca.key "
    "-addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE",
):
    subprocess.run(f"{request} {flags}".split(), check=True, capture_output=True)
tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
tls.load_cert_chain("tls.crt", "tls.key")
secure = Proxy(tls=tls)
fails(start_line(url=secure.url), "certificate")
first_pass("--source-ca ca.crt", secure.url)
assert_same_objects("data")
fails(start_line(), "import old already exists")
fails("import problems old --pass 99", "pass 99")

# These buckets are rejected at the start, and also if they appear at the source during an import.
IN_USE = ("filled", "expiring", "foreign")
store.create_bucket(Bucket="filled")
store.put_object(Bucket="filled", Key="own")
store.create_bucket(Bucket="expiring")
rule = {"Status": "Enabled", "Filter": {}, "Expiration": {"Days": 1}}
store.put_bucket_lifecycle_configuration(Bucket="expiring", LifecycleConfiguration={"Rules": [rule]})
client(aws_access_key_id="application", aws_secret_access_key="application-secret").create_bucket(Bucket="foreign")
for bucket in IN_USE:
    source.create_bucket(Bucket=bucket)
    put(bucket, "object")
    fails(start_line(f"--bucket {bucket}", name="second"), f"bucket {bucket} already exists")
source.create_bucket(Bucket="claimed")
admin(start_line("--bucket claimed", keys=minio_user("narrow", "claimed"), name="second"))
assert_equal(admin("import status second --wait")["last_copy"]["problems"], 0)
fails("import finish old", "4 problems")
admin("import finish old --accept-problems")
assert_problems(*((bucket, "already exists") for bucket in (*IN_USE, "claimed")))
assert_equal([keys_in(bucket) for bucket in IN_USE], [["own"], [], []])

for number in range(30):
    source.create_bucket(Bucket=f"bucket-{number}")
    admin(start_line(f"--bucket bucket-{number}", name=f"import-{number}"))
source.create_bucket(Bucket="surplus")
fails(start_line("--bucket surplus", name="surplus"), "already 32 imports")
