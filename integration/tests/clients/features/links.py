"""Tests that the holder of a presigned URL cannot make it do more than was signed."""

from typing import Any
from urllib.error import HTTPError
from urllib.request import Request, urlopen

from botocore.config import Config

from common import client

BUCKET = "links"
default, version_4 = client(), client(config=Config(signature_version="s3v4"))


def link(signer: Any, operation: str, **parameters: str) -> str:
    return str(signer.generate_presigned_url(operation, {"Bucket": BUCKET, **parameters}))


def fetch(url: str, method: str = "GET", headers: dict[str, str] | None = None) -> tuple[int, str]:
    try:
        with urlopen(Request(url, headers=headers or {}, method=method)) as response:
            return response.status, response.read().decode()
    except HTTPError as error:
        return error.code, error.read().decode()


def assert_denied(cause: str, url: str, method: str = "GET", headers: dict[str, str] | None = None) -> None:
    status, text = fetch(url, method, headers)
    assert status == 403 and cause in text, (url, status, text)


def keys() -> list[str]:
    return [it["Key"] for it in default.list_objects_v2(Bucket=BUCKET)["Contents"]]


# boto3 signs this link like one that deletes the bucket.
default.create_bucket(Bucket=BUCKET)
assert_denied("Version 4", link(default, "delete_bucket_encryption").replace("encryption&", ""), "DELETE")

for key in ("private/diary", "shared/photo"):
    default.put_object(Bucket=BUCKET, Key=key, Body=key.encode())
for operation in ("list_objects", "list_objects_v2", "list_object_versions", "list_multipart_uploads"):
    url = link(default, operation, Prefix="shared/")
    assert "AWSAccessKeyId=" in url and "prefix=shared%2F&" in url, url
    for edited in (url, url.replace("shared", "private"), url.replace("prefix=shared%2F&", "")):
        assert_denied("Version 4", edited)
    url = link(version_4, operation, Prefix="shared/")
    assert fetch(url)[0] == 200
    assert_denied("SignatureDoesNotMatch", url.replace("shared", "private"))
assert_denied("Version 4", default.generate_presigned_url("list_buckets", {"Prefix": "shared"}))

upload = default.create_multipart_upload(Bucket=BUCKET, Key="parts")["UploadId"]
for signer in (default, version_4):
    url = link(signer, "get_object", Key="shared/photo")
    assert fetch(url, headers={"Range": "bytes=7-"}) == (206, "photo")
    assert fetch(link(signer, "list_parts", Key="parts", UploadId=upload))[0] == 200
    assert_denied("HeadersNotSigned", url, headers={"x-ullage-release": "offer"})
    assert_denied("HeadersNotSigned", link(signer, "put_object", Key="new"), "PUT", {"x-ullage-reservation": "reservation-1"})

# A link that renames the object `shared/` must not move the folder.
url = link(version_4, "rename_object", Key="moved/", RenameSource="shared/")
assert_denied("HeadersNotSigned", url, "PUT", {"x-amz-rename-source": "shared/", "x-ullage-rename": "prefix"})
assert keys() == ["private/diary", "shared/photo"]
print("all checks passed")
