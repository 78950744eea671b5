"""The proxy makes each bucket of MinIO behave like that of another service."""

import gzip
import re
from pathlib import Path
from urllib.parse import unquote_plus

from commands import admin, assert_problems, assert_warnings, fails, first_pass, key_flags, start_line
from compare import assert_equal, assert_same_objects, listing
from proxy import Proxy, Request, Response, error
from stores import ROOT_KEYS, create_versioned, keys_in, put, put_many, read, source, store

ENTRY = re.compile(rb"<(Version|DeleteMarker|Contents)>.*?</\1>")
LONG_PREFIX = "4_z" + "f" * 40
ACCESS_BLOCK = b"""<PublicAccessBlockConfiguration><IgnorePublicAcls>true</IgnorePublicAcls>
<RestrictPublicBuckets>true</RestrictPublicBuckets></PublicAccessBlockConfiguration>"""
ENCRYPTION = b"""<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault><SSEAlgorithm>aws:kms</SSEAlgorithm>
<KMSMasterKeyID>arn:aws:kms:us-east-1:111122223333:key/1234abcd-12ab-34cd-56ef-1234567890ab</KMSMasterKeyID>
</ApplyServerSideEncryptionByDefault></Rule></ServerSideEncryptionConfiguration>"""

for bucket in ("amazon", "cloudflare", "opaque"):
    source.create_bucket(Bucket=bucket)
for bucket in ("ceph", "google", "lossy"):
    create_versioned(bucket)
put_many("amazon", ["kept", "deleted"])
put("opaque", "lost")
put_many("ceph", [f"{directory}/{number}" for directory in ("a+b", "ts=10%3A00") for number in range(4)])
source.delete_object(Bucket="ceph", Key="ts=10%3A00/3")
for bucket in ("cloudflare", "google"):
    source.put_object(Bucket=bucket, Key="compressed", Body=gzip.compress(b"text" * 100), ContentEncoding="gzip")
generations = [put("google", key) for key in ("deleted", "live", "live", "live")]
source.delete_object(Bucket="google", Key="deleted")
for key in 2 * ["skipped", "deleted"] + ["hidden", "visible"]:
    put("lossy", key)
source.delete_object(Bucket="lossy", Key="deleted")
OPAQUE_ETAG = source.put_object(Bucket="opaque", Key="object", Body=b"data")["ETag"].strip('"')
token = "first/" + "t" * 1000
creation_year = b"2020"
skipped = ["skipped"]


def forward(request: Request) -> Response:
    request.sign()
    return request.forward()


def without(response: Response, keys: list[str]) -> Response:
    response.body = ENTRY.sub(lambda it: b"" if any(f"<Key>{key}<".encode() in it[0] for key in keys) else it[0], response.body)
    return response


def decompressing(request: Request) -> Response:
    assert "accept-encoding" not in request.headers["authorization"]
    accepts_gzip = request.headers.get("accept-encoding") == "gzip"
    response = forward(request)
    if not accepts_gzip and response.headers.pop("content-encoding", ""):
        response.body = gzip.decompress(response.body)
        response.headers |= {"content-length": "400", "etag": f"W/{response.headers['etag']}"}
    return response


def amazon(request: Request) -> Response:
    if "publicAccessBlock" in request.query:
        return Response(body=ACCESS_BLOCK)
    response = Response(body=ENCRYPTION) if "encryption" in request.query else forward(request)
    response.headers["server"] = "AmazonS3"
    return response


def elsewhere(_: Request) -> Response:
    return Response(301, error(301, "PermanentRedirect").body, {"x-amz-bucket-region": "eu-west-1"})


def ceph(request: Request) -> Response:
    """Encodes the keys of a version listing, but not its marker."""
    if "replication" in request.query:
        return Response(body=b"<ReplicationConfiguration><Role></Role></ReplicationConfiguration>")
    if "versions" not in request.query:
        return forward(request)
    request.query["max-keys"] = "2"
    response = forward(request)
    page = response.body.decode()
    last = unquote_plus(["", *re.findall("<Key>(.*?)<", page)][-1])
    response.body = re.sub("<NextKeyMarker>[^<]+", f"<NextKeyMarker>{last}", page).encode()
    return response


def cloudflare(request: Request) -> Response:
    """The token may only read objects."""
    if request.query.keys() & {"versioning", "cors"} or ("acl" in request.query and not request.key):
        return error(403, "AccessDenied")
    return error(501, "NotImplemented") if request.query.keys() & {"versions", "tagging", "acl"} else decompressing(request)


