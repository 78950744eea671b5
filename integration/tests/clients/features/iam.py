"""Tests IAM and STS as the root user of a new account. Each kind of entity is created, read back and deleted."""

import json
from typing import Any

import urllib3
from botocore.config import Config

from common import client, rejected

TAGS = [{"Key": "team", "Value": "Küfer + Co"}]
READ_ONLY = "arn:aws:iam::aws:policy/AmazonS3ReadOnlyAccess"

iam = client("iam")
account = client("sts", region_name="eu-west-3").get_caller_identity()["Account"]
ARN = f"arn:aws:iam::{account}"


def allowing(action: str, **rest: Any) -> dict[str, Any]:
    return {"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": action, **rest}]}


EVERYTHING = allowing("s3:*", Resource="*")
ODD = allowing("s3:GetObject", Resource="arn:aws:s3:::b/a + b%20<&>/*")
TRUST = allowing("sts:AssumeRole", Principal={"AWS": f"{ARN}:user/bob"})


def listed(action: str, path: str, **parameters: Any) -> list[Any]:
    """Returns a complete listing, fetched with one entry per page."""
    return list(iam.get_paginator(action).paginate(PaginationConfig={"PageSize": 1}, **parameters).search(path))


def keys(credentials: dict[str, str]) -> dict[str, Any]:
    return {
        "aws_access_key_id": credentials["AccessKeyId"],
        "aws_secret_access_key": credentials["SecretAccessKey"],
        "aws_session_token": credentials.get("SessionToken"),
    }


def users_and_groups() -> None:
    assert iam.get_user()["User"]["Arn"] == f"{ARN}:root"
    ann = iam.create_user(UserName="ann", Path="/cellar/", Tags=TAGS, PermissionsBoundary=READ_ONLY)["User"]
    assert (ann["Arn"], ann["Tags"]) == (f"{ARN}:user/cellar/ann", TAGS)
    assert ann["PermissionsBoundary"]["PermissionsBoundaryArn"] == READ_ONLY
    assert iam.get_user(UserName="ann")["User"] == ann
    iam.create_user(UserName="robert")
    iam.create_group(GroupName="hands")
    for name in ["ann", "robert"]:
        iam.add_user_to_group(GroupName="hands", UserName=name)
    iam.update_user(UserName="robert", NewUserName="bob")
    iam.update_group(GroupName="hands", NewGroupName="staff", NewPath="/all/")
    assert listed("list_users", "Users[].UserName") == ["ann", "bob"]
    assert listed("list_users", "Users[].UserId", PathPrefix="/cel") == [ann["UserId"]]
    assert listed("get_group", "Users[].UserName", GroupName="staff") == ["ann", "bob"]
    assert listed("list_groups", "Groups[].Arn") == [f"{ARN}:group/all/staff"]
    assert listed("list_groups_for_user", "Groups[].GroupName", UserName="bob") == ["staff"]
    iam.tag_user(UserName="ann", Tags=[{"Key": "a", "Value": ""}, {"Key": "b", "Value": "1"}])
    iam.untag_user(UserName="ann", TagKeys=["B"])
    assert listed("list_user_tags", "Tags[].Key", UserName="ann") == ["a", "team"]


def roles_and_providers() -> None:
    first = allowing("sts:AssumeRole", Principal={"Service": "s3.amazonaws.com"})
    created = iam.create_role(RoleName="porter", Path="/p/", AssumeRolePolicyDocument=json.dumps(first), Tags=TAGS)["Role"]
    assert (created["AssumeRolePolicyDocument"], created["MaxSessionDuration"]) == (first, 3600)
    iam.update_assume_role_policy(RoleName="porter", PolicyDocument=json.dumps(TRUST))
    iam.update_role(RoleName="porter", MaxSessionDuration=7200)
    role = iam.update_role_description(RoleName="porter", Description="<carries>")["Role"]
    assert role == created | {"AssumeRolePolicyDocument": TRUST, "MaxSessionDuration": 7200, "Description": "<carries>"}
    assert iam.get_role(RoleName="porter")["Role"] == role
    assert listed("list_roles", "Roles[].Arn") == [f"{ARN}:role/p/porter"]

    arn = f"{ARN}:oidc-provider/localhost/realms/a"
    target = {"OpenIDConnectProviderArn": arn}
    created = iam.create_open_id_connect_provider(Url="https://localhost/realms/a", ClientIDList=["a"], Tags=TAGS)
    assert created["OpenIDConnectProviderArn"] == arn
    iam.add_client_id_to_open_id_connect_provider(ClientID="b", **target)
    iam.remove_client_id_from_open_id_connect_provider(ClientID="a", **target)
    iam.update_open_id_connect_provider_thumbprint(ThumbprintList=["f" * 40], **target)
    got = iam.get_open_id_connect_provider(**target)
    assert (got["Url"], got["ClientIDList"], got["ThumbprintList"]) == ("localhost/realms/a", ["b"], ["f" * 40])
    assert iam.list_open_id_connect_providers()["OpenIDConnectProviderList"] == [{"Arn": arn}]
    iam.delete_open_id_connect_provider(**target)
    with rejected("NoSuchEntity"):
        iam.get_open_id_connect_provider(**target)


