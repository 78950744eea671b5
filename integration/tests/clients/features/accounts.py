"""Two accounts share a bucket by access control lists and by a policy. The second has the keys in GUEST_*."""

import json
import os

from botocore.config import Config

from common import client, refused

BUCKET = "two-accounts"
owner = client()
keys = {"aws_access_key_id": os.environ["GUEST_KEY"], "aws_secret_access_key": os.environ["GUEST_SECRET"]}
guest = client(**keys)
number = client("sts", **keys).get_caller_identity()["Account"]

owner.create_bucket(Bucket=BUCKET, CreateBucketConfiguration={"Tags": [{"Key": "team", "Value": "a"}]})
assert owner.get_bucket_tagging(Bucket=BUCKET)["TagSet"] == [{"Key": "team", "Value": "a"}]
assert guest.list_buckets()["Buckets"] == []
with refused("BucketAlreadyExists"):
    guest.create_bucket(Bucket=BUCKET)
with refused("AccessDenied"):
    guest.put_object(Bucket=BUCKET, Key="letter")

acl = owner.get_bucket_acl(Bucket=BUCKET)
grant = {"Grantee": {"Type": "AmazonCustomerByEmail", "EmailAddress": "guest@example.com"}, "Permission": "WRITE"}
owner.put_bucket_acl(Bucket=BUCKET, AccessControlPolicy={"Owner": acl["Owner"], "Grants": [*acl["Grants"], grant]})
shown = guest.list_buckets()["Owner"]
assert owner.get_bucket_acl(Bucket=BUCKET)["Grants"][1]["Grantee"] == {"Type": "CanonicalUser", **shown}
guest.put_object(Bucket=BUCKET, Key="letter", Body=b"dear", ExpectedBucketOwner="000000000000")
assert owner.list_objects(Bucket=BUCKET)["Contents"][0]["Owner"] == shown

owner.put_bucket_acl(Bucket=BUCKET, ACL="private")
controls = {"Rules": [{"ObjectOwnership": "BucketOwnerEnforced"}]}
owner.put_bucket_ownership_controls(Bucket=BUCKET, OwnershipControls=controls)
with refused("AccessDenied"):
    guest.get_object(Bucket=BUCKET, Key="letter")
statement = {"Effect": "Allow", "Principal": {"AWS": number}, "Action": "s3:GetObject", "Resource": "*"}
owner.put_bucket_policy(Bucket=BUCKET, Policy=json.dumps({"Statement": statement}))
assert guest.get_object(Bucket=BUCKET, Key="letter")["Body"].read() == b"dear"

# S3 Control puts the account's number in front of the host. With the store as the proxy no such name is looked up.
through_store = Config(proxies={"http": os.environ["AWS_ENDPOINT_URL"]})
control = client("s3control", endpoint_url="http://control.invalid", config=through_store, **keys)
with refused("NoSuchPublicAccessBlockConfiguration"):
    control.get_public_access_block(AccountId=number)
control.put_public_access_block(AccountId=number, PublicAccessBlockConfiguration={"BlockPublicAcls": True})
assert control.get_public_access_block(AccountId=number)["PublicAccessBlockConfiguration"]["BlockPublicAcls"]
with refused("AccessDenied"):
    guest.create_bucket(Bucket="of-the-guest", ACL="public-read")
control.delete_public_access_block(AccountId=number)
guest.create_bucket(Bucket="of-the-guest", ACL="public-read")

print("all well")
