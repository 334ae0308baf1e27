"""The senders against a real SMTP server, a real receiver of webhooks, and a proxy."""

from __future__ import annotations

import asyncio
import socket
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import msgspec
import pytest

from girginosvm.core.clock import SystemClock
from girginosvm.core.system import server_connection as connection
from girginosvm.features.monitoring.alert_channel import plan
from girginosvm.features.monitoring.alert_channel.deliveries import Attempt
from girginosvm.features.monitoring.alert_channel.notification import Cluster, Notification
from girginosvm.features.monitoring.alert_channel.sending.mail import compose
from girginosvm.features.monitoring.alert_channel.sending.sender import Sender
from tests.support.alert_channels import EMAIL, WEBHOOK, add_channel, open_channel, start_alerts
from tests.support.alert_receivers import Mail, MailServer, Proxy, WebhookReceiver, server_tls
from tests.support.feature_engine import Engine
from tests.support.feature_reconciler import ReconcilerHarness
from tests.support.ports import free_port

ID = "0f0e0d0c-1111-5222-8333-444444444444"
HOSTILE = "ş\r\nBcc: eve@example.org\r\n.\r\n=?utf-8?q?=0D=0AX-Evil:_1?= ``` <!channel> @everyone [a](http://b) \x1b[2J"


@pytest.fixture
def send(engine: Engine, tmp_path: Path):
    """Return a function that adds a channel, begins alerts, and sends them."""
    engine.furnish()
    context = ReconcilerHarness(engine, tmp_path).context
    context.clock = SystemClock()

    async def send(
        fields: dict[str, Any],
        *,
        settled: tuple[str, ...] = (),
        text: str = "is down",
        count: int = 1,
        timeout_s: float = 30,
    ) -> Attempt:
        name = f"c{len(engine.log)}"
        channel = add_channel(engine, name, **fields)
        start_alerts(engine, [f"web{number or ''}" for number in range(count)], rule=name, text=text)
        content = plan.next_message(engine.reader, channel, "alerts", "c1", engine.now_ms).content
        message = msgspec.json.decode(content, type=Notification)
        attempt = await Sender(context, timeout_s=timeout_s).send(channel, ID, message, settled)
        assert "planted" not in str(attempt)
        return attempt

    return send


@pytest.fixture
def server(tmp_path: Path) -> Iterator[MailServer]:
    with MailServer(tmp_path) as server:
        yield server


@pytest.fixture
def receiver(tmp_path: Path) -> Iterator[WebhookReceiver]:
    with WebhookReceiver(tmp_path) as receiver:
        yield receiver


@pytest.mark.parametrize(("tls", "password"), [("starttls", "planted"), ("implicit", "planted şifre"), ("none", "")])
async def test_mail_arrives_and_says_what_is_wrong(send, tmp_path: Path, tls: str, password: str) -> None:
    with MailServer(tmp_path, tls=tls, password=password) as server:
        assert await send(server.fields | {"label": "İstanbul"}) == Attempt()
    (mail,) = server.mails
    assert (mail.recipients, mail.raw.isascii()) == (["ops@example.org", "night@example.org"], True)
    assert {name: mail.message[name] for name in ("Subject", "Message-ID", "From", "Date", "Auto-Submitted")} == {
        "Subject": "[CRITICAL] İstanbul: VM web is down",
        "Message-ID": f"<{ID}@example.org>",
        "From": "girginosvm <cluster@example.org>",
        "Date": "Fri, 15 Jan 2027 08:00:00 +0000",
        "Auto-Submitted": "auto-generated",
    }
    assert mail.text == (
        "CRITICAL: VM web is down\n  Since: 2027-01-15 08:00:00 UTC\n  What to do: girginosvm vm show web\n\n"
        "All active alerts: girginosvm alert list\n"
    )


@pytest.mark.parametrize("excluded", ["PLAIN", "LOGIN"])
async def test_password_beyond_ascii_goes_by_the_mechanism_that_is_offered(send, tmp_path: Path, excluded: str) -> None:
    with MailServer(tmp_path, password="planted şifre", excluded=(excluded,)) as server:
        assert await send(server.fields) == Attempt()
        assert "has refused the sign-in" in (await send(server.fields | {"password": "planted yanlış"})).error.text
    assert len(server.mails) == 1


@pytest.mark.parametrize("word", ["node", "düğüm"])
def test_subject_of_any_length_arrives_unchanged(word: str) -> None:
    settings, cluster = open_channel(**EMAIL).settings, Cluster(id="", label="", url="")
    for length in range(1, 250):
        title = (f"{word} " * 50)[:length].strip()
        message = Notification(type="test", timestamp="2027-01-15T08:00:00.000Z", cluster=cluster, title=title)
        assert Mail([], compose(settings, ID, message), 0).message["Subject"] == title


