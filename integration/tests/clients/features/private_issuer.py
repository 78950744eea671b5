"""Assumes roles with tokens from two HTTPS issuers, which listen on port 16443 of the address in the argument.

`/cluster` requires the gateway's bearer token, as Kubernetes does, and publishes its modulus with a leading zero. `/other` must
never see that token, and publishes its key in padded standard Base64.
"""

import base64
import json
import ssl
import subprocess
import sys
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from common import client

SERVER = f"{sys.argv[1]}:16443"
# The issuer of each request, and its Authorization header.
requests: list[tuple[str, str | None]] = []


def encode(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


def sign(issuer: str, subject: str) -> str:
    claims = {"iss": f"https://{SERVER}/{issuer}", "sub": subject, "aud": "ullage", "exp": int(time.time()) + 3600}
    signed = ".".join(encode(json.dumps(part).encode()) for part in ({"alg": "RS256", "kid": "one"}, claims))
    signature = subprocess.check_output(["openssl", "dgst", "-sha256", "-sign", "rsa.key"], input=signed.encode())
    return f"{signed}.{encode(signature)}"


subprocess.check_output(["openssl", "genrsa", "-out", "rsa.key", "2048"])
printed = subprocess.check_output(["openssl", "rsa", "-in", "rsa.key", "-noout", "-modulus"], text=True)
modulus = bytes.fromhex(printed.partition("=")[2].strip())
MODULI = {"cluster": encode(b"\0" + modulus), "other": base64.b64encode(modulus).decode()}
# The token is replaced after the gateway has started, as Kubernetes does every hour.
TOKEN = sign("cluster", "gateway")
Path("token").write_text(TOKEN)


class Issuer(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        _, issuer, document = self.path.split("/", 2)
        requests.append((issuer, self.headers["Authorization"]))
        if issuer == "cluster" and self.headers["Authorization"] != f"Bearer {TOKEN}":
            self.send_error(401)
            return
        url = f"https://{SERVER}/{issuer}"
        keys = {"keys": [{"kty": "RSA", "kid": "one", "n": MODULI[issuer], "e": "AQAB"}]}
        body = json.dumps(keys if document == "keys" else {"issuer": url, "jwks_uri": f"{url}/keys"}).encode()
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


server = ThreadingHTTPServer((sys.argv[1], 16443), Issuer)
context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
context.load_cert_chain("issuer.crt", "issuer.key")
server.socket = context.wrap_socket(server.socket, server_side=True)
threading.Thread(target=server.serve_forever, daemon=True).start()

iam, sts = client("iam"), client("sts")
for name in MODULI:
    provider = iam.create_open_id_connect_provider(Url=f"https://{SERVER}/{name}", ClientIDList=["ullage"])
    statement = {
        "Effect": "Allow",
        "Action": "sts:AssumeRoleWithWebIdentity",
        "Principal": {"Federated": provider["OpenIDConnectProviderArn"]},
    }
    trust = json.dumps({"Version": "2012-10-17", "Statement": [statement]})
    role = iam.create_role(RoleName=name, AssumeRolePolicyDocument=trust)["Role"]["Arn"]
    assumed = sts.assume_role_with_web_identity(RoleArn=role, RoleSessionName="pod", WebIdentityToken=sign(name, "job"))
    assert assumed["SubjectFromWebIdentityToken"] == "job"
assert requests == 2 * [("cluster", f"Bearer {TOKEN}")] + 2 * [("other", None)], requests
print("all checks passed")
