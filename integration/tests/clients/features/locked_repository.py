"""`create` creates a bucket whose objects are locked. `delete-and-recover` tries to empty it, then removes the delete markers."""

import sys

from common import client

BUCKET = {"Bucket": "locked-restic"}
s3 = client()

if sys.argv[1] == "create":
    s3.create_bucket(**BUCKET, ObjectLockEnabledForBucket=True)
    rule = {"DefaultRetention": {"Mode": "COMPLIANCE", "Days": 30}}
    s3.put_object_lock_configuration(**BUCKET, ObjectLockConfiguration={"ObjectLockEnabled": "Enabled", "Rule": rule})
else:
    versions = [{"Key": it["Key"], "VersionId": it["VersionId"]} for it in s3.list_object_versions(**BUCKET)["Versions"]]
    response = s3.delete_objects(**BUCKET, Delete={"Objects": versions}, BypassGovernanceRetention=True)
    assert [it["Code"] for it in response["Errors"]] == ["AccessDenied"] * len(versions), response
    keys = [{"Key": it["Key"]} for it in s3.list_objects_v2(**BUCKET)["Contents"]]
    markers = s3.delete_objects(**BUCKET, Delete={"Objects": keys})["Deleted"]
    assert s3.list_objects_v2(**BUCKET)["KeyCount"] == 0
    for marker in markers:
        s3.delete_object(**BUCKET, Key=marker["Key"], VersionId=marker["DeleteMarkerVersionId"])
print("all checks passed")
