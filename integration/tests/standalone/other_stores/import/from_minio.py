"""Imports every kind of version and setting that MinIO has, with a key that can only read."""

import json
from typing import Any
from urllib.request import urlopen

from commands import admin, assert_problems, assert_warnings, fails, first_pass
from common import rejected
from compare import assert_equal, assert_same, assert_same_listing, assert_same_objects, assert_same_settings, part_sizes
from stores import (
    HEADERS,
    MIB,
    ODD_KEYS,
    create_versioned,
    minio_user,
    public_policy,
    put,
    put_many,
    put_parts,
    read,
    set_versioning,
    source,
    store,
    tags,
)

source.create_bucket(Bucket="empty")
source.create_bucket(Bucket="plain")
put_many("plain", ODD_KEYS)
put("plain", "folder/", 0)
put("plain", "zero", 0)
put("plain", "chunks", 4 * MIB + 1)
put("plain", "headers", 100, **HEADERS, Tagging="a=1&b+c=d%2Be&empty=")
put("plain", "reduced", StorageClass="REDUCED_REDUNDANCY")
for algorithm in ("CRC32", "SHA1", "SHA256"):
    put("plain", algorithm, ChecksumAlgorithm=algorithm)
LAYOUTS: dict[str, tuple[dict[int, int], Any]] = {
    "gaps": ({2: 5 * MIB + 1, 5: 5 * MIB, 9: 7}, {**HEADERS, "Tagging": "a=1"}),
    "gaps-checksum": ({1: 5 * MIB, 3: 9}, {"ChecksumAlgorithm": "CRC32"}),
    "composite": ({1: 5 * MIB, 2: 9}, {"ChecksumAlgorithm": "SHA256"}),
    "full": ({1: 5 * MIB, 2: 9}, {"ChecksumAlgorithm": "CRC32", "ChecksumType": "FULL_OBJECT"}),
    "one-part": ({1: 1000}, {}),
    "empty-part": ({1: 0}, {}),
    "empty-last-part": ({1: 5 * MIB, 2: 0}, {}),
}
for key, (sizes, options) in LAYOUTS.items():
    put_parts("plain", key, sizes, **options)
source.copy_object(Bucket="plain", Key="copied", CopySource="plain/composite")
source.put_bucket_policy(Bucket="plain", Policy=public_policy("plain"))
source.put_bucket_tagging(Bucket="plain", Tagging=tags(team="a"))

# The null version is the oldest, a middle or the newest version of its key, or a delete marker.
source.create_bucket(Bucket="history")
put_many("history", ["null-only", "null-first"])
set_versioning("history")
put_many("history", ["null-first", "null-middle", "null-last", "null-marker", "deleted", "restored", *ODD_KEYS])
put("history", "folder/", 0)
for key in ("deleted", "restored"):
    source.delete_object(Bucket="history", Key=key)
only = put("history", "marker-only")
source.delete_object(Bucket="history", Key="marker-only")
source.delete_object(Bucket="history", Key="marker-only", VersionId=only)
set_versioning("history", "Suspended")
put_many("history", ["null-middle", "null-last"])
source.delete_object(Bucket="history", Key="null-marker")
set_versioning("history")
put_many("history", ["null-middle", "restored"])
put_parts("history", "restored", {1: 10})
set_versioning("history", "Suspended")

# A page ends in the middle of a key that needs encoding.
create_versioned("pages")
put_many("pages", [f"a +%ü/{number % 147:03}" for number in range(7 * 147)])

source.create_bucket(Bucket="locked", ObjectLockEnabledForBucket=True)
free = put("locked", "free")
locked = {"held": put("locked", "held", ObjectLockLegalHoldStatus="ON", ChecksumAlgorithm="CRC32")}
for mode in ("GOVERNANCE", "COMPLIANCE"):
    locked[mode] = put(
        "locked", mode, ObjectLockMode=mode, ObjectLockRetainUntilDate="2099-01-02T03:04:05Z", ChecksumAlgorithm="CRC32"
    )