def policies() -> None:
    arn = iam.create_policy(PolicyName="p", Path="/x/", PolicyDocument=json.dumps(ODD, indent=2))["Policy"]["Arn"]
    iam.create_policy_version(PolicyArn=arn, PolicyDocument=json.dumps(EVERYTHING), SetAsDefault=True)
    assert listed("list_policy_versions", "Versions[].VersionId", PolicyArn=arn) == ["v2", "v1"]
    version = iam.get_policy_version(PolicyArn=arn, VersionId="v1")["PolicyVersion"]
    assert (version["Document"], version["IsDefaultVersion"]) == (ODD, False)
    with rejected("DeleteConflict"):
        iam.delete_policy_version(PolicyArn=arn, VersionId="v2")
    iam.delete_policy_version(PolicyArn=arn, VersionId="v1")
    names = listed("list_policies", "Policies[].PolicyName")
    assert names == ["p"] + [it["PolicyName"] for it in iam.list_policies(Scope="AWS")["Policies"]]
    assert listed("list_policies", "Policies[].Arn", OnlyAttached=True) == [READ_ONLY]
    assert iam.get_policy(PolicyArn=READ_ONLY)["Policy"]["PermissionsBoundaryUsageCount"] == 1
    for kind, name in [("user", "ann"), ("group", "staff"), ("role", "porter")]:
        identity = {f"{kind.title()}Name": name}
        getattr(iam, f"put_{kind}_policy")(PolicyName="own", PolicyDocument=json.dumps(ODD), **identity)
        assert getattr(iam, f"get_{kind}_policy")(PolicyName="own", **identity)["PolicyDocument"] == ODD
        assert listed(f"list_{kind}_policies", "PolicyNames[]", **identity) == ["own"]
        getattr(iam, f"delete_{kind}_policy")(PolicyName="own", **identity)
        getattr(iam, f"attach_{kind}_policy")(PolicyArn=arn, **identity)
        assert listed(f"list_attached_{kind}_policies", "AttachedPolicies[].PolicyArn", **identity) == [arn]
        holders = f"Policy{kind.title()}s[].{kind.title()}Name"
        assert listed("list_entities_for_policy", holders, PolicyArn=arn) == [name]
        assert iam.get_policy(PolicyArn=arn)["Policy"]["AttachmentCount"] == 1
        with rejected("DeleteConflict"):
            iam.delete_policy(PolicyArn=arn)
        getattr(iam, f"detach_{kind}_policy")(PolicyArn=arn, **identity)
    iam.delete_policy(PolicyArn=arn)


def sessions() -> None:
    """Uses temporary credentials in headers, presigned URLs and forms, with both signature versions."""
    bob = keys(iam.create_access_key(UserName="bob")["AccessKey"])
    iam.put_role_policy(RoleName="porter", PolicyName="s3", PolicyDocument=json.dumps(EVERYTHING))
    session = client("sts", **bob).assume_role(RoleArn=f"{ARN}:role/p/porter", RoleSessionName="night")
    assert session["AssumedRoleUser"]["Arn"] == f"arn:aws:sts::{account}:assumed-role/porter/night"
    http, root = urllib3.PoolManager(), client()
    location = {"Bucket": "iam-winery", "Key": "cask"}
    root.create_bucket(Bucket="iam-winery")
    with rejected("AccessDenied"):
        client(**bob).put_object(**location)
    for version in ["s3v4", "s3"]:
        s3 = client(config=Config(signature_version=version), **keys(session["Credentials"]))
        s3.put_object(Body=b"red", **location)
        url = s3.generate_presigned_url("get_object", location)
        assert http.request("GET", url).data == b"red"
        form = s3.generate_presigned_post(**location)
        posted = http.request("POST", form["url"], fields=form["fields"] | {"file": ("cask", b"white")})
        assert posted.status == 204, posted.data
        assert http.request("GET", url).data == b"white"
    iam.delete_role_policy(RoleName="porter", PolicyName="s3")
    assert http.request("GET", url).status == 403
    root.delete_object(**location)
    root.delete_bucket(Bucket="iam-winery")


def reports() -> None:
    key = iam.create_access_key(UserName=iam.create_user(UserName="cy")["User"]["UserName"])["AccessKey"]
    target = {"AccessKeyId": key["AccessKeyId"]}
    assert iam.get_access_key_last_used(**target)["AccessKeyLastUsed"] == {"ServiceName": "N/A", "Region": "N/A"}
    client("sts", **keys(key)).get_caller_identity()
    used = iam.get_access_key_last_used(**target)
    assert (used["UserName"], used["AccessKeyLastUsed"]["ServiceName"]) == ("cy", "sts")
    assert used["AccessKeyLastUsed"]["LastUsedDate"] >= key["CreateDate"]
    assert client("sts").get_access_key_info(**target)["Account"] == account
    assert iam.get_account_summary()["SummaryMap"]["Users"] == len(iam.list_users()["Users"])
    iam.delete_access_key(UserName="cy", **target)
    iam.delete_user(UserName="cy")


def delete_everything() -> None:
    assert iam.list_instance_profiles_for_role(RoleName="porter")["InstanceProfiles"] == []
    iam.delete_role(RoleName="porter")
    for name in ["ann", "bob"]:
        with rejected("DeleteConflict"):
            iam.delete_group(GroupName="staff")
        iam.remove_user_from_group(GroupName="staff", UserName=name)
        for key in listed("list_access_keys", "AccessKeyMetadata[].AccessKeyId", UserName=name):
            iam.delete_access_key(UserName=name, AccessKeyId=key)
        assert iam.list_ssh_public_keys(UserName=name)["SSHPublicKeys"] == []
        assert iam.list_mfa_devices(UserName=name)["MFADevices"] == []
        assert iam.list_signing_certificates(UserName=name)["Certificates"] == []
        with rejected("NoSuchEntity"):
            iam.delete_login_profile(UserName=name)
        iam.delete_user(UserName=name)
    iam.delete_group(GroupName="staff")
    assert iam.list_users()["Users"] == iam.list_groups()["Groups"] == iam.list_roles()["Roles"] == []


users_and_groups()
roles_and_providers()
policies()
sessions()
reports()
delete_everything()
print("all checks passed")
