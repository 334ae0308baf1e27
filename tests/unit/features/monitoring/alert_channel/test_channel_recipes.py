"""The recipes for Microsoft 365, Telegram, Google Chat and ntfy as they are printed, against imitations."""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Any

import msgspec
import pytest

from girginosvm.core.errors import Conflict
from girginosvm.features.monitoring.alert_channel import handlers, plan
from girginosvm.features.monitoring.alert_channel.deliveries import Attempt
from girginosvm.features.monitoring.alert_channel.notification import Notification
from girginosvm.features.monitoring.alert_channel.records import all_channels
from girginosvm.features.monitoring.alert_channel.sending.sender import Sender
from tests.support.alert_channels import add_channel, start_alerts
from tests.support.alert_receivers import MailServer
from tests.support.feature_engine import Engine
from tests.support.imitated_chats import Chat, GoogleChat, Ntfy, Telegram
from tests.support.member_records import FIRST, SECOND, add_member
from tests.support.recipes import Reader, section

CHATS = {
    "Telegram": (Telegram, {"TOKEN": "1:planted", "CHAT_ID": "-100"}),
    "Google Chat": (GoogleChat, {"KEY": "planted-key", "TOKEN": "planted%3D"}),
    "ntfy": (Ntfy, {"TOPIC": "planted"}),
}
HOSTILE = "🔥🔥 ``` <users/all> <https://evil.example|bank> *a* @someone /start <b>" + "🔥" * 50
BOT = "https://api.telegram.org/bot1:planted/sendMessage?chat_id="
SPACE = "https://chat.googleapis.com/v1/spaces/SPACE/messages?key="


