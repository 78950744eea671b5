"""What the programs in this folder share. Each uses one feature of S3 with boto3, and prints `all well` at its end."""

import os
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

import boto3
from botocore.exceptions import ClientError


def client(service: str = "s3", **settings: Any) -> Any:
    """A client of the store under test; with the root keys unless `settings` name others."""
    return boto3.client(service, **{"endpoint_url": os.environ["AWS_ENDPOINT_URL"], **settings})


@contextmanager
def refused(code: str) -> Iterator[None]:
    """What is done inside must be refused with this error code."""
    try:
        yield
    except ClientError as error:
        if error.response["Error"]["Code"] != code:
            raise
    else:
        raise AssertionError(f"succeeded, where {code} was expected")


def until(what: str, is_so: Callable[[], object], seconds: float = 120) -> None:
    """Waits for what must become true."""
    end = time.monotonic() + seconds
    while not is_so():
        assert time.monotonic() < end, f"not within {seconds} s: {what}"
        time.sleep(0.1)
