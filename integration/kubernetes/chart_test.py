"""Starts a Kubernetes node and runs the chart's scenarios on it, each in its own namespace. run.sh calls this."""

import argparse
import os
import re
import shutil
import sys
import traceback
from collections.abc import Callable
from functools import partial
from pathlib import Path

import cluster_dns
import disks
import lifecycle
import network_policies
import volumes
from availability import availability
from node import NODE, Node, run, wait
from outside import outside
from outside_vendors import outside_vendors
from release import step
from restore import restore, restore_from_vendors
from scheduling import scheduling
from secret_rotation import secret_rotation
from task_page import task_page

# `release` sets this label on the namespaces of all scenarios.
NAMESPACES = "--selector=pod-security.kubernetes.io/enforce=restricted"


def start_node(directory: Path) -> None:
    data_directory = directory / "node"
    os.environ["HOME"] = str(data_directory)
    node = Node(directory / "bin", data_directory)
    node.start()
    node.load_images(*(directory / "images").glob("*.tar"))
    # The same image under other tags stands in for the last and the next release.
    released_chart = (directory / "released" / "helm" / "ullage" / "Chart.yaml").read_text()
    (released,) = re.findall(r"^appVersion: (.+)$", released_chart, re.MULTILINE)
    images = run("ctr", "--namespace=k8s.io", "images", "list", "--quiet").split()
    ullage = next(image for image in images if "/ullage:" in image)
    repository, _, current = ullage.rpartition(":")
    for tag in {released, "next"} - {current}:
        run("ctr", "--namespace=k8s.io", "images", "tag", ullage, f"{repository}:{tag}")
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
        "task-page": task_page,
        "availability": availability,
    }


def succeeds(action: Callable[[], object]) -> bool:
    """Runs `action`, and prints the traceback if it fails."""
    try:
        action()
    except Exception:
        print(traceback.format_exc(), flush=True)
        return False
    return True


def save_logs(destination: Path) -> None:
    """Copies the logs of all Pods, because kubelet deletes them with the Pods."""
    destination.mkdir(parents=True, exist_ok=True)
    (destination / "pods.txt").write_text(run("kubectl", "describe", "pods", "--all-namespaces"))
    shutil.copytree("/var/log/pods", destination, dirs_exist_ok=True)


def remove_leftovers() -> None:
    """Deletes the simulated nodes, Pods and namespaces of a failed scenario, so that they cannot affect the next one."""
    run("kubectl", "delete", "nodes", "--selector=simulated=true")
    run("kubectl", "delete", "deployments,statefulsets,cronjobs,jobs", "--all", "--all-namespaces", "--wait=false")
    run("kubectl", "delete", "namespaces", NAMESPACES, "--wait=false")

    def are_deleted() -> bool:
        run("kubectl", "delete", "pods", "--all", "--all-namespaces", "--grace-period=1", "--wait=false")
        return not run("kubectl", "get", "namespaces", NAMESPACES, "--output=name")

    wait("the deletion of the scenario's namespaces", 180, are_deleted)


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
    logs = arguments.directory / "node" / "logs"
    failed = []
    for name in arguments.scenarios or scenarios:
        print(name, flush=True)
        if not succeeds(scenarios[name]):
            failed.append(name)
            print(f"FAILED: {name}; the logs of its Pods are in {logs / name}", flush=True)
            succeeds(partial(save_logs, logs / name))
            succeeds(remove_leftovers)
    if failed:
        sys.exit(f"failed scenarios: {' '.join(failed)}")


if __name__ == "__main__":
    main()
