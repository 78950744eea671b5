"""Versions and settings that cannot be imported are reported, stay invisible, and are imported once they are repaired."""

import re

from commands import admin, assert_problems, assert_warnings, fails, first_pass, wait_for_findings
from common import rejected
from compare import assert_equal, assert_same_objects, listing
from proxy import Proxy, Request, Response, error
from stores import create_versioned, keys_in, mc, public_policy, put, put_many, put_parts, source, store

source.create_bucket(Bucket="data", ObjectLockEnabledForBucket=True)
put_many("data", ["damaged", "once-damaged", "truncated", "once-truncated", "failing", "denied", "oversized"], 100_000)
put("data", "damaged-checksum", ChecksumAlgorithm="SHA256")
put_parts("data", "damaged-parts", {1: 100_000}, ChecksumAlgorithm="CRC32")
put_parts("data", "once-damaged-parts", {1: 100_000})
# The newer version must make way for the late one despite its lock.
middle = [put("data", "middle", ObjectLockLegalHoldStatus="ON", ChecksumAlgorithm="CRC32") for _ in range(3)]
source.delete_object(Bucket="data", Key="middle")
newest = [put("data", "newest") for _ in range(2)]
create_versioned("settings")
mc("version", "enable", "source/settings", "--excluded-prefixes", "tmp/")
mc("ilm", "rule", "add", "source/settings", "--expire-days", "30", "--expire-all-object-versions")
source.put_bucket_policy(Bucket="settings", Policy=public_policy("settings", "s3:ResetBucketReplicationState"))


def with_faults(request: Request) -> Response:
    key = request.key
    if request.bucket == "settings" and "replication" in request.query:
        return Response(body=b"<ReplicationConfiguration><Rule><Status>Enabled</Status></Rule></ReplicationConfiguration>")
    response = request.forward()
    if not request.reads_data() or (key.startswith("once-") and proxy.keys_read().count(key) > 1):
        return response
    if request.query["versionId"] in (middle[1], newest[1]):
        return error(403, "InvalidObjectState")
    if "damaged" in key:
        response.body = response.body[:-1] + bytes([response.body[-1] ^ 1])
    if "truncated" in key:
        response.body = response.body[:-1]
    if key == "oversized":
        response.headers["x-amz-meta-long"] = "x" * 30_000
    return {"failing": error(500, "InternalError"), "denied": error(403, "AccessDenied")}.get(key, response)


def with_incomplete_listings(request: Request) -> Response:
    response = request.forward()
    if "versions" in request.query:
        response.body = re.sub(
            rb"<(Version|DeleteMarker)>.*?</\1>", lambda it: b"" if b">middle<" in it[0] else it[0], response.body
        )
    return response


proxy = Proxy(with_faults)
first_pass(url=proxy.url)
SETTINGS = [("settings", "excluded prefixes"), ("settings", "`lifecycle`"), ("settings", "`policy`")]
assert_problems(
    *SETTINGS,
    ("settings", "`replication`"),
    ("data/damaged", "does not match its ETag"),
    ("data/damaged-checksum", "does not match its checksum"),
    ("data/damaged-parts", "does not match its checksum"),
    ("data/truncated", "a request to the source failed"),
    ("data/failing", "InternalError"),
    ("data/denied", "AccessDenied"),
    ("data/oversized", "MetadataTooLarge"),
    ("data/middle", "archived"),
    ("data/newest", "archived"),
)
assert middle[1] in [it["version_id"] for it in admin("import problems old")]
wait_for_findings("import_active", "import_incomplete")
assert_equal(keys_in("data"), ["newest", "once-damaged", "once-damaged-parts", "once-truncated"])
assert_same_objects("data", Prefix="once-")
assert_equal(store.head_object(Bucket="data", Key="newest")["VersionId"], newest[0])
assert "Uploads" not in store.list_multipart_uploads(Bucket="data")
partial = listing(store, "data", Prefix="middle")
assert_equal(partial, [it for it in listing(source, "data", Prefix="middle") if it["VersionId"] != middle[1]])

# A degraded source that omits versions from its listing must not cause their copies to be deleted.
proxy.rule = with_incomplete_listings
fails("import finish old", "not finished")
assert_problems(*SETTINGS, *3 * [("data/middle", "listing disagrees")])
assert_equal(listing(store, "data", Prefix="middle"), partial)

proxy.rule = Request.forward
admin("import finish old --accept-problems")
assert_problems(*SETTINGS)
assert_warnings()
assert_same_objects("data")
with rejected("NoSuchLifecycleConfiguration"):
    store.get_bucket_lifecycle_configuration(Bucket="settings")
wait_for_findings()
