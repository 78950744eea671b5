"""Sends the same requests to MinIO and to the store, under generated bucket policies and identity policies.

The store must never allow more. It may allow less only if it has reported the policy, or if the manual lists the difference.
"""

import base64
import hashlib
import json
import os
from http.client import HTTPConnection
from random import Random
from typing import Any
from zipfile import ZipFile

from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

from commands import admin, first_pass
from policy_cases import ALL, DIFFERENT, EXACT, OBJECTS, REQUESTS, generate
from stores import ADDRESS, ROOT_KEYS, mc, put, source, store

SEED = int(os.environ["POLICY_SEED"])
COUNT = len(EXACT + DIFFERENT) + int(os.environ["POLICY_COUNT"])
SECRET = "secret-of-a-user"
MINIO = HTTPConnection(ADDRESS)
STORE = HTTPConnection(os.environ["AWS_ENDPOINT_URL"].removeprefix("http://"))
BODIES = {
    ("PUT", "tagging"): b"<Tagging><TagSet><Tag><Key>a</Key><Value>b</Value></Tag></TagSet></Tagging>",
    ("POST", "delete"): b"<Delete><Object><Key>new</Key></Object></Delete>",
}


def send(server: HTTPConnection, keys: tuple[str, str] | None, line: str, body: bytes) -> tuple[int, bytes]:
    method, target, *fields = line.split()
    headers = dict(field.split("=", 1) for field in fields)
    if body:
        headers["content-md5"] = base64.b64encode(hashlib.md5(body).digest()).decode()
    if keys:
        request = AWSRequest(method, f"http://{server.host}:{server.port}{target}", headers, body)
        S3SigV4Auth(Credentials(*keys), "s3", "us-east-1").add_auth(request)
        headers = dict(request.headers)
    server.request(method, target, body or None, headers)
    response = server.getresponse()
    result = response.status, response.read()
    # MinIO closes some connections without announcing it.
    server.close()
    return result


def allowed(server: HTTPConnection, bucket: str, user: str | None, requests: list[str] = REQUESTS) -> set[str]:
    result = set()
    for request in requests:
        line = request.replace(" ", " /@", 1).replace("@", bucket).replace("~", user or "nobody")
        body = BODIES.get((request.split()[0], request.partition("?")[2].split("&")[0]), b"")
        status, text = send(server, (user, SECRET) if user else None, line, body)
        assert status in (200, 204, 403, 404, 409) and b">NoSuchBucket<" not in text, (line, status, text)
        if status != 403 and b"AccessDenied" not in text:
            result.add(request)
    return result


def create_bucket(name: str) -> None:
    source.create_bucket(Bucket=name)
    for key, tags in OBJECTS.items():
        put(name, key, 0, **({"Tagging": tags} if tags else {}))


def set_policy(number: int, bucket: str, user: str | None) -> list[Any]:
    """Returns the statements. MinIO rejects many combinations of actions, resources and keys, which are then drawn again."""
    random = Random(f"{SEED} {bucket} {user}")
    target = f"/minio/admin/v3/add-canned-policy?name={user}" if user else f"/{bucket}?policy"
    statements = (EXACT + DIFFERENT)[number] if number < len(EXACT + DIFFERENT) else generate(random)
    for _ in range(1000):
        document = {"Version": "2012-10-17", "Statement": [it if user else {**it, "Principal": "*"} for it in statements]}
        body = json.dumps(document).replace("@", bucket).replace("~", user or "nobody").encode()
        status, text = send(MINIO, ROOT_KEYS, f"PUT {target}", body)
        if status < 300:
            return statements
        assert number >= len(EXACT) and (not user or number >= len(EXACT + DIFFERENT)), (statements, text)
        statements = generate(random)
    raise AssertionError(f"MinIO rejects every policy: {text!r}")


def is_documented_loss(request: str, statements: list[Any]) -> bool:
    """See "Differences after the import" in docs/operating/import.md."""
    denies = any(it["Effect"] == "Deny" for it in statements)
    return statements not in EXACT and (
        any(part in request for part in ("versionId", "?versions", "x-amz-tagging", "x-amz-copy-source", "PUT /new/"))
        or (request == "GET /key?acl" and denies)
        or (request == "GET /upper" and "ExistingObjectTag" in str(statements))
    )


create_bucket("data")
users = {f"user{number}": set_policy(number, "data", f"user{number}") for number in range(COUNT)}
buckets = {}
for number in range(COUNT):
    create_bucket(f"bucket{number}")
    buckets[f"bucket{number}"] = set_policy(number, f"bucket{number}", None)
create_bucket("preset")
mc("anonymous", "set", "download", "source/preset/dir")
with ZipFile("users.zip", "w") as archive:
    accounts = {name: {"secretKey": SECRET, "status": "enabled"} for name in (*users, "nobody", "writer")}
    mappings = {name: {"policy": name} for name in users} | {"writer": {"policy": "readwrite"}}
    archive.writestr("iam-assets/users.json", json.dumps(accounts))
    archive.writestr("iam-assets/user_mappings.json", json.dumps(mappings))
mc("admin", "cluster", "iam", "import", "source", "users.zip")
mc("admin", "cluster", "iam", "export", "source", "--output", "iam.zip")

plan = admin("import plan --minio-export iam.zip --output plan")
admin(f"apply {plan['document']}")
first_pass()
admin("import finish old --accept-problems")
reported = {it["name"] for it in plan["notes"]} | {it["bucket"] for it in admin("import problems old")}

failures = []
for name, statements in (users | buckets).items():
    bucket, user = ("data", name) if name in users else (name, None)
    before, after = allowed(MINIO, bucket, user), allowed(STORE, bucket, user)
    assert statements != [ALL] or len(before) > len(REQUESTS) * 0.9, before
    if statements in EXACT and name in reported:
        failures.append(f"{name} is reported: {statements}")
    gained = after - before
    lost = {it for it in before - after if name not in reported and not is_documented_loss(it, statements)}
    if not user:
        # A bucket policy restricts no user, and gives none more than an anonymous caller has.
        signed = ["GET /dir/key", "PUT /~/new", "GET ?"]
        gained |= {f"signed {it}" for it in allowed(STORE, bucket, "nobody", signed) - (set() if ALL in statements else before)}
        lost |= {f"signed {it}" for it in set(signed) - allowed(STORE, bucket, "writer", signed)}
    if gained or lost:
        failures.append(f"{name} gained {sorted(gained)} and lost {sorted(lost)}: {statements}")
assert not failures, "\n".join([f"ULLAGE_TEST_SEED={SEED}", *failures])

# `mc anonymous` recognizes only its own statements, so they must not be rewritten.
assert "preset" not in reported and "PrincipalType" not in store.get_bucket_policy(Bucket="preset")["Policy"]
assert {"GET /dir/key"} <= allowed(STORE, "preset", None) <= allowed(MINIO, "preset", None)