def google(request: Request) -> Response:
    if request.query.keys() & {"acl", "policy", "tagging"}:
        return error(400, "InvalidArgument")
    if "cors" in request.query:
        return Response(body=b"<CorsConfig/>")
    if "versions" in request.query and request.headers.get("x-amz-interop-list-objects-format") != "enabled":
        return Response(body=b"<ListBucketResult/>")
    response = decompressing(request)
    response.headers["x-guploader-uploadid"] = "id"
    if "versions" in request.query:
        oldest_first = b"".join(reversed(re.findall(rb"<Version>.*?</Version>", response.body)))
        response.body = ENTRY.sub(b"", response.body).replace(b"</ListVersionsResult>", oldest_first + b"</ListVersionsResult>")
    return response


def lossy(request: Request) -> Response:
    """Has long version IDs, and omits keys from its version listing."""
    if "versionId" in request.query:
        request.query["versionId"] = request.query["versionId"].removeprefix(LONG_PREFIX)
    response = forward(request)
    response.body = response.body.replace(b"<VersionId>", f"<VersionId>{LONG_PREFIX}".encode())
    if "x-amz-version-id" in response.headers:
        response.headers["x-amz-version-id"] = LONG_PREFIX + response.headers["x-amz-version-id"]
    if "versions" in request.query:
        return without(response, ["hidden"] + ([] if "prefix" in request.query else skipped))
    return response


def opaque(request: Request) -> Response:
    response = forward(request)
    response.body = response.body.replace(OPAQUE_ETAG.encode(), b"0" * 32)
    response.headers = {name: value.replace(OPAQUE_ETAG, "0" * 32) for name, value in response.headers.items()}
    return response


def list_buckets(request: Request) -> Response:
    if not request.query.pop("continuation-token", ""):
        return Response(body=b"<ListAllMyBucketsResult><Buckets/><ContinuationToken>1</ContinuationToken></ListAllMyBucketsResult>")
    response = forward(request)
    response.body = re.sub(rb"((?:amazon|opaque)</Name><CreationDate>)\d{4}", rb"\g<1>" + creation_year, response.body)
    return response


def route(request: Request) -> Response:
    if request.headers.get("x-amz-security-token") != token:
        return error(400, "ExpiredToken") if "x-amz-security-token" in request.headers else error(403, "InvalidAccessKeyId")
    services = {it.__name__: it for it in (amazon, ceph, cloudflare, elsewhere, google, lossy, opaque)}
    return services[request.bucket](request) if request.bucket else list_buckets(request)


url = Proxy(route).url
TOKEN = "--source-session-token-file token"
fails(start_line(url=url), "--source-session-token-file")
Path("token").write_text("two\nlines")
fails(start_line(TOKEN, url), "single non-empty line")
Path("token").write_text(f"{token}\n")
fails(start_line(f"{TOKEN} --bucket elsewhere", url), "--from https://s3.eu-west-1.amazonaws.com")

first_pass(TOKEN, url)
KNOWN = [("lossy/hidden", "omits its current version"), *3 * [("cloudflare", "--accept-problems")]]
assert_problems(*KNOWN, ("opaque/object", "--opaque-etags"))
assert_same_objects("ceph")
assert_same_objects("cloudflare")
assert_same_objects("google", "list_objects_v2")
assert_same_objects("google", Prefix="live")
assert read(store, "google", "deleted", VersionId=generations[0]) == read(source, "google", "deleted", VersionId=generations[0])
complete = listing(store, "lossy")
assert_equal([it | {"VersionId": ""} for it in complete], [it | {"VersionId": ""} for it in listing(source, "lossy")])

# Each change keeps the other option.
admin("import resume old --opaque-etags")
token = "second"
fails(f"import resume old {key_flags(ROOT_KEYS)} {TOKEN}", "need a current token")
Path("token").write_text(token)
admin(f"import resume old {key_flags(ROOT_KEYS)} {TOKEN}")
admin("import pause old")

skipped = ["skipped", "deleted", "visible"]
creation_year = b"2099"
source.delete_object(Bucket="amazon", Key="deleted")
source.delete_object(Bucket="opaque", Key="lost")
fails("import finish old", "not finished")
assert_problems(*KNOWN, ("opaque/lost", "created again"), *3 * [("lossy/deleted", "listing disagrees")])
assert_equal(listing(store, "lossy"), complete)
assert_equal(keys_in("amazon"), ["kept"])
assert_equal(read(store, "opaque", "object"), b"data")
# The ID of Google's delete marker is derived from a version ID, and MinIO's are too long for that.
replaced = ["google/deleted", *(f"lossy/{it['Key']}" for it in complete)]
assert_warnings(("opaque/object", "unverified"), *((key, "cannot be kept") for key in replaced))
admin("import finish old --accept-problems")
assert_equal(store.put_object(Bucket="amazon", Key="new")["ServerSideEncryption"], "aws:kms")

skipped = ["new"]
put("lossy", "new")
fails("import verify old", "differences")
assert_problems(*KNOWN, ("lossy/new", "missing"), ("amazon/new", "does not have it"), ("opaque/lost", "does not have it"))
