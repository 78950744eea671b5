"""Enforces NetworkPolicies on the test node with nftables, because the bridge plugin does not.

Only what the chart and the tests use is supported: `matchLabels`, `ipBlock` without `except`, and numeric ports. The rules see
addresses after kube-proxy has resolved Services. Forbidden egress is rejected, so that tests need not wait for timeouts.
"""

import json
import threading
import time
from collections.abc import Callable, Iterator
from typing import Any

from node import PODS, run

Object = dict[str, Any]


def selects(selector: Object, found: Object) -> bool:
    return bool(selector.get("matchLabels", {}).items() <= found["metadata"].get("labels", {}).items())


def addresses(peer: Object, namespace: str, pods: list[Object], namespaces: list[Object]) -> list[str]:
    """Returns the addresses of a peer in a policy of `namespace`."""
    if "ipBlock" in peer:
        return [peer["ipBlock"]["cidr"]]
    names = {namespace}
    if "namespaceSelector" in peer:
        names = {found["metadata"]["name"] for found in namespaces if selects(peer["namespaceSelector"], found)}
    selector = peer.get("podSelector", {})
    return [pod["status"]["podIP"] for pod in pods if pod["metadata"]["namespace"] in names and selects(selector, pod)]


def chain(direction: str, policies: list[Object], pods: list[Object], namespaces: list[Object]) -> Iterator[str]:
    """Yields the rules for "Ingress" or "Egress": first all that is allowed, then a denial for each selected Pod."""
    own, other, peers, deny = ("daddr", "saddr", "from", "drop") if direction == "Ingress" else ("saddr", "daddr", "to", "reject")
    isolated = set()
    for policy in policies:
        spec, namespace = policy["spec"], policy["metadata"]["namespace"]
        if direction not in spec["policyTypes"]:
            continue
        for address in addresses({"podSelector": spec["podSelector"]}, namespace, pods, namespaces):
            isolated.add(address)
            for rule in spec.get(direction.lower(), []):
                ports = [f"{port['protocol'].lower()} dport {port['port']}" for port in rule.get("ports", [])] or [""]
                for peer in rule.get(peers) or [{"ipBlock": {"cidr": "0.0.0.0/0"}}]:
                    for allowed in addresses(peer, namespace, pods, namespaces):
                        yield from (f"ip {own} {address} ip {other} {allowed} {port} return" for port in ports)
    yield from (f"ip {own} {address} {deny}" for address in sorted(isolated))


def ruleset(policies: list[Object], pods: list[Object], namespaces: list[Object]) -> str:
    """Returns the input for `nft`, which replaces the previous rules atomically."""
    lines = ["table ip policies", "flush table ip policies"]
    if not policies:
        return "\n".join([*lines, ""])
    pods = [pod for pod in pods if pod["status"].get("podIP")]
    lines.append("table ip policies {")
    for direction in ("Egress", "Ingress"):
        lines += [f"chain check{direction} {{", *chain(direction, policies, pods, namespaces), "}"]
    # A Pod starts before its address is published. Until then it may only resolve names, so that it cannot slip past its policy.
    known = "".join(f" ip saddr != {pod['status']['podIP']}" for pod in pods)
    for hook in ("forward", "input"):
        lines += [f"chain {hook} {{", f"type filter hook {hook} priority 0;", "ct state established,related accept"]
        lines += ["jump checkEgress", "udp dport 53 accept", f"ip saddr {PODS} fib saddr type != local{known} drop"]
        lines += ["jump checkIngress", "}"]
    return "\n".join([*lines, "}", ""])


def enforce(get: Callable[[str], str]) -> None:
    """Keeps the rules up to date from now on. `get` fetches a path from the API server."""
    paths = ("/apis/networking.k8s.io/v1/networkpolicies", "/api/v1/pods", "/api/v1/namespaces")

    def forever() -> None:
        applied = ""
        while True:
            try:
                rules = ruleset(*(json.loads(get(path))["items"] for path in paths))
                if rules != applied:
                    run("nft", "--file", "-", stdin=rules)
                    applied = rules
            except (OSError, RuntimeError) as error:
                print(f"network policies: {error}", flush=True)
            time.sleep(0.5)

    threading.Thread(target=forever, daemon=True).start()
