"""The proxy omits delete markers from version listings, which must not bring deleted objects back or cost any data."""

import re

from commands import admin, assert_problems, fails, first_pass
from compare import assert_equal, assert_same_objects, listing
from proxy import Proxy, Request, Response, error
from stores import keys_in, put, put_many, read, set_versioning, source, store

source.create_bucket(Bucket="data")
put("data", "null")
set_versioning("data")
DELETED = ["later", "paged", "repaired", "rewritten", "undeleted", "vanished"]
# ListObjectsV2 omits these keys although they exist.
UNLISTED = ["denied", "live", "raced"]
put_many("data", DELETED + UNLISTED)
markers = {key: source.delete_object(Bucket="data", Key=key)["VersionId"] for key in [*DELETED, "null"]}
# In this state an ordinary delete marker would replace the `null` version.
set_versioning("data", "Suspended")
omitted = ["null", "repaired", "undeleted"]
omitted_keys: list[str] = []
pending_writes = {"raced", "rewritten"}


def without(response: Response, element: str, keys: list[str]) -> Response:
    entry = re.compile(f"<{element}>.*?<Key>(.*?)</Key>.*?</{element}>")
    response.body = entry.sub(lambda it: "" if it[1] in keys else it[0], response.body.decode()).encode()
    return response


def head_with_concurrent_write(request: Request) -> Response:
    pending_writes.remove(request.key)
    if request.key == "raced":
        source.delete_object(Bucket="data", Key="raced")
    response = request.forward()
    if request.key == "rewritten":
        put("data", "rewritten")
    return response


def with_omissions(request: Request) -> Response:
    if request.method == "HEAD" and not request.query:
        if request.key in pending_writes:
            return head_with_concurrent_write(request)
        if request.key == "denied":
            return error(403, "AccessDenied")
    response = request.forward()
    if "versions" in request.query:
        response = without(response, "(?:Version|DeleteMarker)", omitted_keys)
        return without(response, "DeleteMarker", omitted + ([] if "prefix" in request.query else ["paged", *pending_writes]))
    if "list-type" in request.query:
        return without(response, "Contents", UNLISTED)
    # Some stores do not distinguish a delete marker from a missing version.
    return error(404, "NoSuchKey") if request.method == "HEAD" and response.status == 405 else response


def assert_omissions(*others: tuple[str, str]) -> None:
    assert_problems(("data/denied", "may be deleted"), *((f"data/{key}", "omits its delete marker") for key in omitted), *others)


first_pass(url=Proxy(with_omissions).url)
assert_equal(keys_in("data"), ["denied", "live", "rewritten"])
assert_omissions()
for key in ("paged", "raced", "rewritten"):
    assert_same_objects("data", Prefix=key)

omitted = ["null", "later"]
omitted_keys = ["vanished"]
source.delete_object(Bucket="data", Key="undeleted", VersionId=markers["undeleted"])
fails("import finish old", "not finished")
assert_omissions(("data/later", "listing disagrees"), *2 * [("data/vanished", "listing disagrees")])
assert_equal(keys_in("data"), keys_in("data", source))
assert markers["later"] in [it["VersionId"] for it in listing(store, "data")]

omitted = ["null"]
omitted_keys = []
admin("import finish old --accept-problems")
assert_equal(keys_in("data"), keys_in("data", source))
assert_equal(read(store, "data", "null", VersionId="null"), read(source, "data", "null", VersionId="null"))
for key in ("later", "repaired", "undeleted"):
    assert_same_objects("data", Prefix=key)

omitted = ["null", "live"]
source.delete_object(Bucket="data", Key="live")
fails("import verify old", "differences")
assert_omissions(("data/live", "missing from this store"))
assert "live" in keys_in("data")
