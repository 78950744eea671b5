"""The proxy inflates an object beyond S3's limit for one part, which MinIO does not enforce."""

import hashlib
from collections.abc import Iterator

from commands import admin, assert_warnings, start_line
from compare import assert_equal, part_sizes
from proxy import Proxy, Request, Response
from stores import MIB, put, read, source, store

LIMIT = 5 << 30
SIZE = LIMIT + MIB


def blocks() -> Iterator[bytes]:
    return (bytes([number % 251]) * MIB for number in range(SIZE // MIB))


def inflate(request: Request) -> Response:
    response = request.forward()
    if request.key == "huge" and not request.query:
        return Response(headers=response.headers | {"content-length": str(SIZE), "etag": f'"{etag}"'}, stream=blocks())
    response.body = response.body.replace(b"<Size>0<", f"<Size>{SIZE}<".encode())
    response.body = response.body.replace(hashlib.md5().hexdigest().encode(), etag.encode())
    return response


digest = hashlib.md5()
for block in blocks():
    digest.update(block)
etag = digest.hexdigest()
source.create_bucket(Bucket="data")
put("data", "huge", 0)

admin(start_line("--wait", Proxy(inflate).url))
assert_warnings(("data/huge", "was split"))
assert_equal(store.head_object(Bucket="data", Key="huge")["ETag"], f'"{etag}"')
assert_equal(read(store, "data", "huge", Range=f"bytes={LIMIT - 1}-{LIMIT}"), bytes([5119 % 251, 5120 % 251]))
assert_equal(part_sizes("data", "huge"), [LIMIT, MIB])
