import json

from machines import HOME, USER, Machine, wait_until
from manual import ManualTest, follows_pages, wait_until_healthy

RECEIVER_URL = "http://laptop.example.org:8080/topic"
# Stands in for ntfy, and appends each request's body to a file as one line.
RECEIVER = """
from http.server import BaseHTTPRequestHandler, HTTPServer

class Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        with open("messages", "ab") as messages:
            messages.write(self.rfile.read(int(self.headers["Content-Length"])) + b"\\n")
        self.send_response(200)
        self.end_headers()

HTTPServer(("", 8080), Handler).serve_forever()
"""


def start_receiver(machine: Machine) -> None:
    machine.write("receiver.py", RECEIVER)
    machine.write("messages", "")
    machine.sh(f"sudo systemd-run --uid={USER} --working-directory={HOME} python3 receiver.py")
    wait_until("the receiver listens", lambda: machine.sh("ss --no-header --listening --tcp sport 8080").strip())


def wait_for_message(machine: Machine, index: int) -> str:
    """Returns a message as ntfy displays it."""
    wait_until(f"message {index} arrives", lambda: machine.read("messages").count("\n") > index)
    fields = json.loads(machine.read("messages").splitlines()[index])
    return f"{fields['title']}\n{fields['message']}"


class Alerts(ManualTest):
    @follows_pages
    def test_failed_disk_is_reported(self) -> None:
        nas = self.server()
        laptop = self.lan.machine("laptop")
        start_receiver(laptop)

        page = self.page("tasks/get-alerts.md")
        page.replace("https://ntfy.sh/TOPIC", RECEIVER_URL)
        page.follow(nas, "1. Choose a topic", "2. Give Ullage the URL")
        self.assertNotEqual(nas.run("cat /etc/ullage/node.toml").status, 0)
        wait_until_healthy(nas)
        page.run(nas)
        page.compare(wait_for_message(laptop, 0))

        nas.break_disk("/mnt/disk-2")
        page.compare(wait_for_message(laptop, 1))
