"""Helpers for the scripts in this directory. Each tests one S3 feature with boto3 and prints `all checks passed` on success."""

import os
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

import boto3
from botocore.exceptions import ClientError


def client(service: str = "s3", **settings: Any) -> Any:
    """Returns a client for the store under test. It uses the root keys unless `settings` overrides them."""
    return boto3.client(service, **{"endpoint_url": os.environ["AWS_ENDPOINT_URL"], **settings})


@contextmanager
def rejected(code: str) -> Iterator[None]:
    """Asserts that the body of the `with` statement fails with this error code."""
    try:
        yield
    except ClientError as error:
        if error.response["Error"]["Code"] != code:
            raise
    else:
        raise AssertionError(f"expected {code}, but the request succeeded")


def until(description: str, condition: Callable[[], object], seconds: float = 120) -> None:
    """Waits until `condition` returns a true value, and fails after `seconds`."""
    deadline = time.monotonic() + seconds
    while not condition():
        assert time.monotonic() < deadline, f"timed out after {seconds} s waiting until {description}"
        time.sleep(0.1)
