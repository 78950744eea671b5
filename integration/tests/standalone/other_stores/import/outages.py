"""A single pass continues through kill -9 of both stores, a KEK rotation, and the loss of the source's key."""

import os
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from commands import admin, fails, key_flags, run, start_line, status, wait_for, wait_for_findings
from common import rejected, until
from compare import assert_equal, assert_same_objects
from proxy import Proxy, Request, Response
from stores import MIB, ROOT_KEYS, control, create_versioned, keys_in, mc, minio_user, put, put_many, put_parts, store

create_versioned("data")
put_many("data", 2 * [f"early-{number}" for number in range(5)], 100_000)
put_parts("data", "large", {1: 5 * MIB, 2: 10})
put("data", "large")
put("data", "last")
# The pass cannot get beyond the second part of `large`, or beyond `last`, until the test allows it.
gates = {("large", "2"): threading.Event(), ("last", ""): threading.Event()}


def hold(request: Request) -> Response:
    if gate := gates.get((request.key, request.query.get("partNumber", ""))):
        gate.wait()
    return request.forward()


def restart_with_keks(keys: str) -> None:
    kek_file.write_text(keys)
    proxy.requests.clear()
    control("restart store")
    until("the import continues", lambda: "large" in proxy.keys_read())


proxy, keys = Proxy(hold), minio_user("reader")
admin(start_line(url=proxy.url, keys=keys))
waiting = ThreadPoolExecutor().submit(admin, "import status old --wait")
wait_for("the early keys are in a checkpoint", lambda it: it["pass"]["checked_versions"] == 10)
until("the upload has started", lambda: store.list_multipart_uploads(Bucket="data").get("Uploads"))
metadata = b"".join(path.read_bytes() for path in Path(os.environ["STORE_DATA"], "metad").rglob("*") if path.is_file())
assert proxy.url.encode() in metadata and keys[1].encode() not in metadata

kek_file = Path(os.environ["STORE_KEK"])
# After a kill, the rotation would wait for the session of the old process to expire.
control("stop store")
restart_with_keks(kek_file.read_text() + "5a" * 32)
until("the gateway has reported its new KEK", lambda: run("kek rotate").returncode == 0)
control("kill store")
restart_with_keks("5a" * 32)
assert any(request.query.get("key-marker") == "early-4" for request in proxy.requests), proxy.requests
assert "large" not in keys_in("data")
with rejected("AccessDenied"):
    store.put_object(Bucket="data", Key="new")

control("kill source")
gates["large", "2"].set()
wait_for_findings("import_active", "import_failing")
assert "retrying, because a request to the source failed" in run("import status old").stdout
assert_equal(status()["pass"]["remaining_s"], None)
control("restart source")
wait_for("the import has recovered", lambda it: it["pass"]["checked_versions"] == 12 and not it["error"])
wait_for_findings("import_active")

mc("admin", "user", "remove", "source", "reader")
gates["last", ""].set()
wait_for("the rejected key is reported", lambda it: "InvalidAccessKeyId" in str(it["error"]))
wait_for_findings("import_active", "import_failing")
fails(f"import resume old {key_flags((ROOT_KEYS[0], 'wrong'))}", "SignatureDoesNotMatch")
assert_equal(status()["access_key"], "reader")
admin(f"import resume old {key_flags(ROOT_KEYS)}")

first = waiting.result()["last_copy"]
assert_equal((first["number"], first["checked_versions"], first["problems"]), (1, 13, 0))
assert_equal(set(proxy.keys_read()), {"large", "last"})
assert_same_objects("data")
assert "Uploads" not in store.list_multipart_uploads(Bucket="data")
admin("import finish old")
wait_for_findings()
