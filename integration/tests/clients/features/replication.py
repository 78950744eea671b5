"""Replicates a bucket to a second store. The arguments are that store's URL, access key and secret key."""

import io
import random
import sys

from boto3.s3.transfer import TransferConfig

from common import client, rejected, until
from targets import add_target, admin, finding_codes

url, access_key, secret_key = sys.argv[1:]
source = client()
destination = client(endpoint_url=url, aws_access_key_id=access_key, aws_secret_access_key=secret_key)
source.create_bucket(Bucket="source")
source.put_object(Bucket="source", Key="older", Body=b"from before versioning", ChecksumAlgorithm="SHA256")
destination.create_bucket(Bucket="replicas")
source.put_bucket_versioning(Bucket="source", VersioningConfiguration={"Status": "Enabled"})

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
source.put_bucket_replication(Bucket="source", ReplicationConfiguration=configuration)
assert source.get_bucket_replication(Bucket="source")["ReplicationConfiguration"] == configuration


def is_caught_up() -> bool:
    status = admin("replication", "status", "source")
    return bool(status["resync"] is None and status["targets"]["far"]["waiting"] == 0)


large = io.BytesIO(random.Random(1).randbytes(7 << 20))
multipart = TransferConfig(multipart_threshold=1, multipart_chunksize=(5 << 20) + 1)
source.upload_fileobj(large, "source", "large", {"Metadata": {"of": "parts"}}, Config=multipart)
admin("replication", "resync", "source")

# Both deliveries fail: versioning is not yet enabled on the destination, and no policy allows writing this inventory.
inventory = {
    "Id": "refused",
    "IsEnabled": True,
    "IncludedObjectVersions": "Current",
    "Schedule": {"Frequency": "Daily"},
    "Destination": {"S3BucketDestination": {"Bucket": "arn:aws:s3:::source", "Format": "CSV"}},
}
source.put_bucket_inventory_configuration(Bucket="source", Id="refused", InventoryConfiguration=inventory)
until("the status reports the failing target", lambda: "delivery_failing" in finding_codes())
until("the status reports the failing inventory", lambda: "inventory_failing" in finding_codes())
until(
    "the replication status shows the reason", lambda: "versioning is not enabled" in str(admin("replication", "status", "source"))
)
assert source.head_object(Bucket="source", Key="large")["ReplicationStatus"] == "PENDING"
assert destination.list_objects_v2(Bucket="replicas")["KeyCount"] == 0
source.delete_bucket_inventory_configuration(Bucket="source", Id="refused")
destination.put_bucket_versioning(Bucket="replicas", VersioningConfiguration={"Status": "Enabled"})
admin("target", "test", "far")
until("all objects are replicated", is_caught_up)
until("the findings clear", lambda: not {"delivery_failing", "inventory_failing"} & finding_codes())
for key in ["older", "large"]:
    original = source.get_object(Bucket="source", Key=key, ChecksumMode="ENABLED")
    replica = destination.get_object(Bucket="replicas", Key=key, ChecksumMode="ENABLED")
    assert (original["ReplicationStatus"], replica["ReplicationStatus"]) == ("COMPLETED", "REPLICA")
    assert replica["Body"].read() == original["Body"].read()
    for field in ["ETag", "Metadata", "ChecksumType", *(name for name in original if name.startswith("Checksum"))]:
        assert replica[field] == original[field], (key, field)

source.delete_object(Bucket="source", Key="large")
until("the delete marker is replicated", is_caught_up)
with rejected("NoSuchKey"):
    destination.get_object(Bucket="replicas", Key="large")

# A rejected version is reported until a resync has sent it.
unknown_class = {**configuration, "Rules": [{**rule, "Destination": {"Bucket": arn, "StorageClass": "UNKNOWN"}}]}
source.put_bucket_replication(Bucket="source", ReplicationConfiguration=unknown_class)
source.put_object(Bucket="source", Key="rejected", Body=b"x")
until("the status reports the failed version", lambda: "replication_failed" in finding_codes())
source.put_bucket_replication(Bucket="source", ReplicationConfiguration=configuration)
assert "replication_failed" in finding_codes()
admin("replication", "resync", "source")
until("the resync clears the finding", lambda: is_caught_up() and "replication_failed" not in finding_codes())
assert source.head_object(Bucket="source", Key="rejected")["ReplicationStatus"] == "COMPLETED"

source.delete_bucket_replication(Bucket="source")
admin("target", "remove", "far")
assert admin("target", "list") == []
print("all checks passed")
