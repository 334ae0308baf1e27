"""Converts messages to the text of a database column, and back.

From feature level 3 on, a column holds code and values as JSON, so the wording can change and every value comes back
whole. At lower levels it holds the English sentence that older releases write, since all nodes must store the same.
"""

from __future__ import annotations

from typing import Final

import msgspec

from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.sentence_parser import parse_sentence
from girginosvm.core.texts.stored_texts import as_sentence

_JSON_LEVEL: Final = 3
_JSON_START: Final = '{"code":'
_DECODER: Final = msgspec.json.Decoder(Message)


def encode_message(message: Message | str, level: int = _JSON_LEVEL, *, max_length: int | None = None) -> str:
    """Return the text that a column holds at a feature level. A plain string is stored as it is.

    ``max_length`` shortens each value, or a sentence as a whole.
    """
    if isinstance(message, str):
        return message[:max_length]
    if level < _JSON_LEVEL:
        return as_sentence(message)[:max_length]
    return msgspec.json.encode(shorten(message, max_length), order="deterministic").decode()


def shorten(message: Message, max_length: int | None) -> Message:
    """Return the message with its values as strings of at most ``max_length`` characters."""
    values: dict[str, str | int | list[Message]] = {
        name: [shorten(inner, max_length) for inner in value] if isinstance(value, list) else str(value)[:max_length]
        for name, value in message.values.items()
    }
    return Message(message.code, values)


def as_value(text: str, message: Message | None) -> str | list[Message]:
    """Return a text as a value of another message: as its own message if it has one, so that it is translated too."""
    return [message] if message else text


def decode_message(stored: str, prefix: str) -> Message | None:
    """Return the message in a column, or None for a plain string. ``prefix`` is that of the possible codes."""
    if stored.startswith(_JSON_START):
        try:
            return _DECODER.decode(stored)
        except msgspec.DecodeError:
            pass  # a sentence may begin with any value
    return parse_sentence(stored, prefix)


def decode_text(stored: str, prefix: str) -> str:
    """Return the English text of a column, in the wording of this release."""
    message = decode_message(stored, prefix)
    return message.text if message else stored


def decode_value(stored: str, prefix: str) -> str | list[Message]:
    """Return the text of a column as a value of another message."""
    return as_value(stored, decode_message(stored, prefix))
