"""Tests the features of format level 6 in a release's data. `write` stores the data and reads it back; `read` only reads it.

The data in integration/tests/released was written by this script, so `read` must stay compatible with it. All of that data
belongs to a second account.
"""

import json
import os
import sys
from datetime import UTC, datetime
from typing import Any

from common import client, rejected, until
from targets import add_target, admin

ACCOUNT = "000000000001"
ACCESS_KEY, SECRET_KEY = "GOLDENWINERY", "secret of the winery"
KEYS = {"aws_access_key_id": ACCESS_KEY, "aws_secret_access_key": SECRET_KEY}
BODY = bytes(range(251)) * 20
FAR_FUTURE = datetime(2100, 1, 1, tzinfo=UTC)
CUSTOMER = {"SSECustomerAlgorithm": "AES256", "SSECustomerKey": "k" * 32}
RETENTION = {"Mode": "COMPLIANCE", "RetainUntilDate": FAR_FUTURE}
AGEING = {
    "ID": "ageing",
    "Status": "Enabled",
    "Filter": {"And": {"Prefix": "aged", "ObjectSizeGreaterThan": 1}},
    "Transitions": [{"Date": datetime(2020, 1, 1, tzinfo=UTC), "StorageClass": "STANDARD_IA"}],
    "Expiration": {"Date": FAR_FUTURE},
    "NoncurrentVersionExpiration": {"NoncurrentDays": 7, "NewerNoncurrentVersions": 3},
}
REPLICATION = {
    "ID": "sent",
    "Priority": 1,
    "Status": "Enabled",
    "Filter": {"Prefix": "sent"},
    "DeleteMarkerReplication": {"Status": "Enabled"},
    "Destination": {"Bucket": "arn:aws:s3:::mirror"},
}
# No object is deleted from that bucket, so no event is queued and a store that opens the data contacts no target.
NOTIFICATION = {"Id": "gone", "QueueArn": f"arn:aws:sqs:us-east-1:{ACCOUNT}:hook", "Events": ["s3:ObjectRemoved:*"]}
INVENTORY = {
    "Id": "stock",
    "IsEnabled": False,
    "IncludedObjectVersions": "All",
    "Schedule": {"Frequency": "Weekly"},
    "Destination": {"S3BucketDestination": {"Bucket": "arn:aws:s3:::cellar", "Format": "Parquet"}},
}
DEFAULT_KEY = {"SSEAlgorithm": "aws:kms", "KMSMasterKeyID": "alias/payroll"}
LOCK = {"ObjectLockEnabled": "Enabled", "Rule": {"DefaultRetention": {"Mode": "GOVERNANCE", "Years": 70}}}
# The bucket, the boto3 operation without `put_` or `get_`, its parameter, and the parameter's value.
SETTINGS: list[tuple[str, str, str, dict[str, Any]]] = [
    ("cellar", "bucket_lifecycle_configuration", "LifecycleConfiguration", {"Rules": [AGEING]}),
    ("cellar", "bucket_website", "WebsiteConfiguration", {"IndexDocument": {"Suffix": "index.html"}}),
    ("mirror", "bucket_request_payment", "RequestPaymentConfiguration", {"Payer": "Requester"}),
    (
        "mirror",
        "bucket_encryption",
        "ServerSideEncryptionConfiguration",
        {"Rules": [{"ApplyServerSideEncryptionByDefault": DEFAULT_KEY, "BucketKeyEnabled": True}]},
    ),
    ("vault", "object_lock_configuration", "ObjectLockConfiguration", LOCK),
    (
        "vault",
        "bucket_replication",
        "ReplicationConfiguration",
        {"Role": f"arn:aws:iam::{ACCOUNT}:role/keeper", "Rules": [REPLICATION]},
    ),
]
s3, iam = client(**KEYS), client("iam", **KEYS)


def allow(**statement: object) -> str:
    return json.dumps({"Version": "2012-10-17", "Statement": [{"Effect": "Allow", **statement}]})


