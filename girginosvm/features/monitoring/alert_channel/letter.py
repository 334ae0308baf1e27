"""An e-mail of another feature, which is sent through the server of a channel."""

from __future__ import annotations

import msgspec


class Letter(msgspec.Struct, frozen=True, kw_only=True):
    """An e-mail in plain text for one recipient. Its addresses have been checked; ``reply_to`` may be empty.

    With ``has_secret``, the server's words about the text are not shown, since a spam filter may quote a link.
    """

    id: str
    sender: str
    sender_name: str
    reply_to: str
    recipient: str
    language: str
    subject: str
    text: str
    has_secret: bool

    def __repr__(self) -> str:
        return f"Letter({self.id!r})"
