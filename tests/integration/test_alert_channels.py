"""Channels on real nodes, with a real SMTP server and a real receiver of webhooks."""

from __future__ import annotations

import json
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.support.alert_receivers import MailServer, WebhookReceiver
from tests.support.imitated_chats import Telegram
from tests.support.node_cluster import StartNode, join, membership, wait_for_voters
from tests.support.node_processes import REPO, Node

CHANNELS = "/v1/alert-channels"
AFTER_SENDING = "agent/alert-channel.send:after"
OUTAGE_FAILPOINTS = ("agent/outage.rename:before", "agent/outage.rename:after")
CHANNEL_FAILPOINTS = (AFTER_SENDING, *OUTAGE_FAILPOINTS)


@pytest.fixture
def server(tmp_path: Path) -> Iterator[MailServer]:
    with MailServer(tmp_path) as server:
        yield server


@pytest.fixture
def receiver(tmp_path: Path) -> Iterator[WebhookReceiver]:
    with WebhookReceiver(tmp_path) as receiver:
        yield receiver


def cli(node: Node, *words: object, stdin: str = "") -> subprocess.CompletedProcess[str]:
    command = [sys.executable, "-m", "girginosvm", "alert", "channel", *map(str, words), "--root", node.root]
    return subprocess.run(command, cwd=REPO, check=False, capture_output=True, text=True, input=stdin, timeout=90)


def finding(node: Node) -> Any:
    return next(check for check in node.call("GET", "/v1/doctor")["checks"] if check["name"] == "alert channels")


def test_channels_are_added_tested_changed_and_removed_and_keep_their_secrets(
    start_node: StartNode, server: MailServer, receiver: WebhookReceiver, tmp_path: Path
) -> None:
    node, ca = start_node("n1").ready(), tmp_path / "ca.pem"
    assert (finding(node)["state"], finding(node)["code"]) == ("ok", "channels.none")
    ca.write_text(server.ca_cert)
    outputs = [
        cli(
            node,
            *(
                "add",
                "ops",
                "--kind",
                "EMAIL",
                "--to",
                "ops@example.org, night@example.org",
                "--from",
                "vm@example.org",
            ),
            *(
                "--host",
                "127.0.0.1",
                "--port",
                server.port,
                "--ca-cert",
                ca,
                "--user",
                "cluster",
                "--password-file",
                "-",
            ),
            stdin="planted-but-wrong\n",
        ),
        failed := cli(node, "test", "ops"),
        listed := cli(node, "list"),
        cli(node, "set", "ops", "--name", "mail", "--password-file", "-", stdin=f"{server.password}\r\n"),
        cli(node, "test", "mail"),
    ]
    assert [output.returncode for output in outputs] == [0, 9, 0, 0, 0], outputs
    assert "has refused the sign-in" in failed.stderr
    assert "failing" in listed.stdout
    assert [mail.message["Subject"] for mail in server.mails] == [
        "[TEST] cluster of n1: node n1 can send alerts to channel mail"
    ]
    assert server.mails[0].recipients == ["ops@example.org", "night@example.org"]
    assert finding(node)["code"] == "channels.ok"

    request = receiver.fields | {"name": "hook", "events": True, "signing_secret": None}
    receiver.secret = node.call("POST", CHANNELS, request, key="once")["signing_secret"]
    assert node.call("POST", CHANNELS, request, key="once")["signing_secret"] == receiver.secret
    assert "signing_secret" not in node.call("POST", f"{CHANNELS}/hook/settings", {"min_severity": "critical"})
    node.wait_for(f"{CHANNELS}/hook", lambda channel: channel["last_delivery_at"])
    assert receiver.calls[0].is_verified
    assert receiver.calls[0].json["data"]["events"][0]["text"] == "alert channel hook was added"

    with Telegram(tmp_path) as telegram:  # its refusal repeats the token
        ca.write_text(telegram.ca_cert)
        url = f"https://127.0.0.1:{telegram.port}/bot1:planted-but-revoked/sendMessage?chat_id=-100"
        options = ("--kind", "webhook", "--payload", "telegram", "--ca-cert", ca, "--endpoint-file", "-")
        outputs += [cli(node, "add", "bot", *options, stdin=url), failed := cli(node, "test", "bot")]
    assert "the token of the bot is wrong" in " ".join(failed.stderr.split())

    paths = (CHANNELS, f"{CHANNELS}/hook/deliveries", "/v1/events?limit=1000", "/v1/doctor")
    shown = json.dumps([node.call("GET", path) for path in paths]) + "".join(
        each.stdout + each.stderr for each in outputs
    )
    stored = shown.encode() + b"".join(file.read_bytes() for file in node.root.rglob("*") if file.is_file())
    assert (b"planted" in stored, receiver.secret[6:].encode() in stored) == (False, False)
    assert cli(node, "rm", "hook", "--yes").returncode == 0
    assert [channel["name"] for channel in node.call("GET", CHANNELS)["items"]] == ["bot", "mail"]


