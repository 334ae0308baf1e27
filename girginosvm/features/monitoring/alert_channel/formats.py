"""The body of a webhook in each format. Pure.

Texts of alerts contain names and notes of users. In a chat they must stay text: no link in disguise, no mention.
"""

from __future__ import annotations

from typing import Any, Final

import msgspec

from girginosvm.features.monitoring.alert_channel.notification import Notification
from girginosvm.features.monitoring.alert_channel.records import WebhookFormat
from girginosvm.features.monitoring.alert_channel.wording import text_of

# Discord refuses more than 2,000 characters. The other services take at least 4,000.
_MAX_DISCORD_BYTES: Final = 1950
_MAX_CHAT_BYTES: Final = 3900


def webhook_body(text_format: WebhookFormat, message_id: str, message: Notification) -> tuple[str, bytes]:
    """Return the media type and the body of a request."""
    if text_format == "text":
        return "text/plain; charset=utf-8", f"{_chat_text(message, _MAX_CHAT_BYTES)}\n".encode()
    return "application/json", msgspec.json.encode(_document(text_format, message_id, message))


def _document(text_format: WebhookFormat, message_id: str, message: Notification) -> dict[str, Any]:
    match text_format:
        case "slack":
            text = _chat_text(message, _MAX_CHAT_BYTES).replace("&", "&amp;").replace("<", "&lt;").replace(">", "&gt;")
            return {"text": text, "mrkdwn": False, "unfurl_links": False}
        case "mattermost" | "google-chat":
            return {"text": _code_block(_chat_text(message, _MAX_CHAT_BYTES))}
        case "discord":
            return {"content": _code_block(_chat_text(message, _MAX_DISCORD_BYTES)), "allowed_mentions": {"parse": []}}
        case "teams":
            return _adaptive_card(message)
        case "telegram":
            return _telegram_message(_chat_text(message, _MAX_CHAT_BYTES))
    data = {name: value for name, value in msgspec.structs.asdict(message).items() if value is not None}
    return {"type": data.pop("type"), "timestamp": data.pop("timestamp"), "data": {"id": message_id, **data}}


def _chat_text(message: Notification, max_bytes: int) -> str:
    return f"{message.title}\n\n{text_of(message, max_bytes - len(message.title.encode()) - 2)}"


def _code_block(text: str) -> str:
    """Mattermost turns <!channel> and <URL|text> into mentions and links even before it looks at the Markdown.

    Google Chat has the same links, and the mention <users/all>.
    """
    inert = text.replace("`", "'").replace("<", "\N{SINGLE LEFT-POINTING ANGLE QUOTATION MARK}")
    return f"```\n{inert}\n```"


def _telegram_message(text: str) -> dict[str, Any]:
    """Outside a block of code, Telegram finds mentions, commands and links even in plain text. It counts in UTF-16."""
    block = {"type": "pre", "offset": 0, "length": len(text.encode("utf-16-le")) // 2}
    return {"text": text, "entities": [block], "link_preview_options": {"is_disabled": True}}


def _adaptive_card(message: Notification) -> dict[str, Any]:
    """A TextRun, unlike a TextBlock, is not read as Markdown."""
    lines = text_of(message, _MAX_CHAT_BYTES).splitlines()
    runs = [{"type": "TextRun", "text": message.title, "weight": "Bolder"}]
    runs += [{"type": "TextRun", "text": line.strip()} for line in lines if line]
    card = {
        "type": "AdaptiveCard",
        "version": "1.2",
        "body": [{"type": "RichTextBlock", "inlines": [run]} for run in runs],
    }
    return {
        "type": "message",
        "attachments": [{"contentType": "application/vnd.microsoft.card.adaptive", "content": card}],
    }
