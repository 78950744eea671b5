"""Loads a website in Chromium, whose path is the argument. The browser can resolve only this test's host names."""

import json
import os
import signal
import subprocess
import sys
from contextlib import suppress
from pathlib import Path
from urllib.parse import urlsplit

from botocore.config import Config

from common import client, until

s3 = client()
ENDPOINT = urlsplit(os.environ["AWS_ENDPOINT_URL"])
SITE = f"http://site.web.test:{ENDPOINT.port}"

# The page uploads its results with a presigned PUT to another origin, which requires a CORS preflight request.
SCRIPT = """
const get = (url, options) => fetch(url, options).then(async it => `${it.status} ${await it.text()}`, () => "blocked");
const other = bucket => `http://${bucket}.web.test:${location.port}`;
const errorPage = await (await fetch(`${other("shared")}/<b>bold</b>`)).text();
const seen = {
    path: location.pathname,
    missing: await get("/missing"),
    moved: await get("/moved"),
    range: await get("/index.html", {headers: {range: "bytes=0-1"}}),
    shared: await get(other("shared"), {headers: {"x-needs-preflight": "1"}}),
    unshared: await get(other("unshared")),
    key: new DOMParser().parseFromString(errorPage, "text/html").querySelectorAll("li")[2].textContent,
};
await fetch(UPLOAD, {method: "PUT", body: JSON.stringify(seen)});
"""


def publish(bucket: str, **configuration: object) -> None:
    """Creates a public website whose index document contains the bucket's name."""
    s3.create_bucket(Bucket=bucket)
    public = {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": f"arn:aws:s3:::{bucket}/*"}
    s3.put_bucket_policy(Bucket=bucket, Policy=json.dumps({"Statement": [public]}))
    configuration["IndexDocument"] = {"Suffix": "index.html"}
    s3.put_bucket_website(Bucket=bucket, WebsiteConfiguration=configuration)
    stored = s3.get_bucket_website(Bucket=bucket)
    assert {name: stored[name] for name in configuration} == configuration
    s3.put_object(Bucket=bucket, Key="index.html", Body=bucket, ContentType="text/html")


def build_sites() -> None:
    rule = {"Condition": {"KeyPrefixEquals": "old"}, "Redirect": {"ReplaceKeyPrefixWith": "app"}}
    publish("site", ErrorDocument={"Key": "oops.html"}, RoutingRules=[rule])
    publish("shared")
    publish("unshared")
    cors = {"AllowedOrigins": [SITE], "AllowedMethods": ["GET", "PUT"], "AllowedHeaders": ["*"]}
    s3.put_bucket_cors(Bucket="shared", CORSConfiguration={"CORSRules": [cors]})
    config = Config(signature_version="s3v4", s3={"addressing_style": "virtual"})
    signer = client(endpoint_url=f"http://s3.test:{ENDPOINT.port}", config=config)
    upload = signer.generate_presigned_url("put_object", {"Bucket": "shared", "Key": "seen"})
    for key, kind, body in [
        ("oops.html", "text/html", "oops"),
        ("app/index.html", "text/html", '<!doctype html><script type="module" src="main.js"></script>'),
        ("app/main.js", "text/javascript", SCRIPT.replace("UPLOAD", json.dumps(upload))),
    ]:
        s3.put_object(Bucket="site", Key=key, Body=body, ContentType=kind)
    s3.put_object(Bucket="site", Key="moved", WebsiteRedirectLocation="/")


def browse(url: str) -> object:
    """Loads the page at `url` and returns the results that it uploads."""
    flags = [
        "--headless",
        "--disable-gpu",
        "--disable-quic",
        "--disable-dev-shm-usage",
        "--no-first-run",
        "--disable-background-networking",
        "--disable-component-update",
        "--disable-sync",
        "--no-proxy-server",
        f"--user-data-dir={Path('profile').resolve()}",
        f"--host-resolver-rules=MAP *.test {ENDPOINT.hostname}, MAP * ~NOTFOUND",
    ]
    if os.geteuid() == 0:
        flags.append("--no-sandbox")  # Chromium does not start as root without this flag.
    os.environ["HOME"] = str(Path.cwd())  # Chromium writes to HOME regardless of its profile directory.
    with subprocess.Popen([sys.argv[1], *flags, url], stdout=subprocess.DEVNULL, start_new_session=True) as browser:

        def has_reported() -> bool:
            assert browser.poll() is None, "the browser has exited"
            return "Contents" in s3.list_objects_v2(Bucket="shared", Prefix="seen")

        try:
            until("the page has uploaded its results", has_reported)
        finally:
            with suppress(ProcessLookupError):
                os.killpg(browser.pid, signal.SIGKILL)
    return json.load(s3.get_object(Bucket="shared", Key="seen")["Body"])


build_sites()
seen = browse(f"{SITE}/old")
assert seen == {
    "path": "/app/",
    "missing": "404 oops",
    "moved": "200 site",
    "range": "206 si",
    "shared": "200 shared",
    "unshared": "blocked",
    "key": "Key: <b>bold</b>",
}, seen
print("all checks passed")
