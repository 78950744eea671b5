"""Tests buckets in host names without `--domain`. The certificate names `s3.test`, `example.com` and their wildcards."""

import os
import socket
from typing import Any
from urllib.parse import urlsplit

from botocore.config import Config
from botocore.exceptions import ClientError

from common import client, rejected

ENDPOINT = urlsplit(os.environ["AWS_ENDPOINT_URL"])
MACHINE = socket.gethostname().split(".")[0].lower()
system_getaddrinfo = socket.getaddrinfo
# Every name leads to the store.
socket.getaddrinfo = lambda _, *arguments, **keywords: system_getaddrinfo(ENDPOINT.hostname, *arguments, **keywords)


def at(host: str, style: str) -> Any:
    config = Config(s3={"addressing_style": style}, retries={"total_max_attempts": 1})
    return client(endpoint_url=f"https://{host}:{ENDPOINT.port}", config=config, verify=False)


def assert_refused(host: str, operation: str = "put_object", **parameters: str) -> None:
    try:
        getattr(at(host, "virtual"), operation)(Bucket="cellar", **parameters)
    except ClientError as error:
        assert f"--domain {host}." in str(error), error
    else:
        raise AssertionError(f"{operation} at cellar.{host} succeeded")


s3 = client(verify=False)
for bucket in ("cellar", "photos", "backup"):
    s3.create_bucket(Bucket=bucket)

for name in ("localhost", MACHINE, f"{MACHINE}.local", f"{MACHINE}.fritz.box", "s3.test"):
    assert_refused(name, Key="photos/cat.jpg")
assert_refused("localhost", Key="new-bucket")
assert_refused("unknown.example.org", "list_objects_v2")
# The server learns the name of its proxy from the root user's requests.
at("proxy.example.org", "path").list_buckets()
assert_refused("proxy.example.org", Key="photos/cat.jpg")
assert s3.list_objects_v2(Bucket="photos")["KeyCount"] == 0
assert len(s3.list_buckets()["Buckets"]) == 3

# This bucket would make the name that the client uses ambiguous.
with rejected("InvalidRequest"):
    at("minio.localhost", "path").create_bucket(Bucket="minio")
at("example.co.uk", "path").list_buckets()
names = ["backup.example.com", "backup.example.co.uk", "backup.home.example.org", "backup.lan", "backup"]
for name in (*names, "storage.s3.test", "minio.localhost"):
    for bucket in ("backup", "photos"):
        at(name, "path").put_object(Bucket=bucket, Key=name, Body=b"path style")
        assert s3.get_object(Bucket=bucket, Key=name)["Body"].read() == b"path style"
print("all checks passed")
