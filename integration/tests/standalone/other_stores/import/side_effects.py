"""Notification, replication and lifecycle rules ignore an import. A lifecycle day lasts half a second in this store."""

from pathlib import Path

from commands import admin, assert_problems, first_pass
from common import rejected, until
from compare import assert_equal, assert_same, assert_same_objects, listing
from proxy import Proxy, Response
from stores import ROOT_KEYS, URL, create_versioned, keys_in, put, put_many, put_parts, read, source, store, tags

for bucket in ("aging", "watched", "replicas"):
    create_versioned(bucket)
put_many("aging", ["kept", "kept", "deleted"])
newest = put("aging", "kept")
source.delete_object(Bucket="aging", Key="deleted")
rule = {
    "ID": "tidy",
    "Status": "Enabled",
    "Filter": {"Prefix": ""},
    "NoncurrentVersionExpiration": {"NoncurrentDays": 1},
    "Expiration": {"ExpiredObjectDeleteMarker": True},
}
source.put_bucket_lifecycle_configuration(Bucket="aging", LifecycleConfiguration={"Rules": [rule]})
put_many("watched", ["object", "deleted"])
put_parts("watched", "parts", {1: 100_000})
removed = put("watched", "removed")
source.delete_object(Bucket="watched", Key="deleted")

create_versioned("watched", store)
webhook = Proxy(lambda _: Response())
hook = admin(f"target add webhook hook {webhook.url}")["arn"]
events = {"QueueArn": hook, "Events": ["s3:ObjectCreated:*", "s3:ObjectRemoved:*", "s3:ObjectTagging:*"]}
store.put_bucket_notification_configuration(
    Bucket="watched", NotificationConfiguration={"QueueConfigurations": [events]}, SkipDestinationValidation=True
)
Path("secret").write_text(ROOT_KEYS[1])
far = admin(f"target add s3 far {URL} --bucket replicas --access-key {ROOT_KEYS[0]} --secret-file secret")["arn"]
replication = {"Role": "", "Rules": [{"Prefix": "", "Status": "Enabled", "Destination": {"Bucket": far}}]}
store.put_bucket_replication(Bucket="watched", ReplicationConfiguration=replication)

first_pass("--bucket aging,watched")
assert_problems()
# Once the same rule has expired a younger version in another bucket, it would also have expired the imported ones.
create_versioned("control", store)
store.put_bucket_lifecycle_configuration(Bucket="control", LifecycleConfiguration={"Rules": [rule]})
for _ in range(2):
    store.put_object(Bucket="control", Key="key")
until("lifecycle rules have run", lambda: len(listing(store, "control")) == 1)
assert_same_objects("aging")
with rejected("NoSuchLifecycleConfiguration"):
    store.get_bucket_lifecycle_configuration(Bucket="aging")

source.delete_object(Bucket="watched", Key="removed", VersionId=removed)
source.put_object_tagging(Bucket="watched", Key="object", Tagging=tags(a="1"))
admin("import finish old")
assert_same_objects("watched")
assert_same(lambda s3: s3.get_bucket_lifecycle_configuration(Bucket="aging")["Rules"])
until("the imported versions have expired", lambda: [it["VersionId"] for it in listing(store, "aging")] == [newest])

store.put_object(Bucket="watched", Key="written")
until("the write is delivered", lambda: webhook.requests and "written" in keys_in("replicas", source))
until("the queues are empty", lambda: all(it["waiting"] == 0 for it in admin("target list")))
assert_equal(len(webhook.requests), 1)
assert_equal([it["Key"] for it in listing(source, "replicas")], ["written"])
admin("replication resync watched")
until("the imported versions are replicated", lambda: keys_in("replicas", source) == ["object", "parts", "written"])
assert read(source, "replicas", "parts") == read(source, "watched", "parts")
