"""Events go to a NATS server, whose program is the argument: plainly, and into a JetStream stream."""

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
    """As much of a client of NATS as is needed to look."""

    def __init__(self, port: int, subject: str) -> None:
        self.stream = socket.create_connection(("127.0.0.1", port), timeout=120).makefile("rwb")
        self.send(f"CONNECT {json.dumps({'auth_token': TOKEN, 'verbose': False})}\r\nSUB {subject} 1\r\nPING")
        self.wait_for(b"PONG")

    def send(self, lines: str) -> None:
        self.stream.write(f"{lines}\r\n".encode())
        self.stream.flush()

    def wait_for(self, word: bytes) -> None:
        end = time.monotonic() + 120
        while not (line := self.stream.readline()).startswith(word):
            assert line, "NATS has closed the connection"
            assert time.monotonic() < end, admin("target", "list")
            if line.startswith(b"PING"):
                self.send("PONG")

    def message(self) -> Any:
        self.wait_for(b"MSG")
        return json.loads(self.stream.readline())

    def ask(self, api: str, question: object) -> Any:
        text = json.dumps(question)
        self.send(f"PUB $JS.API.{api} answers {len(text)}\r\n{text}")
        answer = self.message()
        assert "error" not in answer, answer
        return answer


def check(url: str) -> None:
    port = int(url.rpartition(":")[2])
    subscriber, streams = Nats(port, "s3.plain"), Nats(port, "answers")
    plain = add_target("nats", "plain", url, "--subject", "s3.plain", secret=TOKEN)
    kept = add_target("nats", "kept", url, "--subject", "s3.kept", "--jetstream", secret=TOKEN)
    s3 = client()
    s3.create_bucket(Bucket=BUCKET)
    rules = [
        {"Id": "made", "QueueArn": plain, "Events": ["s3:ObjectCreated:*"]},
        {"Id": "gone", "QueueArn": kept, "Events": ["s3:ObjectRemoved:*"]},
    ]
    s3.put_bucket_notification_configuration(
        Bucket=BUCKET, NotificationConfiguration={"QueueConfigurations": rules}, SkipDestinationValidation=True
    )
    assert s3.get_bucket_notification_configuration(Bucket=BUCKET)["QueueConfigurations"] == rules
    s3.put_object(Bucket=BUCKET, Key="a key", Body=b"x")
    s3.delete_objects(Bucket=BUCKET, Delete={"Objects": [{"Key": "a key"}]})
    assert subscriber.message()["Records"][0]["s3"]["object"]["key"] == "a+key"

    until("the event waits for a stream", lambda: admin("status")["outbox"]["failing"] == ["kept"])
    streams.ask("STREAM.CREATE.events", {"name": "events", "subjects": ["s3.kept"], "storage": "memory"})
    until("all is delivered", lambda: [target["delivered"] for target in admin("target", "list")] == [1, 1])
    stored = streams.ask("STREAM.MSG.GET.events", {"seq": 1})["message"]["data"]
    assert json.loads(base64.b64decode(stored))["Records"][0]["eventName"] == "ObjectRemoved:Delete"


def ports() -> str:
    """What the server has written of the port that it took."""
    return "".join(file.read_text() for file in Path().glob("*.ports"))


options = ["-a", "127.0.0.1", "-p", "-1", "--ports_file_dir", ".", "--auth", TOKEN, "-js", "-sd", "nats"]
with subprocess.Popen([sys.argv[1], *options]) as server:
    try:
        until("NATS listens", lambda: "}" in ports())
        check(json.loads(ports())["nats"][0])
    finally:
        server.kill()
print("all well")
