"""Checks that SelectObjectContent returns the data that Python's csv and json modules and pyarrow wrote."""

import bz2
import csv
import datetime
import gzip
import io
import json
import random
import uuid
from decimal import Decimal
from typing import Any

import pyarrow as pa
import pyarrow.parquet as pq

from common import client, rejected

s3 = client()
OBJECT = {"Bucket": "selected", "Key": "table"}
ALL = "SELECT * FROM S3Object"
CSV = {"CSV": {"FileHeaderInfo": "USE"}}
PARQUET: dict[str, Any] = {"Parquet": {}}


def select(sql: str, serialization: dict[str, Any], **more: Any) -> list[Any]:
    response = s3.select_object_content(
        **OBJECT,
        Expression=sql,
        ExpressionType="SQL",
        InputSerialization=serialization,
        OutputSerialization={"JSON": {}},
        **more,
    )
    *events, stats, end = response["Payload"]
    records = b"".join(event["Records"]["Payload"] for event in events if "Records" in event)
    assert "End" in end and stats["Stats"]["Details"]["BytesReturned"] == len(records)
    return [json.loads(line) for line in records.splitlines()]


def put_parquet(table: Any, **options: Any) -> None:
    file = io.BytesIO()
    pq.write_table(table, file, **options)
    s3.put_object(**OBJECT, Body=file.getvalue())


def text_formats() -> None:
    rows = [{"id": str(n), "note": f'Zoë said "{n}, then"'} for n in range(5000)]
    text = io.StringIO()
    writer = csv.DictWriter(text, ["id", "note"])
    writer.writeheader()
    writer.writerows(rows)
    table = text.getvalue().encode("utf-8-sig")

    s3.put_object(**OBJECT, Body=table)
    parts = [select(ALL, CSV, ScanRange={"Start": at, "End": at + 49_999}) for at in range(0, len(table), 50_000)]
    assert all(parts) and [row for part in parts for row in part] == rows
    with rejected("MissingHeaders"):
        select("SELECT name FROM S3Object", CSV)
    with rejected("EvaluatorInvalidArguments"):  # This error arrives in the event stream, after some records.
        select("SELECT note, 1 / (4999 - CAST(id AS INT)) FROM S3Object", CSV)

    s3.put_object(**OBJECT, Body=bz2.compress(json.dumps({"rows": rows}, indent=2).encode()))
    assert select(f"{ALL}[*].rows[*]", {"JSON": {"Type": "DOCUMENT"}, "CompressionType": "BZIP2"}) == rows

    key = {"SSECustomerAlgorithm": "AES256", "SSECustomerKey": "k" * 32}
    s3.put_object(**OBJECT, Body=gzip.compress(table), **key)
    compressed = {**CSV, "CompressionType": "GZIP"}
    assert select(ALL, compressed, RequestProgress={"Enabled": True}, **key) == rows
    with rejected("InvalidRequest"):
        select(ALL, compressed)


def parquet_types() -> None:
    moment = datetime.datetime(1969, 7, 20, 20, 17, 40, 500_000, datetime.UTC)
    cases = [
        (pa.int8(), -5, "-5"),
        (pa.uint32(), 2**32 - 1, "4294967295"),
        (pa.uint64(), 2**64 - 1, "18446744073709551615"),
        (pa.float16(), -1.5, "-1.5"),
        (pa.float32(), 0.1, "0.1"),
        (pa.decimal128(5, 2), Decimal("-1.50"), "-1.50"),
        (pa.decimal256(50, 1), Decimal(10**45), str(10**45)),
        (pa.date32(), moment.date(), "1969-07-20"),
        (pa.time64("us"), moment.time(), "20:17:40.500"),
        (pa.timestamp("ns", "UTC"), moment, "1969-07-20T20:17:40.500000000Z"),
        (pa.binary(), b"\xff\x00", "/wA="),
        (pa.uuid(), uuid.UUID(int=7).bytes, str(uuid.UUID(int=7))),
        (pa.map_(pa.int32(), pa.list_(pa.bool_())), [(1, [True]), (2, None)], '{"1":[true],"2":null}'),
        (pa.null(), None, None),
    ]
    table = pa.table({f"c{n}": pa.array([value, None], kind) for n, (kind, value, _) in enumerate(cases)})
    columns = ", ".join(f"CAST({name} AS STRING)" for name in table.column_names)
    for other in (False, True):
        put_parquet(table, use_deprecated_int96_timestamps=other, store_decimal_as_integer=other)
        found = [list(row.values()) for row in select(f"SELECT {columns} FROM S3Object", PARQUET)]
        assert found == [[text for _, _, text in cases], [None] * len(cases)], found
    put_parquet(table.slice(0, 0))
    assert select("SELECT COUNT(*) FROM S3Object", PARQUET) == [{"_1": 0}]
    for version in ("1.0", "2.0"):
        put_parquet(table, compression="zstd", data_page_version=version)
        found = [list(row.values()) for row in select(f"SELECT {columns} FROM S3Object", PARQUET)]
        assert found == [[text for _, _, text in cases], [None] * len(cases)], found
    put_parquet(table, compression="brotli")
    with rejected("ParquetUnsupportedCompressionCodec"):
        select(ALL, PARQUET)


def parquet_layouts() -> None:
    generator = random.Random(1)

    def like(sample: Any) -> Any:
        """Returns a random value of the sample's shape, with nulls and empty lists at every level."""
        if generator.random() < 0.15:
            return None
        if isinstance(sample, list):
            return [like(sample[0]) for _ in range(generator.randrange(4))]
        if isinstance(sample, dict):
            return {name: like(value) for name, value in sample.items()}
        return type(sample)(generator.choice([0, 1, generator.randrange(-(2**62), 2**62)]))

    shape = {"n": 0, "x": 0.0, "s": "", "t": "", "b": True, "grid": [[0]], "items": [{"tags": [""], "at": {"x": 0}}]}
    rows = [{name: like(sample) for name, sample in shape.items()} for _ in range(1500)]
    encodings = {
        "n": "DELTA_BINARY_PACKED",
        "x": "BYTE_STREAM_SPLIT",
        "s": "DELTA_BYTE_ARRAY",
        "t": "DELTA_LENGTH_BYTE_ARRAY",
    }
    layouts: list[dict[str, Any]] = [
        {},
        {"compression": "gzip", "row_group_size": 400, "write_page_checksum": True},
        {"compression": "none", "data_page_size": 200, "write_batch_size": 7, "dictionary_pagesize_limit": 500},
        {"use_dictionary": False, "column_encoding": encodings, "use_compliant_nested_type": False},
    ]
    for layout in layouts:
        for version in ("1.0", "2.0"):
            put_parquet(pa.Table.from_pylist(rows), data_page_version=version, **layout)
            assert select(ALL, PARQUET) == rows, (layout, version)
    total = sum(row["n"] or 0 for row in rows if row["b"])
    assert select("SELECT SUM(s.n) AS total FROM S3Object s WHERE s.b", PARQUET) == [{"total": total}]


if __name__ == "__main__":
    s3.create_bucket(Bucket=OBJECT["Bucket"])
    parquet_types()
    parquet_layouts()
    text_formats()
    print("all checks passed")
