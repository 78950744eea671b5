"""Starts a Kubernetes node and runs the chart's scenarios on it, each in its own namespace. run.sh calls this."""

import argparse
import os
from collections.abc import Callable
from functools import partial
from pathlib import Path

import cluster_dns
import disks
import lifecycle
import network_policies
import volumes
from availability import availability
from node import NODE, Node, run
from outside import outside
from outside_vendors import outside_vendors
from release import step
from restore import restore, restore_from_vendors
from scheduling import scheduling
from secret_rotation import secret_rotation


def start_node(directory: Path) -> None:
    data_directory = directory / "node"
    os.environ["HOME"] = str(data_directory)
    node = Node(directory / "bin", data_directory)
    node.start()
    node.load_images(*(directory / "images").glob("*.tar"))
    # The same image under another tag stands in for the next release.
    images = run("ctr", "--namespace=k8s.io", "images", "list", "--quiet").split()
    ullage = next(image for image in images if "/ullage:" in image)
    run("ctr", "--namespace=k8s.io", "images", "tag", ullage, f"{ullage.rpartition(':')[0]}:next")
    cluster_dns.serve(NODE, node.get)
    volumes.provide(data_directory / "volumes", node.get)
    network_policies.enforce(node.get)


def all_scenarios(directory: Path) -> dict[str, Callable[[], None]]:
    return {
        "scheduling": scheduling,
        "upgrade": partial(lifecycle.upgrade, directory / "released" / "helm" / "ullage"),
        "reinstall": lifecycle.reinstall,
        "root-keys": lifecycle.root_keys,
        "secret-rotation": secret_rotation,
        "kubectl-apply": lifecycle.kubectl_apply,
        "outside": outside,
        "outside-vendors": outside_vendors,
        "restore": restore,
        "restore-from-vendors": restore_from_vendors,
        "one-node": disks.one_node,
        "three-nodes": disks.three_nodes,
        "availability": availability,
    }


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("directory", type=Path, help="the directory that run.sh has prepared")
    parser.add_argument("scenarios", nargs="*", help="the scenarios to run; all by default")
    arguments = parser.parse_args()
    scenarios = all_scenarios(arguments.directory)
    if unknown := set(arguments.scenarios) - set(scenarios):
        parser.error(f"unknown scenarios {sorted(unknown)}; choose from {list(scenarios)}")
    with step("start a node"):
        start_node(arguments.directory)
    for name in arguments.scenarios or scenarios:
        print(name, flush=True)
        scenarios[name]()


if __name__ == "__main__":
    main()
