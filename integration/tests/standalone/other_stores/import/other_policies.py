"""Public buckets of Backblaze B2 and policies of Amazon S3, which a proxy in front of MinIO imitates."""

import json

from botocore import UNSIGNED
from botocore.config import Config

from commands import admin, assert_problems, first_pass
from common import client, rejected
from policy_cases import statement
from proxy import Proxy, Request, Response, error
from stores import create_versioned, keys_in, put, read, store

PUBLIC_READ = b"""<AccessControlPolicy><Owner><ID>owner</ID></Owner><AccessControlList><Grant>
<Grantee><URI>http://acs.amazonaws.com/groups/global/AllUsers</URI></Grantee><Permission>READ</Permission>
</Grant></AccessControlList></AccessControlPolicy>"""
B2_PREFIX = "4_z27c88f1d182b150646ff0b16_f1004ba650fe24e6b_d20250809_m012853_c100_v0009990_t"
POLICIES = {
    "portable": [statement("Deny", "GetObject", "@/secret", "Bool", "aws:SecureTransport", "false")],
    "network": [
        statement("Allow", "PutObject", "@/*", "StringNotEquals", "aws:SourceVpc", "vpc-1"),
        statement("Deny", "GetObject", "@/secret", "StringEquals", "aws:SourceVpc", "vpc-1"),
    ],
    "partner": [
        {**statement("Allow", "PutObject"), "Principal": {"AWS": "arn:aws:iam::111122223333:user/ann"}},
        statement("Deny", "GetObject", "@/secret"),
    ],
    "address": [statement("Deny", "GetObject", "@/secret", "NotIpAddress", "aws:SourceIp", "192.0.2.0/24")],
    "extension": [statement("Deny", "GetObject Unknown", "@/secret")],
}


def imitate(request: Request) -> Response:
    if "acl" in request.query:
        return Response(body=PUBLIC_READ)
    if "policy" in request.query and request.bucket in POLICIES:
        document = {"Version": "2012-10-17", "Statement": [{"Principal": "*", **it} for it in POLICIES[request.bucket]]}
        return Response(body=json.dumps(document).replace("@", request.bucket).encode())
    if request.bucket == "dormant":
        response = request.forward()
        response.headers["server"] = "AmazonS3"
        return response
    if request.bucket != "backblaze":
        return request.forward()
    if "policy" in request.query:
        return error(501, "NotImplemented")
    request.query = {name: value.removeprefix(B2_PREFIX) for name, value in request.query.items()}
    request.sign()
    response = request.forward()
    if "versions" in request.query:
        response.body = response.body.replace(b"<VersionId>", f"<VersionId>{B2_PREFIX}".encode())
    if "x-amz-version-id" in response.headers:
        response.headers["x-amz-version-id"] = B2_PREFIX + response.headers["x-amz-version-id"]
    return response


for bucket in ("backblaze", "dormant", *POLICIES):
    create_versioned(bucket)
    put(bucket, "open")
    put(bucket, "secret")
first_pass(url=Proxy(imitate).url)
assert_problems(
    ("network", "aws:SourceVpc"),
    ("partner", "principals"),
    ("extension", "s3:Unknown"),
    ("address", "proxy"),
    ("dormant", "delete-public-access-block"),
)
admin("import finish old --accept-problems")

anonymous = client(config=Config(signature_version=UNSIGNED))
for bucket in POLICIES:
    assert "Allow" not in store.get_bucket_policy(Bucket=bucket)["Policy"]
    with rejected("AccessDenied"):
        read(anonymous, bucket, "secret")
    if bucket != "extension":
        read(anonymous, bucket, "open")
        keys_in(bucket, anonymous)

read(anonymous, "backblaze", "open")
with rejected("AccessDenied"):
    keys_in("backblaze", anonymous)
store.delete_bucket_policy(Bucket="backblaze")
with rejected("AccessDenied"):
    read(anonymous, "backblaze", "open")

with rejected("AccessDenied"):
    read(anonymous, "dormant", "open")
store.delete_public_access_block(Bucket="dormant")
read(anonymous, "dormant", "open")