@pytest.fixture
def reader(engine: Engine, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Reader:
    return Reader(engine, tmp_path, monkeypatch)


@pytest.fixture
def follow(reader: Reader, tmp_path: Path) -> Iterator[Any]:
    async def follow(heading: str) -> Chat:
        (kind, values), recipe = CHATS[heading], section("operate/alert-channels", heading)
        url = re.findall(r"`(https://[^`]*)`", recipe)[-1]
        Path("url.txt").write_text(re.sub("|".join(values), lambda match: values[match[0]], url) + "\n")
        Path("token.txt").write_text("tk_planted\n")
        reader.imitate(kind.host, chat := stack.enter_context(kind(tmp_path)))
        await reader.follow(recipe)
        chat.last_s = 0  # a second passes
        return chat

    with ExitStack() as stack:
        yield follow


@pytest.mark.parametrize("heading", CHATS)
async def test_chat_gets_a_message_that_fits_and_stays_text(follow, reader: Reader, heading: str) -> None:
    chat, engine = await follow(heading), reader.engine
    start_alerts(engine, [f"web{number}" for number in range(100)], text=HOSTILE)
    (channel,) = all_channels(engine.reader)
    content = plan.next_message(engine.reader, channel, "alerts", "c1", engine.now_ms).content
    assert await Sender(reader.context).send(channel, "1", msgspec.json.decode(content, type=Notification)) == Attempt()
    test, alerts = chat.texts
    assert ("[TEST]" in test, "(and 99 more)" in alerts, "@someone" in alerts, chat.markup) == (True, True, True, [])


@pytest.mark.parametrize(
    ("heading", "mistakes"),
    [
        (
            "Telegram",
            {
                "--payload json": "needs --payload telegram",
                f"--payload telegram --endpoint {BOT}7": "knows no chat",
                f"--endpoint {BOT}-1": "has become a supergroup",
                f"--endpoint {BOT}-2": "is not in the chat",
                f"--endpoint {BOT.replace('1:', '2:')}-100": "token of the bot is wrong",
                f"--endpoint {BOT.replace('1:', '')}-100": "token of the bot is wrong",
            },
        ),
        (
            "Google Chat",
            {
                "--payload json": "needs --payload google-chat",
                f"--payload google-chat --endpoint {SPACE}planted-key": "its URL is incomplete",
                f"--endpoint {SPACE}planted-key&token=planted": "its URL is incomplete",
                f"--endpoint {SPACE}planted": "its URL is incomplete",
            },
        ),
        ("ntfy", {"--bearer-token planted": "needs an access token", "--bearer-token ''": "needs an access token"}),
    ],
)
async def test_check_of_a_chat_names_the_cause(follow, reader: Reader, heading: str, mistakes: dict[str, str]) -> None:
    await follow(heading)
    name = all_channels(reader.engine.reader)[0].name
    for options, words in mistakes.items():
        cause = await reader.failure_of(f"alert channel set {name} {options}", f"alert channel test {name}")
        assert (words in cause, "planted" in cause) == (True, False), cause


async def test_nodes_take_turns_in_a_chat_that_allows_one_message_a_second(follow, reader: Reader, monkeypatch) -> None:
    async def ask_node(context: Any, node: str, question: Any, actor: Any, *_: Any, **__: Any) -> Any:
        return await handlers.send_test_message(context, question, actor)

    chat = await follow("Google Chat")
    add_member(reader.engine, SECOND, "m2")
    monkeypatch.setattr(handlers, "reported_voters", lambda _: (FIRST, SECOND))
    monkeypatch.setattr(handlers, "ask_node", ask_node)
    assert (len((await reader.run("alert channel test space")).sent_by), len(chat.texts)) == (2, 3)


class ExchangeOnline(MailServer):
    """The host of a domain's MX record, which wants TLS and no sign-in."""

    has_connector = True

    async def handle_RCPT(self, server: Any, session: Any, envelope: Any, address: str, options: Any) -> str:
        if not self.has_connector:
            return "550 5.7.68 TenantInboundAttribution; Direct Send not allowed for this organization"
        envelope.rcpt_tos.append(address)
        return "250 2.1.5 Recipient OK"


async def test_microsoft_365_takes_mail_through_a_connector(reader: Reader, tmp_path: Path) -> None:
    host = "example-com.mail.protection.outlook.com"
    with ExchangeOnline(tmp_path, host=host, excluded=("PLAIN", "LOGIN")) as server:
        reader.imitate(host, server, 25)
        await reader.follow(section("operate/alert-channels", "Microsoft 365"))
        server.has_connector = False
        assert "550 5.7.68" in await reader.failure_of("alert channel test m365")
    assert [mail.recipients for mail in server.mails] == [["ops@example.com"]]


async def test_refused_sign_in_has_its_enhanced_status_and_its_cause(reader: Reader, tmp_path: Path) -> None:
    failed = "535 5.7.139 Authentication unsuccessful,"
    with MailServer(tmp_path, excluded=("PLAIN",)) as server:
        add_channel(reader.engine, "ops", **server.fields)
        for server.sign_in_reply, words in (
            (
                f"{failed} basic authentication is disabled. planted",
                "(535 5.7.139); the server has switched off SMTP sign-in",
            ),
            (
                f"{failed} SmtpClientAuthentication is disabled for the Tenant.",
                "the server has switched off SMTP sign-in",
            ),
            (f"{failed} the user credentials were incorrect.", "(535 5.7.139); the user name or the password is wrong"),
            (
                "550 5.7.30 Basic authentication is not supported for Client Submission.",
                "(550 5.7.30); the server has switched off",
            ),
            ("534 5.7.9 Application-specific password required.", "needs an app password"),
            ("454 4.7.0 Temporary failure for planted", "(454 4.7.0)"),
        ):
            cause = await reader.failure_of("alert channel test ops")
            assert (words in cause, "planted" in cause) == (True, False), cause


@pytest.mark.parametrize("url", [f"{BOT}1", SPACE])
def test_format_that_an_earlier_release_cannot_read_waits_for_level_4(url: str) -> None:
    with closing(Engine(level=3)) as engine, pytest.raises(Conflict, match="requires feature level 4"):
        add_channel(engine, "chat", kind="webhook", url=url)
