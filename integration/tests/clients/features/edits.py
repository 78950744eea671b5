"""A log that is appended to and then rotated, under each kind of encryption."""

import os

from common import client, refused

LOG = {"Bucket": "edits", "Key": "app.log"}
CUSTOMER = {"SSECustomerAlgorithm": "AES256", "SSECustomerKey": "k" * 32}
s3 = client()
s3.create_bucket(Bucket="edits")
for writing, reading in [({}, {}), ({"ServerSideEncryption": "aws:kms"}, {}), (CUSTOMER, CUSTOMER)]:
    whole = b""
    for more in map(os.urandom, [10, 20, 5_000_000, 1]):
        answer = s3.put_object(**LOG, **writing, Body=more, WriteOffsetBytes=len(whole))
        whole += more
        assert answer["Size"] == len(whole)
    with refused("InvalidWriteOffset"):
        s3.put_object(**LOG, **writing, Body=b"late", WriteOffsetBytes=10)
    s3.rename_object(Bucket="edits", Key="app.log.1", RenameSource="app.log")
    rotated = s3.get_object(Bucket="edits", Key="app.log.1", **reading)
    assert rotated["Body"].read() == whole and "ChecksumCRC32" in rotated
    with refused("NoSuchKey"):
        s3.get_object(**LOG)
print("all well")
