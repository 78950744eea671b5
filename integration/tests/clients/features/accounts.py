"""Two accounts share a bucket through ACLs and through a policy. GUEST_KEY and GUEST_SECRET are the second account's keys."""

import json
import os

from botocore.config import Config

from common import client, rejected

BUCKET = "two-accounts"
owner = client()
keys = {"aws_access_key_id": os.environ["GUEST_KEY"], "aws_secret_access_key": os.environ["GUEST_SECRET"]}
guest = client(**keys)
number = client("sts", **keys).get_caller_identity()["Account"]

owner.create_bucket(Bucket=BUCKET, CreateBucketConfiguration={"Tags": [{"Key": "team", "Value": "a"}]})
assert owner.get_bucket_tagging(Bucket=BUCKET)["TagSet"] == [{"Key": "team", "Value": "a"}]
assert guest.list_buckets()["Buckets"] == []
with rejected("BucketAlreadyExists"):
    guest.create_bucket(Bucket=BUCKET)
with rejected("AccessDenied"):
    guest.put_object(Bucket=BUCKET, Key="letter")

acl = owner.get_bucket_acl(Bucket=BUCKET)
grant = {"Grantee": {"Type": "AmazonCustomerByEmail", "EmailAddress": "guest@example.com"}, "Permission": "WRITE"}
owner.put_bucket_acl(Bucket=BUCKET, AccessControlPolicy={"Owner": acl["Owner"], "Grants": [*acl["Grants"], grant]})
guest_owner = guest.list_buckets()["Owner"]
assert owner.get_bucket_acl(Bucket=BUCKET)["Grants"][1]["Grantee"] == {"Type": "CanonicalUser", **guest_owner}
guest.put_object(Bucket=BUCKET, Key="letter", Body=b"dear", ExpectedBucketOwner="000000000000")
assert owner.list_objects(Bucket=BUCKET)["Contents"][0]["Owner"] == guest_owner

owner.put_bucket_acl(Bucket=BUCKET, ACL="private")
controls = {"Rules": [{"ObjectOwnership": "BucketOwnerEnforced"}]}
owner.put_bucket_ownership_controls(Bucket=BUCKET, OwnershipControls=controls)
with rejected("AccessDenied"):
    guest.get_object(Bucket=BUCKET, Key="letter")
statement = {"Effect": "Allow", "Principal": {"AWS": number}, "Action": "s3:GetObject", "Resource": "*"}
owner.put_bucket_policy(Bucket=BUCKET, Policy=json.dumps({"Statement": statement}))
assert guest.get_object(Bucket=BUCKET, Key="letter")["Body"].read() == b"dear"

# S3 Control prefixes the host name with the account ID. Using the store as a proxy avoids a DNS lookup of that name.
through_store = Config(proxies={"http": os.environ["AWS_ENDPOINT_URL"]})
control = client("s3control", endpoint_url="http://control.invalid", config=through_store, **keys)
with rejected("NoSuchPublicAccessBlockConfiguration"):
    control.get_public_access_block(AccountId=number)
control.put_public_access_block(AccountId=number, PublicAccessBlockConfiguration={"BlockPublicAcls": True})
assert control.get_public_access_block(AccountId=number)["PublicAccessBlockConfiguration"]["BlockPublicAcls"]
with rejected("AccessDenied"):
    guest.create_bucket(Bucket="of-the-guest", ACL="public-read")
control.delete_public_access_block(AccountId=number)
guest.create_bucket(Bucket="of-the-guest", ACL="public-read")

print("all checks passed")
