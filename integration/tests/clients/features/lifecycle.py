"""Tests lifecycle rules in a store with shortened days. `prepare` stores objects and sets rules; `check` verifies the result."""

import random
import sys
from typing import Any

from common import client, rejected, until

s3 = client()
BODY = random.Random(1).randbytes(200_000)
PARTS = [BODY * 27, BODY]


def rule(prefix: str, **actions: Any) -> dict[str, Any]:
    return {"ID": prefix, "Filter": {"Prefix": prefix}, "Status": "Enabled", **actions}


RULES = {
    "aging": [
        rule("gone/", Expiration={"Days": 2}, AbortIncompleteMultipartUpload={"DaysAfterInitiation": 2}),
        rule("more/", Transitions=[{"Days": 2, "StorageClass": "STANDARD_IA"}]),
        rule("fewer/", Transitions=[{"Days": 2, "StorageClass": "GLACIER"}]),
        rule("kept", Expiration={"Days": 36_500}),
    ],
    "history": [
        rule("gone", Expiration={"Days": 1}, NoncurrentVersionExpiration={"NoncurrentDays": 1}),
        rule("edited", NoncurrentVersionExpiration={"NoncurrentDays": 1, "NewerNoncurrentVersions": 1}),
        rule("old", NoncurrentVersionTransitions=[{"NoncurrentDays": 1, "StorageClass": "GLACIER"}]),
    ],
}


def prepare() -> None:
    for bucket in RULES:
        s3.create_bucket(Bucket=bucket)
    for key in ["kept", "fewer/own", "gone/object"]:
        s3.put_object(Bucket="aging", Key=key, Body=BODY)
    s3.copy_object(Bucket="aging", Key="fewer/copy", CopySource="aging/kept")
    for key, bodies in [("gone/upload", [BODY]), ("more/parts", PARTS)]:
        upload = {"Bucket": "aging", "Key": key}
        upload["UploadId"] = s3.create_multipart_upload(**upload)["UploadId"]
        parts = [
            {"PartNumber": number, "ETag": s3.upload_part(**upload, PartNumber=number, Body=body)["ETag"]}
            for number, body in enumerate(bodies, 1)
        ]
    s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts})
    s3.put_bucket_versioning(Bucket="history", VersioningConfiguration={"Status": "Enabled"})
    for size, key in enumerate(["edited"] * 4 + ["old"] * 2 + ["gone"]):
        s3.put_object(Bucket="history", Key=key, Body=b"x" * size)
    for bucket, rules in RULES.items():
        s3.put_bucket_lifecycle_configuration(
            Bucket=bucket,
            LifecycleConfiguration={"Rules": rules},
            TransitionDefaultMinimumObjectSize="varies_by_storage_class",
        )


def versions(bucket: str) -> list[tuple[str, int, str]]:
    listed = s3.list_object_versions(Bucket=bucket)
    found = listed["Versions"] + listed.get("DeleteMarkers", [])
    return [(it["Key"], it.get("Size"), it.get("StorageClass")) for it in found]


def check() -> None:
    for bucket, rules in RULES.items():
        assert s3.get_bucket_lifecycle_configuration(Bucket=bucket)["Rules"] == rules
    history = [("edited", 3, "STANDARD"), ("edited", 2, "STANDARD"), ("old", 5, "STANDARD"), ("old", 4, "GLACIER")]
    until("old versions have expired or transitioned", lambda: versions("history") == history)
    remaining = [
        ("fewer/copy", BODY, "GLACIER"),
        ("fewer/own", BODY, "GLACIER"),
        ("kept", BODY, "STANDARD"),
        ("more/parts", b"".join(PARTS), "STANDARD_IA"),
    ]
    until(
        "objects have expired or transitioned",
        lambda: versions("aging") == [(key, len(body), name) for key, body, name in remaining],
    )
    for key, body, _ in remaining:
        assert s3.get_object(Bucket="aging", Key=key)["Body"].read() == body, key
    until("the upload is aborted", lambda: "Uploads" not in s3.list_multipart_uploads(Bucket="aging"))
    assert s3.head_object(Bucket="aging", Key="kept")["Expiration"].endswith('00:00:00 GMT", rule-id="kept"')
    restored = s3.restore_object(Bucket="aging", Key="fewer/own", RestoreRequest={"Days": 1})
    assert restored["ResponseMetadata"]["HTTPStatusCode"] == 200
    with rejected("InvalidObjectState"):
        s3.restore_object(Bucket="aging", Key="kept", RestoreRequest={"Days": 1})


{"prepare": prepare, "check": check}[sys.argv[1]]()
print("all checks passed")
