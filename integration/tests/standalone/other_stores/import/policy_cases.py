"""Policies and requests for the comparison with MinIO. `@` stands for the bucket's name, and `~` for the user's."""

from random import Random
from typing import Any

# Objects that exist, with their tags.
OBJECTS = {"key": "a=b", "upper": "A=b", "é": "", "dir/key": "", "retagged": ""}
# Each has the form `METHOD [/key][?query] [header=value]`.
REQUESTS = [
    *(f"GET /{key}" for key in ("key", "upper", "%C3%A9", "dir/key")),
    *(f"GET /key?{query}" for query in ("versionId=null", "acl", "acl&versionId=null", "tagging", "tagging&versionId=null")),
    *(f"GET /key?attributes{version} x-amz-object-attributes=ETag" for version in ("", "&versionId=null")),
    "GET /key referer=https://a.test/",
    "GET /key user-agent=app",
    "HEAD /key",
    "PUT /retagged?tagging",
    "PUT /retagged?tagging&versionId=null",
    "DELETE /retagged?tagging",
    *(f"PUT /{key}" for key in ("new", "new/", "dir/new", "~/new")),
    *(f"PUT /new x-amz-{header}" for header in ("acl=private", "tagging=a=b", "tagging=A=b", "copy-source=@/key")),
    "PUT /new x-amz-copy-source=@/key?versionId=null",
    "PUT /new x-amz-storage-class=STANDARD",
    "PUT /new x-amz-server-side-encryption=AES256",
    "POST /new?uploads",
    "DELETE /new",
    "DELETE /new?versionId=null",
    "POST ?delete",
    "HEAD ",
    *(f"GET ?{query}" for query in ("", "prefix=", "prefix=dir%2F", "list-type=2&prefix=~%2F", "delimiter=%2F", "max-keys=5")),
    *(f"GET ?{query}" for query in ("versions", "uploads", "location", "acl", "policy", "lifecycle", "versioning", "website")),
    "PUT ?tagging",
    "DELETE ?lifecycle",
    "DELETE ",
]
ACTIONS = [
    *("*", "*", "*", "Get*", "Put*", "List*", "Delete*", "*Object", "*Tagging", "*Version", "GetObject?*", "GetBucket*"),
    *("GetObject", "GetObjectVersion", "GetObjectAttributes", "GetObjectVersionAttributes", "PutObject", "DeleteObject"),
    *("DeleteObjectVersion", "GetObjectTagging", "GetObjectVersionTagging", "PutObjectTagging", "DeleteObjectTagging"),
    *("ListBucket", "ListBucketVersions", "ListBucketMultipartUploads", "GetBucketPolicy", "GetBucketLocation"),
]
RESOURCES = [
    *("@", "@", "@/*", "@/*", "@/*", "@*", "*", "@/", "@?", "@/dir/*", "@/new", "@/k*", "*/key", "@/?"),
    "@/${aws:username}/*",
]
TEXT = [
    *("StringEquals", "StringNotEquals", "StringLike", "StringNotLike", "StringEqualsIgnoreCase", "Null"),
    *("ForAllValues:StringEquals", "ForAnyValue:StringLike", "ForAnyValue:StringNotEquals"),
]
NUMERIC = ["NumericEquals", "NumericNotEquals", "NumericLessThan", "NumericGreaterThan", "NumericGreaterThanIfExists", "Null"]
CONDITIONS = [
    ("aws:username", TEXT, ["", "~", "*"]),
    ("aws:userid", TEXT, ["", "~"]),
    ("aws:principaltype", TEXT, ["Anonymous", "User"]),
    ("aws:Referer", TEXT, ["", "*", "https://a.test/", "https://a.*"]),
    ("aws:UserAgent", TEXT, ["", "app", "APP"]),
    ("aws:SourceIp", ["IpAddress", "NotIpAddress"], ["127.0.0.0/8", "192.0.2.0/24"]),
    ("aws:SecureTransport", ["Bool", "Null"], ["true", "false"]),
    ("aws:CurrentTime", ["DateLessThan", "DateGreaterThan", "DateNotEquals"], ["2020-01-01T00:00:00Z"]),
    ("aws:EpochTime", NUMERIC, ["1600000000"]),
    ("s3:authType", TEXT, ["REST-HEADER", "Anonymous"]),
    ("s3:signatureversion", TEXT, ["", "AWS4-HMAC-SHA256"]),
    ("s3:prefix", TEXT, ["", "*", "dir/", "${aws:username}/*"]),
    ("s3:delimiter", TEXT, ["", "/"]),
    ("s3:max-keys", NUMERIC, ["1", "5", "10"]),
    ("s3:versionid", TEXT, ["", "null"]),
    ("s3:x-amz-storage-class", TEXT, ["STANDARD"]),
    ("s3:x-amz-server-side-encryption", TEXT, ["AES256"]),
    ("s3:ExistingObjectTag/a", TEXT, ["b", "c"]),
    ("s3:RequestObjectTag/a", TEXT, ["b", "c"]),
    ("s3:RequestObjectTagKeys", TEXT, ["a", "c"]),
]


def statement(effect: str, actions: str, resources: str = "@/*", *condition: str) -> Any:
    """A condition consists of an operator, a key and values."""
    return {
        "Effect": effect,
        "Action": [f"s3:{name}" for name in actions.split()],
        "Resource": [f"arn:aws:s3:::{name}" for name in resources.split()],
        **({"Condition": {condition[0]: {condition[1]: condition[2:]}}} if condition else {}),
    }


ALL = statement("Allow", "*", "@ @/*")
# These must give the same decisions, without a note.
EXACT = [
    [ALL],
    [ALL, statement("Deny", "*", "@/dir/*")],
    [ALL, statement("Deny", "PutObject", "@/new")],
    [statement("Allow", "DeleteObjectVersion")],
    [statement("Allow", "*Version")],
    [statement("Allow", "GetObject GetObjectVersionAttributes")],
    [statement("Allow", "GetObject", "@/*", "StringLike", "aws:Referer", "https://a.*")],
]
# These would allow more if they were copied as they are.
DIFFERENT = [
    [ALL, statement("Deny", "*", "@")],
    [statement("Allow", "GetObject", "@/*", "StringNotEquals", "aws:username", "")],
    [statement("Allow", "PutObject", "@/${aws:username}/*")],
    [statement("Allow", "GetObject", "@/?")],
    [statement("Allow", "GetObject", "@/*", "StringEquals", "s3:ExistingObjectTag/a", "b")],
    [ALL, statement("Deny", "GetObject", "@/*", "StringEquals", "s3:authType", "Anonymous")],
    [ALL, statement("Deny", "PutObject", "@/*", "StringEquals", "s3:versionid", "null")],
]


def generate(random: Random) -> list[Any]:
    def some(choices: list[str]) -> list[str]:
        return sorted(set(random.choices(choices, k=random.randint(1, 2))))

    def one(effect: str) -> Any:
        key, operators, values = random.choice(CONDITIONS)
        operator = random.choice(operators)
        values = ["true", "false"] if operator == "Null" else values
        condition = [operator, key, *some(values)] if random.random() < 0.75 else []
        result = statement(effect, " ".join(some(ACTIONS)), " ".join(some(RESOURCES)), *condition)
        if random.random() < 0.1:
            # MinIO cannot export a statement without an Action.
            result.update(NotAction=result["Action"], Action=["s3:*"])
        return result

    return random.choice([[one("Allow")], [ALL, one("Deny")], [one("Allow"), one("Allow"), one("Deny")]])
