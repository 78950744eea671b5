"""SSE-C and SSE-KMS. `write` stores objects and reads them; `read` only reads. Needs the KMS key `payroll`."""

import io
import sys

from common import client, refused

BUCKET = "encrypted"
# Two parts for boto3's transfers.
BODY = bytes(range(251)) * 36_000
MINE = {"SSECustomerAlgorithm": "AES256", "SSECustomerKey": "k" * 32}
s3 = client()

if sys.argv[1] == "write":
    s3.create_bucket(Bucket=BUCKET)
    s3.upload_fileobj(io.BytesIO(BODY), BUCKET, "mine", ExtraArgs=dict(MINE))
    rule = {
        "ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "aws:kms"},
        "BucketKeyEnabled": True,
        "BlockedEncryptionTypes": {"EncryptionType": ["SSE-C"]},
    }
    s3.put_bucket_encryption(Bucket=BUCKET, ServerSideEncryptionConfiguration={"Rules": [rule]})
    assert s3.get_bucket_encryption(Bucket=BUCKET)["ServerSideEncryptionConfiguration"]["Rules"] == [rule]
    of_source = {f"CopySource{name}": value for name, value in MINE.items()}
    s3.copy({"Bucket": BUCKET, "Key": "mine"}, BUCKET, "kms", ExtraArgs=of_source)
    empty = s3.put_object(Bucket=BUCKET, Key="empty", ServerSideEncryption="aws:kms", SSEKMSKeyId="alias/payroll")
    change = {"SSEKMS": {"KMSKeyArn": empty["SSEKMSKeyId"]}}
    s3.update_object_encryption(Bucket=BUCKET, Key="kms", ObjectEncryption=change)

fetched = io.BytesIO()
s3.download_fileobj(BUCKET, "mine", fetched, ExtraArgs=dict(MINE))
assert fetched.getvalue() == BODY
with refused("InvalidRequest"):
    s3.get_object(Bucket=BUCKET, Key="mine")
with refused("AccessDenied"):
    s3.put_object(Bucket=BUCKET, Key="blocked", **MINE)
kms = s3.get_object(Bucket=BUCKET, Key="kms")
assert kms["Body"].read() == BODY
assert kms["SSEKMSKeyId"] == s3.head_object(Bucket=BUCKET, Key="empty")["SSEKMSKeyId"]
print("all well")
