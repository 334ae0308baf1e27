"""Issues the tickets for consoles, and connects a console on this node or on the VM's."""

from __future__ import annotations

import asyncio
import contextlib
import re
import secrets
from collections.abc import Awaitable, Callable
from typing import Final, NamedTuple
from weakref import WeakValueDictionary

from girginosvm.core.access import Actor, authorize
from girginosvm.core.action import Command
from girginosvm.core.errors import Conflict, Problem, Unauthenticated, Unavailable
from girginosvm.core.host.consoles import Channel, ConsoleKind
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.grant.decision import may_use
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.vm.console.requests import ConsoleTicket, CreateConsoleTicket, RecordConsole
from girginosvm.features.vm.console.shared_serial import SharedSerial
from girginosvm.features.vm.vm.on_host.serial_log import SerialReader
from girginosvm.features.vm.vm.queries import node_id_of
from girginosvm.http.backend import Caller, RedeemedTicket
from girginosvm.state.reader import Reader

TICKET_VALID_S: Final = 5
_MAX_TICKETS: Final = 1000
_MAX_TICKETS_PER_USER: Final = 50
_HISTORY_BYTES: Final = 2048  # so that the user sees the prompt
_TERMINAL_QUERY: Final = re.compile(rb"\x1b(\[[?>=]?[\d;]*(\$p|[cnt])|[P\]][^\x07\x1b]*(\x07|\x1b\\))")


class _Ticket(NamedTuple):
    grant: RedeemedTicket
    expires_at_ms: int


class Consoles:
    """Tickets exist only in this process."""

    def __init__(self, context: NodeContext, execute: Callable[[Command, Actor], Awaitable[object]]) -> None:
        self._context = context
        self._execute = execute
        self._tickets: dict[str, _Ticket] = {}
        self._serial_ports: dict[str, SharedSerial] = {}
        # One lock for each VM, so that a QEMU that hangs delays only its own console.
        self._opening: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()
        self._reports: set[asyncio.Task[None]] = set()

    async def create_ticket(self, request: CreateConsoleTicket, caller: Caller) -> ConsoleTicket:
        """``request`` is authorized, and has the id of the VM."""
        await self._context.read(lambda reader: require_guest(reader, request.vm))
        now_ms = self._context.clock.monotonic_ms()
        self._tickets = {text: ticket for text, ticket in self._tickets.items() if ticket.expires_at_ms > now_ms}
        own_count = sum(_user_of(ticket.grant.caller) == _user_of(caller) for ticket in self._tickets.values())
        if len(self._tickets) >= _MAX_TICKETS or own_count >= _MAX_TICKETS_PER_USER:
            raise Unavailable(
                "too-many-listeners", phrase("too many consoles are being opened"), retry_after_s=TICKET_VALID_S
            )
        text = secrets.token_urlsafe(32)
        self._tickets[text] = _Ticket(RedeemedTicket(caller, request.vm, request.kind), now_ms + TICKET_VALID_S * 1000)
        return ConsoleTicket(f"/v1/consoles/{text}", TICKET_VALID_S)

    async def redeem(self, text: str, authenticate: Callable[[str, str], Awaitable[Caller]]) -> RedeemedTicket:
        """See ``Backend.redeem_ticket``. ``authenticate`` finds the caller for a token and an address."""
        ticket = self._tickets.pop(text, None)
        if ticket is None or ticket.expires_at_ms <= self._context.clock.monotonic_ms():
            detail = phrase(
                "the ticket for the console is unknown, was used already, or is older than {ticket_valid_s} s",
                ticket_valid_s=TICKET_VALID_S,
            )
            raise Unauthenticated("ticket-invalid", detail, hint=phrase("open the console again"))
        if token := ticket.grant.caller.token:
            actor = (await authenticate(token, ticket.grant.caller.address)).actor
            assert actor is not None
            permission = CreateConsoleTicket.action.permission
            if not await self._context.read(lambda reader: may_use(reader, actor, permission, ticket.grant.vm)):
                authorize(actor, permission)
        # The console does not wait for a quorum.
        report = asyncio.create_task(self._record(ticket.grant))
        self._reports.add(report)
        report.add_done_callback(self._reports.discard)
        return ticket.grant

    async def open(self, vm: str, kind: ConsoleKind, *, forwarded: bool) -> Channel:
        """See ``Backend.open_console``."""
        node = await self._context.read(lambda reader: node_id_of(reader, vm))
        if node != self._context.node:
            if forwarded:
                raise Unavailable("vm-elsewhere", phrase("VM {vm} has moved to another node", vm=vm), retry_after_s=1)
            return await self._context.peers.open_console(node, vm, kind)
        if kind == "vnc":
            return await self._context.host.consoles.open(vm, kind)
        is_handed_over = await self._context.read(lambda reader: has_come_to_customer(reader, vm))
        history = b"" if is_handed_over else await asyncio.to_thread(self._read_history, vm)
        async with self._opening.setdefault(vm, asyncio.Lock()):
            self._serial_ports = {other: port for other, port in self._serial_ports.items() if port.is_open}
            if vm not in self._serial_ports:
                port = await self._context.host.consoles.open(vm, kind)
                self._serial_ports[vm] = SharedSerial(port)
            return self._serial_ports[vm].join(history)

    def _read_history(self, vm: str) -> bytes:
        with contextlib.closing(SerialReader(self._context.serial_log_path(vm), tail=_HISTORY_BYTES)) as log:
            return without_terminal_queries(log.read(_HISTORY_BYTES))

    async def _record(self, grant: RedeemedTicket) -> None:
        actor, context = grant.caller.actor, self._context
        assert actor is not None  # only an authorized caller gets a ticket
        context.log.info("console.opened", vm=grant.vm, kind=grant.kind, user=actor.name, address=grant.caller.address)
        try:
            record = RecordConsole(vm=grant.vm, node=context.node, user=actor.name, kind=grant.kind)
            await self._execute(record, actor.through_node())
        except Problem as problem:
            context.log.warning("console.not-recorded", vm=grant.vm, detail=problem.detail)


def _user_of(caller: Caller) -> str:
    return caller.actor.id if caller.actor else ""


def without_terminal_queries(output: bytes) -> bytes:
    """A terminal would answer old requests for its status or position, and the guest would take that as input."""
    return _TERMINAL_QUERY.sub(b"", output)


def has_come_to_customer(reader: Reader, vm: str) -> bool:
    """Return whether a VM is older than its customer's ownership. Its serial log then has the output of others."""
    sql = "SELECT 1 FROM vm JOIN vm_owner w ON w.vm = vm.id WHERE vm.id = ? AND since_index > vm.created_index"
    return reader.one(sql, (vm,)) is not None


def require_guest(reader: Reader, vm: str) -> None:
    """Raise Conflict ``vm-off`` if a VM has no console.

    While a VM is to start, its state in the database may be old: without a quorum its node cannot report.
    """
    row = reader.one("SELECT name, power, state FROM vm LEFT JOIN vm_found ON vm = id WHERE id = ?", (vm,))
    if row and row["power"] == "off" and row["state"] not in ("running", "paused"):
        detail = phrase("VM {name} has no console: it is off", name=row["name"])
        raise Conflict("vm-off", detail, hint=phrase("start it: girginosvm vm start {name}", name=row["name"]))