@pytest.mark.parametrize("hostile_text", [HOSTILE, HOSTILE.replace("ş", "s")], ids=["encoded", "ascii"])
async def test_text_of_an_alert_adds_no_header(send, server: MailServer, hostile_text: str) -> None:
    for text in ("is down", hostile_text):
        assert await send(server.fields, text=text) == Attempt()
    plain, hostile = server.mails
    assert (hostile.message.keys(), hostile.recipients) == (plain.message.keys(), plain.recipients)
    assert (hostile.message["Subject"].isprintable(), "\x1b" in hostile.text) == (True, False)


async def test_server_that_is_not_verified_gets_no_password(send, server: MailServer, tmp_path: Path) -> None:
    for changes in ({"ca_cert": ""}, {"ca_cert": server_tls(tmp_path)[1]}, {"host": "localhost"}):
        assert "is not accepted" in (await send(server.fields | changes)).error.text
    assert (server.sign_ins, server.mails) == (0, [])


async def test_server_without_starttls_gets_nothing(send, tmp_path: Path) -> None:
    with MailServer(tmp_path, tls="none") as server:
        assert "does not offer STARTTLS" in (await send(server.fields | {"tls": "starttls"})).error.text
    assert server.mails == []


async def test_mistakes_with_mail_are_named(send, server: MailServer) -> None:
    for changes, words in (
        ({"password": "planted-wrong"}, f"127.0.0.1:{server.port} has refused the sign-in of cluster (535)"),
        ({"user": ""} | {"password": ""}, "ops@example.org was refused: 530 5.7.0 Authentication required"),
        ({"tls": "implicit"}, "check that this port expects TLS"),
        ({"port": free_port()}, "Connection refused"),
    ):
        attempt = await send(server.fields | changes)
        assert (words in attempt.error.text, attempt.is_refused) == (True, False), attempt.error.text
    server.data_reply = "554 5.7.1 Spam"
    attempt = await send(server.fields)
    assert (attempt.error.text.endswith("has answered 554 5.7.1 Spam"), attempt.is_refused) == (True, True)


async def test_refused_recipient_does_not_keep_the_mail_from_the_others(send, server: MailServer) -> None:
    server.refusals["night@example.org"] = "550 No such user"
    attempt = await send(server.fields)
    assert (attempt.is_final, attempt.error.text) == (
        True,
        "the recipient night@example.org was refused: 550 No such user",
    )
    server.refusals["night@example.org"] = "450 Greylisted"
    attempt = await send(server.fields)
    assert (attempt.is_final, attempt.settled) == (False, ("ops@example.org",))
    server.refusals.clear()
    assert await send(server.fields, settled=attempt.settled) == Attempt()
    assert [mail.recipients for mail in server.mails] == [["ops@example.org"]] * 2 + [["night@example.org"]]


async def test_webhook_is_verified_by_the_library_of_standard_webhooks(send, receiver: WebhookReceiver) -> None:
    assert await send(receiver.fields | {"bearer_token": "Bearer planted"}, text=HOSTILE) == Attempt()
    (call,) = receiver.calls
    assert (call.is_verified, call.method, call.path) == (True, "POST", "/hooks/planted-url-token")
    assert (call.headers["webhook-id"], call.headers["authorization"]) == (ID, "Bearer planted")
    assert (call.json["type"], call.json["data"]["id"]) == ("alerts", ID)
    assert call.json["data"]["notices"][0]["text"] == f"VM web {HOSTILE}"
    await send(receiver.fields | {"signing_secret": "A" * 32})
    assert not receiver.calls[1].is_verified


@pytest.mark.parametrize(("text_format", "max_length"), [("slack", 20_000), ("mattermost", 4000), ("discord", 2000)])
async def test_chat_message_is_short_and_stays_text(send, receiver, text_format: str, max_length: int) -> None:
    assert await send(receiver.fields | {"format": text_format}, text=HOSTILE, count=100) == Attempt()
    document = receiver.calls[0].json
    text = document["content" if text_format == "discord" else "text"]
    assert (len(text) <= max_length, "<" in text, "(and 99 more)" in text) == (True, False, True)
    assert f"Not listed here: {100 - text.count('CRITICAL: ')} c" in text
    if text_format == "slack":
        assert document["mrkdwn"] is False
    else:
        assert (text[:4], text[-4:], text.count("`")) == ("```\n", "\n```", 6)


async def test_teams_gets_an_adaptive_card_and_others_plain_text(send, receiver: WebhookReceiver) -> None:
    for text_format in ("teams", "text"):
        await send(receiver.fields | {"format": text_format})
    teams, text = receiver.calls
    (attachment,) = teams.json["attachments"]
    lines = [block["inlines"][0]["text"] for block in attachment["content"]["body"]]
    assert lines == [line.strip() for line in text.body.decode().splitlines() if line]
    assert (lines[0], text.headers["content-type"]) == (
        "[CRITICAL] cluster of h1: VM web is down",
        "text/plain; charset=utf-8",
    )


