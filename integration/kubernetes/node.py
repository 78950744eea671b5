"""A real Kubernetes node: etcd, the API server, the controllers, the scheduler, kube-proxy, kubelet and containerd. It runs in the
namespaces that run.sh creates, so it cannot reach any outside address, and all of its processes exit with the test."""

import json
import os
import ssl
import subprocess
import time
import urllib.request
from collections.abc import Callable
from pathlib import Path

# Addresses from the range that is reserved for benchmarks (RFC 2544).
NODE = "198.18.0.1"
PODS = "198.18.16.0/20"
SERVICES = "198.18.32.0/20"
API = "198.18.32.1"
# The default of kubeadm.
ISSUER = "https://kubernetes.default.svc.cluster.local"
TOKEN = "only-in-this-namespace"
CGROUP = "ullage-kubernetes"

# The machine-wide sysctls that kubelet requires. Files with these values are mounted over /proc/sys, so the kernel is not changed.
KERNEL = {
    "vm/overcommit_memory": 1,
    "vm/panic_on_oom": 0,
    "kernel/panic": 10,
    "kernel/panic_on_oops": 1,
    "kernel/keys/root_maxkeys": 1_000_000,
    "kernel/keys/root_maxbytes": 25_000_000,
}


def run(*command: str | Path, stdin: str = "") -> str:
    """Runs a program and returns its standard output."""
    result = subprocess.run([str(argument) for argument in command], capture_output=True, text=True, input=stdin)
    if result.returncode != 0:
        raise RuntimeError(f"{' '.join(str(argument) for argument in command)}: {result.stderr.strip() or result.stdout.strip()}")
    return result.stdout


def wait(description: str, seconds: float, condition: Callable[[], object]) -> None:
    """Polls until `condition` is true. An error counts as false."""
    deadline = time.monotonic() + seconds
    reason = "the condition is false"
    while time.monotonic() < deadline:
        try:
            if condition():
                return
            reason = "the condition is false"
        except (RuntimeError, OSError, KeyError, ValueError) as error:
            reason = str(error)
        time.sleep(0.3)
    raise RuntimeError(f"timed out after {seconds:.0f} s waiting for {description} ({reason})")


