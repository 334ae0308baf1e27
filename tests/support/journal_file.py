"""Writes a file that journalctl reads (https://systemd.io/JOURNAL_FILE_FORMAT/).

journald would need root, and sets the fields that begin with an underscore itself.
"""

from __future__ import annotations

import itertools
import json
import struct
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final

Fields = Mapping[str, str | bytes]

FIRST_S: Final = 1_800_000_000
_ID: Final = bytes(range(1, 17))  # of the file, the machine, the boot and the sequence; also the key of the hashes
_HEADER: Final = struct.Struct("<8sIIB7x16s16s16s16s15Q")
_DATA, _ENTRY, _DATA_TABLE, _FIELD_TABLE, _ENTRY_ARRAY = 1, 3, 4, 5, 6
_KEYED_HASH: Final = 4
_OBJECT_HEADER_BYTES: Final = 16
_MASK: Final = 2**64 - 1


def kernel(message: str | bytes, priority: int = 6) -> Fields:
    """An entry of the kernel."""
    return {"_TRANSPORT": "kernel", "PRIORITY": str(priority), "MESSAGE": message}


def service(name: str, message: str, priority: int = 6) -> Fields:
    """An entry of a service."""
    return {"_TRANSPORT": "stdout", "_SYSTEMD_UNIT": f"{name}.service", "PRIORITY": str(priority), "MESSAGE": message}


def agent(level: str, event: str, **fields: object) -> Fields:
    """An entry as the agent's logger writes it."""
    return service("girginosvm", json.dumps({"at_ms": 0, "level": level, "event": event, **fields}))


def write_journal(root: Path, entries: Sequence[Fields]) -> None:
    """Write the journal below a root directory. The entries are a second apart, and begin at ``FIRST_S``."""
    file = _File()
    field_table, data_table = (file.add(kind, 0, 0) + _OBJECT_HEADER_BYTES for kind in (_FIELD_TABLE, _DATA_TABLE))
    payloads = [[_payload(*item) for item in {"_BOOT_ID": _ID.hex(), **fields}.items()] for fields in entries]
    hashes = {payload: _siphash(payload) for each in payloads for payload in each}
    offsets = {payload: file.add(_DATA, digest, 0, 0, 0, 0, 0, tail=payload) for payload, digest in hashes.items()}
    for offset, following in itertools.pairwise(offsets.values()):  # the hash table has one bucket
        file.set(offset + 24, following)
    file.set(data_table, min(offsets.values()), max(offsets.values()))
    users: dict[bytes, list[int]] = {payload: [] for payload in hashes}
    all_entries = []
    for number, each in enumerate(payloads):
        items = b"".join(struct.pack("<QQ", offsets[payload], hashes[payload]) for payload in each)
        times = ((FIRST_S + number) * 10**6, (number + 1) * 10**6)
        all_entries.append(file.add(_ENTRY, number + 1, *times, *struct.unpack("<QQ", _ID), number + 1, tail=items))
        for payload in each:
            users[payload].append(all_entries[-1])
    for payload, (first, *others) in users.items():
        file.set(offsets[payload] + 40, first, file.add(_ENTRY_ARRAY, 0, *others) if others else 0, 1 + len(others))
    array, count = file.add(_ENTRY_ARRAY, 0, *all_entries), len(entries)
    layout = (_HEADER.size, len(file.data) - _HEADER.size, data_table, 16, field_table, 16, array, file.objects)
    ends = (count, count, 1, array, FIRST_S * 10**6, (FIRST_S + count - 1) * 10**6, count * 10**6)
    _HEADER.pack_into(file.data, 0, b"LPKSHHRH", 0, _KEYED_HASH, 0, *[_ID] * 4, *layout, *ends)
    path = root / "var/log/journal" / _ID.hex() / "system.journal"
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(file.data)


class _File:
    def __init__(self) -> None:
        self.data = bytearray(_HEADER.size)
        self.objects = 0

    def add(self, kind: int, *numbers: int, tail: bytes = b"") -> int:
        """Append an object, and return its offset."""
        offset, body = len(self.data), struct.pack(f"<{len(numbers)}Q", *numbers) + tail
        self.data += struct.pack("<B7xQ", kind, _OBJECT_HEADER_BYTES + len(body)) + body + bytes(-len(body) % 8)
        self.objects += 1
        return offset

    def set(self, offset: int, *numbers: int) -> None:
        struct.pack_into(f"<{len(numbers)}Q", self.data, offset, *numbers)


def _payload(name: str, value: str | bytes) -> bytes:
    return f"{name}=".encode() + (value if isinstance(value, bytes) else value.encode())


def _siphash(data: bytes) -> int:
    """SipHash-2-4, which Python's library does not offer."""
    constants = struct.unpack(">4Q", b"somepseudorandomlygeneratedbytes")
    state = [constant ^ key for constant, key in zip(constants, struct.unpack("<QQ", _ID) * 2, strict=True)]

    def mix(rounds: int) -> None:
        for a, b, bits in ((0, 1, 13), (2, 3, 16), (0, 3, 21), (2, 1, 17)) * rounds:
            state[a] = (state[a] + state[b]) & _MASK
            state[b] = (state[b] << bits & _MASK | state[b] >> 64 - bits) ^ state[a]
            if b == 1:
                state[a] = state[a] << 32 & _MASK | state[a] >> 32

    for (word,) in struct.iter_unpack("<Q", data + bytes(7 - len(data) % 8) + bytes([len(data) % 256])):
        state[3] ^= word
        mix(2)
        state[0] ^= word
    state[2] ^= 0xFF
    mix(4)
    return state[0] ^ state[1] ^ state[2] ^ state[3]
