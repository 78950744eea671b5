"""An import into a full store waits instead of skipping versions, and continues when space has been freed."""

from commands import admin, start_line, wait_for, wait_for_findings
from common import rejected
from compare import assert_equal, assert_same_objects
from stores import MIB, keys_in, put, source, store

source.create_bucket(Bucket="data")
put("data", "object", 40 * MIB)
store.create_bucket(Bucket="filler")
with rejected("InsufficientStorage"):
    for number in range(40):
        store.put_object(Bucket="filler", Key=str(number), Body=bytes(8 * MIB))

admin(start_line())
waiting = wait_for("the import fails", lambda it: it["error"])
assert "space" in waiting["error"] and waiting["state"] == "copying", waiting
wait_for_findings("import_active", "import_failing")
for key in keys_in("filler"):
    store.delete_object(Bucket="filler", Key=key)
first = admin("import status old --wait")["last_copy"]
assert_equal((first["number"], first["problems"]), (1, 0))
assert_same_objects("data")
