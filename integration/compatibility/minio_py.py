"""Runs minio-py's functional tests without stopping at the first failure. The argument is the path of their file."""

import contextlib
import inspect
import json
import runpy
import sys
from collections.abc import Callable

main = runpy.run_path(sys.argv[1])["main"]
suite = main.__globals__
call = suite["_call_test"]


def run_case(case: Callable[..., None], **arguments: object) -> None:
    if "snowball" in case.__name__:
        reason = "uses a MinIO extension"
    elif "if not _is_aws:" in inspect.getsource(case):
        reason = "runs only against an Amazon host"
    else:
        # The suite prints the failure before it raises this exception.
        with contextlib.suppress(suite["TestFailed"]):
            call(case, **arguments)
        return
    print(json.dumps({"name": case.__name__, "status": "SKIPPED", "message": reason}))


suite["_call_test"] = run_case
main()
