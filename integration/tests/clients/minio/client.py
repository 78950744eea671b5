"""Tests the `minio` package against AWS_ENDPOINT_URL: objects, ranges, multipart uploads, pagination, copies, presigned URLs
and deletes. Prints `all checks passed` on success."""

import io
import os
from concurrent.futures import ThreadPoolExecutor
from email.header import Header, decode_header
from urllib.request import Request, urlopen

from minio import Minio
from minio.commonconfig import ComposeSource, CopySource
from minio.deleteobjects import DeleteObject
from minio.error import S3Error

scheme, address = os.environ["AWS_ENDPOINT_URL"].split("://")
SETTINGS = {
    "access_key": os.environ["AWS_ACCESS_KEY_ID"],
    "secret_key": os.environ["AWS_SECRET_ACCESS_KEY"],
    "secure": scheme == "https",
}
client = Minio(address, **SETTINGS)
BUCKET = "minio-python"
KEY = "odd key/+ %20 ünï/日本?&=#"
PART = 5 << 20


def read(key, **options):
    response = client.get_object(BUCKET, key, **options)
    try:
        return response.read()
    finally:
        response.close()
        response.release_conn()


def fails(code, call, *arguments):
    try:
        call(*arguments)
    except S3Error as error:
        assert error.code == code and error.message and error.request_id, error
        return error
    raise AssertionError(f"expected {code}, but the request succeeded")


assert not client.bucket_exists(BUCKET)
# The client that creates a bucket caches the region that it requested, us-east-1 by default. Any other client looks it up.
Minio(address, **SETTINGS).make_bucket(BUCKET)
assert BUCKET in [bucket.name for bucket in client.list_buckets()]

# The package accepts only ASCII metadata, so other text is sent as an RFC 2047 encoded word.
body = os.urandom(100_000)
try:
    client.put_object(BUCKET, KEY, io.BytesIO(body), len(body), metadata={"grower": "Müller"})
    raise AssertionError("the package now accepts non-ASCII metadata: update docs/using-s3/clients.md")
except ValueError:
    pass
grower = Header("Müller", "utf-8").encode()
client.put_object(BUCKET, KEY, io.BytesIO(body), len(body), "application/x-wine", metadata={"grower": grower})
stat = client.stat_object(BUCKET, KEY)
assert (stat.size, stat.content_type) == (len(body), "application/x-wine")
[(name, charset)] = decode_header(stat.metadata["x-amz-meta-grower"])
assert name.decode(charset) == "Müller"
assert read(KEY) == body
assert read(KEY, offset=99_990, length=5) == body[99_990:99_995]

# A stream of unknown length is uploaded in concurrent parts.
large = os.urandom(2 * PART + 1)
client.put_object(BUCKET, "parts", io.BytesIO(large), -1, part_size=PART)
assert client.stat_object(BUCKET, "parts").etag.endswith("-3")
assert read("parts") == large

client.copy_object(BUCKET, "copy", CopySource(BUCKET, KEY))
assert read("copy") == body
assert client.stat_object(BUCKET, "copy").metadata["x-amz-meta-grower"] == grower
client.compose_object(BUCKET, "composed", [ComposeSource(BUCKET, "parts"), ComposeSource(BUCKET, KEY)])
assert read("composed") == large + body

# The package requests pages of 1000 keys.
names = [f"many/{number:04}" for number in range(1001)]
with ThreadPoolExecutor(8) as pool:
    list(pool.map(lambda name: client.put_object(BUCKET, name, io.BytesIO(b"m"), 1), names))
assert [entry.object_name for entry in client.list_objects(BUCKET, "many/")] == names
folders = [entry.object_name for entry in client.list_objects(BUCKET) if entry.is_dir]
assert folders == ["many/", "odd key/"], folders

put_url = client.presigned_put_object(BUCKET, "presigned")
assert urlopen(Request(put_url, b"presigned body", method="PUT")).status == 200
assert urlopen(client.presigned_get_object(BUCKET, "presigned")).read() == b"presigned body"

assert fails("NoSuchKey", client.get_object, BUCKET, "nothing").object_name == "nothing"
fails("NoSuchBucket", lambda: list(client.list_objects("minio-nowhere")))
fails("BucketNotEmpty", client.remove_bucket, BUCKET)

everything = [DeleteObject(entry.object_name) for entry in client.list_objects(BUCKET, recursive=True)]
assert len(everything) == len(names) + 5
assert list(client.remove_objects(BUCKET, everything)) == []
client.remove_bucket(BUCKET)
assert not client.bucket_exists(BUCKET)
print("all checks passed")
