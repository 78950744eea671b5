"""Tests access logs and inventories with the policies from Amazon's documentation, and bucket settings that are only stored."""

import base64
import gzip
import hashlib
import json
import re
from datetime import UTC, datetime, timedelta
from typing import Any
from urllib.parse import unquote

import pyarrow.csv
import pyarrow.parquet

from common import client, rejected, until

s3 = client()
ODD_KEY = 'odd "é",\n+'
RETAINED = datetime(2100, 1, 1, tzinfo=UTC)


def read(key: str) -> bytes:
    return bytes(s3.get_object(Bucket="target", Key=key)["Body"].read())


def delivered(pattern: str) -> str:
    """Waits for a key that matches `pattern` in the target bucket, and returns the first match."""

    def keys() -> list[str]:
        listed = s3.list_objects_v2(Bucket="target").get("Contents", [])
        return [entry["Key"] for entry in listed if re.fullmatch(pattern, entry["Key"])]

    until(f"a key matches {pattern}", keys)
    return keys()[0]


def prepare() -> None:
    s3.create_bucket(Bucket="source", ObjectLockEnabledForBucket=True)
    s3.create_bucket(Bucket="target")
    allow = {"Effect": "Allow", "Action": "s3:PutObject", "Resource": "arn:aws:s3:::target/*"}
    from_source = {"ArnLike": {"aws:SourceArn": "arn:aws:s3:::source"}}
    for_owner = {"StringEquals": {"s3:x-amz-acl": "bucket-owner-full-control"}}
    statements = [
        {**allow, "Principal": {"Service": "logging.s3.amazonaws.com"}, "Condition": from_source},
        {**allow, "Principal": {"Service": "s3.amazonaws.com"}, "Condition": from_source | for_owner},
    ]
    s3.put_bucket_policy(Bucket="target", Policy=json.dumps({"Version": "2012-10-17", "Statement": statements}))
    kms = {"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "aws:kms"}}
    s3.put_bucket_encryption(Bucket="target", ServerSideEncryptionConfiguration={"Rules": [kms]})
    rule = {"Status": "Enabled", "Filter": {"Prefix": "odd"}, "Expiration": {"Days": 10}}
    s3.put_bucket_lifecycle_configuration(Bucket="source", LifecycleConfiguration={"Rules": [rule]})
    lock = {"ObjectLockMode": "GOVERNANCE", "ObjectLockRetainUntilDate": RETAINED, "ObjectLockLegalHoldStatus": "ON"}
    s3.put_object(Bucket="source", Key="locked", Body=b"12345", ServerSideEncryption="aws:kms", **lock)
    s3.delete_object(Bucket="source", Key="locked")
    s3.put_object(Bucket="source", Key=ODD_KEY, Body=b"123", ACL="public-read", ChecksumAlgorithm="SHA256")


def inventory(file_format: str) -> tuple[str, bytes]:
    """Requests an inventory with every field that the SDK supports, and returns its schema and its only data file."""
    destination = {"Bucket": "arn:aws:s3:::target", "Format": file_format}
    configuration = {
        "Id": file_format,
        "IsEnabled": True,
        "IncludedObjectVersions": "All",
        "Schedule": {"Frequency": "Daily"},
        "OptionalFields": s3.meta.service_model.shape_for("InventoryOptionalField").enum,
        "Destination": {"S3BucketDestination": destination},
    }
    location = {"Bucket": "source", "Id": file_format}
    s3.put_bucket_inventory_configuration(**location, InventoryConfiguration=configuration)
    assert s3.get_bucket_inventory_configuration(**location)["InventoryConfiguration"] == configuration
    checksum = delivered(rf"source/{file_format}/\d{{4}}-\d\d-\d\dT\d\d-\d\dZ/manifest\.checksum")
    text = read(checksum.replace(".checksum", ".json"))
    assert read(checksum).decode() == hashlib.md5(text).hexdigest()
    manifest = json.loads(text)
    (file,) = manifest["files"]
    data = read(file["key"])
    assert (file["size"], file["MD5checksum"]) == (len(data), hashlib.md5(data).hexdigest())
    assert s3.head_object(Bucket="target", Key=file["key"])["ServerSideEncryption"] == "aws:kms"
    links = read(delivered(rf"source/{file_format}/hive/dt=\d{{4}}(-\d\d){{4}}/symlink\.txt"))
    assert links.decode() == f"s3://target/{file['key']}"
    return manifest["fileSchema"], data


def check_inventories() -> None:
    _, data = inventory("Parquet")
    rows = pyarrow.parquet.ParquetFile(pyarrow.BufferReader(data)).read(use_threads=False).to_pylist()
    expected: dict[str, list[Any]] = {
        "key": ["locked", "locked", ODD_KEY],
        "is_latest": [True, False, True],
        "is_delete_marker": [True, False, False],
        "size": [None, 5, 3],
        "storage_class": [None, "STANDARD", "STANDARD"],
        "encryption_status": [None, "SSE-KMS", "SSE-S3"],
        "object_lock_retain_until_date": [None, RETAINED, None],
        "object_lock_mode": [None, "GOVERNANCE", None],
        "object_lock_legal_hold_status": [None, "ON", None],
    }
    assert {name: [row[name] for row in rows] for name in expected} == expected, rows
    odd = rows[2]
    assert (odd["e_tag"], odd["checksum_algorithm"]) == (hashlib.md5(b"123").hexdigest(), "SHA256")
    assert timedelta(days=10) <= odd["lifecycle_expiration_date"] - odd["last_modified_date"] <= timedelta(days=11)
    assert odd["object_owner"] == s3.get_object_acl(Bucket="source", Key=ODD_KEY)["Owner"]["ID"]
    all_users = {"type": "Group", "uri": "http://acs.amazonaws.com/groups/global/AllUsers", "permission": "READ"}
    assert all_users in json.loads(base64.b64decode(odd["object_access_control_list"]))["grants"]

    schema, data = inventory("CSV")
    options = pyarrow.csv.ReadOptions(column_names=schema.split(", "), use_threads=False)
    lines = pyarrow.csv.read_csv(pyarrow.BufferReader(gzip.decompress(data)), options).to_pylist()
    in_csv = [(unquote(line["Key"]), line["Size"], line["LastModifiedDate"]) for line in lines]
    assert in_csv == [(row["key"], row["size"], row["last_modified_date"]) for row in rows], lines


def check_logs() -> None:
    owner = {"Type": "CanonicalUser", "ID": s3.get_bucket_acl(Bucket="source")["Owner"]["ID"]}
    formats: dict[str, object] = {
        r"logs/\d{4}(-\d\d){5}-[0-9A-F]{16}": {"SimplePrefix": {}},
        r"logs/\d{12}/us-east-1/source/(\d{4})/(\d\d)/(\d\d)/\1-\2-\3-00-00-00-[0-9A-F]{16}": {
            "PartitionedPrefix": {"PartitionDateSource": "EventTime"}
        },
    }
    for key_format in formats.values():
        enabled = {
            "TargetBucket": "target",
            "TargetPrefix": "logs/",
            "TargetGrants": [{"Grantee": owner, "Permission": "READ"}],
            "TargetObjectKeyFormat": key_format,
        }
        s3.put_bucket_logging(Bucket="source", BucketLoggingStatus={"LoggingEnabled": enabled})
        assert s3.get_bucket_logging(Bucket="source")["LoggingEnabled"] == enabled
    for pattern in formats:
        log = read(delivered(pattern)).decode()
        record = re.match(rf"{owner['ID']} source \[(.*?)\] \S+ \S+:root \w+ REST\.\w+\.LOGGING_STATUS ", log)
        assert record, log
        assert abs(datetime.now(UTC) - datetime.strptime(record[1], "%d/%b/%Y:%H:%M:%S %z")) < timedelta(minutes=30)


def check_stored_settings() -> None:
    both = {"And": {"Prefix": "a/", "Tags": [{"Key": "k", "Value": "v"}]}}
    kinds: dict[str, dict[str, object]] = {
        "metrics": {},
        "analytics": {"StorageClassAnalysis": {}},
        "intelligent_tiering": {"Status": "Enabled", "Tierings": [{"Days": 90, "AccessTier": "ARCHIVE_ACCESS"}]},
    }
    for kind, more in kinds.items():
        name = kind.title().replace("_", "") + "Configuration"
        location, configuration = {"Bucket": "source", "Id": "one"}, {"Id": "one", "Filter": both, **more}
        getattr(s3, f"put_bucket_{kind}_configuration")(**location, **{name: configuration})
        assert getattr(s3, f"get_bucket_{kind}_configuration")(**location)[name] == configuration
        assert getattr(s3, f"list_bucket_{kind}_configurations")(Bucket="source")[f"{name}List"] == [configuration]
        getattr(s3, f"delete_bucket_{kind}_configuration")(**location)
        with rejected("NoSuchConfiguration"):
            getattr(s3, f"get_bucket_{kind}_configuration")(**location)
    s3.put_bucket_accelerate_configuration(Bucket="source", AccelerateConfiguration={"Status": "Suspended"})
    assert s3.get_bucket_accelerate_configuration(Bucket="source")["Status"] == "Suspended"
    for payer in ["Requester", "BucketOwner"]:
        s3.put_bucket_request_payment(Bucket="source", RequestPaymentConfiguration={"Payer": payer})
        assert s3.get_bucket_request_payment(Bucket="source")["Payer"] == payer


prepare()
check_inventories()
check_logs()
check_stored_settings()
print("all checks passed")
