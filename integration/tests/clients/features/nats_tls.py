"""Sends events to a NATS server that requires TLS. Its certificate, nats.crt, is valid for localhost but for no IP address.

The argument is the path of the server's executable.
"""

import json
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from common import client, until
from targets import admin


@contextmanager
def nats_server(name: str, *options: str) -> Iterator[str]:
    """Runs a server and yields its port."""
    folder = Path(name)
    folder.mkdir()

    def ports() -> str:
        return "".join(file.read_text() for file in folder.glob("*.ports"))

    with subprocess.Popen([sys.argv[1], "-a", "127.0.0.1", "-p", "-1", "--ports_file_dir", name, *options]) as server:
        try:
            until("NATS is listening", lambda: "}" in ports())
            yield json.loads(ports())["nats"][0].rpartition(":")[2]
        finally:
            server.kill()


# OpenSSL marks a self-signed certificate as a CA. The gateway reads root.pem for each new connection.
REQUEST = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout own.key -out own.crt -subj /CN=localhost"
subprocess.run([*REQUEST.split(), "-addext", "subjectAltName=DNS:localhost"], check=True)
with Path("root.pem").open("a") as roots:
    roots.write(Path("own.crt").read_text())

with (
    nats_server("secure", "--tls", "--tlscert", "nats.crt", "--tlskey", "nats.key") as tls,
    nats_server("own", "--tls", "--tlscert", "own.crt", "--tlskey", "own.key") as self_signed,
    nats_server("open") as plain,
):
    urls = {
        "self-signed": f"nats://localhost:{self_signed}",
        "by-name": f"nats://localhost:{tls}",
        "explicit": f"tls://localhost:{tls}",
        "plain": f"nats://localhost:{plain}",
        "by-address": f"nats://127.0.0.1:{tls}",
        "downgraded": f"tls://localhost:{plain}",
    }
    s3 = client()
    for name, url in urls.items():
        arn = admin("target", "add", "nats", name, url, "--subject", "s3")["arn"]
        rules = {"QueueConfigurations": [{"QueueArn": arn, "Events": ["s3:ObjectCreated:*"]}]}
        s3.create_bucket(Bucket=name)
        s3.put_bucket_notification_configuration(Bucket=name, NotificationConfiguration=rules, SkipDestinationValidation=True)
        s3.put_object(Bucket=name, Key="key", Body=b"x")

    def delivered() -> set[str]:
        return {target["name"] for target in admin("target", "list") if target["delivered"]}

    until("the events are delivered", lambda: delivered() == {"by-name", "explicit", "plain", "self-signed"}, 60)
    until("the other targets fail", lambda: set(admin("status")["outbox"]["failing"]) == {"by-address", "downgraded"})
print("all checks passed")
