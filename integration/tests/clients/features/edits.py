"""Appends to a log object and then rotates it, with each type of server-side encryption."""

import os

from common import client, rejected

LOG = {"Bucket": "edits", "Key": "app.log"}
CUSTOMER = {"SSECustomerAlgorithm": "AES256", "SSECustomerKey": "k" * 32}
s3 = client()
s3.create_bucket(Bucket="edits")
for write_options, read_options in [({}, {}), ({"ServerSideEncryption": "aws:kms"}, {}), (CUSTOMER, CUSTOMER)]:
    content = b""
    for suffix in map(os.urandom, [10, 20, 5_000_000, 1]):
        response = s3.put_object(**LOG, **write_options, Body=suffix, WriteOffsetBytes=len(content))
        content += suffix
        assert response["Size"] == len(content)
    with rejected("InvalidWriteOffset"):
        s3.put_object(**LOG, **write_options, Body=b"late", WriteOffsetBytes=10)
    s3.rename_object(Bucket="edits", Key="app.log.1", RenameSource="app.log")
    rotated = s3.get_object(Bucket="edits", Key="app.log.1", **read_options)
    assert rotated["Body"].read() == content and "ChecksumCRC32" in rotated
    with rejected("NoSuchKey"):
        s3.get_object(**LOG)
print("all checks passed")
