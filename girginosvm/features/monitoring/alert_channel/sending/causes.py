"""Says in our own words why a server has refused a message or a sign-in. Pure.

The server's answer is only searched for known words. It is never shown, since it may repeat a token or a password.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final
from urllib.parse import parse_qs

from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.monitoring.alert_channel.records import ChannelSettings
from girginosvm.features.monitoring.alert_channel.validation import format_of

_Causes = Iterable[tuple[tuple[str, ...], Message]]

_INCOMPLETE_URL: Final = phrase("the webhook was deleted, or its URL is incomplete; copy it again with key and token")
# The first entry that has one of its words in the answer counts.
_CHAT_CAUSES: Final[dict[str, _Causes]] = {
    "telegram": (
        (("upgraded to a supergroup",), phrase("the group has become a supergroup, which has another chat_id")),
        (("chat not found",), phrase("the bot knows no chat with this chat_id; add it to the chat first")),
        (("thread not found",), phrase("the chat has no topic with this message_thread_id")),
        (
            ("was kicked", "not a member", "was blocked", "can't initiate", "rights"),
            phrase("the bot is not in the chat, or may not write there"),
        ),
        (("unauthorized", '"not found"'), phrase("the token of the bot is wrong or was revoked")),
    ),
    "google-chat": (
        (
            ("api key", "valid token", "permission_denied", "unauthenticated", "not_found"),
            _INCOMPLETE_URL,
        ),
    ),
    "text": ((("docs/publish/#authentication",), phrase("the topic needs an access token with the right to write")),),
}
# Microsoft 365 has the status 5.7.139 for switched-off passwords and for wrong ones, so its words decide.
_SIGN_IN_CAUSES: Final[_Causes] = (
    (
        ("authentication is disabled", "security defaults", "basic authentication is not supported"),
        phrase(
            "the server has switched off SMTP sign-in with a password; with Microsoft 365, send through a connector"
        ),
    ),
    (("application-specific password",), phrase("the account needs an app password")),
    (("did not meet the criteria",), phrase("a policy for the account forbids this sign-in")),
    (("credentials were incorrect", "5.7.8 "), phrase("the user name or the password is wrong")),
)


def needs_body(settings: ChannelSettings) -> bool:
    """Return whether the body of a refusal can tell its cause."""
    return settings.kind == "webhook" and settings.format in _CHAT_CAUSES


def of_request(settings: ChannelSettings, query: str, status: int, body: bytes) -> Message | None:
    """Return why a webhook or a heartbeat was refused, or None if the answer does not tell.

    ``query`` is that of the channel's URL.
    """
    if cause := _find(_CHAT_CAUSES.get(settings.format, ()), body):
        return cause
    expected = format_of(settings.origin)
    if expected == "google-chat" and 400 <= status < 500 and {"key", "token"} - parse_qs(query).keys():
        return _INCOMPLETE_URL
    if status == 400 and settings.kind == "webhook" and expected not in ("", settings.format):
        return phrase("this service needs --payload {format}", format=expected)
    if status in (401, 403):
        return phrase("check the token in the URL, or the bearer token")
    if status in (404, 410):
        return phrase("the URL is wrong, or its webhook was deleted")
    return None


def of_sign_in(reply: bytes) -> Message | None:
    """Return why an SMTP server has refused a sign-in, or None if its reply does not tell."""
    return _find(_SIGN_IN_CAUSES, reply)


def _find(causes: _Causes, answer: bytes) -> Message | None:
    text = answer.decode(errors="replace").lower()
    return next((cause for words, cause in causes if any(word in text for word in words)), None)
