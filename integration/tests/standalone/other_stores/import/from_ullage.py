"""Imports the features that neither MinIO nor Garage has from another Ullage store."""

import json
import os
from pathlib import Path
from typing import Any

from commands import admin, assert_problems, assert_warnings, fails, first_pass, run, status
from common import rejected
from compare import assert_equal, assert_same, assert_same_objects, assert_same_settings, listing, part_sizes
from proxy import Proxy, Response
from stores import HEADERS, MIB, ODD_KEYS, create_versioned, keys_in, public_policy, put, put_many, put_parts, source, store, tags

SOURCE = os.environ["SOURCE_DATA"]
EVERYONE = "uri=http://acs.amazonaws.com/groups/global/AllUsers"
GUEST = "emailAddress=guest@example.com"
CANNED = ("private", "public-read", "public-read-write", "authenticated-read")


def grants(acl: Any) -> list[tuple[str, str]]:
    """Returns the grants to others than the owner."""
    others = [it for it in acl["Grants"] if it["Grantee"].get("ID") != acl["Owner"]["ID"]]
    return [(it["Grantee"].get("URI", "user").rpartition("/")[2], it["Permission"]) for it in others]


def set_default_class(bucket: str, name: str) -> None:
    Path("buckets.json").write_text(json.dumps({"buckets": [{"name": bucket, "storage_class": name}]}))
    admin("apply buckets.json", SOURCE)


for line in (
    "account create guest --email guest@example.com",
    "class set COLD --copies 1",
    "class set FAST --copies 1",
    "kms create payroll",
):
    admin(line, SOURCE)
admin("class set FAST --copies 1")

create_versioned("site")
put_many("site", [*ODD_KEYS, "a", "a", "a//b", "/leading", "a/../b", "./c", "back\\slash", "control\x01", "x" * 1024])
source.delete_object(Bucket="site", Key="a")
for acl in CANNED:
    put("site", acl, ACL=acl)
put("site", "headers", 100, **HEADERS, WebsiteRedirectLocation="/a", Tagging="b=1&a=2")
put("site", "granted", GrantRead=f"{GUEST}, {EVERYONE}")
put("site", "cold", StorageClass="COLD")
put("site", "kms", ServerSideEncryption="aws:kms", SSEKMSKeyId="alias/payroll", ChecksumAlgorithm="CRC32")
put_parts("site", "parts", {3: 5 * MIB, 7: 10}, StorageClass="FAST", ACL="public-read")
source.put_bucket_acl(Bucket="site", ACL="public-read")
routing = [{"Condition": {"KeyPrefixEquals": "old/"}, "Redirect": {"ReplaceKeyPrefixWith": "new/"}}]
source.put_bucket_website(Bucket="site", WebsiteConfiguration={"IndexDocument": {"Suffix": "a"}, "RoutingRules": routing})
cors = {"AllowedMethods": ["GET", "PUT"], "AllowedOrigins": ["https://*.example.com"], "MaxAgeSeconds": 5}
source.put_bucket_cors(Bucket="site", CORSConfiguration={"CORSRules": [cors]})
# The block applies to new ACLs only, so the existing public ones must still be imported.
source.put_public_access_block(Bucket="site", PublicAccessBlockConfiguration={"BlockPublicAcls": True})

source.create_bucket(Bucket="strict", ObjectOwnership="BucketOwnerEnforced")
put("strict", "object")
source.put_bucket_policy(Bucket="strict", Policy=public_policy("strict"))
source.put_public_access_block(Bucket="strict", PublicAccessBlockConfiguration={"BlockPublicPolicy": True})
source.put_bucket_request_payment(Bucket="strict", RequestPaymentConfiguration={"Payer": "Requester"})
source.put_bucket_tagging(Bucket="strict", Tagging=tags(a="1", b="2"))
set_default_class("strict", "FAST")
set_default_class("site", "FAST")

