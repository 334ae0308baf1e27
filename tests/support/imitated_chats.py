"""Imitations of Telegram, Google Chat and ntfy. Each keeps the texts that it has accepted in ``texts``, and whatever it
would turn into a mention, a link or formatting in ``markup``.

Telegram follows the source of its Bot API server, ntfy its own source, and Google Chat its guides and reported errors.
"""

from __future__ import annotations

import json
import re
import time
from pathlib import Path

from tests.support.imitated_service import ImitatedService, Reply, Request


class Chat(ImitatedService):
    """A service that shows texts."""

    def __init__(self, directory: Path) -> None:
        self.texts: list[str] = []
        self.markup: list[str] = []
        super().__init__(directory)


class Telegram(Chat):
    """The bot may write to the chat -100. Unlike the real service, a refusal repeats the URL with its token."""

    host = "api.telegram.org"
    _REFUSALS = (
        ("-1", 400, "Bad Request: group chat was upgraded to a supergroup chat"),
        ("-2", 403, "Forbidden: bot was kicked from the supergroup chat"),
    )

    def answer(self, request: Request) -> Reply:
        def refuse(status: int, description: str) -> Reply:
            return Reply(status, {"ok": False, "error_code": status, "description": description, "url": request.path})

        given = json.loads(request.body) | request.query
        text, chat = given.get("text", ""), given.get("chat_id")
        if request.path != "/bot1:planted/sendMessage":
            return refuse(401, "Unauthorized") if ":" in request.path else refuse(404, "Not Found")
        if not text:
            return refuse(400, "Bad Request: message text is empty")
        if chat != "-100":
            known = (refusal for other, *refusal in self._REFUSALS if other == chat)
            return refuse(*next(known, (400, "Bad Request: chat not found")))
        if len(text) > 4096:
            return refuse(400, "Bad Request: message is too long")
        units = text.encode("utf-16-le")
        for entity in given.get("entities", ()):
            start, end = 2 * entity["offset"], 2 * (entity["offset"] + entity["length"])
            if end > len(units):
                return refuse(400, "Bad Request: entity ends after the end of the text")
            units = units[:start] + units[end:] if entity["type"] == "pre" else units
        self.markup += re.findall(r"\S+", units.decode("utf-16-le"))  # outside a block, any word may become a link
        self.texts.append(text)
        return Reply(200, {"ok": True})


class GoogleChat(Chat):
    """Takes one message a second, and no field that it does not know."""

    host = "chat.googleapis.com"
    last_s = 0.0

    def answer(self, request: Request) -> Reply:
        def refuse(code: int, status: str, message: str) -> Reply:
            return Reply(code, {"error": {"code": code, "message": message, "status": status}})

        given = json.loads(request.body)
        if request.query.get("key") != "planted-key":
            return refuse(400, "INVALID_ARGUMENT", "API key not valid. Please pass a valid API key.")
        if unknown := given.keys() - {"text", "cardsV2", "thread"}:
            return refuse(400, "INVALID_ARGUMENT", f'Invalid JSON payload received. Unknown name "{min(unknown)}"')
        if "token" not in request.query:  # the words for this differ, and need not name the cause
            return refuse(400, "INVALID_ARGUMENT", "Request contains an invalid argument.")
        if request.query["token"] != "planted=":
            return refuse(403, "PERMISSION_DENIED", "The API is called without a valid token.")
        if len(given["text"]) > 4096:
            return refuse(400, "INVALID_ARGUMENT", "The text is too long.")
        if time.monotonic() < self.last_s + 1:
            return refuse(429, "RESOURCE_EXHAUSTED", "Resource has been exhausted (e.g. check quota).")
        self.last_s, text = time.monotonic(), given["text"]
        self.markup += re.findall(r"<[^>]*>", text) + re.findall(r"[*_~`]", re.sub(r"(?s)```.*?```", "", text))
        self.texts.append(text)
        return Reply(200, {"name": "spaces/SPACE/messages/1"})


class Ntfy(Chat):
    """A server of one's own, whose topics need a token. A longer message would become an attachment."""

    host = "ntfy.example.com"

    def answer(self, request: Request) -> Reply:
        if request.headers["Authorization"] != "Bearer tk_planted":
            status, error = (401, "unauthorized") if request.headers["Authorization"] else (403, "forbidden")
            link = "https://ntfy.sh/docs/publish/#authentication"
            return Reply(status, {"code": status * 100 + 1, "http": status, "error": error, "link": link})
        if len(request.body) > 4096:
            return Reply(400, {"code": 40014, "http": 400, "error": "invalid request: attachments not allowed"})
        self.markup += ["Markdown"] if request.headers["Content-Type"] == "text/markdown" else []
        self.texts.append(request.body.decode())
        return Reply(200, {"event": "message"})