class Node:
    """`programs` is the directory that programs.sh installs into, and `directory` holds the node's state."""

    def __init__(self, programs: Path, directory: Path) -> None:
        self.programs = programs
        self.directory = directory
        self.config = directory / "admin.conf"

    def start(self) -> None:
        for folder in ("etc", "logs", "run", "var-lib", "var-log", "volumes"):
            (self.directory / folder).mkdir(parents=True)
        self._mount_private_directories()
        self._network()
        self._certificates()
        self._settings()
        self.trust = ssl.create_default_context(cafile=self.directory / "etc" / "ca.crt")
        os.environ["PATH"] = f"{self.programs}:{os.environ['PATH']}:/usr/sbin:/sbin"
        os.environ["KUBECONFIG"] = str(self.config)
        etc = self.directory / "etc"

        self._daemon("etcd", "--data-dir", self.directory / "etcd", "--unsafe-no-fsync", "--log-level=warn")
        self._daemon("containerd", "--config", etc / "containerd.toml")
        self._daemon(
            "kube-apiserver",
            "--etcd-servers=http://127.0.0.1:2379",
            f"--advertise-address={NODE}",
            f"--service-cluster-ip-range={SERVICES}",
            f"--client-ca-file={etc}/ca.crt",
            f"--tls-cert-file={etc}/api.crt",
            f"--tls-private-key-file={etc}/api.key",
            f"--token-auth-file={etc}/tokens.csv",
            "--authorization-mode=RBAC",
            "--allow-privileged=true",
            "--kubelet-preferred-address-types=InternalIP",
            f"--service-account-issuer={ISSUER}",
            f"--service-account-key-file={etc}/api.crt",
            f"--service-account-signing-key-file={etc}/api.key",
        )
        wait("API server", 120, lambda: run("kubectl", "get", "--raw", "/readyz") == "ok")
        self._daemon(
            "kube-controller-manager",
            f"--kubeconfig={self.config}",
            f"--service-account-private-key-file={etc}/api.key",
            f"--root-ca-file={etc}/ca.crt",
            "--leader-elect=false",
        )
        self._daemon("kube-scheduler", f"--kubeconfig={self.config}", "--leader-elect=false")
        self._daemon(
            "kube-proxy",
            f"--kubeconfig={self.config}",
            f"--cluster-cidr={PODS}",
            "--hostname-override=node",
            # The conntrack table is shared by the whole machine, so leave its size unchanged.
            "--conntrack-max-per-core=0",
            "--conntrack-min=0",
        )
        self._daemon(
            "kubelet",
            f"--config={etc}/kubelet.yaml",
            f"--kubeconfig={self.config}",
            "--hostname-override=node",
            f"--node-ip={NODE}",
            "--node-labels=topology.kubernetes.io/zone=here",
        )
        wait("node", 120, lambda: "True" in run("kubectl", "get", "node", "node", READY))

    def load_images(self, *archives: Path) -> None:
        """Imports image archives, in the format that docker and buildah save."""
        for archive in archives:
            run("ctr", "--namespace=k8s.io", "images", "import", archive)

    def get(self, path: str) -> str:
        """Returns the API server's response to a GET request for `path`."""
        request = urllib.request.Request(f"https://{NODE}:6443{path}", headers={"Authorization": f"Bearer {TOKEN}"})
        with urllib.request.urlopen(request, context=self.trust, timeout=10) as response:
            return str(response.read(), "utf-8")

    def _daemon(self, name: str, *arguments: str | Path) -> None:
        log = (self.directory / "logs" / f"{name}.log").open("wb")
        command = [str(self.programs / name), *(str(argument) for argument in arguments)]
        subprocess.Popen(command, stdout=log, stderr=log, cwd=self.directory)

    def _mount_private_directories(self) -> None:
        """Mounts private directories over the system directories that the programs write to."""
        run("mount", "--make-rshared", "/")
        run("mount", "-t", "tmpfs", "none", "/run")
        for folder in ("lib", "log"):
            run("mount", "--bind", self.directory / f"var-{folder}", f"/var/{folder}")
        for name, value in KERNEL.items():
            file = self.directory / "etc" / name.replace("/", "-")
            file.write_text(f"{value}\n")
            run("mount", "--bind", file, f"/proc/sys/{name}")

    def _network(self) -> None:
        run("ip", "link", "set", "lo", "up")
        run("ip", "address", "add", f"{NODE}/32", "dev", "lo")
        # kube-proxy rewrites packets from the node itself to Services, but only if a route exists.
        run("ip", "route", "add", SERVICES, "dev", "lo", "src", NODE)
        Path("/proc/sys/net/ipv4/ip_forward").write_text("1")
        Path("/proc/sys/net/bridge/bridge-nf-call-iptables").write_text("1")

    def _certificates(self) -> None:
        etc = self.directory / "etc"
        key = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "2"]
        run(*key, "-subj", "/CN=ca", "-keyout", etc / "ca.key", "-out", etc / "ca.crt")
        names = (
            f"subjectAltName=DNS:kubernetes.default.svc,DNS:kubernetes.default.svc.cluster.local,IP:{NODE},IP:{API},IP:127.0.0.1"
        )
        run(*key, "-subj", "/CN=api", "-addext", names, "-addext", "basicConstraints=critical,CA:FALSE",
            "-CA", etc / "ca.crt", "-CAkey", etc / "ca.key", "-keyout", etc / "api.key", "-out", etc / "api.crt")  # fmt: skip

    def _settings(self) -> None:
        etc = self.directory / "etc"
        (etc / "tokens.csv").write_text(f"{TOKEN},admin,admin,system:masters\n")
        (etc / "resolv.conf").write_text("")
        (etc / "containerd.toml").write_text(CONTAINERD.format(directory=self.directory, etc=etc))
        (etc / "cni").mkdir()
        (etc / "cni" / "pods.conflist").write_text(json.dumps(PODS_NETWORK))
        cluster = {"server": f"https://{NODE}:6443", "certificate-authority": f"{etc}/ca.crt"}
        self.config.write_text(json.dumps({
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{"name": "test", "cluster": cluster}],
            "users": [{"name": "admin", "user": {"token": TOKEN}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "admin"}}],
            "current-context": "test",
        }))  # fmt: skip
        (etc / "kubelet.yaml").write_text(json.dumps({
            "apiVersion": "kubelet.config.k8s.io/v1beta1",
            "kind": "KubeletConfiguration",
            "authentication": {"webhook": {"enabled": False}, "anonymous": {"enabled": True}},
            "authorization": {"mode": "AlwaysAllow"},
            "cgroupDriver": "cgroupfs",
            "cgroupRoot": f"/{CGROUP}",
            "clusterDNS": [NODE],
            "clusterDomain": "cluster.local",
            "containerRuntimeEndpoint": "unix:///run/containerd/containerd.sock",
            "enforceNodeAllocatable": [],
            "evictionHard": {"nodefs.available": "1Gi"},
            "failSwapOn": False,
            "imageGCHighThresholdPercent": 100,
            "oomScoreAdj": 0,
            "protectKernelDefaults": True,
            "resolvConf": f"{etc}/resolv.conf",
            # A changed Secret reaches a Pod's files after this long, instead of a minute.
            "syncFrequency": "5s",
            "volumePluginDir": f"{self.directory}/volume-plugins",
        }))  # fmt: skip


READY = '--output=jsonpath={.status.conditions[?(@.type=="Ready")].status}'

CONTAINERD = """\
version = 2
[plugins."io.containerd.internal.v1.opt"]
path = "{directory}/opt"
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "localhost/pause:1"
restrict_oom_score_adj = true
disable_hugetlb_controller = true
[plugins."io.containerd.grpc.v1.cri".cni]
bin_dir = "/usr/lib/cni"
conf_dir = "{etc}/cni"
"""

PODS_NETWORK = {
    "cniVersion": "0.4.0",
    "name": "pods",
    "plugins": [
        {
            "type": "bridge",
            "bridge": "pods",
            "isGateway": True,
            "ipMasq": False,
            "hairpinMode": True,
            "ipam": {"type": "host-local", "ranges": [[{"subnet": PODS}]], "routes": [{"dst": "0.0.0.0/0"}]},
        }
    ],
}
