"""The rate limit, the progress, and the commands that stop an import."""

import time

from commands import admin, fails, run, start_line, status, wait_for, wait_for_findings
from common import rejected, until
from compare import assert_equal, assert_same_objects
from proxy import Proxy
from stores import MIB, keys_in, put, put_parts, source, store

RATE = 100_000
TOTAL = 10 * MIB + 100


def uploads() -> list[str]:
    return [it["UploadId"] for it in store.list_multipart_uploads(Bucket="data").get("Uploads", [])]


source.create_bucket(Bucket="data")
put("data", "first", 100)
put_parts("data", "large", {1: 5 * MIB, 2: 5 * MIB})
rule = {"Status": "Enabled", "Filter": {"Prefix": ""}, "Expiration": {"Days": 30}}
source.put_bucket_lifecycle_configuration(Bucket="data", LifecycleConfiguration={"Rules": [rule]})
source.create_bucket(Bucket="timed")
put("timed", "object", 2 * MIB)

proxy, started = Proxy(), time.monotonic()
assert_equal(admin(start_line("--bucket data --rate 100kB/s", proxy.url))["state"], "copying")
progress = wait_for("the time left is known", lambda it: it["pass"]["remaining_s"] and it["pass"]["checked_bytes"] > 2 * RATE)[
    "pass"
]
assert progress["checked_bytes"] <= RATE * (time.monotonic() - started + 0.1), progress
assert_equal((progress["total_versions"], progress["total_bytes"], progress["checked_versions"]), (2, TOTAL, 1))
extrapolated = progress["elapsed_ms"] / 1000 * (TOTAL / progress["checked_bytes"] - 1)
assert extrapolated / 2 < progress["remaining_s"] < extrapolated * 2, progress
for line in ("import status", "import status old"):
    printed = run(line).stdout
    assert all(text in printed for text in ("copying", "1 of 2 versions", " left")), printed
wait_for_findings("import_active")
fails("import remove old", "finish or cancel it first")

# While this import is paused, another one runs from start to finish at its own rate.
paused, abandoned = admin("import pause old"), uploads()
assert paused["state"] == "paused" and abandoned, paused
requests, started = len(proxy.requests), time.monotonic()
admin(start_line("--bucket timed --rate 1MiB/s --wait", name="other"))
assert time.monotonic() - started > 1.9
assert_same_objects("timed")
assert_equal((status(), len(proxy.requests)), (paused, requests))

assert_equal(admin("import resume old")["limit_bytes_per_second"], RATE)
assert_equal(admin("import resume old --rate 50kB/s")["limit_bytes_per_second"], RATE // 2)
until("a new upload has replaced the abandoned one", lambda: len(current := uploads()) == 1 and current != abandoned)
assert_equal(proxy.keys_read().count("first"), 1)

assert_equal(admin("import cancel old")["state"], "cancelled")
assert_equal((uploads(), keys_in("data")), ([], ["first"]))
with rejected("NoSuchLifecycleConfiguration"):
    store.get_bucket_lifecycle_configuration(Bucket="data")
store.put_object(Bucket="data", Key="written")
for command in ("resume", "pause", "finish", "verify"):
    fails(f"import {command} old", "finished or cancelled")
fails("import status old --wait", "cancelled")
wait_for_findings()

admin("import remove old")
assert_equal([it["name"] for it in admin("import status")], ["other"])
fails("import problems old", "does not exist")
assert_same_objects("data", Prefix="first")

# The name and the emptied bucket can be used again.
for key in keys_in("data"):
    store.delete_object(Bucket="data", Key=key)
admin(start_line("--bucket data --rate 1kB/s"))
assert_equal(admin("import resume old --rate none")["limit_bytes_per_second"], None)
for _ in range(2):
    assert_equal(admin("import finish old")["state"], "finished")
assert_same_objects("data")
