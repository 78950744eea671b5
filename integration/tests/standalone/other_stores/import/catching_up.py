"""Changes the source in every way after the first pass."""

import random
import threading
from concurrent.futures import ThreadPoolExecutor

from commands import admin, assert_problems, fails, first_pass, wait_for
from common import rejected
from compare import assert_equal, assert_same_objects, assert_same_settings, listing
from proxy import Proxy
from stores import create_versioned, keys_in, public_policy, put, put_many, set_versioning, source, store, tags

BUCKETS = ("plain", "history", "upgraded")
for bucket in ("plain", "upgraded", "vanishing"):
    source.create_bucket(Bucket=bucket)
    put(bucket, "same")
put_many("plain", ["overwritten", "deleted", "tagged"])
put("plain", "untagged", Tagging="a=1")
source.put_bucket_policy(Bucket="plain", Policy=public_policy("plain"))
source.put_bucket_tagging(Bucket="plain", Tagging=tags(team="a"))
source.create_bucket(Bucket="history", ObjectLockEnabledForBucket=True)
put_many("history", ["same", "extended", "hidden", "restored", "retained", "held"])
middle = [put("history", "thinned") for _ in range(3)][1]
marker = source.delete_object(Bucket="history", Key="restored")["VersionId"]
released = put("history", "released", ObjectLockLegalHoldStatus="ON", ChecksumAlgorithm="CRC32")

proxy = Proxy()
first_pass(url=proxy.url)
proxy.requests, first_requests = [], proxy.requests
admin("import verify old")
before = [listing(store, bucket) for bucket in BUCKETS]

put_many("plain", ["overwritten", "added"])
source.delete_object(Bucket="plain", Key="deleted")
source.put_object_tagging(Bucket="plain", Key="tagged", Tagging=tags(a="1"))
source.delete_object_tagging(Bucket="plain", Key="untagged")
source.delete_bucket_policy(Bucket="plain")
source.put_bucket_tagging(Bucket="plain", Tagging=tags(team="b"))
put("history", "extended")
source.delete_object(Bucket="history", Key="hidden")
source.put_object_legal_hold(Bucket="history", Key="released", LegalHold={"Status": "OFF"})
for key, version in {"restored": marker, "thinned": middle, "released": released}.items():
    source.delete_object(Bucket="history", Key=key, VersionId=version)
source.put_object_legal_hold(Bucket="history", Key="held", LegalHold={"Status": "ON"})
source.put_object_retention(
    Bucket="history", Key="retained", Retention={"Mode": "COMPLIANCE", "RetainUntilDate": "2099-01-01T00:00:00Z"}
)
set_versioning("upgraded")
put("upgraded", "new")
create_versioned("later")
put("later", "new")
source.delete_object(Bucket="vanishing", Key="same")
source.delete_bucket(Bucket="vanishing")

VANISHED = ("vanishing", "Its copy is kept")
IN_PLACE = [("plain/tagged", "tags"), ("plain/untagged", "tags"), ("history/held", "legal hold"), ("history/retained", "retention")]
fails("import verify old", "differences")
assert_problems(
    VANISHED,
    *IN_PLACE,
    *((key, "missing") for key in ("plain/added", "history/extended", "history/hidden", "upgraded/new")),
    *((key, "does not have it") for key in ("plain/deleted", "history/restored", "history/thinned", "history/released")),
    ("plain/overwritten", "differs"),
    ("plain", "`policy`"),
    ("plain", "`tagging`"),
    ("upgraded", "`versioning`"),
    ("later", "not been imported"),
)
assert_equal([listing(store, bucket) for bucket in BUCKETS], before)
assert_equal(proxy.keys_read(), [])
store.get_bucket_policy(Bucket="plain")

number = admin("import resume old")["pass"]["number"]
copy = wait_for("the next pass has ended", lambda it: it["last_copy"]["number"] >= number)["last_copy"]
admin("import pause old")
assert_equal((copy["copied_versions"], copy["deleted_versions"]), (6, 4))
assert_equal(sorted(proxy.keys_read()), ["added", "extended", "new", "new", "overwritten"])
fails("import verify old", "5 differences")
assert_problems(VANISHED, *IN_PLACE)


def keep_writing() -> None:
    while not stopped.is_set():
        for bucket in ("plain", "later"):
            put(bucket, f"busy-{random.randrange(5)}")
            source.delete_object(Bucket=bucket, Key=f"busy-{random.randrange(5)}")
        stopped.wait(0.1)


# The missing bucket keeps these final passes from finishing the import.
stopped = threading.Event()
with ThreadPoolExecutor() as pool:
    writer = pool.submit(keep_writing)
    try:
        for _ in range(2):
            fails("import finish old", "not finished")
    finally:
        stopped.set()
    writer.result()

admin("import finish old --accept-problems")
assert_problems(VANISHED)
for bucket in (*BUCKETS, "later"):
    assert_same_objects(bucket)
    assert_same_settings(bucket, "bucket_versioning")
assert_same_settings("plain", "bucket_tagging")
with rejected("NoSuchBucketPolicy"):
    store.get_bucket_policy(Bucket="plain")
assert_equal(keys_in("vanishing"), ["same"])
assert_equal({request.method for request in first_requests + proxy.requests}, {"GET", "HEAD"})
