"""Tests POST forms: signed by boto3, signed by hand with Version 2, and anonymous."""

import base64
import hashlib
import hmac
import json
import os
from typing import Any

import boto3
import urllib3
from botocore.config import Config

from common import client

BUCKET = "posted"
URL = f"{os.environ['AWS_ENDPOINT_URL']}/{BUCKET}"
FUTURE = "2099-01-01T00:00:00Z"
SSE = "x-amz-server-side-encryption"
VERSION_4 = Config(signature_version="s3v4")
s3 = client(config=VERSION_4)
http = urllib3.PoolManager(retries=False)
Fields = dict[str, str]


def encoded(data: bytes) -> str:
    return base64.b64encode(data).decode()


def post(status: int, fields: Fields, *more: tuple[str, str]) -> Any:
    """Sends a file of three bytes. Every field has a file name, as in forms sent by the `requests` library."""
    parts = [(name, (name, value)) for name, value in [*fields.items(), *more]]
    response = http.request("POST", URL, fields=[*parts, ("file", ("cask.txt", "oak"))])
    assert response.status == status, (fields, response.status, response.data)
    return response


def signed(document: str) -> Fields:
    """Returns the fields for Signature Version 2, with a policy whose base64 has line breaks."""
    keys = boto3.Session().get_credentials()
    assert keys
    text = base64.encodebytes(document.encode())
    signature = encoded(hmac.digest(keys.secret_key.encode(), text, "sha1"))
    return {"key": "cask", "AWSAccessKeyId": keys.access_key, "policy": text.decode(), "signature": signature}


def policy(*conditions: object) -> str:
    all_conditions = [{"bucket": BUCKET}, ["starts-with", "$key", "cask"], *conditions]
    return json.dumps({"expiration": FUTURE, "conditions": all_conditions})


def presigned(fields: Fields, signer: Any = s3) -> Fields:
    conditions = [{name: value} for name, value in fields.items()]
    return dict(signer.generate_presigned_post(BUCKET, "cask", dict(fields), conditions)["fields"])


def head(**more: str) -> Any:
    return s3.head_object(Bucket=BUCKET, Key="cask", **more)


s3.create_bucket(Bucket=BUCKET, ACL="public-read-write", ObjectLockEnabledForBucket=True)

# Policies.
good = signed(policy())
for status, document in [
    (204, policy(["content-length-range", 3, 3])),
    (204, policy(["StArTs-WiTh", "$KeY", "c"], {"bUcKeT": BUCKET}, ["starts-with", "$absent", ""])),
    (204, policy().replace("]]}", "],\r\n],}")),
    (400, policy(["content-length-range", 0, 2])),
    (400, policy(["content-length-range", 4, 9])),
    (400, policy(["content-length-range", 0])),
    (400, policy(["content-length-range", -1, 0])),
    (400, policy({})),
    (400, policy().replace("conditions", "CONDITIONS")),
    (400, policy().replace("expiration", "EXPIRATION")),
    (400, policy().replace(FUTURE, "2099-01-01 00:00:00+00:00")),
    (400, json.dumps({"expiration": FUTURE})),
    (403, policy().replace("2099", "2001")),
    (403, policy().replace(BUCKET, "another")),
    (403, policy(["starts-with", "$x-amz-meta-absent", "a"])),
    (403, json.dumps({"expiration": FUTURE, "conditions": [{"key": "cask"}]})),
]:
    post(status, signed(document))
post(204, signed(policy({"key": "cask$1,]"}).replace("$1", r"\$1")) | {"key": "cask$1,]"})
post(204, signed(policy({"key": r"cask\$"})) | {"key": r"cask\$"})
post(204, good | {"x-ignore-this": "1"})
post(403, good | {"acl": "public-read"})
post(403, good | {"AWSAccessKeyId": "nobody"})
post(403, good | {"signature": good["signature"][::-1]})
for needed in good:
    post(400, {name: value for name, value in good.items() if name != needed})

# Responses.
assert b"<Key>cask.txt</Key>" in post(201, {"key": "${filename}", "success_action_status": "201"}).data
post(204, {"key": "cask", "success_action_status": "404", "acl": "public-read"})
moved = post(303, presigned({"success_action_redirect": URL}))
assert moved.headers["Location"] == f"{URL}?bucket={BUCKET}&key=cask&etag=%22{head()['ETag'][1:-1]}%22"
assert moved.headers["x-amz-version-id"] == head()["VersionId"]

# Fields.
tagging = "<Tagging><TagSet><Tag><Key>a</Key><Value>b</Value></Tag></TagSet></Tagging>"
for fields in [{"key": "cask", "tagging": tagging}, presigned({"x-amz-tagging": "a=b"})]:
    post(204, fields)
    assert s3.get_object_tagging(Bucket=BUCKET, Key="cask")["TagSet"] == [{"Key": "a", "Value": "b"}]
post(204, signed(policy({"x-amz-meta-wood": "a,b"})), ("x-amz-meta-wood", "a"), ("x-amz-meta-wood", "b"))
assert head()["Metadata"] == {"wood": "a,b"}
for status, content in [(204, b"oak"), (400, b"elm")]:
    digest = encoded(hashlib.sha256(content).digest())
    post(status, good | {"x-amz-checksum-algorithm": "SHA256", "x-amz-checksum-sha256": digest})
stored_headers = {
    "cache-control": "no-store",
    "content-disposition": "attachment",
    "content-type": "text/plain",
    "x-amz-website-redirect-location": "/elsewhere",
    "x-amz-object-lock-legal-hold": "ON",
    "x-amz-object-lock-mode": "GOVERNANCE",
    SSE: "aws:kms",
}
post(204, presigned(stored_headers | {"x-amz-object-lock-retain-until-date": FUTURE}))
assert stored_headers.items() <= head()["ResponseMetadata"]["HTTPHeaders"].items()
key = b"k" * 32
customer = {"algorithm": "AES256", "key": encoded(key), "key-MD5": encoded(hashlib.md5(key).digest())}
post(204, presigned({f"{SSE}-customer-{name}": value for name, value in customer.items()}))
assert head(SSECustomerAlgorithm="AES256", SSECustomerKey=key.decode())["SSECustomerKeyMD5"] == customer["key-MD5"]

# Temporary credentials.
session = client("sts").get_session_token()["Credentials"]
temporary = client(
    aws_access_key_id=session["AccessKeyId"],
    aws_secret_access_key=session["SecretAccessKey"],
    aws_session_token=session["SessionToken"],
    config=VERSION_4,
)
post(204, presigned({}, temporary))
print("all checks passed")