def write_settings() -> None:
    admin("account", "create", "winery", "--access-key", ACCESS_KEY, "--secret-key", SECRET_KEY)
    admin("class", "set", "STANDARD_IA", "--copies", "2")
    for key in ["payroll", "retired"]:
        admin("kms", "create", key, "--account", "winery")
    same_store = [os.environ["AWS_ENDPOINT_URL"], "--account", "winery"]
    add_target("s3", "mirror", *same_store, "--bucket", "mirror", "--access-key", ACCESS_KEY, secret=SECRET_KEY)
    add_target("webhook", "hook", *same_store, secret="a token")
    s3.create_bucket(Bucket="cellar", ObjectOwnership="ObjectWriter")
    for bucket in ["vault", "mirror"]:
        s3.create_bucket(Bucket=bucket, ObjectLockEnabledForBucket=True)
    for bucket, operation, parameter, value in SETTINGS:
        getattr(s3, f"put_{operation}")(Bucket=bucket, **{parameter: value})
    s3.put_bucket_inventory_configuration(Bucket="vault", Id="stock", InventoryConfiguration=INVENTORY)
    s3.put_bucket_notification_configuration(
        Bucket="vault", NotificationConfiguration={"QueueConfigurations": [NOTIFICATION]}, SkipDestinationValidation=True
    )


def write_identities() -> None:
    """Eve can read the vault through her group, and list it by assuming a role. A third account has ACL grants."""
    eve = iam.create_user(UserName="eve", Path="/staff/", Tags=[{"Key": "team", "Value": "red"}])["User"]
    reading = allow(Action="s3:GetObject", Resource="arn:aws:s3:::vault/*")
    policy = iam.create_policy(PolicyName="reading", PolicyDocument=reading)["Policy"]
    iam.create_group(GroupName="readers")
    iam.attach_group_policy(GroupName="readers", PolicyArn=policy["Arn"])
    iam.add_user_to_group(GroupName="readers", UserName="eve")
    trust = allow(Action="sts:AssumeRole", Principal={"AWS": eve["Arn"]})
    iam.create_role(RoleName="keeper", AssumeRolePolicyDocument=trust)
    iam.put_role_policy(RoleName="keeper", PolicyName="list", PolicyDocument=allow(Action="s3:ListBucket", Resource="*"))
    key = iam.create_access_key(UserName="eve")["AccessKey"]
    keys = {"aws_access_key_id": key["AccessKeyId"], "aws_secret_access_key": key["SecretAccessKey"]}
    s3.put_object(Bucket="cellar", Key="keys-of-eve", Body=json.dumps(keys))

    admin("account", "create", "guest", "--access-key", "GOLDENGUEST", "--secret-key", SECRET_KEY)
    owner, other = (f"id={it.list_buckets()['Owner']['ID']}" for it in [s3, guest()])
    s3.put_bucket_acl(Bucket="cellar", GrantFullControl=owner, GrantWrite=other)
    s3.put_object(Bucket="cellar", Key="granted", Body=BODY, GrantRead=other)
    guest().put_object(Bucket="cellar", Key="of-the-guest", Body=BODY)


def guest() -> Any:
    return client(aws_access_key_id="GOLDENGUEST", aws_secret_access_key=SECRET_KEY)


def write_objects() -> None:
    def put(bucket: str, key: str, **more: object) -> None:
        s3.put_object(Bucket=bucket, Key=key, Body=BODY, **more)

    put("cellar", "customer", **CUSTOMER)
    put("cellar", "kms-1", ServerSideEncryption="aws:kms", SSEKMSKeyId="alias/payroll")
    admin("kms", "rotate", "payroll", "--account", "winery")
    put("cellar", "kms-2", ServerSideEncryption="aws:kms", SSEKMSKeyId="alias/payroll")
    put("cellar", "retired", ServerSideEncryption="aws:kms", SSEKMSKeyId="alias/retired")
    admin("kms", "disable", "retired", "--account", "winery")
    put("cellar", "moved", WebsiteRedirectLocation="/index.html")
    s3.copy_object(Bucket="cellar", Key="copy", CopySource="cellar/moved")
    put("cellar", "log")
    put("cellar", "log", WriteOffsetBytes=len(BODY))
    s3.rename_object(Bucket="cellar", Key="log.1", RenameSource="log")
    put("cellar", "aged")
    put("vault", "retained", ObjectLockMode="COMPLIANCE", ObjectLockRetainUntilDate=FAR_FUTURE)
    put("vault", "held", ObjectLockLegalHoldStatus="ON")
    put("vault", "sent")
    until("the object has transitioned", lambda: "StorageClass" in s3.head_object(Bucket="cellar", Key="aged"))
    until("the object is replicated", lambda: s3.head_object(Bucket="vault", Key="sent")["ReplicationStatus"] == "COMPLETED")


