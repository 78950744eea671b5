"""Sends events to a core NATS subject and to a JetStream stream. The argument is the path of the server's executable."""

import base64
import json
import socket
import subprocess
import sys
import time
from pathlib import Path
from typing import Any

from common import client, until
from targets import add_target, admin

BUCKET = "notifications"
TOKEN = "sesame"


class Nats:
    """A minimal NATS client for inspecting the delivered events."""

    def __init__(self, port: int, subject: str) -> None:
        self.stream = socket.create_connection(("127.0.0.1", port), timeout=120).makefile("rwb")
        self.send(f"CONNECT {json.dumps({'auth_token': TOKEN, 'verbose': False})}\r\nSUB {subject} 1\r\nPING")
        self.wait_for(b"PONG")

    def send(self, lines: str) -> None:
        self.stream.write(f"{lines}\r\n".encode())
        self.stream.flush()

    def wait_for(self, prefix: bytes) -> None:
        deadline = time.monotonic() + 120
        while not (line := self.stream.readline()).startswith(prefix):
            assert line, "NATS has closed the connection"
            assert time.monotonic() < deadline, admin("target", "list")
            if line.startswith(b"PING"):
                self.send("PONG")

    def message(self) -> Any:
        self.wait_for(b"MSG")
        return json.loads(self.stream.readline())

    def request(self, api: str, payload: object) -> Any:
        text = json.dumps(payload)
        self.send(f"PUB $JS.API.{api} replies {len(text)}\r\n{text}")
        response = self.message()
        assert "error" not in response, response
        return response


def check(url: str) -> None:
    port = int(url.rpartition(":")[2])
    subscriber, streams = Nats(port, "s3.plain"), Nats(port, "replies")
    plain = add_target("nats", "plain", url, "--subject", "s3.plain", secret=TOKEN)
    durable = add_target("nats", "durable", url, "--subject", "s3.durable", "--jetstream", secret=TOKEN)
    s3 = client()
    s3.create_bucket(Bucket=BUCKET)
    rules = [
        {"Id": "created", "QueueArn": plain, "Events": ["s3:ObjectCreated:*"]},
        {"Id": "removed", "QueueArn": durable, "Events": ["s3:ObjectRemoved:*"]},
    ]
    s3.put_bucket_notification_configuration(
        Bucket=BUCKET, NotificationConfiguration={"QueueConfigurations": rules}, SkipDestinationValidation=True
    )
    assert s3.get_bucket_notification_configuration(Bucket=BUCKET)["QueueConfigurations"] == rules
    s3.put_object(Bucket=BUCKET, Key="a key", Body=b"x")
    s3.delete_objects(Bucket=BUCKET, Delete={"Objects": [{"Key": "a key"}]})
    assert subscriber.message()["Records"][0]["s3"]["object"]["key"] == "a+key"

    until("delivery fails because the stream is missing", lambda: admin("status")["outbox"]["failing"] == ["durable"])
    streams.request("STREAM.CREATE.events", {"name": "events", "subjects": ["s3.durable"], "storage": "memory"})
    until("all events are delivered", lambda: [target["delivered"] for target in admin("target", "list")] == [1, 1])
    stored = streams.request("STREAM.MSG.GET.events", {"seq": 1})["message"]["data"]
    assert json.loads(base64.b64decode(stored))["Records"][0]["eventName"] == "ObjectRemoved:Delete"


def ports() -> str:
    """Returns the contents of the server's ports file, which may still be incomplete."""
    return "".join(file.read_text() for file in Path().glob("*.ports"))


options = ["-a", "127.0.0.1", "-p", "-1", "--ports_file_dir", ".", "--auth", TOKEN, "-js", "-sd", "nats"]
with subprocess.Popen([sys.argv[1], *options]) as server:
    try:
        until("NATS is listening", lambda: "}" in ports())
        check(json.loads(ports())["nats"][0])
    finally:
        server.kill()
print("all checks passed")
