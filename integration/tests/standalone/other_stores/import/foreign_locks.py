"""The proxy gives MinIO's versions Amazon's event holds, and locks that Ullage does not know."""

from datetime import UTC, datetime, timedelta

from commands import admin, assert_problems, assert_warnings, fails, first_pass
from common import rejected
from proxy import Proxy, Request, Response
from stores import keys_in, put, source, store

LOCK = "x-amz-object-lock"
HELD = {f"{LOCK}-event-hold": "ON", f"{LOCK}-event-hold-duration-days": "30", f"{LOCK}-mode": "GOVERNANCE"}
locks = {
    "held": HELD,
    "held-with-date": HELD,
    "held-later": {},
    "released": {f"{LOCK}-event-hold": "OFF", "x-amz-meta-retention": "a note"},
    "unknown-header": {f"{LOCK}-future": "ON"},
    "unknown-status": {f"{LOCK}-event-hold": "PENDING"},
    "unknown-store": {"x-hcp-retentionhold": "true"},
}
UNKNOWN = [(f"data/{key}", "a lock that this store cannot enforce") for key in locks if key.startswith("unknown")]
default_rule = b"<Rule><DefaultRetention><DefaultEventHold><Days>30</Days></DefaultEventHold></DefaultRetention></Rule>"

source.create_bucket(Bucket="data", ObjectLockEnabledForBucket=True)
versions = {key: put("data", key) for key in locks}


def add_locks(request: Request) -> Response:
    # Amazon's listings have no metadata.
    request.query.pop("metadata", None)
    request.sign()
    response = request.forward()
    if "object-lock" in request.query:
        response.body = response.body.replace(b"</ObjectLockEnabled>", b"</ObjectLockEnabled>" + default_rule)
    response.headers |= locks.get(request.key, {})
    if request.key == "held-with-date":
        response.headers[f"{LOCK}-retain-until-date"] = (datetime.now(UTC) + timedelta(days=30)).isoformat(timespec="milliseconds")
    return response


first_pass(url=Proxy(add_locks).url)
assert_problems(("data", "Event holds are not implemented"), *UNKNOWN)
assert_warnings(("data/held", "30 days"), ("data/held-with-date", "event hold is now a legal hold"))
assert keys_in("data") == ["held", "held-later", "held-with-date", "released"]
fails("import finish old", "not finished")

default_rule = b""
locks |= {"held-later": HELD, "unknown-header": {}, "unknown-status": {}, "unknown-store": {}}
admin("import finish old")
admin("import verify old")
assert store.head_object(Bucket="data", Key="held-with-date")["ObjectLockMode"] == "GOVERNANCE"
for key in ("held", "held-with-date", "held-later"):
    with rejected("AccessDenied"):
        store.delete_object(Bucket="data", Key=key, VersionId=versions[key], BypassGovernanceRetention=True)
store.delete_object(Bucket="data", Key="released", VersionId=versions["released"])