put_parts("locked", "free-parts", {1: 10})
put_parts("locked", "held-parts", {1: 10}, ObjectLockLegalHoldStatus="ON")
default = {"ObjectLockEnabled": "Enabled", "Rule": {"DefaultRetention": {"Mode": "COMPLIANCE", "Days": 3}}}
source.put_object_lock_configuration(Bucket="locked", ObjectLockConfiguration=default)
locked["default"] = put("locked", "default", ChecksumAlgorithm="CRC32")

source.create_bucket(Bucket="encrypted")
put("encrypted", "s3", ServerSideEncryption="AES256")
put_parts("encrypted", "s3-parts", {1: 5 * MIB, 2: 9}, ServerSideEncryption="AES256", ChecksumAlgorithm="CRC32")
put_parts("encrypted", "gaps", {1: 5 * MIB, 3: 9}, ServerSideEncryption="AES256")
rule = {"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "aws:kms", "KMSMasterKeyID": "minio-key"}}
source.put_bucket_encryption(Bucket="encrypted", ServerSideEncryptionConfiguration={"Rules": [rule]})
put("encrypted", "kms")
put("encrypted", "kms-checksum", 100_000, ChecksumAlgorithm="SHA256")
put_parts("encrypted", "kms-parts", {1: 100_000})

admin("class set REDUCED_REDUNDANCY --copies 1 --yes")
first_pass(keys=minio_user("reader"))
assert_problems(*((f"encrypted{key}", "ullage admin kms create") for key in ("", "/kms", "/kms-checksum", "/kms-parts")))
fails("import finish old", "--accept-problems")
admin("kms create minio-key")
final = admin("import finish old")["last_copy"]
assert_equal((final["copied_versions"], final["deleted_versions"]), (3, 0))
assert_warnings(("encrypted/gaps", "layout was not kept"), ("encrypted/kms", "unverified"), ("encrypted/kms-parts", "unverified"))
admin("import verify old")

assert_same(lambda s3: [(it["Name"], it["CreationDate"]) for it in s3.list_buckets()["Buckets"]])
for bucket in ("plain", "history", "locked", "encrypted"):
    assert_same_objects(bucket)
    assert_same_listing(bucket, "list_objects_v2")
    assert_same_settings(bucket, "bucket_versioning")
assert len(assert_same_listing("pages")) > 1000
assert_same_objects("pages", Prefix="a +%ü/142")
for key, (sizes, _) in LAYOUTS.items():
    assert_equal(part_sizes("plain", key), list(sizes.values()), key)
assert_same(lambda s3: s3.head_object(Bucket="plain", Key="reduced")["StorageClass"])

assert_same_settings("plain", "bucket_tagging")
assert_same(lambda s3: json.loads(s3.get_bucket_policy(Bucket="plain")["Policy"]))
assert urlopen(f"{store.meta.endpoint_url}/plain/a0").read() == read(source, "plain", "a0")

assert_same_settings("locked", "object_lock_configuration")
for key, version in locked.items():
    with rejected("AccessDenied"):
        store.delete_object(Bucket="locked", Key=key, VersionId=version)
store.delete_object(Bucket="locked", Key="free", VersionId=free)

named = store.put_object(Bucket="empty", Key="named", ServerSideEncryption="aws:kms", SSEKMSKeyId="alias/minio-key")
assert_equal(store.put_object(Bucket="encrypted", Key="new")["SSEKMSKeyId"], "minio-key")
for key in ("kms", "kms-parts"):
    assert_equal(store.head_object(Bucket="encrypted", Key=key)["SSEKMSKeyId"], named["SSEKMSKeyId"], key)
assert_equal(store.head_object(Bucket="encrypted", Key="s3")["ServerSideEncryption"], "AES256")
