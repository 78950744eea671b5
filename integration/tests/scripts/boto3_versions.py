"""Tests versioning with boto3 against AWS_ENDPOINT_URL. Prints `all checks passed` on success."""

import boto3
from botocore.config import Config
from botocore.exceptions import ClientError

s3 = boto3.client("s3", config=Config(retries={"total_max_attempts": 1}))
BUCKET, KEY = "boto3-versions", "key"


def set_versioning(status):
    """Sets the versioning status and reads it back."""
    s3.put_bucket_versioning(Bucket=BUCKET, VersioningConfiguration={"Status": status})
    assert s3.get_bucket_versioning(Bucket=BUCKET)["Status"] == status


def put(body, key=KEY):
    """Stores a version and returns its ID."""
    return s3.put_object(Bucket=BUCKET, Key=key, Body=body).get("VersionId")


def body_of(**version):
    """Returns a version's content."""
    return s3.get_object(Bucket=BUCKET, Key=KEY, **version)["Body"].read()


def error_of(call, **arguments):
    """Returns (status, code, is a delete marker) for a call that must fail."""
    try:
        call(Bucket=BUCKET, **arguments)
    except ClientError as error:
        response = error.response["ResponseMetadata"]
        marker = response["HTTPHeaders"].get("x-amz-delete-marker") == "true"
        return response["HTTPStatusCode"], error.response["Error"]["Code"], marker
    raise AssertionError(f"{call.__name__} {arguments} should have failed")


def all_versions(**arguments):
    """Returns (version ID, is latest, is a delete marker) for every version, listed in pages of two."""
    found = []
    pages = s3.get_paginator("list_object_versions").paginate(
        Bucket=BUCKET, PaginationConfig={"PageSize": 2}, **arguments
    )
    for page in pages:
        rows = [(row, False) for row in page.get("Versions", [])]
        rows += [(row, True) for row in page.get("DeleteMarkers", [])]
        found += [(row["VersionId"], row["IsLatest"], marker) for row, marker in rows]
    return found


s3.create_bucket(Bucket=BUCKET)
assert "Status" not in s3.get_bucket_versioning(Bucket=BUCKET)
assert put(b"zero") is None
set_versioning("Enabled")
one, two, three = (put(body) for body in (b"one", b"two", b"three"))
assert body_of() == b"three"
for version, body in ((one, b"one"), (two, b"two"), ("null", b"zero")):
    assert body_of(VersionId=version) == body

deleted = s3.delete_object(Bucket=BUCKET, Key=KEY)
marker = deleted["VersionId"]
assert deleted["DeleteMarker"]
assert error_of(s3.get_object, Key=KEY) == (404, "NoSuchKey", True)
assert error_of(s3.get_object, Key=KEY, VersionId=marker) == (405, "MethodNotAllowed", True)
assert error_of(s3.get_object, Key=KEY, VersionId="0" * 32) == (404, "NoSuchVersion", False)
assert error_of(s3.get_object, Key=KEY, VersionId="x") == (400, "InvalidArgument", False)
assert "Contents" not in s3.list_objects_v2(Bucket=BUCKET)
assert sorted(all_versions()) == sorted(
    [(marker, True, True), (three, False, False), (two, False, False), (one, False, False), ("null", False, False)]
)
s3.delete_object(Bucket=BUCKET, Key=KEY, VersionId=marker)
assert body_of() == b"three"
s3.delete_object(Bucket=BUCKET, Key=KEY, VersionId=three)
assert body_of() == b"two"

source = {"Bucket": BUCKET, "Key": KEY, "VersionId": one}
copied = s3.copy_object(Bucket=BUCKET, Key=KEY, CopySource=source)
assert copied["CopySourceVersionId"] == one and copied["VersionId"] not in (one, two)
assert body_of() == b"one"

set_versioning("Suspended")
assert put(b"null one") is None
assert put(b"null two") is None
assert body_of(VersionId="null") == b"null two"
assert len(all_versions()) == 4
assert s3.delete_object(Bucket=BUCKET, Key=KEY)["VersionId"] == "null"
assert error_of(s3.head_object, Key=KEY)[0] == 404
s3.delete_object(Bucket=BUCKET, Key=KEY, VersionId="null")
assert body_of() == b"one"

set_versioning("Enabled")
upload = s3.create_multipart_upload(Bucket=BUCKET, Key="parts")["UploadId"]
part = s3.upload_part(Bucket=BUCKET, Key="parts", UploadId=upload, PartNumber=1, Body=b"part")
done = s3.complete_multipart_upload(
    Bucket=BUCKET,
    Key="parts",
    UploadId=upload,
    MultipartUpload={"Parts": [{"PartNumber": 1, "ETag": part["ETag"]}]},
)
assert s3.head_object(Bucket=BUCKET, Key="parts")["VersionId"] == done["VersionId"]
put(b"1", "dir/a")
put(b"1", "dir/b")
grouped = s3.list_object_versions(Bucket=BUCKET, Delimiter="/")
assert [prefix["Prefix"] for prefix in grouped["CommonPrefixes"]] == ["dir/"]

deleted = s3.delete_objects(Bucket=BUCKET, Delete={"Objects": [{"Key": "dir/a"}, {"Key": KEY, "VersionId": two}]})
assert [row.get("DeleteMarker", False) for row in deleted["Deleted"]] == [True, False]
assert error_of(s3.delete_bucket) == (409, "BucketNotEmpty", False)
boto3.resource("s3").Bucket(BUCKET).object_versions.delete()
assert all_versions() == []
s3.delete_bucket(Bucket=BUCKET)
print("all checks passed")
