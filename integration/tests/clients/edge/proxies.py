"""Runs the shipped proxy configurations with only their addresses, paths and user changed, and nginx with its defaults."""

import gzip
import json
import os
from pathlib import Path

import boto3
from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.config import Config
from support import ADMIN, IP, S3, certificate, fetch, run, server

EXAMPLES = Path(__file__).resolve().parents[4] / "docs/examples/proxies"
PORT, PLAIN_PORT = 18443, 18080
PUBLIC, CONSOLE = f"https://s3.example.com:{PORT}", f"https://ullage.example.com:{PORT}"
READY = f"{PUBLIC}/minio/health/live"
BODY = os.urandom(1_200_000)
KEYS = boto3.Session().get_credentials()


def example(name):
    text = (EXAMPLES / name).read_text()
    for shipped, tested in {
        "127.0.0.1:9000": S3,
        "127.0.0.1:9001": ADMIN,
        "listen 443": f"listen {IP}:{PORT}",
        "bind :443": f"bind {IP}:{PORT}",
        "com:443": f"com:{PORT}",
        "/etc/ssl/ullage": os.getcwd(),
        "fullchain.pem": "server.pem",
        "privkey.pem": "server.key",
        "user haproxy": "",
        "group haproxy": "",
    }.items():
        text = text.replace(shipped, tested)
    return text


def client(url, style="path"):
    config = Config(signature_version="s3v4", s3={"addressing_style": style}, retries={"total_max_attempts": 1})
    return boto3.client("s3", endpoint_url=url, verify="server.pem", config=config)


class SignEveryHeader(S3SigV4Auth):
    """Unlike botocore, some SDKs also sign the headers that describe the transfer."""

    def headers_to_sign(self, request):
        return type(request.headers).from_dict({name.lower(): value for name, value in request.headers.items()})


def signed(url, method, headers, body=None, sent_body=None):
    request = AWSRequest(method, url, {"Host": url.split("/")[2], **headers}, body)
    SignEveryHeader(KEYS, "s3", "us-east-1").add_auth(request)
    return fetch(url, method, dict(request.headers), sent_body or body).status


