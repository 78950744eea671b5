"""S3 clients for the source and for the store that imports it, and helpers that fill the source."""

import json
import os
import random
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from botocore.config import Config

from common import client

MIB = 1 << 20
ADDRESS = os.environ["SOURCE_ADDRESS"]
URL = f"http://{ADDRESS}"
ROOT_KEYS = (os.environ["SOURCE_ACCESS_KEY"], os.environ["SOURCE_SECRET_KEY"])
ODD_KEYS = ["a b", "a+b", "a%2Bb", "a&b=<c>\"'", "a?b#c", "a-b", "a/b", "a0", " space ", "tab\t", "line\n", "ü", "\uff5e", "😀"]
HEADERS = {
    "CacheControl": "max-age=60",
    "ContentDisposition": 'attachment; filename="a b.txt"',
    "ContentEncoding": "gzip",
    "ContentLanguage": "de",
    "ContentType": "text/plain; charset=utf-8",
    "Expires": "2099-01-01T00:00:00Z",
    "Metadata": {"colour": "dark red", "1st": "a=b, c"},
}
# Objects get a checksum only where a test requests one.
CONFIG = Config(request_checksum_calculation="when_required", response_checksum_validation="when_required")


def source_client(region: str) -> Any:
    # The source is not under test, and may reject requests while it starts.
    config = CONFIG.merge(Config(retries={"total_max_attempts": 5}))
    return client(
        endpoint_url=URL, aws_access_key_id=ROOT_KEYS[0], aws_secret_access_key=ROOT_KEYS[1], region_name=region, config=config
    )


# Garage's keys start with GK, and it runs in its default region.
source = source_client("garage" if ROOT_KEYS[0].startswith("GK") else "us-east-1")
store = client(config=CONFIG)


def control(action: str) -> None:
    """Has the Rust test stop, kill or restart a process."""
    print(action, flush=True)
    input()


def mc(*arguments: str) -> None:
    environment = {"HOME": str(Path.cwd()), "MC_HOST_source": f"http://{':'.join(ROOT_KEYS)}@{ADDRESS}"}
    subprocess.check_output([os.environ["MC"], *arguments], env=environment)


def minio_user(name: str, bucket: str = "*", actions: tuple[str, ...] = ("s3:Get*", "s3:List*")) -> tuple[str, str]:
    """Creates a user, by default with the permissions that the manual requires, and returns its keys."""
    statement = {"Effect": "Allow", "Action": actions, "Resource": [f"arn:aws:s3:::{bucket}", f"arn:aws:s3:::{bucket}/*"]}
    Path("policy.json").write_text(json.dumps({"Version": "2012-10-17", "Statement": [statement]}))
    mc("admin", "policy", "create", "source", name, "policy.json")
    mc("admin", "user", "add", "source", name, f"secret-of-{name}")
    mc("admin", "policy", "attach", "source", name, "--user", name)
    return name, f"secret-of-{name}"


def set_versioning(bucket: str, status: str = "Enabled", s3: Any = source) -> None:
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": status})


def create_versioned(bucket: str, s3: Any = source) -> None:
    s3.create_bucket(Bucket=bucket)
    set_versioning(bucket, s3=s3)


def tags(**values: str) -> Any:
    return {"TagSet": [{"Key": key, "Value": value} for key, value in values.items()]}


def public_policy(bucket: str, action: str = "s3:GetObject") -> str:
    statement = {"Effect": "Allow", "Principal": {"AWS": ["*"]}, "Action": [action], "Resource": [f"arn:aws:s3:::{bucket}/*"]}
    return json.dumps({"Version": "2012-10-17", "Statement": [statement]})


def put(bucket: str, key: str, size: int = 100, **options: Any) -> str:
    """Writes random data to the source, and returns the version ID."""
    return str(source.put_object(Bucket=bucket, Key=key, Body=random.randbytes(size), **options).get("VersionId"))


def put_many(bucket: str, keys: list[str], size: int = 10) -> None:
    with ThreadPoolExecutor(4) as pool:
        list(pool.map(lambda key: put(bucket, key, size), keys))


def put_parts(bucket: str, key: str, sizes: dict[int, int], **options: Any) -> None:
    """Writes a multipart object to the source. `sizes` is indexed by part number."""
    upload = {"Bucket": bucket, "Key": key}
    upload["UploadId"] = source.create_multipart_upload(**upload, **options)["UploadId"]
    algorithm, kind = ({name: options[name]} if name in options else {} for name in ("ChecksumAlgorithm", "ChecksumType"))
    fields = ["ETag", *(f"Checksum{name}" for name in algorithm.values())]
    parts = []
    for number, size in sizes.items():
        part = source.upload_part(**upload, **algorithm, PartNumber=number, Body=random.randbytes(size))
        parts.append({"PartNumber": number, **{name: part[name] for name in fields}})
    source.complete_multipart_upload(**upload, **kind, MultipartUpload={"Parts": parts})


def read(s3: Any, bucket: str, key: str, **options: Any) -> bytes:
    return bytes(s3.get_object(Bucket=bucket, Key=key, **options)["Body"].read())


def keys_in(bucket: str, s3: Any = store) -> list[str]:
    return [entry["Key"] for entry in s3.list_objects_v2(Bucket=bucket).get("Contents", [])]