create_versioned("partial")
put_many("partial", ["readable", ".."])
put("partial", "sse-c", SSECustomerAlgorithm="AES256", SSECustomerKey="k" * 32)
source.put_bucket_acl(Bucket="partial", GrantRead=GUEST)
sink = Proxy(lambda _: Response())
hook = admin(f"target add webhook hook {sink.url}", SOURCE)["arn"]
events = {"QueueConfigurations": [{"QueueArn": hook, "Events": ["s3:ObjectCreated:*"]}]}
source.put_bucket_notification_configuration(Bucket="partial", NotificationConfiguration=events)
source.create_bucket(Bucket="logs", ACL="log-delivery-write")
source.put_bucket_logging(Bucket="partial", BucketLoggingStatus={"LoggingEnabled": {"TargetBucket": "logs", "TargetPrefix": ""}})
inventory = {
    "Id": "weekly",
    "IsEnabled": False,
    "IncludedObjectVersions": "Current",
    "Schedule": {"Frequency": "Weekly"},
    "Destination": {"S3BucketDestination": {"Bucket": "arn:aws:s3:::logs", "Format": "CSV"}},
}
source.put_bucket_inventory_configuration(Bucket="partial", Id="weekly", InventoryConfiguration=inventory)

first_pass("--bucket site,strict,partial")
UNREADABLE = [("partial/sse-c", "SSE-C"), ("partial/..", "cannot be expressed in a URL")]
SETTINGS = [("partial", f"`{name}`") for name in ("acl", "notification", "logging", "inventory")]
assert_problems(*SETTINGS, *UNREADABLE)
assert_equal(admin("bucket show site")["storage_class"], "FAST")
assert_warnings(("site/granted", "ACL"), ("site/cold", "COLD"), ("site/kms", "default KMS key"))
printed = run("import status old").stdout
assert "SSE-C" in printed and "--warnings" in printed, printed

source.put_object_acl(Bucket="site", Key="parts", ACL="private")
fails("import verify old", "7 differences")
assert_problems(*SETTINGS, *((key, "missing") for key, _ in UNREADABLE), ("site/parts", "ACL"))
set_default_class("site", "STANDARD")
assert "SSE-C" in fails("import finish old", "6 problems")
assert status()["read_only"]
assert_equal(admin("import finish old --accept-problems")["state"], "finished")
assert_problems(*SETTINGS, *UNREADABLE)

for bucket in ("site", "strict"):
    assert_same_objects(bucket)
    assert_same_settings(bucket, "bucket_ownership_controls", "public_access_block", "bucket_request_payment", "bucket_encryption")
assert_same_settings("site", "bucket_website", "bucket_cors")
assert_same_settings("strict", "bucket_tagging")
assert_equal([admin(f"bucket show {bucket}")["storage_class"] for bucket in ("strict", "site")], ["FAST", "STANDARD"])
assert_same(lambda s3: json.loads(s3.get_bucket_policy(Bucket="strict")["Policy"]))
assert_same(lambda s3: grants(s3.get_bucket_acl(Bucket="site")))
assert_same(lambda s3: [grants(s3.get_object_acl(Bucket="site", Key=key)) for key in (*CANNED, "parts")])
assert_equal(grants(store.get_object_acl(Bucket="site", Key="granted")), [("AllUsers", "READ")])
assert_equal(grants(store.get_bucket_acl(Bucket="partial")), [])
assert_equal(store.get_object_acl(Bucket="site", Key="granted")["Owner"], store.list_buckets()["Owner"])
assert_equal([store.head_object(Bucket="site", Key=key).get("StorageClass") for key in ("parts", "cold")], ["FAST", None])
assert_equal(store.head_object(Bucket="site", Key="kms")["ServerSideEncryption"], "aws:kms")
assert_equal(part_sizes("site", "parts"), [5 * MIB, 10])
assert_equal(keys_in("partial"), ["readable"])

# The imported IDs have this store's own format, but must not determine the order of versions.
imported = listing(store, "partial")[0]["VersionId"]
new = store.put_object(Bucket="partial", Key="readable")["VersionId"]
assert_equal([it["VersionId"] for it in listing(store, "partial", MaxKeys=1)], [new, imported])
store.delete_object(Bucket="partial", Key="readable", VersionId=imported)
with rejected("NoSuchVersion"):
    store.get_object(Bucket="partial", Key="readable", VersionId=imported)