def check_shipped(bucket):
    s3 = client(PUBLIC)
    s3.create_bucket(Bucket=bucket)
    metadata = {"with_underscore": "1", "with.dot": "x" * 1800}
    for key, through in [("a//b/../c +%2F?é", s3), ("é" * 512, client(PUBLIC, "virtual"))]:
        through.put_object(Bucket=bucket, Key=key, Body=BODY, Metadata=metadata)
        assert direct.head_object(Bucket=bucket, Key=key)["Metadata"] == metadata
        assert through.get_object(Bucket=bucket, Key=key, Range="bytes=5-9")["Body"].read() == BODY[5:10]
        assert fetch(through.generate_presigned_url("get_object", {"Bucket": bucket, "Key": key})).data == BODY
    packed = gzip.compress(b"wine")
    url = f"{PUBLIC}/{bucket}/packed"
    assert signed(url, "PUT", {"Expect": "100-continue", "Content-Encoding": "gzip"}, packed) == 200
    assert signed(url, "GET", {"Content-Length": "0"}) == 200

    # Policies see the client's connection, whatever the client claims.
    condition = {"Bool": {"aws:SecureTransport": "true"}, "IpAddress": {"aws:SourceIp": "127.0.0.0/8"}}
    statement = {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": f"arn:aws:s3:::{bucket}/*"}
    s3.delete_public_access_block(Bucket=bucket)
    s3.put_bucket_policy(Bucket=bucket, Policy=json.dumps({"Statement": [statement | {"Condition": condition}]}))
    claims = {"X-Forwarded-For": "192.0.2.1", "X-Forwarded-Proto": "http", "X-Forwarded-Host": "other.example.com"}
    assert fetch(url, headers=claims | {"Accept-Encoding": ""}).data == packed
    assert fetch(f"http://{S3}/{bucket}/packed").status == 403

    assert fetch(f"{CONSOLE}/console/").status == 200
    assert fetch(f"{CONSOLE}/metrics").status == 404
    keys = json.dumps({"access_key": KEYS.access_key, "secret_key": KEYS.secret_key})
    session = fetch(f"{CONSOLE}/console/api/session", "POST", {"Origin": CONSOLE, "Content-Type": "application/json"}, keys)
    assert session.status == 200 and "; Secure" in session.headers["Set-Cookie"], session.data


def check_default_nginx():
    """By default, nginx replaces Host, removes Expect, and buffers chunked bodies."""
    plain = f"http://example.com:{PLAIN_PORT}"
    client(plain, "virtual").put_object(Bucket="nginx", Key="empty")
    assert direct.head_object(Bucket="nginx", Key="empty")["ContentLength"] == 0
    url = f"{plain}/nginx/chunked"
    assert signed(url, "PUT", {"Transfer-Encoding": "chunked", "Expect": "100-continue"}, b"red", b"3\r\nred\r\n0\r\n\r\n") == 200
    assert [signed(url, method, {"x-amz-server-side-encryption": "AES256"}) for method in ("GET", "HEAD")] == [400, 400]
    # A URL that was signed for the internal name works, but not under a name that selects another resource.
    internal = direct.generate_presigned_url("get_object", {"Bucket": "nginx", "Key": "chunked"})
    assert fetch(internal.replace(S3, f"example.com:{PLAIN_PORT}")).data == b"red"
    assert b"SignatureDoesNotMatch" in fetch(internal.replace(S3, f"nginx.example.com:{PLAIN_PORT}")).data
    users = f"ullage admin user list --endpoint https://{IP}:{PORT + 1}"
    run(f"{users} --admin-ca server.pem")
    run(users, SSL_CERT_FILE="server.pem")
    # A large bundle is reduced to the CA that issued the server's certificate.
    Path("bundle.pem").write_text(Path("server.pem").read_text() * 200 + Path("root.pem").read_text())
    run(f"ullage admin --endpoint {ADMIN} target add webhook hook https://{IP}:{PORT + 2}/ --ca bundle.pem")
    run(f"ullage admin --endpoint {ADMIN} target test hook")


certificate("server", "proxy", f"-addext subjectAltName=DNS:s3.example.com,DNS:*.s3.example.com,DNS:ullage.example.com,IP:{IP}")
certificate("root", "root")
certificate("hook", "hook", f"-CA root.pem -CAkey root.key -addext basicConstraints=CA:FALSE -addext subjectAltName=IP:{IP}")
Path("combined.pem").write_text(Path("server.pem").read_text() + Path("server.key").read_text())
direct = client(f"http://{S3}")

temporary = " ".join(f"{kind}_temp_path {kind};" for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
Path("nginx.conf").write_text(f"""
daemon off; master_process off; pid nginx.pid; events {{}}
http {{
    access_log off; {temporary}
    {example("nginx.conf")}
    proxy_set_header X-Forwarded-Host $http_host;
    server {{ listen {IP}:{PLAIN_PORT}; location / {{ proxy_pass http://{S3}; }} }}
    server {{
        listen {IP}:{PORT + 1} ssl; ssl_certificate server.pem; ssl_certificate_key server.key;
        location / {{ proxy_pass http://{ADMIN}; }}
    }}
    server {{ listen {IP}:{PORT + 2} ssl; ssl_certificate hook.pem; ssl_certificate_key hook.key; return 200; }}
}}""")
with server("nginx -p . -e stderr -c nginx.conf", READY):
    check_shipped("nginx")
    check_default_nginx()

Path("Caddyfile").write_text(f"{{\nadmin off\nauto_https off\ndefault_bind {IP}\n}}\n{example('Caddyfile')}")
with server("caddy run --config Caddyfile", READY):
    check_shipped("caddy")

Path("haproxy.cfg").write_text(example("haproxy.cfg"))
with server("haproxy -db -f haproxy.cfg", READY):
    check_shipped("haproxy")
print("all checks passed")
