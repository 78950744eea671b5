"""Runs minio-py's functional tests, whose file is the argument, and goes on where they would stop at a failure."""

import contextlib
import inspect
import json
import runpy
import sys
from collections.abc import Callable

main = runpy.run_path(sys.argv[1])["main"]
suite = main.__globals__
call = suite["_call_test"]


def go_on(case: Callable[..., None], **arguments: object) -> None:
    if "snowball" in case.__name__:
        reason = "MinIO's own extension"
    elif "if not _is_aws:" in inspect.getsource(case):
        reason = "does nothing but at Amazon's host"
    else:
        # It has printed the failure by then.
        with contextlib.suppress(suite["TestFailed"]):
            call(case, **arguments)
        return
    print(json.dumps({"name": case.__name__, "status": "LEFT OUT", "message": reason}))


suite["_call_test"] = go_on
main()
