"""A minimal, IPv4-only DNS server for the test cluster, because Debian does not package CoreDNS. It resolves Services and the
Pods behind headless Services."""

import json
import socketserver
import struct
import threading
import time
from collections.abc import Callable
from ipaddress import IPv4Address
from typing import Any

Names = dict[str, list[str]]
A, RECURSION, NO_SUCH_NAME = 1, 0x0100, 3


def names(services: list[dict[str, Any]], endpoints: list[dict[str, Any]]) -> Names:
    """Returns the addresses of every DNS name."""
    found: Names = {}
    headless = set()
    for service in services:
        name = "{name}.{namespace}.svc.cluster.local".format_map(service["metadata"])
        if service["spec"]["clusterIP"] == "None":
            headless.add(name)
        else:
            found[name] = [service["spec"]["clusterIP"]]
    for entry in endpoints:
        name = "{name}.{namespace}.svc.cluster.local".format_map(entry["metadata"])
        if name not in headless:
            continue
        for subset in entry.get("subsets") or []:
            for address in subset.get("addresses") or []:
                found.setdefault(name, []).append(address["ip"])
                if "hostname" in address:
                    found[f"{address['hostname']}.{name}"] = [address["ip"]]
    return found


def build_response(query: bytes, zone: Names) -> bytes:
    """Builds the response to a query with one question (RFC 1035, 4.1)."""
    labels, at = [], 12
    while length := query[at]:
        labels.append(query[at + 1 : at + 1 + length].decode("ascii", "replace"))
        at += 1 + length
    kind = struct.unpack_from("!H", query, at + 1)[0]
    addresses = zone.get(".".join(labels).lower())
    records = [
        # 0xC00C points to the name in the question, at byte 12. The TTL is one second.
        struct.pack("!HHHIH", 0xC00C, A, 1, 1, 4) + IPv4Address(address).packed
        for address in (addresses or [] if kind == A else [])
    ]
    flags = 0x8480 | struct.unpack_from("!H", query, 2)[0] & RECURSION | (NO_SUCH_NAME if addresses is None else 0)
    header = query[:2] + struct.pack("!HHHHH", flags, 1, len(records), 0, 0)
    return header + query[12 : at + 5] + b"".join(records)


def serve(address: str, get: Callable[[str], str]) -> None:
    """Serves DNS on port 53 in the background, and polls the API server every second. `get` fetches a path from it."""
    zone: Names = {}

    class Handler(socketserver.BaseRequestHandler):
        def handle(self) -> None:
            query, socket = self.request
            socket.sendto(build_response(query, zone), self.client_address)

    def refresh() -> None:
        nonlocal zone
        while True:
            try:
                services, endpoints = (json.loads(get(f"/api/v1/{kind}"))["items"] for kind in ("services", "endpoints"))
                zone = names(services, endpoints)
            except OSError as error:
                print(f"DNS server: {error}", flush=True)
            time.sleep(1)

    threading.Thread(target=refresh, daemon=True).start()
    threading.Thread(target=socketserver.UDPServer((address, 53), Handler).serve_forever, daemon=True).start()
