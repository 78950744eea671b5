"""Starts a node with self-signed certificates and a metrics token, and connects the CLI and another store to it."""

import re
from pathlib import Path

import boto3
from support import ADMIN, IP, certificate, fetch, run, server

# The admin port's certificate does not name the address, and the S3 port's names it only as its common name.
certificate("server", "admin.test", "-addext subjectAltName=DNS:admin.test")
certificate("s3", IP)
certificate("other", "other")
Path("token").write_text("sesame\n")
Path("empty").write_text("")
filler = Path("other.pem").read_text() * 400
Path("wrong.pem").write_text(filler)
Path("bundle.pem").write_bytes(f"\ufeff{filler}\ufeff{Path('s3.pem').read_text()}".replace("\n", "\r").encode())
for name in ("s3.pem", "s3.key"):
    Path(f"cr-{name}").write_bytes(b"\xef\xbb\xbf" + Path(name).read_bytes().replace(b"\n", b"\r"))
run("ullage keygen --node secret")
access, secret = (re.search(rf'root_{it}_key = "?([^"\n]+)', Path("secret").read_text())[1] for it in ("access", "secret"))
Path("source-secret").write_text(secret)
KEYS = {"AWS_ACCESS_KEY_ID": access, "AWS_SECRET_ACCESS_KEY": secret}

NODE = (
    f"ullage node --data node --secret-file secret --peers {IP}:18310 --address {IP}:18310"
    f" --listen {IP}:18000 --tls-cert-file cr-s3.pem --tls-key-file cr-s3.key --metrics-buckets true"
    f" --admin-listen {IP}:18001 --admin-tls-cert-file server.pem --admin-tls-key-file server.key --metrics-token-file token"
)
run(NODE.replace(f"{IP}:18001", ":18001") + " --check-config")
for valid, invalid, error in [
    ("cr-s3.pem", "missing.pem", "S3 port: missing.pem"),
    ("server.key", "other.key", "admin port: other.key"),
    ("file token", "file empty", "metrics_token_file empty"),
]:
    run(NODE.replace(valid, invalid) + " --check-config", error)

CONSOLE, SOURCE = "https://admin.test:18001", f"https://{IP}:18000"
with server(NODE, f"{CONSOLE}/health/ready"):
    assert fetch(f"{CONSOLE}/console/").status == 200
    bearer = {"Authorization": "Bearer sesame"}
    for base in (CONSOLE, f"http://{IP}:18311", f"http://{IP}:18321"):
        assert fetch(f"{base}/health/live").status == 200
        assert fetch(f"{base}/metrics").headers["WWW-Authenticate"] == "Bearer"
        assert fetch(f"{base}/metrics", headers={"Authorization": "Bearer sesam"}).status == 401
        assert (b"ullage_" in fetch(f"{base}/metrics", headers=bearer).data) == (base == CONSOLE)
    assert fetch(f"{CONSOLE}/metrics/buckets").status == 401
    assert fetch(f"{CONSOLE}/metrics/buckets", headers=bearer).status == 200
    assert b'{use="admin"}' in fetch(f"{CONSOLE}/metrics", headers=bearer).data

    users = "ullage admin user list"
    run(f"{users} --data node", **KEYS)
    run(f"{users} --data node", "UnknownIssuer", ULLAGE_ADMIN_TLS_CERT_FILE="other.pem", **KEYS)
    run(f"{users} --endpoint {IP}:18001", "https://", **KEYS)
    run(f"{users} --endpoint https://{IP}:18001", "--admin-ca", SSL_CERT_FILE="other.pem", **KEYS)
    run(f"{users} --endpoint https://{IP}:18001 --admin-ca server.pem", "not valid for name", **KEYS)

    # Python does not accept an address as a common name.
    source = boto3.client("s3", endpoint_url=SOURCE, verify=False, aws_access_key_id=access, aws_secret_access_key=secret)
    source.create_bucket(Bucket="cellar")
    source.put_bucket_versioning(Bucket="cellar", VersioningConfiguration={"Status": "Enabled"})
    source.put_object(Bucket="cellar", Key="wine", Body=b"red")
    admin = f"ullage admin --endpoint {ADMIN}"
    start = f"{admin} import start old --from {SOURCE} --source-access-key {access} --source-secret-file source-secret"
    run(f"{start} --source-ca other.pem", "UnknownIssuer")
    run(f"{start} --source-ca wrong.pem", "UnknownIssuer")
    run(f"{start} --source-ca bundle.pem --wait")
    assert boto3.client("s3").get_object(Bucket="cellar", Key="wine")["Body"].read() == b"red"
    for name in ("s3", "bundle"):
        run(
            f"{admin} target add s3 {name} {SOURCE} --bucket cellar --ca {name}.pem"
            f" --access-key {access} --secret-file source-secret"
        )
        run(f"{admin} target test {name}")
print("all checks passed")
