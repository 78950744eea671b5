"""Garage has its own region, has no versions, tags or ACLs, and accepts parts below S3's minimum size."""

from commands import admin, assert_warnings, start_line
from compare import assert_equal, assert_same, assert_same_listing, assert_same_objects, assert_same_settings, part_sizes
from stores import HEADERS, MIB, ODD_KEYS, put, put_many, put_parts, read, source, store

for bucket in ("site", "pages", "checksums"):
    source.create_bucket(Bucket=bucket)
for key in (*ODD_KEYS, "a", "a//b", "/leading"):
    put("site", key, ContentType="text/html")
put("site", "headers", MIB + 1, **HEADERS, WebsiteRedirectLocation="/a", ChecksumAlgorithm="SHA256")
put("site", "zero", 0, ContentType="text/html")
put_parts("site", "small-parts", {1: 10, 3: 100_000, 4: 5000, 8: 1}, **HEADERS)
source.copy_object(Bucket="site", Key="copied", CopySource="site/small-parts")
put_parts("checksums", "parts", {1: 5000, 2: 10}, ChecksumAlgorithm="SHA256")
put_many("pages", [f"a +%ü/{number:04}" for number in range(1010)])
source.put_bucket_website(Bucket="site", WebsiteConfiguration={"IndexDocument": {"Suffix": "a"}, "ErrorDocument": {"Key": "a0"}})
source.put_bucket_cors(Bucket="site", CORSConfiguration={"CORSRules": [{"AllowedMethods": ["GET"], "AllowedOrigins": ["*"]}]})
rule = {"ID": "logs", "Status": "Enabled", "Filter": {"Prefix": "logs/"}, "Expiration": {"Days": 30}}
source.put_bucket_lifecycle_configuration(Bucket="site", LifecycleConfiguration={"Rules": [rule]})

assert_equal(admin(start_line("--bucket site --bucket checksums --wait"))["state"], "finished")
assert_equal([it["Name"] for it in store.list_buckets()["Buckets"]], ["checksums", "site"])
assert_warnings()
admin("import verify old")
assert_same_objects("site", "list_objects_v2")
assert_equal(part_sizes("site", "small-parts"), [10, 100_000, 5000, 1])
assert_same(lambda s3: read(s3, "site", "small-parts", Range="bytes=5-100020"))
assert_same_settings("site", "bucket_website", "bucket_cors")
assert_equal(store.get_bucket_lifecycle_configuration(Bucket="site")["Rules"], [rule])

# Without the part count that Garage omits, SDKs would compare the checksum with the whole body and fail.
copy, original = (s3.head_object(Bucket="checksums", Key="parts", ChecksumMode="ENABLED") for s3 in (store, source))
assert_equal(copy["ChecksumSHA256"], original["ChecksumSHA256"].removesuffix("-2") + "-2")
assert read(store, "checksums", "parts", ChecksumMode="ENABLED") == read(source, "checksums", "parts")

admin(start_line("--bucket pages --source-region garage --wait", name="second"))
assert len(assert_same_listing("pages", "list_objects_v2")) > 1000
