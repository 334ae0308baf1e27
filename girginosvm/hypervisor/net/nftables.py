"""Writes and lists nftables tables with nft(8), and notices when another program changes them."""

from __future__ import annotations

import asyncio
import errno
import socket
import struct
from collections import Counter
from collections.abc import AsyncIterator, Iterable, Iterator, Mapping
from typing import Any, Final

import msgspec

from girginosvm.core.errors import HostError
from girginosvm.hypervisor.process import run, run_checked

_LISTING_BYTES: Final = 256 << 20
# linux/netfilter/nfnetlink.h, nf_tables.h
_NETLINK_NETFILTER: Final = 12
_NFTABLES_GROUP: Final = 1 << 6
_END_OF_TRANSACTION: Final = 0x0A0F
_SO_RCVBUFFORCE: Final = 33
_QUEUE_BYTES: Final = 16 << 20


def chain(name: str, lines: Iterable[str]) -> str:
    """Return the definition of a chain. The first line of a base chain names its hook."""
    return f"  chain {name} {{\n" + "".join(f"    {line}\n" for line in lines) + "  }\n"


def hook(name: str, priority: int, kind: str = "filter") -> str:
    """Return the first line of a base chain."""
    return f"type {kind} hook {name} priority {priority}; policy accept;"


def one_of(values: Iterable[object]) -> str:
    """Return a value or a set of them. Each set makes later transactions slower, so a single value gets none."""
    texts = list(dict.fromkeys(map(str, values)))
    return texts[0] if len(texts) == 1 else f"{{ {', '.join(texts)} }}"


def delete_table(table: str) -> str:
    """Return the commands that delete a table, given with its family, if it exists."""
    return f"table {table}\ndelete table {table}\n"


def replace_rules(table: str, definitions: str) -> str:
    """Return the commands that replace all rules of a table. Its chains stay: while one base chain replaces another, a
    packet can find both empty."""
    return (
        f"table {table}\nflush table {table}\ntable {table} {{\n{definitions}}}\n"
        if definitions
        else delete_table(table)
    )


async def list_objects(*what: str, is_terse: bool = False) -> list[dict[str, Any]]:
    """Return the objects of ``nft list`` (libnftables-json(5)); none if the table does not exist.

    A terse listing has no elements of sets.
    """
    result = await run("nft", "-jt" if is_terse else "-j", "list", *what, max_bytes=_LISTING_BYTES, timeout_s=120)
    if result.code and ("No such file" in result.err or "does not exist" in result.err):
        return []
    if result.code or result.truncated:
        reason = result.err.strip()[:500] or f"nft listed more than {_LISTING_BYTES:,} bytes"
        raise HostError("filter-unreadable", f"cannot read the filters of VMs: {reason}")
    objects: list[dict[str, Any]] = msgspec.json.decode(result.out)["nftables"]
    return objects


class Tables:
    """The tables of one name, in all families. The kernel reports each transaction, so they need not be listed to know
    that they are unchanged. With 1,000 VMs that would take seconds."""

    def __init__(self, name: str) -> None:
        self._name = name
        self._socket: socket.socket | None = None
        self._transactions: Counter[str] = Counter()  # by "ours" and "all", since the last complete write
        self._is_affected = False  # by the transaction that is being reported
        self._written: Mapping[str, str] | None = None

    def __del__(self) -> None:
        if self._socket is not None:
            self._socket.close()

    def are_changed(self) -> bool:
        """Whether another program may have changed them since the first call, or the last complete write."""
        self._receive()
        return self._transactions["all"] > self._transactions["ours"]

    def forget_changes(self) -> None:
        """Take the tables as they are now, before several transactions write all of them again."""
        self._receive()
        self._transactions.clear()

    async def write(self, script: str, *, is_complete: bool) -> None:
        """Run one transaction. ``is_complete``: it does not depend on what the tables had before."""
        self._receive()
        if is_complete:
            self._transactions.clear()
        self._transactions["ours"] += 1
        try:
            await run_checked("nft", "-f", "-", stdin=script.encode(), timeout_s=120, ends_with_us=True)
        except BaseException:
            self._transactions["ours"] -= 2 if is_complete else 1
            raise
        self._receive()
        self._transactions["ours"] = min(self._transactions["ours"], self._transactions["all"])

    async def ensure(self, definitions: Mapping[str, str]) -> bool:
        """Write the table of each family, unless it has these definitions. Returns whether it was written."""
        is_changed = self.are_changed()
        if definitions == self._written and not is_changed:
            return False
        script = "".join(
            (delete_table(f"{family} {self._name}") if is_changed else "")
            + replace_rules(f"{family} {self._name}", text)
            for family, text in definitions.items()
        )
        await self.write(script, is_complete=True)
        self._written = definitions
        return True

    async def changes(self) -> AsyncIterator[None]:
        """Yield when another program has changed them."""
        loop, readable, monitor = asyncio.get_running_loop(), asyncio.Event(), self._monitor()
        loop.add_reader(monitor, readable.set)
        try:
            while await readable.wait():
                readable.clear()
                if self.are_changed():
                    yield
        finally:
            loop.remove_reader(monitor)

    def _monitor(self) -> socket.socket:
        if self._socket is None:
            try:
                monitor = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_NONBLOCK, _NETLINK_NETFILTER)
                monitor.setsockopt(socket.SOL_SOCKET, _SO_RCVBUFFORCE, _QUEUE_BYTES)
                monitor.bind((0, _NFTABLES_GROUP))
            except OSError as error:
                raise HostError("filter-unreadable", f"cannot watch the filters of VMs: {error.strerror}") from error
            self._socket = monitor
        return self._socket

    def _receive(self) -> None:
        """Count the reported transactions. If reports were lost, those and the waiting ones count as one."""
        count, has_lost = 0, False
        while True:
            try:
                data = self._monitor().recv(1 << 16)
            except OSError as error:
                if error.errno != errno.ENOBUFS:
                    break
                has_lost = True
                continue
            for kind, table in _reports(data):
                if kind == _END_OF_TRANSACTION:
                    count, self._is_affected = count + self._is_affected, False
                elif table == self._name.encode():
                    self._is_affected = True
        self._is_affected &= not has_lost
        self._transactions["all"] += 1 if has_lost else count


def _reports(data: bytes) -> Iterator[tuple[int, bytes]]:
    """The type of each netlink message, and its first attribute, which is the name of the table."""
    offset = 0
    while offset + 24 <= len(data):
        length, kind, attribute_length = struct.unpack_from("=IH14xH", data, offset)
        yield kind, data[offset + 24 : offset + 20 + attribute_length].rstrip(b"\0")
        offset += (length + 3) & ~3