@pytest.mark.parametrize(
    ("status", "words", "is_refused"),
    [
        (302, "302 Found; redirects are not followed", False),
        (400, "400 Bad Request", True),
        (502, "502 Bad Gateway", False),
    ],
)
async def test_only_the_status_of_an_answer_is_shown(send, receiver, status: int, words: str, is_refused: bool) -> None:
    receiver.status = status
    attempt = await send(receiver.fields)
    assert (attempt.error.text, attempt.is_refused) == (f"127.0.0.1:{receiver.port} has answered {words}", is_refused)
    assert len(receiver.calls) == 1


async def test_greeting_of_another_service_is_not_shown(send, tmp_path: Path) -> None:
    async def greet(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(b"SSH-2.0-planted\r\n")
        await reader.read()
        writer.close()

    async with await asyncio.start_server(greet, "127.0.0.1", 0) as other:
        port = other.sockets[0].getsockname()[1]
        mail = await send(EMAIL | {"host": "127.0.0.1", "port": port})
        hook = await send(WEBHOOK | {"url": f"http://127.0.0.1:{port}", "insecure": True})
    assert [mail.error.text, hook.error.text] == [
        f"127.0.0.1:{port} does not speak {name}" for name in ("SMTP", "HTTP")
    ]


async def test_heartbeat_is_a_get_with_the_credentials_of_its_url(send, tmp_path: Path) -> None:
    with WebhookReceiver(tmp_path, tls=False) as receiver:
        url = f"http://ada:pass%20word@127.0.0.1:{receiver.port}/ping/ş?status=up"
        assert await send({"kind": "heartbeat", "url": url, "insecure": True}) == Attempt()
    (call,) = receiver.calls
    assert (call.method, call.path, call.body) == ("GET", "/ping/%C5%9F?status=up", b"")
    assert call.headers["authorization"] == "Basic YWRhOnBhc3Mgd29yZA=="


async def test_https_goes_through_a_proxy_and_is_still_verified(send, receiver: WebhookReceiver) -> None:
    with Proxy() as proxy:
        assert await send(receiver.fields | {"proxy": proxy.url}) == Attempt()
        assert proxy.tunnels == [f"127.0.0.1:{receiver.port}"]
        assert "is not accepted" in (await send(receiver.fields | {"proxy": proxy.url, "ca_cert": ""})).error.text
        assert "407" in (await send(receiver.fields | {"proxy": proxy.url.replace("cluster", "eve")})).error.text
    (call,) = receiver.calls
    assert (call.is_verified, "proxy-authorization" in call.headers) == (True, False)


async def test_proxy_gets_the_whole_url_of_plain_http(send, tmp_path: Path) -> None:
    with WebhookReceiver(tmp_path, tls=False) as proxy:
        fields = {"url": "http://receiver.invalid/a", "proxy": f"127.0.0.1:{proxy.port}"}
        assert await send(proxy.fields | fields) == Attempt()
    assert [(call.path, call.headers["host"]) for call in proxy.calls] == [(fields["url"], "receiver.invalid")]


@pytest.mark.parametrize("kind", ["email", "webhook"])
async def test_server_that_never_answers_is_left_and_keeps_no_thread(send, kind: str) -> None:
    with socket.create_server(("127.0.0.1", 0)) as silent:
        port = silent.getsockname()[1]
        fields = (
            EMAIL | {"host": "127.0.0.1", "port": port} if kind == "email" else WEBHOOK | {"url": f"127.0.0.1:{port}"}
        )
        assert (await send(fields, timeout_s=0.2)).error.text == f"127.0.0.1:{port} does not answer in time"
        threads = [thread for thread in threading.enumerate() if thread.name == "alert-channel"]
        for thread in threads:
            thread.join(connection.TIMEOUT_S / 2)
        assert not any(thread.is_alive() for thread in threads)


@pytest.mark.parametrize(
    "address", ["169.254.169.254", "fe80::1", "::ffff:169.254.169.254", "fd00:ec2::254", "0.0.0.0"]
)
def test_name_that_resolves_to_a_forbidden_address_opens_no_socket(
    address: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    found = [(socket.AF_INET, socket.SOCK_STREAM, 6, "", (each, 443)) for each in ("127.0.0.1", address)]
    monkeypatch.setattr(socket, "getaddrinfo", lambda *_, **__: found)
    monkeypatch.setattr(socket, "socket", lambda *_: pytest.fail("a socket was opened"))
    with pytest.raises(connection.SendError, match="link-local or metadata"):
        connection.Connection().open("receiver.example.org", 443)


async def test_name_is_resolved_once_and_its_next_address_is_tried(send, receiver, monkeypatch) -> None:
    questions = []

    def resolve(host: str, port: int, **_: object) -> list[Any]:
        questions.append(host)
        return [(socket.AF_INET, socket.SOCK_STREAM, 6, "", ("127.0.0.1", each)) for each in (closed_port, port)]

    closed_port = free_port()
    monkeypatch.setattr(socket, "getaddrinfo", resolve)
    assert await send(receiver.fields | {"url": f"https://host:{receiver.port}"}) == Attempt()
    assert questions == ["host"]
