"""A bucket is replicated into a second store, whose URL and keys are the arguments."""

import io
import random
import sys

from boto3.s3.transfer import TransferConfig

from common import client, refused, until
from targets import add_target, admin, finding_codes

url, access_key, secret_key = sys.argv[1:]
near = client()
far = client(endpoint_url=url, aws_access_key_id=access_key, aws_secret_access_key=secret_key)
near.create_bucket(Bucket="source")
near.put_object(Bucket="source", Key="older", Body=b"from before versioning", ChecksumAlgorithm="SHA256")
far.create_bucket(Bucket="replicas")
near.put_bucket_versioning(Bucket="source", VersioningConfiguration={"Status": "Enabled"})

arn = add_target("s3", "far", url, "--bucket", "replicas", f"--access-key={access_key}", secret=secret_key)
rule = {
    "ID": "all",
    "Priority": 1,
    "Status": "Enabled",
    "Filter": {"Prefix": ""},
    "DeleteMarkerReplication": {"Status": "Enabled"},
    "Destination": {"Bucket": arn, "StorageClass": "STANDARD"},
}
configuration = {"Role": "arn:aws:iam::000000000000:role/replication", "Rules": [rule]}
near.put_bucket_replication(Bucket="source", ReplicationConfiguration=configuration)
assert near.get_bucket_replication(Bucket="source")["ReplicationConfiguration"] == configuration


def is_through() -> bool:
    status = admin("replication", "status", "source")
    return bool(status["resync"] is None and status["targets"]["far"]["waiting"] == 0)


large = io.BytesIO(random.Random(1).randbytes(7 << 20))
in_parts = TransferConfig(multipart_threshold=1, multipart_chunksize=(5 << 20) + 1)
near.upload_fileobj(large, "source", "large", {"Metadata": {"of": "parts"}}, Config=in_parts)
admin("replication", "resync", "source")

# The destination has no versioning yet, and no policy lets this inventory in.
inventory = {
    "Id": "refused",
    "IsEnabled": True,
    "IncludedObjectVersions": "Current",
    "Schedule": {"Frequency": "Daily"},
    "Destination": {"S3BucketDestination": {"Bucket": "arn:aws:s3:::source", "Format": "CSV"}},
}
near.put_bucket_inventory_configuration(Bucket="source", Id="refused", InventoryConfiguration=inventory)
until("the status tells of the target", lambda: "delivery_failing" in finding_codes())
until("the status tells of the inventory", lambda: "inventory_failing" in finding_codes())
until("the reason shows", lambda: "versioning is not enabled" in str(admin("replication", "status", "source")))
assert near.head_object(Bucket="source", Key="large")["ReplicationStatus"] == "PENDING"
assert far.list_objects_v2(Bucket="replicas")["KeyCount"] == 0
near.delete_bucket_inventory_configuration(Bucket="source", Id="refused")
far.put_bucket_versioning(Bucket="replicas", VersioningConfiguration={"Status": "Enabled"})
admin("target", "test", "far")
until("all is replicated", is_through)
until("the findings clear", lambda: not {"delivery_failing", "inventory_failing"} & finding_codes())
for key in ["older", "large"]:
    here = near.get_object(Bucket="source", Key=key, ChecksumMode="ENABLED")
    there = far.get_object(Bucket="replicas", Key=key, ChecksumMode="ENABLED")
    assert (here["ReplicationStatus"], there["ReplicationStatus"]) == ("COMPLETED", "REPLICA")
    assert there["Body"].read() == here["Body"].read()
    for field in ["ETag", "Metadata", "ChecksumType", *(name for name in here if name.startswith("Checksum"))]:
        assert there[field] == here[field], (key, field)

near.delete_object(Bucket="source", Key="large")
until("the delete marker is replicated", is_through)
with refused("NoSuchKey"):
    far.get_object(Bucket="replicas", Key="large")
near.delete_bucket_replication(Bucket="source")
admin("target", "remove", "far")
assert admin("target", "list") == []
print("all well")
