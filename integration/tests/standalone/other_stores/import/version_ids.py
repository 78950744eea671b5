"""An imported bucket rejects all changes until `finish`. Afterwards the source's version IDs work in every request."""

from typing import Any

from commands import admin, first_pass
from common import rejected
from compare import assert_equal, assert_same, assert_same_objects, listing
from stores import control, create_versioned, keys_in, public_policy, put, put_many, read, source, store, tags

BUCKET = {"Bucket": "data"}
KEY = {**BUCKET, "Key": "key"}
RETENTION = {"Mode": "GOVERNANCE", "RetainUntilDate": "2099-01-01T00:00:00Z"}

source.create_bucket(**BUCKET, ObjectLockEnabledForBucket=True)
source.create_bucket(Bucket="empty")
ids = [put("data", "key", size) for size in (10, 100_000, 30, 40)]
marker = source.delete_object(**KEY)["VersionId"]
put("data", "other")
create_versioned("purged")
put_many("purged", 5 * ["a", "b"])
VERSION = {**KEY, "VersionId": ids[1]}
first_pass()

CHANGES: dict[str, Any] = {
    "put_object": {**KEY, "Body": bytes(100_000)},
    "copy_object": {**KEY, "CopySource": VERSION},
    "create_multipart_upload": KEY,
    "delete_object": VERSION,
    "put_object_tagging": {**VERSION, "Tagging": tags(a="1")},
    "delete_object_tagging": VERSION,
    "put_object_acl": {**VERSION, "ACL": "public-read"},
    "put_object_retention": {**VERSION, "Retention": RETENTION},
    "put_object_legal_hold": {**VERSION, "LegalHold": {"Status": "ON"}},
    "delete_bucket": {"Bucket": "empty"},
    "put_bucket_versioning": {"Bucket": "empty", "VersioningConfiguration": {"Status": "Enabled"}},
    "put_bucket_acl": {**BUCKET, "ACL": "public-read"},
    "put_bucket_policy": {**BUCKET, "Policy": public_policy("data")},
    "put_bucket_tagging": {**BUCKET, "Tagging": tags(a="1")},
    "put_bucket_website": {**BUCKET, "WebsiteConfiguration": {"IndexDocument": {"Suffix": "a"}}},
    "put_bucket_request_payment": {**BUCKET, "RequestPaymentConfiguration": {"Payer": "Requester"}},
    "put_bucket_notification_configuration": {**BUCKET, "NotificationConfiguration": {}},
    "put_public_access_block": {**BUCKET, "PublicAccessBlockConfiguration": {"BlockPublicAcls": True}},
    "put_object_lock_configuration": {**BUCKET, "ObjectLockConfiguration": {"ObjectLockEnabled": "Enabled"}},
    "put_bucket_lifecycle_configuration": {
        **BUCKET,
        "LifecycleConfiguration": {"Rules": [{"Status": "Enabled", "Filter": {}, "Expiration": {"Days": 1}}]},
    },
    **{f"delete_bucket_{name}": BUCKET for name in ("cors", "encryption", "ownership_controls", "replication")},
}
for operation, arguments in CHANGES.items():
    with rejected("AccessDenied"):
        getattr(store, operation)(**arguments)
        raise AssertionError(f"{operation} changed a read-only bucket")
deleted = store.delete_objects(**BUCKET, Delete={"Objects": [{"Key": "other"}]})
assert_equal([it["Code"] for it in deleted["Errors"]], ["AccessDenied"])
assert_same_objects("data")
create_versioned("own", store)
copied = store.copy_object(Bucket="own", Key="copy", CopySource=VERSION)
assert copied["CopySourceVersionId"] == ids[1] != copied["VersionId"], copied
assert read(store, "own", "copy") == read(source, "data", "key", VersionId=ids[1])

admin("import finish old")
admin("import remove old")
control("kill store")
control("restart store")

assert_equal(listing(store, "data", MaxKeys=1), listing(source, "data"))
page = store.list_object_versions(**BUCKET, KeyMarker="key", VersionIdMarker=ids[2], MaxKeys=1)
assert_equal((page["VersionIdMarker"], page["Versions"][0]["VersionId"], page["NextVersionIdMarker"]), (ids[2], ids[1], ids[1]))
assert_same(lambda s3: s3.head_object(**BUCKET, Key="other")["VersionId"])
for response in (
    store.get_object(**VERSION),
    store.get_object_attributes(**VERSION, ObjectAttributes=["ETag"]),
    store.put_object_tagging(**VERSION, Tagging=tags(a="1")),
    store.get_object_tagging(**VERSION),
):
    assert_equal(response["VersionId"], ids[1], response)
assert_equal([len(store.get_object_tagging(**KEY, VersionId=it)["TagSet"]) for it in ids], [0, 1, 0, 0])
with rejected("MethodNotAllowed"):
    store.get_object(**KEY, VersionId=marker)
with rejected("NoSuchVersion"):
    store.get_object(**BUCKET, Key="other", VersionId=ids[1])
upload = store.create_multipart_upload(Bucket="own", Key="parts")["UploadId"]
part = store.upload_part_copy(Bucket="own", Key="parts", UploadId=upload, PartNumber=1, CopySource=VERSION)
assert_equal((part["CopySourceVersionId"], part["CopyPartResult"]["ETag"]), (ids[1], source.head_object(**VERSION)["ETag"]))

store.put_object_retention(**VERSION, Retention=RETENTION)
with rejected("AccessDenied"):
    store.delete_object(**VERSION)
assert_equal(store.delete_object(**VERSION, BypassGovernanceRetention=True)["VersionId"], ids[1])
with rejected("NoSuchVersion"):
    store.get_object(**VERSION)
deleted = store.delete_objects(**BUCKET, Delete={"Objects": [{"Key": "key", "VersionId": it} for it in (marker, ids[3])]})
assert_equal({it["VersionId"]: it.get("DeleteMarkerVersionId") for it in deleted["Deleted"]}, {marker: marker, ids[3]: None})
assert_equal(store.head_object(**KEY)["VersionId"], ids[2])
restored = store.copy_object(**KEY, CopySource={**KEY, "VersionId": ids[0]})["VersionId"]
assert_equal([it["VersionId"] for it in listing(store, "data", Prefix="key")], [restored, ids[2], ids[0]])

# Tools that empty a bucket delete the version at which the next page starts.
for page in store.get_paginator("list_object_versions").paginate(Bucket="purged", MaxKeys=2):
    for entry in page["Versions"]:
        store.delete_object(Bucket="purged", Key=entry["Key"], VersionId=entry["VersionId"])
assert_equal(keys_in("purged"), [])
store.delete_bucket(Bucket="purged")
