"""A user who is limited to one prefix tries to get around the conditions of a bucket policy."""

import json
from typing import Any

from common import client, rejected

BUCKET = {"Bucket": "guarded"}
ARN = "arn:aws:s3:::guarded"
root, iam = client(), client("iam")


def policy(*statements: dict[str, Any]) -> str:
    return json.dumps({"Version": "2012-10-17", "Statement": statements})


def deny_writes(condition: dict[str, Any]) -> None:
    deny = {"Effect": "Deny", "Principal": "*", "Action": "s3:PutObject", "Resource": f"{ARN}/*"}
    root.put_bucket_policy(**BUCKET, Policy=policy(deny | {"Condition": condition}))


root.create_bucket(**BUCKET)
root.put_object(**BUCKET, Key="bob/secret")
iam.create_user(UserName="ann")
objects = {"Effect": "Allow", "Action": "s3:*", "Resource": f"{ARN}/ann/*"}
listing = {"Effect": "Allow", "Action": "s3:ListBucket", "Resource": ARN}
own = policy(objects, listing | {"Condition": {"StringLike": {"s3:prefix": "ann/*"}}})
iam.put_user_policy(UserName="ann", PolicyName="own", PolicyDocument=own)
keys = iam.create_access_key(UserName="ann")["AccessKey"]
ann = client(aws_access_key_id=keys["AccessKeyId"], aws_secret_access_key=keys["SecretAccessKey"])

with rejected("NoSuchKey"):
    ann.get_object(**BUCKET, Key="ann/nothing")
for source in ("bob/secret", "bob/nothing"):
    with rejected("AccessDenied"):
        ann.rename_object(**BUCKET, Key="ann/taken", RenameSource=source)

deny_writes({"Null": {"s3:if-none-match": "true"}})
ann.put_object(**BUCKET, Key="ann/once", IfNoneMatch="*")
with rejected("AccessDenied"):
    ann.put_object(**BUCKET, Key="ann/once", IfNoneMatch='"0"')

deny_writes({"StringEquals": {"s3:RequestObjectTag/env": "prod"}})
with rejected("AccessDenied"):
    ann.put_object(**BUCKET, Key="ann/tagged", Tagging="Env=prod")

kms_key = ann.put_object(**BUCKET, Key="ann/kms", ServerSideEncryption="aws:kms")["SSEKMSKeyId"]
deny_writes({"ArnEquals": {"s3:x-amz-server-side-encryption-aws-kms-key-id": kms_key}})
with rejected("AccessDenied"):
    ann.put_object(**BUCKET, Key="ann/kms", ServerSideEncryption="aws:kms", SSEKMSKeyId="alias/aws/s3")
ann.put_object(**BUCKET, Key="ann/plain")

deny_writes({"StringNotEquals": {"aws:ResourceOrgID": "o-example"}})
with rejected("AccessDenied"):
    ann.put_object(**BUCKET, Key="ann/plain")

with rejected("MalformedPolicyDocument"):
    by_email = objects | {"Condition": {"StringEquals": {"id.example.com:email": "ann@example.com"}}}
    iam.put_user_policy(UserName="ann", PolicyName="never", PolicyDocument=policy(by_email))
print("all checks passed")
