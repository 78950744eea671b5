"""The proxy gives MinIO the version IDs, ETags and limitations of other stores."""

import hashlib

from commands import admin, assert_problems, assert_warnings, first_pass
from compare import assert_equal, assert_same, listing, part_sizes
from proxy import Proxy, Request, Response, error
from stores import MIB, create_versioned, keys_in, put, put_parts, read, source, store

KEPT = {"shortest-id": "1" * 16, "longest-id": "3/L4kqtJl+40.N_r8=".ljust(46, "x")}
REPLACED = {"short-id": "1" * 15, "long-id": "4_z" + "f" * 96, "odd-id": "an ID with spaces!", "removed": "7"}
ETAGS = {"odd-etag": "0x8DB5F2A", "opaque-etag": "0" * 32 + "-1"}

create_versioned("data")
real_ids = {shown: put("data", key) for key, shown in (KEPT | REPLACED).items()}
put("data", "odd-etag")
put_parts("data", "opaque-etag", {1: 100})
for key in ("parts-rejected", "parts-ignored"):
    put_parts("data", key, {1: 5 * MIB, 2: 1})
real_etags = {shown: source.head_object(Bucket="data", Key=key)["ETag"].strip('"') for key, shown in ETAGS.items()}


def translate(request: Request) -> Response:
    if request.key.startswith("parts-") and request.query.pop("partNumber", "") != "" and request.key == "parts-rejected":
        return error(501, "NotImplemented")
    if version := real_ids.get(request.query.get("versionId", "")):
        request.query["versionId"] = version
    request.sign()
    response = request.forward()
    for shown, real in (real_ids | real_etags).items():
        response.body = response.body.replace(real.encode(), shown.encode())
        response.headers = {name: value.replace(real, shown) for name, value in response.headers.items()}
    return response


first_pass(url=Proxy(translate).url)
assert_problems()
source.delete_object(Bucket="data", Key="removed", VersionId=real_ids[REPLACED["removed"]])
final = admin("import finish old")["last_copy"]
assert_equal((final["copied_versions"], final["deleted_versions"]), (0, 1))
admin("import verify old")
assert_warnings(
    *((f"data/{key}", "version ID cannot be kept") for key in REPLACED),
    ("data/odd-etag", "unusual format"),
    ("data/opaque-etag", "unverified"),
    ("data/parts-rejected", "layout was not kept"),
    ("data/parts-ignored", "layout was not kept"),
)

assert_same(lambda s3: keys_in("data", s3))
copies = {it["Key"]: it for it in listing(store, "data", MaxKeys=1)}
for key, copy in copies.items():
    assert read(store, "data", key, VersionId=copy["VersionId"]) == read(source, "data", key), key
assert_equal({key: copies[key]["VersionId"] for key in KEPT}, KEPT)
assert read(store, "data", "long-id", VersionId=REPLACED["long-id"]) == read(source, "data", "long-id")
assert_equal(copies["odd-etag"]["ETag"].strip('"'), hashlib.md5(read(source, "data", "odd-etag")).hexdigest())
assert_equal(copies["opaque-etag"]["ETag"].strip('"'), ETAGS["opaque-etag"])
assert_same(lambda s3: listing(s3, "data", Prefix="parts-"))
assert_equal(part_sizes("data", "parts-ignored"), [5 * MIB + 1])
