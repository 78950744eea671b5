"""Tests SSE-C and SSE-KMS. `write` stores objects and reads them back; `read` only reads them. Needs the KMS key `payroll`."""

import io
import sys

from common import client, rejected

BUCKET = "encrypted"
# Large enough for boto3 to transfer it in two parts.
BODY = bytes(range(251)) * 36_000
CUSTOMER = {"SSECustomerAlgorithm": "AES256", "SSECustomerKey": "k" * 32}
s3 = client()

if sys.argv[1] == "write":
    s3.create_bucket(Bucket=BUCKET)
    s3.upload_fileobj(io.BytesIO(BODY), BUCKET, "mine", ExtraArgs=dict(CUSTOMER))
    rule = {
        "ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "aws:kms"},
        "BucketKeyEnabled": True,
        "BlockedEncryptionTypes": {"EncryptionType": ["SSE-C"]},
    }
    s3.put_bucket_encryption(Bucket=BUCKET, ServerSideEncryptionConfiguration={"Rules": [rule]})
    assert s3.get_bucket_encryption(Bucket=BUCKET)["ServerSideEncryptionConfiguration"]["Rules"] == [rule]
    source_key = {f"CopySource{name}": value for name, value in CUSTOMER.items()}
    s3.copy({"Bucket": BUCKET, "Key": "mine"}, BUCKET, "kms", ExtraArgs=source_key)
    empty = s3.put_object(Bucket=BUCKET, Key="empty", ServerSideEncryption="aws:kms", SSEKMSKeyId="alias/payroll")
    change = {"SSEKMS": {"KMSKeyArn": empty["SSEKMSKeyId"]}}
    s3.update_object_encryption(Bucket=BUCKET, Key="kms", ObjectEncryption=change)

fetched = io.BytesIO()
s3.download_fileobj(BUCKET, "mine", fetched, ExtraArgs=dict(CUSTOMER))
assert fetched.getvalue() == BODY
with rejected("InvalidRequest"):
    s3.get_object(Bucket=BUCKET, Key="mine")
with rejected("AccessDenied"):
    s3.put_object(Bucket=BUCKET, Key="blocked", **CUSTOMER)
kms = s3.get_object(Bucket=BUCKET, Key="kms")
assert kms["Body"].read() == BODY
assert kms["SSEKMSKeyId"] == s3.head_object(Bucket=BUCKET, Key="empty")["SSEKMSKeyId"]
print("all checks passed")
