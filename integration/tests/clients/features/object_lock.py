"""Uses Object Lock like a backup program that locks each block itself and extends the retention of blocks that it still needs."""

from datetime import UTC, datetime, timedelta

from common import client, rejected, until

BUCKET = {"Bucket": "immutable"}
s3 = client()
s3.create_bucket(**BUCKET)
s3.put_object(**BUCKET, Key="before", Body=b"older than the lock")
with rejected("ObjectLockConfigurationNotFoundError"):
    s3.get_object_lock_configuration(**BUCKET)
s3.put_bucket_versioning(**BUCKET, VersioningConfiguration={"Status": "Enabled"})
configuration = {"ObjectLockEnabled": "Enabled", "Rule": {"DefaultRetention": {"Mode": "GOVERNANCE", "Days": 2}}}
s3.put_object_lock_configuration(**BUCKET, ObjectLockConfiguration=configuration)
assert s3.get_object_lock_configuration(**BUCKET)["ObjectLockConfiguration"] == configuration

with rejected("NoSuchObjectLockConfiguration"):
    s3.get_object_retention(**BUCKET, Key="before")
s3.put_object_legal_hold(**BUCKET, Key="before", LegalHold={"Status": "ON"})
assert s3.get_object_legal_hold(**BUCKET, Key="before")["LegalHold"] == {"Status": "ON"}
with rejected("AccessDenied"):
    s3.delete_object(**BUCKET, Key="before", VersionId="null")

block = {**BUCKET, "Key": "block"}
date = datetime.now(UTC).replace(microsecond=0) + timedelta(days=10)
upload = s3.create_multipart_upload(**block, ObjectLockMode="COMPLIANCE", ObjectLockRetainUntilDate=date)["UploadId"]
part = {"PartNumber": 1, "ETag": s3.upload_part(**block, UploadId=upload, PartNumber=1, Body=b"block")["ETag"]}
block["VersionId"] = s3.complete_multipart_upload(**block, UploadId=upload, MultipartUpload={"Parts": [part]})["VersionId"]
assert s3.head_object(**block)["ObjectLockRetainUntilDate"] == date
longer = {"Mode": "COMPLIANCE", "RetainUntilDate": date + timedelta(days=10)}
s3.put_object_retention(**block, Retention=longer)
assert s3.get_object_retention(**block)["Retention"] == longer
with rejected("AccessDenied"):
    s3.delete_object(**block, BypassGovernanceRetention=True)

# A copy gets the bucket's default retention, not that of its source.
copy = {"Key": "copy", "VersionId": s3.copy_object(**BUCKET, Key="copy", CopySource=block)["VersionId"]}
head = s3.head_object(**BUCKET, **copy)
assert (head["ObjectLockMode"], (head["ObjectLockRetainUntilDate"] - head["LastModified"]).days) == ("GOVERNANCE", 2)

soon = datetime.now(UTC).replace(microsecond=0) + timedelta(seconds=8)
s3.put_object_retention(**BUCKET, **copy, Retention={"Mode": "COMPLIANCE", "RetainUntilDate": soon}, BypassGovernanceRetention=True)
until("the retention expires", lambda: "Deleted" in s3.delete_objects(**BUCKET, Delete={"Objects": [copy]}))
assert datetime.now(UTC) >= soon
print("all checks passed")
