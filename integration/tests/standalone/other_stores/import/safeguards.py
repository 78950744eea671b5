"""An import neither loses its copy, nor exposes data, nor finishes with a problem that the operator could not have seen."""

import json

from commands import admin, assert_problems, fails, first_pass
from common import rejected
from compare import assert_equal, assert_same_objects
from proxy import Proxy, Request, Response, error
from stores import create_versioned, keys_in, public_policy, put, source, store

for bucket in ("data", "public", "tiered", "wiped"):
    source.create_bucket(Bucket=bucket)
put("data", "phantom")
put("data", "encrypted", ServerSideEncryption="AES256")
put("wiped", "only-copy")
source.put_bucket_policy(Bucket="public", Policy=public_policy("public"))
create_versioned("history")
late = put("history", "key")
put("history", "key")
source.delete_object(Bucket="history", Key="key")
TRANSITION = b"""<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter/>
<Transition><Days>1</Days><StorageClass>WARM</StorageClass></Transition></Rule></LifecycleConfiguration>"""
unreadable = {late, "surprise"}


def with_faults(request: Request) -> Response:
    if request.bucket == "tiered" and "lifecycle" in request.query:
        return Response(body=TRANSITION)
    if request.key == "phantom":
        return error(404, "NoSuchKey")
    if request.reads_data() and unreadable & {request.key, request.query.get("versionId")}:
        return error(403, "InvalidObjectState")
    response = request.forward()
    if request.reads_data() and request.key == "encrypted" and proxy.keys_read().count("encrypted") == 1:
        response.body = response.body[::-1]
    return response


proxy = Proxy(with_faults)
first_pass(url=proxy.url)
KNOWN = [("data/phantom", "lists it, but"), ("tiered", "WARM")]
assert_problems(*KNOWN, ("history/key", "archived"))
assert_same_objects("data", Prefix="encrypted")
store.get_bucket_policy(Bucket="public")

unreadable.remove(late)
put("data", "surprise")
source.delete_object(Bucket="wiped", Key="only-copy")
source.delete_bucket(Bucket="wiped")
source.create_bucket(Bucket="wiped")
policy = json.loads(public_policy("public"))
policy["Statement"].append({**policy["Statement"][0], "Effect": "Deny", "Resource": ["arn:aws:s3:::public/${aws:username}/*"]})
source.put_bucket_policy(Bucket="public", Policy=json.dumps(policy))
proxy.requests.clear()

fails("import finish old --accept-problems", "no earlier pass")
assert_problems(*KNOWN, ("data/surprise", "archived"), ("wiped/only-copy", "created again"), ("public", "anonymous"))
assert_equal(keys_in("wiped"), ["only-copy"])
with rejected("NoSuchBucketPolicy"):
    store.get_bucket_policy(Bucket="public")
# The newer versions were moved behind the late one without being read again.
assert_equal(proxy.keys_read().count("key"), 1)
assert_same_objects("history")
assert_equal(keys_in("history"), [])


def with_late_write(request: Request) -> Response:
    """Writes to a bucket that the pass has already completed."""
    if request.bucket == "wiped" and "versioning" in request.query:
        put("history", "forgotten")
    return with_faults(request)


put("history", "forgotten")
proxy.rule = with_late_write
assert "written to during the final pass" in fails("import finish old --accept-problems", "no earlier pass")


def with_late_bucket(request: Request) -> Response:
    """Creates a bucket after the pass has listed the buckets."""
    if request.bucket == "wiped":
        proxy.rule = with_faults
        source.create_bucket(Bucket="newcomer")
        put("newcomer", "object")
    return with_faults(request)


proxy.rule = with_late_bucket
assert "created during the final pass" in fails("import finish old --accept-problems", "no earlier pass")
assert_equal(admin("import finish old --accept-problems")["state"], "finished")
assert_same_objects("history")
assert_equal(keys_in("newcomer"), ["object"])
