#!/usr/bin/env python3
"""Prints the golden vectors of the erasure code, as computed by Intel ISA-L (Debian package libisal2).

    python3 make_vectors.py > vectors.txt

Each line is one stripe: the number of data shards, then every shard in hexadecimal, data first.
"""
import ctypes
import hashlib

# Data shards, parity shards, the length of a shard, and the length of the last data shard.
STRIPES = [(2, 1, 1, 1), (2, 2, 15, 1), (3, 2, 33, 32), (4, 2, 273, 17), (4, 2, 64, 64), (6, 3, 65, 63),
           (8, 3, 145, 97), (12, 4, 129, 128), (15, 1, 31, 17), (2, 14, 113, 113), (8, 8, 97, 48)]

isal = ctypes.CDLL("libisal.so.2")


def pointers(buffers):
    return (ctypes.c_void_p * len(buffers))(*map(ctypes.addressof, buffers))


def encode(data, parity_shards, length):
    k = len(data)
    matrix = ctypes.create_string_buffer((k + parity_shards) * k)
    isal.gf_gen_cauchy1_matrix(matrix, k + parity_shards, k)
    tables = ctypes.create_string_buffer(32 * k * parity_shards)
    isal.ec_init_tables(k, parity_shards, ctypes.byref(matrix, k * k), tables)
    padded = [ctypes.create_string_buffer(shard, length) for shard in data]
    parity = [ctypes.create_string_buffer(length) for _ in range(parity_shards)]
    isal.ec_encode_data(length, k, parity_shards, tables, pointers(padded), pointers(parity))
    return [shard.raw for shard in parity]


for k, m, length, last_length in STRIPES:
    lengths = [length] * (k - 1) + [last_length]
    data = [hashlib.shake_128(f"{k}+{m} {shard}".encode()).digest(size) for shard, size in enumerate(lengths)]
    print(k, *(shard.hex() for shard in data + encode(data, m, length)))
