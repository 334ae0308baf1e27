"""E-mail to customers from real nodes and their portal, through a real SMTP server with TLS and a sign-in."""

from __future__ import annotations

import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from girginosvm.features.shared.timestamps import rfc3339
from tests.support.alert_receivers import Mail, MailServer
from tests.support.customer_mail import links_in
from tests.support.node_cluster import StartNode, membership, start_voters
from tests.support.node_processes import REPO, Node, create_qcow2
from tests.support.portal import run_portal
from tests.support.tenant_users import EMAIL, NEW_PASSWORD, PASSWORD

NODE_NAME = "secret-host"


@pytest.fixture
def server(tmp_path: Path) -> Iterator[MailServer]:
    with MailServer(tmp_path) as server:
        yield server


def cli(node: Node, line: str, *words: str) -> str:
    command = [sys.executable, "-m", "girginosvm", *line.split(), *words, "--root", str(node.root)]
    ended = subprocess.run(command, cwd=REPO, check=False, capture_output=True, text=True, timeout=90)
    assert ended.returncode == 0, ended.stderr
    return ended.stdout


def wait_for_mail(node: Node, server: MailServer, subject: str) -> Mail:
    def found() -> list[Mail]:
        return [mail for mail in server.mails if mail.message["Subject"] == f"Example Cloud: {subject}"]

    node.wait_until(found, subject)
    return found()[0]


def add_server_and_customer(node: Node, server: MailServer) -> None:
    node.call("POST", "/v1/alert-channels", server.fields | {"name": "ops", "min_severity": "critical"})
    node.call("PATCH", "/v1/portal", {"name": "Example Cloud"})
    node.call("POST", "/v1/customers", {"name": "acme", "email": "ops@acme.example"})


def test_customer_gets_all_six_kinds_and_no_secret_is_stored(server: MailServer, tmp_path: Path) -> None:
    (tmp_path / "node").mkdir()
    with run_portal(tmp_path / "node", module="tests.support.quick_traffic", GIRGINOSVM_NODE_NAME=NODE_NAME) as node:

        def visit(path: str, **body: str) -> int:
            return node.send("POST", path, body, {"X-Requested-With": "portal"}).status

        add_server_and_customer(node, server)
        cli(node, "portal mail set --channel ops --from cloud@example.net --enabled")
        cli(node, "portal mail test --to me@example.net")
        node.call("POST", "/v1/customers/acme/users", {"email": EMAIL, "role": "owner"})
        (invitation,) = links_in(wait_for_mail(node, server, "Your invitation"))
        assert visit("/v1/auth/link", secret=invitation.rpartition("/")[2], password=PASSWORD) == 200

        cli(node, f"customer language set acme tr --user {EMAIL}")
        assert [visit("/v1/auth/reset", email=email) for email in ("eve@example.org", EMAIL)] == [204, 204]
        node.upload_image("debian-12", create_qcow2(tmp_path / "debian.qcow2"))
        node.call("POST", "/v1/plans", {"name": "small", "vcpu": 1, "memory_mb": 64, "disk_gb": 1})
        node.call("POST", "/v1/plans/small/traffic", {"volume_gb": 1})
        node.call("POST", "/v1/vms", {"name": "web", "project": "acme", "plan": "small", "image": "debian-12"})
        (reset,) = links_in(wait_for_mail(node, server, "Yeni parolanızı belirleyin"))
        assert reset.startswith(f"{node.url}/#/reset/")
        assert visit("/v1/auth/link", secret=reset.rpartition("/")[2], password=NEW_PASSWORD) == 200
        new_vm = wait_for_mail(node, server, "Your new VM").text
        assert f"Address: {node.call('GET', '/v1/vms/web')['addresses'][0]}\n" in new_vm
        assert "Login name: debian " in new_vm
        wait_for_mail(node, server, "The traffic of a VM is nearly used up")

        start, end = (rfc3339(round(time.time() + hours * 3600) * 1000) for hours in (1, 2))
        cli(node, f"portal maintenance announce --nodes {NODE_NAME} --from {start} --until {end} --text", "A reboot.")
        assert "Your VMs: web\n" in wait_for_mail(node, server, "Planned maintenance").text
        node.call("POST", "/v1/customers/acme/suspend", {})
        wait_for_mail(node, server, "Your account has been suspended")
        node.call("POST", "/v1/customers/acme/unsuspend", {})
        wait_for_mail(node, server, "Your account is no longer suspended")
        node.wait_for("/v1/mail", lambda status: not status["pending"])

        mails = [mail for mail in server.mails if "Example Cloud" in mail.message["From"]]
        assert [mail.recipients[0] for mail in mails] == ["me@example.net", EMAIL, EMAIL, *["ops@acme.example"] * 5]
        assert [mail for mail in mails if NODE_NAME in mail.text] == []
        assert cli(node, "portal mail list").count("sent") == 7
        stored = b"".join(file.read_bytes() for file in node.root.rglob("*") if file.is_file())
        assert [link for link in (invitation, reset) if link.rpartition("/")[2].encode() in stored] == []


def test_mail_outlives_a_server_that_refuses_and_a_leader_that_dies(start_node: StartNode, server: MailServer) -> None:
    nodes = start_voters(start_node, 3)
    leader = nodes.pop(membership(nodes["n1"])["leader"])
    other = next(iter(nodes.values()))
    add_server_and_customer(other, server)
    other.call("POST", "/v1/mail/settings", {"channel": "ops", "enabled": True})
    server.sign_in_reply = "454 4.7.0 try again later"
    other.call("POST", "/v1/customers/acme/suspend", {})
    assert "454" in other.wait_for("/v1/mail", lambda status: status["error"])["error"]
    leader.stop()
    server.sign_in_reply = ""
    wait_for_mail(other, server, "Your account has been suspended")
    other.wait_for("/v1/mail", lambda status: (status["pending"], status["error"]) == (0, ""))
    assert sum(mail.recipients == ["ops@acme.example"] for mail in server.mails) == 1