def get(reader: Any, bucket: str, key: str, **more: object) -> Any:
    """Reads an object, checks its content, and returns the response."""
    response = reader.get_object(Bucket=bucket, Key=key, **more)
    assert response["Body"].read() == BODY, key
    return response


def read_settings() -> None:
    for bucket, operation, parameter, value in SETTINGS:
        response = getattr(s3, f"get_{operation}")(Bucket=bucket)
        found = response.get(parameter, response)
        assert {name: found[name] for name in value} == value, found
    assert s3.get_bucket_inventory_configuration(Bucket="vault", Id="stock")["InventoryConfiguration"] == INVENTORY
    assert s3.get_bucket_notification_configuration(Bucket="vault")["QueueConfigurations"] == [NOTIFICATION]
    assert sorted(target["name"] for target in admin("target", "list")) == ["hook", "mirror"]


def read_identities() -> None:
    user = iam.get_user(UserName="eve")["User"]
    assert (user["Path"], user["Tags"]) == ("/staff/", [{"Key": "team", "Value": "red"}])
    keys = json.load(s3.get_object(Bucket="cellar", Key="keys-of-eve")["Body"])
    eve = client(**keys)
    get(eve, "vault", "held")
    with rejected("AccessDenied"):
        eve.list_objects_v2(Bucket="vault")
    role = f"arn:aws:iam::{ACCOUNT}:role/keeper"
    session = client("sts", **keys).assume_role(RoleArn=role, RoleSessionName="today")["Credentials"]
    keeper = client(
        aws_access_key_id=session["AccessKeyId"],
        aws_secret_access_key=session["SecretAccessKey"],
        aws_session_token=session["SessionToken"],
    )
    assert [it["Key"] for it in keeper.list_objects_v2(Bucket="vault")["Contents"]] == ["held", "retained", "sent"]

    assert {grant["Permission"] for grant in s3.get_bucket_acl(Bucket="cellar")["Grants"]} == {"FULL_CONTROL", "WRITE"}
    other = guest()
    for key in ["granted", "of-the-guest"]:
        get(other, "cellar", key)
    for reader, key in [(other, "copy"), (s3, "of-the-guest")]:
        with rejected("AccessDenied"):
            get(reader, "cellar", key)


def read_objects() -> None:
    get(s3, "cellar", "customer", **CUSTOMER)
    with rejected("InvalidRequest"):
        get(s3, "cellar", "customer")
    assert get(s3, "cellar", "kms-1")["SSEKMSKeyId"] == get(s3, "cellar", "kms-2")["SSEKMSKeyId"]
    with rejected("KMS.DisabledException"):
        get(s3, "cellar", "retired")
    assert get(s3, "cellar", "moved")["WebsiteRedirectLocation"] == "/index.html"
    get(s3, "cellar", "copy")
    assert s3.get_object(Bucket="cellar", Key="log.1")["Body"].read() == 2 * BODY
    aged = get(s3, "cellar", "aged")
    assert aged["StorageClass"] == "STANDARD_IA" and "01 Jan 2100" in aged["Expiration"]
    assert [get(s3, bucket, "sent")["ReplicationStatus"] for bucket in ["vault", "mirror"]] == ["COMPLETED", "REPLICA"]
    assert s3.get_object_retention(Bucket="vault", Key="retained")["Retention"] == RETENTION
    for key, bypass in [("retained", True), ("held", True), ("sent", False)]:
        version = get(s3, "vault", key)["VersionId"]
        with rejected("AccessDenied"):
            s3.delete_object(Bucket="vault", Key=key, VersionId=version, BypassGovernanceRetention=bypass)


if sys.argv[1] == "write":
    write_settings()
    write_identities()
    write_objects()
read_settings()
read_identities()
read_objects()
print("all checks passed")