@pytest.mark.parametrize("failpoint", OUTAGE_FAILPOINTS)
@pytest.mark.soak
def test_alerts_outlive_the_leader_and_the_quorum(
    start_node: StartNode, server: MailServer, receiver: WebhookReceiver, tmp_path: Path, failpoint: str
) -> None:
    """The leader dies between sending and recording. Then a second node goes, and only a witness is left to tell."""
    nodes = {"n1": start_node("n1").ready(), "n2": start_node("n2").ready()}
    nodes["w"] = witness = start_node("w", GIRGINOSVM_WITNESS="true")
    witness.wait_for("/v1/membership", lambda status: status["leader"])
    for name in ("n2", "w"):
        join(nodes[name], nodes["n1"], name)
    for node in nodes.values():
        wait_for_voters(node, 3)
    first = nodes.pop(first_name := membership(witness)["leader"])
    second = nodes["n2" if first_name == "n1" else "n1"]
    second.call("POST", CHANNELS, server.fields | {"name": "mail"})
    # The database learns a moment later who votes.
    second.wait_until(lambda: len(second.call("POST", f"{CHANNELS}/mail/test", {})["sent_by"]) == 3, "three tests")
    assert sorted(mail.message["Subject"].split()[5] for mail in server.mails[-3:]) == ["n1", "n2", "w"]
    server.mails.clear()
    second.call("PATCH", "/v1/alert-rules/node-unreachable", {"delay": "0s"})

    (first.root / "fuse").write_text(AFTER_SENDING)
    first.end_after_kill()
    second.call("POST", CHANNELS, receiver.fields | {"name": "hook", "events": True})
    second.wait_until(lambda: first.killed, "the end of the leader")
    first.stop()
    second.wait_until(receiver.notices, "the alert about the lost node")
    sent, repeated = receiver.calls[:2]
    assert (repeated.headers["webhook-id"], repeated.body) == (sent.headers["webhook-id"], sent.body)
    assert [(notice["rule"], notice["object_name"]) for notice in receiver.notices()] == [
        ("node-unreachable", first_name)
    ]
    second.wait_until(lambda: server.mails, "the e-mail")
    assert server.mails[0].message["Subject"].startswith(f"[CRITICAL] cluster of n1: node {first_name} ")

    def of_outage() -> list[Any]:
        return [notice for notice in receiver.notices() if notice["rule"] == "no-quorum"]

    with WebhookReceiver(tmp_path) as monitor:
        second.call(
            "POST", CHANNELS, {"name": "alive", "kind": "heartbeat", "url": monitor.url, "ca_cert": monitor.ca_cert}
        )
        witness.wait_for(
            CHANNELS, lambda page: [(item["state"], item["pending"]) for item in page["items"]] == [("ok", 0)] * 3
        )
        (witness.root / "fuse").write_text(failpoint)
        second.stop()
        witness.wait_until(lambda: witness.killed, "the crash before the message")
        beats = len(monitor.calls)
        subject = "[CRITICAL] cluster of n1: no quorum: node w has no leader, and cannot reach n1, n2"
        witness.wait_until(
            lambda: of_outage() and any(mail.message["Subject"] == subject for mail in server.mails), "the lost quorum"
        )
        assert len(monitor.calls) == beats
        start_node(second.root.name, again=True)
        witness.wait_until(lambda: len(of_outage()) > 1 and len(monitor.calls) > beats, "the return of the quorum")
    lost, back = of_outage()
    assert (lost["kind"], back["alert"], back["kind"]) == ("start", lost["alert"], "end")
    assert all(call.is_verified for call in receiver.calls)
