"""A proxy in front of the source that records requests, and lets a test change requests and responses."""

import ssl
import threading
from collections.abc import Callable, Iterable
from contextlib import closing, suppress
from dataclasses import dataclass, field
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl, quote, unquote, urlencode

from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

from stores import ADDRESS, ROOT_KEYS, URL


@dataclass
class Response:
    status: int = 200
    body: bytes = b""
    # Names are in lower case. The default Content-Length is that of the body.
    headers: dict[str, str] = field(default_factory=dict)
    # Data that follows the body, and is too large for memory.
    stream: Iterable[bytes] = ()


@dataclass
class Request:
    method: str
    bucket: str
    key: str
    query: dict[str, str]
    headers: dict[str, str]

    def reads_data(self) -> bool:
        return self.method == "GET" and bool(self.key) and self.query.keys() <= {"versionId", "partNumber"}

    def forward(self) -> Response:
        """Sends the request with the signature that it has."""
        with closing(HTTPConnection(ADDRESS)) as connection:
            connection.request(self.method, self.target(), headers=self.headers)
            response = connection.getresponse()
            dropped = {"transfer-encoding", "connection", *(() if self.key else ("content-length",))}
            headers = {name.lower(): value for name, value in response.getheaders() if name.lower() not in dropped}
            return Response(response.status, response.read(), headers)

    def sign(self) -> None:
        """Signs a request that has been changed."""
        request = AWSRequest(self.method, URL + self.target(), {"x-amz-checksum-mode": "ENABLED"})
        S3SigV4Auth(Credentials(*ROOT_KEYS), "s3", "us-east-1").add_auth(request)
        self.headers = dict(request.headers)

    def target(self) -> str:
        path = f"/{self.bucket}/{self.key}" if self.key else f"/{self.bucket}"
        return f"{quote(path)}?{urlencode(self.query, quote_via=quote)}"


def error(status: int, code: str) -> Response:
    return Response(status, f"<Error><Code>{code}</Code><Message>from the proxy</Message></Error>".encode())


class Proxy(ThreadingHTTPServer):
    request_queue_size = 128

    def __init__(self, rule: Callable[[Request], Response] = Request.forward, tls: ssl.SSLContext | None = None) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.rule = rule
        self.requests: list[Request] = []
        self.url = f"{'https' if tls else 'http'}://127.0.0.1:{self.server_port}"
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_side=True)
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def keys_read(self) -> list[str]:
        return [request.key for request in self.requests if request.reads_data()]


class Handler(BaseHTTPRequestHandler):
    server: Proxy

    def do_GET(self) -> None:
        path, _, query = self.path.partition("?")
        bucket, _, key = unquote(path[1:]).partition("/")
        request = Request(self.command, bucket, key, dict(parse_qsl(query, keep_blank_values=True)), dict(self.headers))
        self.server.requests.append(request)
        self.rfile.read(int(self.headers.get("content-length", 0)))
        # If either side has been killed, the other sees a closed connection.
        with suppress(ConnectionError):
            response = self.server.rule(request)
            self.send_response_only(response.status)
            for name, value in {"content-length": str(len(response.body)), **response.headers}.items():
                self.send_header(name, value)
            self.end_headers()
            if self.command != "HEAD":
                self.wfile.write(response.body)
                self.wfile.writelines(response.stream)

    do_HEAD = do_PUT = do_POST = do_DELETE = do_GET  # noqa: N815
