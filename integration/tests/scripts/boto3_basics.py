"""Tests basic boto3 operations against AWS_ENDPOINT_URL. By default, the SDK sends a checksum with every upload and verifies it
on every download. Prints `all checks passed` on success."""

import hashlib
import io
import os

import boto3
from boto3.s3.transfer import TransferConfig
from botocore.config import Config
from botocore.exceptions import ClientError

s3 = boto3.client("s3", config=Config(retries={"total_max_attempts": 1}))
BUCKET = "boto3-basics"


def code_of(call, **arguments):
    """Returns the S3 error code of a call that must fail."""
    try:
        call(**arguments)
    except ClientError as error:
        return error.response["Error"]["Code"]
    raise AssertionError(f"{call.__name__} {arguments} should have failed")


s3.create_bucket(Bucket=BUCKET)
assert [bucket["Name"] for bucket in s3.list_buckets()["Buckets"]] == [BUCKET]
s3.head_bucket(Bucket=BUCKET)
assert s3.get_bucket_location(Bucket=BUCKET)["LocationConstraint"] is None

# Empty, inline and chunked objects, with the SDK's default checksums.
for length in (0, 10, 4096, 100_000, 9_000_000):
    body = os.urandom(length)
    put = s3.put_object(Bucket=BUCKET, Key=f"object-{length}", Body=body, Metadata={"length": str(length)})
    assert put["ETag"] == f'"{hashlib.md5(body).hexdigest()}"', put
    got = s3.get_object(Bucket=BUCKET, Key=f"object-{length}", ChecksumMode="ENABLED")
    assert got["Body"].read() == body
    assert got["Metadata"] == {"length": str(length)}
    if length > 20:
        part = s3.get_object(Bucket=BUCKET, Key=f"object-{length}", Range="bytes=5-14")
        assert part["Body"].read() == body[5:15] and part["ResponseMetadata"]["HTTPStatusCode"] == 206

for algorithm in ("CRC32", "CRC32C", "CRC64NVME", "SHA1", "SHA256"):
    if algorithm in ("CRC32C", "CRC64NVME"):
        try:
            import awscrt  # noqa: F401  boto3 needs it for these two algorithms
        except ImportError:
            continue
    name = f"Checksum{algorithm}"
    put = s3.put_object(Bucket=BUCKET, Key=algorithm, Body=b"x" * 70_000, ChecksumAlgorithm=algorithm)
    head = s3.head_object(Bucket=BUCKET, Key=algorithm, ChecksumMode="ENABLED")
    assert put[name] == head[name], (put, head)

wrong = dict(Bucket=BUCKET, Key="wrong", Body=b"abc")
assert code_of(s3.put_object, **wrong, ChecksumCRC32="AAAAAA==") in ("BadDigest", "InvalidRequest", "XAmzContentChecksumMismatch")
assert code_of(s3.put_object, **wrong, ContentMD5="1B2M2Y8AsgTpgAmY7PhCfg==") == "BadDigest"
assert code_of(s3.head_object, Bucket=BUCKET, Key="wrong") == "404"

# The transfer manager transfers parts concurrently.
large = os.urandom(24 * 1024 * 1024 + 5)
config = TransferConfig(multipart_threshold=8 << 20, multipart_chunksize=8 << 20, max_concurrency=4)
s3.upload_fileobj(io.BytesIO(large), BUCKET, "large", Config=config)
back = io.BytesIO()
s3.download_fileobj(BUCKET, "large", back, Config=config)
assert back.getvalue() == large

# Conditional writes.
s3.put_object(Bucket=BUCKET, Key="once", Body=b"1", IfNoneMatch="*")
assert code_of(s3.put_object, Bucket=BUCKET, Key="once", Body=b"2", IfNoneMatch="*") == "PreconditionFailed"

# Listing with the paginators of both versions.
for number in range(25):
    s3.put_object(Bucket=BUCKET, Key=f"many/{number:03}", Body=b"m")
for operation in ("list_objects_v2", "list_objects"):
    pages = s3.get_paginator(operation).paginate(Bucket=BUCKET, Prefix="many/", PaginationConfig={"PageSize": 7})
    keys = [entry["Key"] for page in pages for entry in page["Contents"]]
    assert keys == [f"many/{number:03}" for number in range(25)], (operation, keys)
