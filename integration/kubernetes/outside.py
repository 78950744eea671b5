"""With network policies, a store reaches a webhook, another store and the cluster's OIDC issuer only when the values allow it."""

import json
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import boto3

from load import client
from node import ISSUER, NODE, wait
from release import SMALL, Release, Values, expect, expect_failure, release, step

WEBHOOK_PORT = 8080
TO_NODE = {"to": [{"ipBlock": {"cidr": f"{NODE}/32"}}], "ports": [{"port": WEBHOOK_PORT}, {"port": 6443}]}
TO_TARGET = {"to": [{"namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": "target"}}}], "ports": [{"port": 9000}]}
TARGET_URL = "http://ullage.target.svc.cluster.local:9000"


class Webhook(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        self.rfile.read(int(self.headers["Content-Length"]))
        self.send_response(204)
        self.end_headers()

    def log_message(self, *_: object) -> None:
        """Keeps requests out of the test's output."""


@contextmanager
def webhook() -> Iterator[None]:
    with ThreadingHTTPServer((NODE, WEBHOOK_PORT), Webhook) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield
        finally:
            server.shutdown()


def outside() -> None:
    values: Values = {
        "networkPolicy.enabled": True,
        "networkPolicy.jobsEgress": [TO_NODE],
        "networkPolicy.consoleFrom": [{"podSelector": {"matchLabels": {"app": "ingress"}}}],
        "console.ingress": {"enabled": True, "hosts": ["console.test"]},
        "serviceAccount.create": True,
        "backup": {"enabled": True, "target": "s3://backups/store", "endpoint": TARGET_URL, "existingSecret": "target-keys"},
    }
    with webhook(), release("target", SMALL) as target, release("outside", SMALL | values) as store:
        with step("install a store with network policies, and a second store as its target"):
            target.install({"buckets": [{"name": "backups"}, {"name": "replica", "versioning": "enabled"}]})
            access_key, secret_key = target.root_keys()
            store.put_secret("target-keys", AWS_ACCESS_KEY_ID=access_key, AWS_SECRET_ACCESS_KEY=secret_key)
            store.install({"buckets": [{"name": "source", "versioning": "enabled"}]})
            store.test()
            store.admin("target", "add", "webhook", "hook", f"http://{NODE}:{WEBHOOK_PORT}/")
            start_replication(store, target)

        with step("without egress rules, the webhook, replication and backups are blocked"):
            for name in ("hook", "replica"):
                expect_unreachable(store, name)
            expect(back_up(store, "blocked") == "Failed", "the backup was not blocked")

        with step("with egress rules, all three work"):
            store.upgrade({
                "networkPolicy.gatewayEgress": [TO_NODE, TO_TARGET],
                "networkPolicy.jobsEgress": [TO_TARGET],
                "gateway.clusterIssuer.enabled": True,
                "gateway.config.oidc_issuers": f"https://{NODE}:6443",
            })  # fmt: skip
            wait("the webhook", 60, lambda: store.admin("target", "test", "hook"))
            s3 = client(target.endpoint(), target.root_keys())
            wait("the replica", 180, lambda: s3.list_objects_v2(Bucket="replica")["KeyCount"] == 1)
            expect(back_up(store, "allowed") == "Succeeded", "the backup failed")
            expect(s3.list_objects_v2(Bucket="backups")["KeyCount"], "the target has no backup")

        with step("a service account token is exchanged for S3 credentials"):
            assume_role(store)


def start_replication(store: Release, target: Release) -> None:
    """Queues one object for replication to `target`."""
    access_key, secret_key = target.root_keys()
    add = ["target", "add", "s3", "replica", TARGET_URL, "--bucket=replica"]
    add += [f"--access-key={access_key}", "--secret-file=/dev/stdin"]
    store.kubectl("exec", "--stdin", "deploy/ullage-gateway", "--", "ullage", "admin", *add, stdin=secret_key)
    s3 = client(store.endpoint(), store.root_keys())
    rule = {"Status": "Enabled", "Prefix": "", "Destination": {"Bucket": "arn:aws:s3:::replica"}}
    role = "arn:aws:iam::000000000000:role/unused"
    s3.put_bucket_replication(Bucket="source", ReplicationConfiguration={"Role": role, "Rules": [rule]})
    s3.put_object(Bucket="source", Key="object", Body=b"replicated")


def expect_unreachable(store: Release, target: str) -> None:
    expect_failure(lambda: store.admin("target", "test", target), "refused")


def back_up(store: Release, job: str) -> str:
    """Runs the backup now, and returns the final phase of its first Pod."""
    store.kubectl("create", "job", job, "--from=cronjob/ullage-backup")

    def phases() -> list[str]:
        pods = store.get("pods", f"--selector=job-name={job}")["items"]
        return [pod["status"]["phase"] for pod in pods if pod["status"]["phase"] in ("Succeeded", "Failed")]

    wait(f"the backup {job}", 300, phases)
    phase = phases()[0]
    store.kubectl("delete", "job", job)
    return phase


def assume_role(store: Release) -> None:
    access_key, secret_key = store.root_keys()
    session = boto3.Session(access_key, secret_key, region_name="us-east-1")
    iam, sts = (session.client(service, endpoint_url=store.endpoint()) for service in ("iam", "sts"))
    provider = iam.create_open_id_connect_provider(Url=ISSUER, ClientIDList=["ullage"])["OpenIDConnectProviderArn"]
    subject = {f"{ISSUER.removeprefix('https://')}:sub": f"system:serviceaccount:{store.namespace}:default"}
    trust = {
        "Action": "sts:AssumeRoleWithWebIdentity",
        "Principal": {"Federated": provider},
        "Condition": {"StringEquals": subject},
    }
    role = iam.create_role(RoleName="app", AssumeRolePolicyDocument=policy(trust))["Role"]["Arn"]
    iam.put_role_policy(RoleName="app", PolicyName="read", PolicyDocument=policy({"Action": "s3:GetObject", "Resource": "*"}))
    token = store.kubectl("create", "token", "default", "--audience=ullage").strip()
    keys = sts.assume_role_with_web_identity(RoleArn=role, RoleSessionName="test", WebIdentityToken=token)["Credentials"]
    app = boto3.Session(keys["AccessKeyId"], keys["SecretAccessKey"], keys["SessionToken"], region_name="us-east-1")
    body = app.client("s3", endpoint_url=store.endpoint()).get_object(Bucket="source", Key="object")["Body"].read()
    expect(body == b"replicated", f"the role read {body!r}")


def policy(statement: Values) -> str:
    return json.dumps({"Version": "2012-10-17", "Statement": [{"Effect": "Allow"} | statement]})
