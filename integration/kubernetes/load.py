"""A continuous read and write workload. It uses the AWS SDK with its default retries, and tracks what each object must contain."""

import hashlib
import random
import threading
import time
from collections.abc import Callable
from functools import partial
from types import TracebackType
from typing import Any, Self

import boto3
from botocore.exceptions import BotoCoreError, ClientError

BUCKET = "load"
WRITERS = 4
KEYS = 40
MAX_OBJECT_BYTES = 6_000_000


def client(endpoint: str, keys: tuple[str, str]) -> Any:  # boto3 generates its classes at run time
    return boto3.client(
        "s3", endpoint_url=endpoint, region_name="us-east-1", aws_access_key_id=keys[0], aws_secret_access_key=keys[1]
    )


class Load:
    """Inside a `with` block, each writer puts and reads its own objects. On exit, every object is read again."""

    def __init__(self, endpoint: str, keys: tuple[str, str]) -> None:
        self.endpoint, self.keys = endpoint, keys
        self.stored: dict[str, str] = {}
        self.failures: list[str] = []
        self.requests = 0
        self.slowest = 0.0
        self.stopped = threading.Event()
        s3 = client(endpoint, keys)
        if BUCKET not in (bucket["Name"] for bucket in s3.list_buckets()["Buckets"]):
            s3.create_bucket(Bucket=BUCKET)

    def __enter__(self) -> Self:
        self.stopped.clear()
        self.requests, self.slowest = 0, 0.0
        self.writers = [threading.Thread(target=self._write, args=(number,), daemon=True) for number in range(WRITERS)]
        for writer in self.writers:
            writer.start()
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        self.stopped.set()
        for writer in self.writers:
            writer.join()
        if kind is None:
            self.check()

    def check(self) -> None:
        """Reads all stored objects, and raises an error if any request has failed."""
        s3 = client(self.endpoint, self.keys)
        for key in sorted(self.stored):
            self._read(s3, key)
        print(f"    {self.requests} requests, the slowest took {self.slowest:.1f} s, {len(self.failures)} failed", flush=True)
        if self.failures:
            raise RuntimeError("requests failed under load:\n" + "\n".join(self.failures[:20]))

    def _write(self, number: int) -> None:
        s3 = client(self.endpoint, self.keys)
        rng = random.Random(number)
        while not self.stopped.is_set():
            key = f"{number}/{rng.randrange(KEYS)}"
            body = rng.randbytes(int(MAX_OBJECT_BYTES ** rng.random()))
            if self._try("PUT", key, partial(s3.put_object, Bucket=BUCKET, Key=key, Body=body)):
                self.stored[key] = hashlib.sha256(body).hexdigest()
                self._read(s3, key)
            else:
                # After a failed PUT, the object may have either its old or its new content.
                self.stored.pop(key, None)
            time.sleep(0.05)

    def _read(self, s3: Any, key: str) -> None:
        def read() -> None:
            body = s3.get_object(Bucket=BUCKET, Key=key)["Body"].read()
            if hashlib.sha256(body).hexdigest() != self.stored[key]:
                raise ValueError("the content differs from what was stored")

        self._try("GET", key, read)

    def _try(self, method: str, key: str, request: Callable[[], object]) -> bool:
        started = time.monotonic()
        self.requests += 1
        try:
            request()
        except (BotoCoreError, ClientError, ValueError) as error:
            self.failures.append(f"{time.strftime('%H:%M:%S')} {method} {key} after {time.monotonic() - started:.1f} s: {error}")
            return False
        finally:
            self.slowest = max(self.slowest, time.monotonic() - started)
        return True
