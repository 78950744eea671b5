"""Tests conditions on `aws:SourceIp` with requests that come from a local proxy which is not in `trusted_proxies`."""

import json
import os
import socket
from typing import Any
from urllib.parse import urlsplit

from common import client, rejected

BUCKET = "untrusted-proxy"
ENDPOINT = urlsplit(os.environ["AWS_ENDPOINT_URL"])
LOCAL = {"aws:SourceIp": "127.0.0.0/8"}
ELSEWHERE = {"aws:SourceIp": "203.0.113.0/24"}
HEADERS = ["X-Forwarded-For: 203.0.113.9", "X-Forwarded-For: 127.0.0.1", "X-Forwarded-Proto: https", "X-Real-IP: 203.0.113.9"]
HEADERS += ["Forwarded: for=203.0.113.9", "Via: 1.1 proxy", "CF-Connecting-IP: 203.0.113.9"]
FORWARDED = ["HTTP/1.0", *(f"HTTP/1.1\r\n{header}" for header in HEADERS)]
READ = {"Principal": "*", "Action": "s3:GetObject", "Resource": f"arn:aws:s3:::{BUCKET}/*"}
s3 = client()


def status(version_and_header: str) -> int:
    with socket.create_connection((ENDPOINT.hostname, ENDPOINT.port)) as connection:
        connection.sendall(f"GET /{BUCKET}/key {version_and_header}\r\nHost: {ENDPOINT.netloc}\r\n\r\n".encode())
        return int(connection.makefile().readline().split()[1])


def check(statements: list[Any], forwarded: int) -> None:
    s3.put_bucket_policy(Bucket=BUCKET, Policy=json.dumps({"Version": "2012-10-17", "Statement": statements}))
    assert status("HTTP/1.1") == 200, statements
    for sign in FORWARDED:
        assert status(sign) == forwarded, (statements, sign)


s3.create_bucket(Bucket=BUCKET)
s3.delete_public_access_block(Bucket=BUCKET)
s3.put_object(Bucket=BUCKET, Key="key")
public = READ | {"Effect": "Allow"}
check([public], 200)
for suffix in ("", "IfExists"):
    for allowed in ({f"IpAddress{suffix}": LOCAL}, {f"NotIpAddress{suffix}": ELSEWHERE}):
        check([public | {"Condition": allowed}], 403)
        check([public | {"Condition": allowed}, public], 200)
    for denied in ({f"NotIpAddress{suffix}": LOCAL}, {f"IpAddress{suffix}": ELSEWHERE}):
        check([public, READ | {"Effect": "Deny", "Condition": denied}], 403)
check([public | {"Condition": {"ForAllValues:IpAddress": LOCAL}}], 403)
check([public | {"Condition": {"Null": {"aws:SourceIp": "false"}}}], 403)
check([public, READ | {"Effect": "Deny", "Condition": {"Null": {"aws:SourceIp": "true"}}}], 403)

# IAM and STS evaluate policies separately from S3.
iam = client("iam")
iam.create_user(UserName="office")
statement = {"Effect": "Allow", "Action": "iam:GetUser", "Resource": "*", "Condition": {"IpAddress": LOCAL}}
document = json.dumps({"Version": "2012-10-17", "Statement": [statement]})
iam.put_user_policy(UserName="office", PolicyName="local", PolicyDocument=document)
key = iam.create_access_key(UserName="office")["AccessKey"]
office = client("iam", aws_access_key_id=key["AccessKeyId"], aws_secret_access_key=key["SecretAccessKey"])
office.get_user(UserName="office")
office.meta.events.register("before-send", lambda request, **_: request.headers.update({"X-Forwarded-For": "203.0.113.9"}))
with rejected("AccessDenied"):
    office.get_user(UserName="office")
print("all checks passed")
