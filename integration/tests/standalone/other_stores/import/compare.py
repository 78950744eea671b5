"""Compares the source with its copy through S3, without relying on `ullage admin import verify`."""

import hashlib
from collections.abc import Callable
from itertools import zip_longest
from typing import Any

from stores import HEADERS, source, store

LISTED = ("Key", "VersionId", "IsLatest", "LastModified", "ETag", "Size")
RETURNED = (*HEADERS, "ETag", "LastModified", "ContentLength", "WebsiteRedirectLocation")


def assert_equal(actual: object, expected: object, subject: object = "") -> None:
    assert actual == expected, f"{subject}\n     got {actual}\nexpected {expected}"


def listing(s3: Any, bucket: str, operation: str = "list_object_versions", **options: Any) -> list[Any]:
    """Returns the versions in listing order, followed by the delete markers."""
    pages = s3.get_paginator(operation).paginate(Bucket=bucket, **options).build_full_result()
    entries = [entry for kind in ("Contents", "Versions", "DeleteMarkers") for entry in pages.get(kind, [])]
    return [{name: entry[name] for name in LISTED if name in entry} for entry in entries]


def describe(s3: Any, **version: str) -> dict[str, Any]:
    response = s3.get_object(**version)
    found = {name: value for name, value in response.items() if name in RETURNED or name.startswith("ObjectLock")}
    found["Metadata"] = {name.lower(): value for name, value in response["Metadata"].items()}
    found["data"] = hashlib.sha256(response["Body"].read()).hexdigest()
    head = s3.head_object(**version, ChecksumMode="ENABLED")
    found |= {name: value for name, value in head.items() if name.startswith("Checksum") and name != "ChecksumType"}
    if response.get("TagCount"):
        found["tags"] = {tag["Key"]: tag["Value"] for tag in s3.get_object_tagging(**version)["TagSet"]}
    return found


def assert_same_listing(bucket: str, operation: str = "list_object_versions", **options: Any) -> list[Any]:
    entries = listing(source, bucket, operation, **options)
    assert entries, f"{bucket} has nothing to compare"
    for actual, expected in zip_longest(listing(store, bucket, operation, **options), entries):
        assert_equal(actual, expected, bucket)
    return entries


def assert_same_objects(bucket: str, operation: str = "list_object_versions", **options: Any) -> None:
    """Compares the listings, and the data, headers, checksums, tags and locks of every version."""
    for entry in assert_same_listing(bucket, operation, **options):
        if "Size" in entry:
            version = {"Bucket": bucket, **{name: entry[name] for name in ("Key", "VersionId") if name in entry}}
            assert_equal(describe(store, **version), describe(source, **version), version)


def assert_same(query: Callable[[Any], object]) -> None:
    assert_equal(query(store), query(source))


def assert_same_settings(bucket: str, *names: str) -> None:
    for name in names:
        actual, expected = (getattr(s3, f"get_{name}")(Bucket=bucket) | {"ResponseMetadata": None} for s3 in (store, source))
        assert_equal(actual, expected, name)


def part_sizes(bucket: str, key: str) -> list[int]:
    count = store.head_object(Bucket=bucket, Key=key, PartNumber=1).get("PartsCount", 1)
    return [store.head_object(Bucket=bucket, Key=key, PartNumber=number + 1)["ContentLength"] for number in range(count)]
