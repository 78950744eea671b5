"""SeaweedFS lists keys in the order of its directories, and its version listing skips keys between pages."""

import os
import random
import threading

from commands import admin, assert_problems, assert_warnings, fails, start_line, wait_for
from compare import assert_equal, assert_same, describe, listing, part_sizes
from proxy import Proxy, Request, Response
from stores import MIB, create_versioned, keys_in, put, put_many, put_parts, set_versioning, source, store

# Default buckets, reached directly.
for bucket in ("empty", "default", "upgraded"):
    source.create_bucket(Bucket=bucket)
for bucket in ("default", "upgraded"):
    put(bucket, "tagged", Tagging="a=1")
    put_many(bucket, ["zero", "folder/"], 0)
    put_parts(bucket, "one-part", {1: 100})
put_parts("default", "parts", {1: 5 * MIB, 2: 10})
# SeaweedFS does not enforce this ACL.
source.put_object_acl(Bucket="default", Key="tagged", ACL="public-read")
set_versioning("upgraded")
put("upgraded", "zero")
create_versioned("large")
COUNT = int(os.environ["LARGE_DIRECTORY_KEYS"])
LARGE = [f"logs/{number}" for number in range(COUNT)] + [f"logs-old/{number}" for number in range(COUNT // 5)]
put_many("large", LARGE)

admin(start_line("--wait"))
assert_warnings(("default/tagged", "does not enforce"))
assert "AllUsers" not in str(store.get_object_acl(Bucket="default", Key="tagged"))
admin("import verify old")
admin("import remove old")
for bucket in ("default", "upgraded"):
    assert_equal(keys_in(bucket), sorted(keys_in(bucket, source)))
    for key in keys_in(bucket):
        assert_equal(describe(store, Bucket=bucket, Key=key), describe(source, Bucket=bucket, Key=key), key)
assert_same(lambda s3: describe(s3, Bucket="upgraded", Key="zero", VersionId="null"))
assert_equal(part_sizes("default", "parts"), [5 * MIB, 10])
assert_equal([it["Key"] for it in listing(store, "large")], sorted(LARGE))

# Short pages put a boundary between most keys that are out of order.
DIRECTORIES = ("", "logs/", "logs-old/", "logs-old-2/", "logs/x/", "logs/x y/")
KEYS = sorted([directory + name for directory in DIRECTORIES for name in ("a", "a-1", "a-1.b")] + ["logs.zip", "z"])
choices = random.Random(1)
for bucket in ("plain", "versioned"):
    source.create_bucket(Bucket=bucket)
put_many("plain", KEYS)
# The source's own listing cannot serve as the reference. The IDs of each key are oldest first.
written = {key: ["null"] if choices.random() < 0.3 else [] for key in KEYS}
put_many("versioned", [key for key in KEYS if written[key]])
set_versioning("versioned")
for key in KEYS:
    written[key] += [put("versioned", key) for _ in range(choices.choice((1, 1, 2, 5)))]
markers = {key: source.delete_object(Bucket="versioned", Key=key)["VersionId"] for key in KEYS[::4]}
page_keys = 3
resumed = threading.Event()


def with_short_pages(request: Request) -> Response:
    # Only one search for the siblings of a directory is truncated, because that takes dozens of further requests.
    if "encoding-type" in request.query and ("delimiter" not in request.query or request.query["prefix"] == "logs"):
        request.query.setdefault("max-keys", str(page_keys))
        request.sign()
    if request.key == "logs.zip":
        resumed.wait()
    response = request.forward()
    response.headers["server"] = "nginx"
    return response


admin(start_line("--bucket plain,versioned", Proxy(with_short_pages).url))
# The checkpoint is in `logs-old/`, which the source lists after `logs/`.
wait_for("the pass has reached logs.zip", lambda it: it["pass"]["checked_versions"] == KEYS.index("logs.zip"))
admin("import pause old")
admin("import resume old")
resumed.set()
copy = admin("import status old --wait")["last_copy"]
admin("import pause old")
assert_problems()
assert_equal(copy["checked_versions"], len(KEYS) + sum(map(len, written.values())) + len(markers))
assert_equal(keys_in("plain"), KEYS)
assert_equal(keys_in("versioned"), [key for key in KEYS if key not in markers])
expected = [(key, version) for key in KEYS for version in reversed(written[key])] + list(markers.items())
assert_equal([(it["Key"], it["VersionId"]) for it in listing(store, "versioned")], expected)

page_keys = 7
put("versioned", "logs-old/new")
source.delete_object(Bucket="plain", Key="logs-old/a")
fails("import verify old", "2 differences")
assert_problems(("versioned/logs-old/new", "missing"), ("plain/logs-old/a", "does not have it"))
page_keys = 1000
final = admin("import finish old")["last_copy"]
assert_equal((final["copied_versions"], final["deleted_versions"]), (1, 1))
