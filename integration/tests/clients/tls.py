"""Tests boto3 over TLS. The argument is the IP address to which this process resolves the endpoint's host name.

The working directory contains the CA certificate `root.pem`, the server's `tls.crt` and `tls.key`, and their replacements
`next.crt` and `next.key`. Prints `all checks passed` on success.
"""

import http.client
import json
import os
import socket
import ssl
import sys
import time
import urllib.error
import urllib.parse
import urllib.request

import boto3
from botocore.config import Config

ENDPOINT = urllib.parse.urlsplit(os.environ["AWS_ENDPOINT_URL"])
BUCKET, KEY, BODY = "cellar", "a wine/1+1", os.urandom(3_000_000)
system_getaddrinfo = socket.getaddrinfo


def resolve(host, *arguments, **keywords):
    """Resolves s3.test and its subdomains to the address in the script's argument."""
    name = host.decode() if isinstance(host, bytes) else host
    return system_getaddrinfo(sys.argv[1] if name.endswith("s3.test") else host, *arguments, **keywords)


socket.getaddrinfo = resolve
trusted = ssl.create_default_context(cafile="root.pem")

for style in ("path", "virtual"):
    for version in ("s3v4", "s3"):
        config = Config(signature_version=version, s3={"addressing_style": style}, retries={"total_max_attempts": 1})
        s3 = boto3.client("s3", config=config)
        if style == "path" and version == "s3v4":
            s3.create_bucket(Bucket=BUCKET)
        s3.put_object(Bucket=BUCKET, Key=KEY, Body=BODY)
        assert s3.get_object(Bucket=BUCKET, Key=KEY)["Body"].read() == BODY
        url = s3.generate_presigned_url("get_object", Params={"Bucket": BUCKET, "Key": KEY})
        host = f"{BUCKET}.{ENDPOINT.netloc}" if style == "virtual" else ENDPOINT.netloc
        assert url.startswith(f"https://{host}/"), url
        with urllib.request.urlopen(url, context=trusted) as response:
            assert response.read() == BODY

# The Location of a completed upload uses the scheme of the request.
upload = s3.create_multipart_upload(Bucket=BUCKET, Key="parts")["UploadId"]
part = s3.upload_part(Bucket=BUCKET, Key="parts", UploadId=upload, PartNumber=1, Body=b"part")
parts = {"Parts": [{"PartNumber": 1, "ETag": part["ETag"]}]}
done = s3.complete_multipart_upload(Bucket=BUCKET, Key="parts", UploadId=upload, MultipartUpload=parts)
assert done["Location"] == f"https://{BUCKET}.{ENDPOINT.netloc}/parts", done


def allow_reads_if(condition):
    """Sets a bucket policy that allows anonymous reads if `condition` holds."""
    statement = {
        "Effect": "Allow",
        "Principal": "*",
        "Action": "s3:GetObject",
        "Resource": f"arn:aws:s3:::{BUCKET}/*",
        "Condition": condition,
    }
    s3.put_bucket_policy(Bucket=BUCKET, Policy=json.dumps({"Version": "2012-10-17", "Statement": [statement]}))


def connect():
    connection = http.client.HTTPSConnection(ENDPOINT.hostname, ENDPOINT.port, context=trusted, timeout=30)
    connection.connect()
    return connection


def read(connection):
    connection.request("GET", f"/{BUCKET}/parts")
    response = connection.getresponse()
    return response.status, response.read()


allow_reads_if({"NumericGreaterThan": {"s3:TlsVersion": 1.2}})
for version, status in [(ssl.TLSVersion.TLSv1_2, 403), (ssl.TLSVersion.TLSv1_3, 200)]:
    trusted.maximum_version = version
    assert read(connect())[0] == status
allow_reads_if({"Bool": {"aws:SecureTransport": "false"}})
assert read(connect())[0] == 403
allow_reads_if({"Bool": {"aws:SecureTransport": "true"}})
old = connect()
assert read(old) == (200, b"part")

# Replace the certificate as certbot and cert-manager do, while a connection is open.
first = old.sock.getpeercert(True)
for name in ("crt", "key"):
    os.replace(f"next.{name}", f"tls.{name}")
deadline = time.monotonic() + 60
while connect().sock.getpeercert(True) == first:
    assert time.monotonic() < deadline, "the server did not load the new certificate"
    assert read(old) == (200, b"part")
    time.sleep(0.2)
assert old.sock is not None and read(old) == (200, b"part"), "the open connection was dropped"
assert old.sock.getpeercert(True) == first
assert read(connect()) == (200, b"part")
print("all checks passed")
