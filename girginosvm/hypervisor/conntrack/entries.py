"""Lists, deletes and marks entries of the table of connections, over netlink (linux/netfilter/nfnetlink_conntrack.h).

The table may have millions of entries. pyroute2 decodes all attributes of each, and conntrack(8) reads the whole table
again for each address, so this module reads the few attributes that it needs by itself.
"""

from __future__ import annotations

import contextlib
import errno
import os
import socket
import struct
from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

from girginosvm.hypervisor.net import marks

_NETLINK_NETFILTER: Final = 12
_UPDATE, _GET, _DELETE = 0x100, 0x101, 0x102  # types of messages
_ERROR, _DONE = 2, 3
_REQUEST, _DUMP = 0x1, 0x300  # their flags
_ORIGINAL, _REPLY, _MARK, _ZONE, _MARK_MASK = 1, 2, 8, 18, 21  # attributes of an entry
_ADDRESSES, _PROTOCOL, _TUPLE_ZONE = 1, 2, 3  # of a direction
_SOURCE4, _SOURCE6 = 1, 3
_NUMBER, _SOURCE_PORT, _DESTINATION_PORT = 1, 2, 3  # of a protocol
_NESTED: Final = 0x8000
_HEADER: Final = struct.Struct("=IHHII")
_ATTRIBUTE: Final = struct.Struct("=HH")
_BODY: Final = _HEADER.size + 4
_BATCH: Final = 64  # the errors of these requests fit into the buffer of a socket
_TIMEOUT_S: Final = 60


class Side(NamedTuple):
    """One end of a connection: its own address, packed and before any translation, in the zone in which it sends."""

    zone: int
    address: bytes


class Entry(NamedTuple):
    """A tracked connection. ``key`` is the body of a request that names it.

    ``port`` is the one that the client has asked for, and ``server_port`` the one that answers."""

    client: Side
    server: Side
    is_tcp: bool
    key: bytes
    port: int = 0
    server_port: int = 0


def find(prefixes: frozenset[bytes]) -> Iterator[Entry]:
    """Yield the entries with an end whose packed address is one of these, or begins with one of 8 bytes."""
    for message in _dump(bytes(4)):
        if any(own in prefixes or own[:8] in prefixes for own in _sources(message)):
            yield _entry(message)


def find_marked(bit: int) -> Iterator[Entry]:
    """Yield the IPv4 entries whose mark has this bit. The kernel selects them."""
    return map(_entry, _dump(bytes((socket.AF_INET, 0, 0, 0)) + _mark_attributes(bit)))


def _dump(request: bytes) -> Iterator[bytes]:
    with _open() as link:
        link.send(_message(_GET, _DUMP, request))
        while True:
            for kind, message in _messages(link.recv(1 << 16)):
                if kind in (_DONE, _ERROR):
                    _raise_error(message)
                    return
                yield message


def delete(entries: Sequence[Entry]) -> None:
    """Delete those of these entries that still exist."""
    _send([_message(_DELETE, 0, entry.key) for entry in entries])


def add_mark(entries: Sequence[Entry], bit: int) -> None:
    """Set a bit in the mark of those of these entries that still exist."""
    change = _mark_attributes(bit)
    _send([_message(_UPDATE, 0, entry.key + change) for entry in entries])


def _mark_attributes(bit: int) -> bytes:
    return _attribute(_MARK, bit.to_bytes(4)) + _attribute(_MARK_MASK, bit.to_bytes(4))


def _open() -> socket.socket:
    link = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, _NETLINK_NETFILTER)
    link.settimeout(_TIMEOUT_S)
    return link


def _send(requests: list[bytes]) -> None:
    """The kernel carries a request out while it is sent, and answers only if it has failed."""
    with _open() as link:
        link.setblocking(False)
        for start in range(0, len(requests), _BATCH):
            link.send(b"".join(requests[start : start + _BATCH]))
            with contextlib.suppress(BlockingIOError):
                while True:
                    _raise_error(link.recv(1 << 16))


def _raise_error(message: bytes) -> None:
    number = -struct.unpack_from("=i", message, _HEADER.size)[0]
    if number not in (0, errno.ENOENT):
        raise OSError(number, os.strerror(number))


def _message(kind: int, flags: int, body: bytes) -> bytes:
    return _HEADER.pack(_HEADER.size + len(body), kind, _REQUEST | flags, 0, 0) + body


def _attribute(kind: int, value: bytes) -> bytes:
    return _ATTRIBUTE.pack(4 + len(value), kind) + value + bytes(-len(value) % 4)


def _messages(data: bytes) -> Iterator[tuple[int, bytes]]:
    offset = 0
    while offset < len(data):
        length, kind, *_ = _HEADER.unpack_from(data, offset)
        yield kind, data[offset : offset + length]
        offset += (length + 3) & ~3


def _attributes(data: bytes) -> dict[int, bytes]:
    found, offset = {}, 0
    while offset < len(data):
        length, kind = _ATTRIBUTE.unpack_from(data, offset)
        found[kind & ~_NESTED] = data[offset + 4 : offset + length]
        offset += (length + 3) & ~3
    return found


def _sources(message: bytes) -> tuple[bytes, bytes]:
    """Return the source of each direction without decoding the entry, which begins with the two directions. Each of
    them begins with its source, after the headers of three attributes."""
    size = 4 if message[_HEADER.size] == socket.AF_INET else 16
    first = _BODY + 12
    second = first + _ATTRIBUTE.unpack_from(message, _BODY)[0]
    return message[first : first + size], message[second : second + size]


def _entry(message: bytes) -> Entry:
    fields = _attributes(message[_BODY:])
    original, reply, zone = _attributes(fields[_ORIGINAL]), _attributes(fields[_REPLY]), fields.get(_ZONE, b"")
    key = message[_HEADER.size : _BODY] + _attribute(_ORIGINAL | _NESTED, fields[_ORIGINAL])
    protocol, server, mark = (
        _attributes(original[_PROTOCOL]),
        _side(reply, zone),
        int.from_bytes(fields.get(_MARK, b"")),
    )
    if mark & marks.FORWARDED:  # it is tracked in the zone of its client
        server = Side(mark & marks.NUMBER_MASK, server.address)
    return Entry(
        client=_side(original, zone),
        server=server,
        is_tcp=protocol[_NUMBER][0] == socket.IPPROTO_TCP,
        key=key + (zone and _attribute(_ZONE, zone)),
        port=int.from_bytes(protocol.get(_DESTINATION_PORT, b"")),
        server_port=int.from_bytes(_attributes(reply[_PROTOCOL]).get(_SOURCE_PORT, b"")),
    )


def _side(direction: dict[int, bytes], zone: bytes) -> Side:
    addresses = _attributes(direction[_ADDRESSES])
    return Side(int.from_bytes(direction.get(_TUPLE_ZONE, zone)), addresses.get(_SOURCE4) or addresses[_SOURCE6])
