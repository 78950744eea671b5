"""The proxy lists more versions of a key than an import keeps. Copying them would take minutes, so the test only verifies."""

from commands import admin, fails, first_pass
from compare import assert_equal
from proxy import Proxy, Request, Response
from stores import create_versioned

LIMIT = 100_000
PAGE = 1000


def with_long_history(request: Request) -> Response:
    if "versions" not in request.query:
        return request.forward()
    start = int(request.query.get("version-id-marker", 0))
    fields = "<Key>key</Key><LastModified>2020-01-01T00:00:00Z</LastModified>"
    page = "".join(f"<DeleteMarker>{fields}<VersionId>{start + it + 1:016}</VersionId></DeleteMarker>" for it in range(PAGE))
    page += f"<NextKeyMarker>key</NextKeyMarker><NextVersionIdMarker>{start + PAGE:016}</NextVersionIdMarker>"
    page += f"<IsTruncated>{str(start < LIMIT).lower()}</IsTruncated>"
    return Response(body=f"<ListVersionsResult>{page}</ListVersionsResult>".encode())


create_versioned("data")
proxy = Proxy()
first_pass(url=proxy.url)
proxy.rule = with_long_history
printed = fails("import verify old", "differences")
assert len(printed.splitlines()) < 50 and f"lists all {LIMIT + 1}" in printed, printed
omitted, *missing = admin("import problems old")
assert f"oldest {PAGE} versions exceed the limit" in omitted["reason"], omitted
assert [int(it["version_id"]) for it in missing] == list(range(LIMIT, 0, -1))
assert_equal(admin("import problems old --pass 1"), [])

# A report of this length is deleted in many steps.
admin("import cancel old")
admin("import remove old")
assert_equal(admin("import status"), [])
