"""Sends the requests that Terraform's S3 backend uses for locking (`use_lockfile`): a conditional PUT of `KEY.tflock`, a GET to
find the lock's holder, and a DELETE. Prints `all checks passed` on success."""

import json
import os
from concurrent.futures import ThreadPoolExecutor

import boto3
from botocore.exceptions import ClientError

BUCKET = "terraform"
LOCK = {"Bucket": BUCKET, "Key": "env:/cellar/terraform.tfstate.tflock"}
s3 = boto3.client("s3", endpoint_url=os.environ["AWS_ENDPOINT_URL"])


def lock(owner):
    """Returns `owner` if it acquired the lock, or None if another client holds it."""
    info = json.dumps({"ID": owner, "Operation": "OperationTypeApply", "Who": "jörg@cellar"}).encode()
    try:
        s3.put_object(**LOCK, Body=info, ContentType="application/json", IfNoneMatch="*", ChecksumAlgorithm="SHA256")
        return owner
    except ClientError as error:
        assert error.response["Error"]["Code"] == "PreconditionFailed", error
        return None


def holder():
    """Returns the lock's holder. Terraform reports it when locking fails, and checks it before unlocking."""
    return json.load(s3.get_object(**LOCK)["Body"])["ID"]


s3.create_bucket(Bucket=BUCKET)
for number in range(10):
    with ThreadPoolExecutor(8) as pool:
        winners = [owner for owner in pool.map(lock, [f"{number}-{owner}" for owner in range(8)]) if owner]
    assert winners == [holder()], f"{winners} acquired the lock, but the lock file names {holder()}"
    assert lock("late") is None
    s3.delete_object(**LOCK)
s3.delete_bucket(Bucket=BUCKET)
print("all checks passed")
