"""Turns the result of a streamed query into compressed JSON.

The read transaction ends before the answer is sent, so a slow client does not keep the database's write-ahead log from
being emptied. Compressed, the answer takes a small part of the memory.
"""

from __future__ import annotations

import zlib
from collections.abc import Iterator
from typing import Final

import msgspec

from girginosvm.core.action import StreamedQuery
from girginosvm.core.field_selection import selected_fields
from girginosvm.state.reader import Reader

_GZIP: Final = 16 + zlib.MAX_WBITS


def fetch_as_gzip(query: StreamedQuery, reader: Reader) -> bytes:
    """Run the query, and return its JSON in the format gzip. Raises Invalid if it asks for unknown fields."""
    parts = query.fetch(reader)
    names = selected_fields(query.fields, tuple(parts)) or list(parts)
    compressor = zlib.compressobj(1, wbits=_GZIP)
    pieces = [compressor.compress(text) for text in _encode({name: parts[name] for name in names})]
    return b"".join((*pieces, compressor.flush()))


def _encode(parts: dict[str, object]) -> Iterator[bytes]:
    yield b"{"
    for number, (name, value) in enumerate(parts.items()):
        yield (b"," if number else b"") + msgspec.json.encode(name) + b":"
        if not isinstance(value, Iterator):
            yield msgspec.json.encode(value)
            continue
        yield b"["
        for position, page in enumerate(filter(None, value)):
            yield (b"," if position else b"") + msgspec.json.encode(page)[1:-1]
        yield b"]"
    yield b"}\n"