folders = s3.list_objects_v2(Bucket=BUCKET, Delimiter="/")
assert [entry["Prefix"] for entry in folders["CommonPrefixes"]] == ["many/"]

# A presigned URL works without credentials, but only for the request that was signed.
import urllib.error
import urllib.request


def status_of(url, method="GET", body=None, **headers):
    """Sends a plain HTTP request and returns the response's status and body."""
    headers = {name.replace("_", "-"): value for name, value in headers.items()}
    # Otherwise urllib adds a default Content-Type.
    headers.setdefault("Content-Type", "")
    try:
        with urllib.request.urlopen(urllib.request.Request(url, body, headers, method=method)) as response:
            return response.status, response.read()
    except urllib.error.HTTPError as error:
        return error.code, error.read()


# boto3 presigns with Signature Version 2 by default.
parameters = {"Bucket": BUCKET, "Key": "once"}
version_2 = boto3.client("s3", config=Config(signature_version="s3"))
version_4 = boto3.client("s3", config=Config(signature_version="s3v4"))
for presigner, mark in [(s3, "AWSAccessKeyId="), (version_2, "AWSAccessKeyId="), (version_4, "X-Amz-Signature=")]:
    url = presigner.generate_presigned_url("get_object", Params=parameters, ExpiresIn=60)
    assert mark in url, url
    assert status_of(url) == (200, b"1")
    assert status_of(url.replace("/once", "/large"))[0] == 403
    assert status_of(url, "DELETE")[0] == 403
    put = presigner.generate_presigned_url(
        "put_object", Params=parameters | {"Key": "a b+c", "ContentType": "text/odd", "Metadata": {"vat": "7"}}
    )
    sent = {"Content_Type": "text/odd"} | ({"x_amz_meta_vat": "7"} if presigner is version_4 else {})
    assert status_of(put, "PUT", b"signed beforehand", **sent)[0] == 200
    stored = s3.get_object(Bucket=BUCKET, Key="a b+c")
    assert (stored["ContentType"], stored["Metadata"]) == ("text/odd", {"vat": "7"}), stored
    s3.delete_object(Bucket=BUCKET, Key="a b+c")

# A client that signs every request with Signature Version 2.
version_2.put_object(Bucket=BUCKET, Key="ü/old +", Body=b"old", Metadata={"a": "b"}, ContentType="text/plain")
assert version_2.get_object(Bucket=BUCKET, Key="ü/old +", ResponseContentType="a/b")["ContentType"] == "a/b"
assert version_2.list_objects_v2(Bucket=BUCKET, Prefix="ü/")["KeyCount"] == 1
assert version_2.get_bucket_location(Bucket=BUCKET)["LocationConstraint"] is None
assert BUCKET in [bucket["Name"] for bucket in version_2.list_buckets()["Buckets"]]
version_2.upload_fileobj(io.BytesIO(large), BUCKET, "ü/large", Config=config)
assert version_2.head_object(Bucket=BUCKET, Key="ü/large")["ContentLength"] == len(large)
version_2.copy_object(Bucket=BUCKET, Key="ü/copy", CopySource={"Bucket": BUCKET, "Key": "ü/old +"})
names = [{"Key": key} for key in ("ü/old +", "ü/large", "ü/copy")]
assert len(version_2.delete_objects(Bucket=BUCKET, Delete={"Objects": names})["Deleted"]) == 3

# Deleting the objects and the bucket.
assert code_of(s3.delete_bucket, Bucket=BUCKET) == "BucketNotEmpty"
keys = [entry["Key"] for page in s3.get_paginator("list_objects_v2").paginate(Bucket=BUCKET) for entry in page["Contents"]]
deleted = s3.delete_objects(Bucket=BUCKET, Delete={"Objects": [{"Key": key} for key in keys]})
assert sorted(entry["Key"] for entry in deleted["Deleted"]) == sorted(keys) and "Errors" not in deleted
assert s3.list_objects_v2(Bucket=BUCKET)["KeyCount"] == 0
assert code_of(s3.get_object, Bucket=BUCKET, Key="once") == "NoSuchKey"
s3.delete_bucket(Bucket=BUCKET)
assert code_of(s3.list_objects_v2, Bucket=BUCKET) == "NoSuchBucket"
print("all checks passed")
