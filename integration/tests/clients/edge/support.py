"""Shared by the scripts in this directory, whose arguments are the S3 and admin addresses of a store."""

import contextlib
import http.client
import os
import socket
import ssl
import subprocess
import sys
import time
import urllib.parse

S3, ADMIN = sys.argv[1:]
# The store's own loopback address, which the other servers of the test share.
IP = S3.split(":")[0]
system_getaddrinfo = socket.getaddrinfo
socket.getaddrinfo = lambda _host, *rest, **named: system_getaddrinfo(IP, *rest, **named)
os.umask(0o077)


def command(line):
    tool, *arguments = line.split()
    return [os.environ[f"TOOL_{tool}"], *arguments]


def run(line, error=None, **variables):
    """Runs a command, which must succeed, or else fail with the text `error`."""
    done = subprocess.run(command(line), capture_output=True, text=True, env=os.environ | variables, check=False)
    output = done.stdout + done.stderr
    assert (done.returncode != 0 and error in output) if error else done.returncode == 0, (line, output)
    return output


def certificate(name, common_name, options=""):
    run(
        "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes"
        f" -subj /CN={common_name} -out {name}.pem -keyout {name}.key {options}"
    )


def fetch(url, method="GET", headers=None, body=None):
    """Returns the response, with its body in `data`. The server's certificate must be `server.pem`."""
    parts = urllib.parse.urlsplit(url)
    if parts.scheme == "https":
        context = ssl.create_default_context(cafile="server.pem")
        connection = http.client.HTTPSConnection(parts.netloc, context=context, timeout=60)
    else:
        connection = http.client.HTTPConnection(parts.netloc, timeout=60)
    with contextlib.closing(connection):
        connection.request(method, url.split(parts.netloc, 1)[1], body, headers or {})
        response = connection.getresponse()
        response.data = response.read()
        return response


@contextlib.contextmanager
def server(line, ready_url):
    """Runs a server, and waits until `ready_url` returns 200."""
    directories = dict.fromkeys(["XDG_CONFIG_HOME", "XDG_DATA_HOME"], os.getcwd())
    with subprocess.Popen(command(line), stdout=sys.stderr, env=os.environ | directories) as process:
        try:
            deadline = time.monotonic() + 120
            while True:
                assert process.poll() is None and time.monotonic() < deadline, f"{line} did not start"
                with contextlib.suppress(ConnectionError):
                    if fetch(ready_url).status == 200:
                        break
                time.sleep(0.1)
            yield
        finally:
            process.kill()
