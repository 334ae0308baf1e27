"""Requests leases for the VMs of this host, and grants them to other hosts.

It needs neither the agent nor Raft, so their faults disconnect no VM. But a host that has lost both the agent and a
guest can do nothing for that VM. The guard then lets its lease end, and the standby node takes it over.

A datagram is an HMAC-SHA256, with the secret of the VM's replicated disks, and a message in JSON. A grant repeats the
random number of its request. An offer says that the sender cannot serve the VM; releases before 0.4.0 drop it.

A request first leaves from a port that the kernel chooses. The host tracks that as a connection of its own, which
firewalld lets pass while it reloads. Every other attempt leaves from the guard's own port, which needs no entry in a
full table of connections.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
import hmac
import secrets
from collections.abc import Iterator
from typing import Any, Final, Literal

import msgspec

from girginosvm.core.clock import Clock
from girginosvm.core.errors import HostError
from girginosvm.core.host import leases
from girginosvm.core.host.host_shutdown import HostShutdown
from girginosvm.core.host.leases import LeaseSpec
from girginosvm.core.logger import Logger
from girginosvm.core.parsing.host_port import parse_host_port
from girginosvm.hypervisor.lease.files import LeaseFiles
from girginosvm.hypervisor.lease.frame_filter import RENEWALS, FrameFilter, restricted_subjects
from girginosvm.hypervisor.lease.guests import WorkingGuests, working_guests

_IDLE_INTERVAL_S: Final = 1.0
_RESTORE_INTERVAL_S: Final = 0.1
_MAC_BYTES: Final = 32
_MAX_DATAGRAM_BYTES: Final = 256
_socket_address: Final = functools.lru_cache(maxsize=1024)(parse_host_port)


class LeaseMessage(msgspec.Struct, frozen=True, array_like=True):
    """A request, the answer to it, or an offer."""

    kind: Literal["request", "grant", "offer"]
    vm: str
    nonce: str
    wait_ms: int


def sign(message: LeaseMessage, secret: str) -> bytes:
    """Return the datagram for a message."""
    body = msgspec.json.encode(message)
    return hmac.digest(f"lease {secret}".encode(), body, "sha256") + body


class Guard(asyncio.DatagramProtocol):
    """The guard of one host. It opens its port with the first lease.

    It grants nothing once ``shutdown`` has begun. The other hosts then end the protection of their VMs, while this one
    still has its vote and its copies.
    """

    def __init__(
        self,
        files: LeaseFiles,
        frame_filter: FrameFilter,
        clock: Clock,
        log: Logger,
        shutdown: HostShutdown | None = None,
        guests: WorkingGuests = working_guests,
    ) -> None:
        self._shutdown = shutdown
        self._guests = guests
        self._given_up: set[str] = set()
        self._files = files
        self._filter = frame_filter
        self._clock = clock
        self._log = log
        self._specs: dict[str, LeaseSpec] = {}
        # Both by the address of this host: the sockets at that address, and those at any port of it.
        self._transports: dict[str, asyncio.DatagramTransport] = {}
        self._tracked: dict[str, asyncio.DatagramTransport] = {}
        self._restored: tuple[list[str], list[str]] | None = None
        self._nonce = ""
        self._unanswered: dict[str, LeaseSpec] = {}
        self._granted: list[LeaseSpec] = []
        self._all_answered = asyncio.Event()
        self._errors: dict[str, str] = {}

    async def run(self) -> None:
        """Run until it is cancelled."""
        try:
            while True:
                started_ms, interval_s = self._clock.monotonic_ms(), _IDLE_INTERVAL_S
                with self._log_failure(""):
                    interval_s = await self._run_round()
                await asyncio.sleep(interval_s - (self._clock.monotonic_ms() - started_ms) / 1000)
        finally:
            for transport in (*self._transports.values(), *self._tracked.values()):
                transport.close()

    @contextlib.contextmanager
    def _log_failure(self, address: str) -> Iterator[None]:
        """Log an error of the host instead of raising it, unless it is the same as the last time."""
        last_error = self._errors.pop(address, "")
        try:
            yield
        except (OSError, HostError) as error:
            self._errors[address] = str(error)
            if str(error) != last_error:
                self._log.error("guard.failed", address=address, detail=str(error))

    async def _run_round(self) -> float:
        """Renew all leases. Returns the seconds from the beginning of this round to the next one."""
        self._specs = specs = self._files.specs()
        if active := [spec for spec in specs.values() if spec.role != "none"]:
            await self._listen({own for spec in active for own, _ in spec.paths if own})
        # The agent may have changed the filter while the guard restored it.
        is_outdated = self._restored not in (None, restricted_subjects(specs.values()))
        self._restored = None
        if is_outdated or (any(spec.closed for spec in specs.values()) and not await self._filter.can_close()):
            await self._restore_filter()
        held = self._served([spec for spec in active if spec.role != "grant"])
        if not held:
            return _IDLE_INTERVAL_S
        self._send_offers(held)
        wait_ms = min(spec.wait_ms for spec in held)
        limit_ms = int(wait_ms * leases.RENEWAL_LIMIT)
        number, requested_ms = secrets.randbits(31), self._clock.monotonic_ms()
        if not await self._filter.begin_renewal(number, limit_ms):
            await self._restore_filter()
            return _RESTORE_INTERVAL_S
        await self._renew(held, number, requested_ms, limit_ms)
        return wait_ms * leases.RENEWAL_INTERVAL / 1000

    def _served(self, specs: list[LeaseSpec]) -> list[LeaseSpec]:
        """Return the leases of the VMs that have a guest here, or an agent that can start one or give the VM away."""
        alive_ms = self._files.agent_alive_ms() if specs else None
        is_agent_gone = alive_ms is not None and self._clock.monotonic_ms() - alive_ms > leases.AGENT_SILENCE_MS
        working = self._guests() if is_agent_gone else None
        given_up = set() if working is None else {spec.vm for spec in specs}.difference(working)
        for vm in sorted(given_up - self._given_up):
            self._log.warning("guard.lease-given-up", vm=vm, detail="neither its guest nor the agent works here")
        self._given_up = given_up
        return [spec for spec in specs if spec.vm not in given_up]

    async def _restore_filter(self) -> None:
        self._log.warning("guard.filter-missing", detail="another program has deleted the nftables table")
        self._restored = restricted_subjects(self._files.specs().values())
        await self._filter.enforce(*self._restored)

    async def _listen(self, addresses: set[str]) -> None:
        """Receive on exactly these addresses. One that the host lacks does not stop the leases on the other."""
        for transports in (self._transports, self._tracked):
            for address in transports.keys() - addresses:
                transports.pop(address).close()
        for address in sorted(addresses - (self._transports.keys() & self._tracked.keys())):
            host, own_port = _socket_address(address)
            with self._log_failure(address):
                for transports, port in ((self._transports, own_port), (self._tracked, 0)):
                    if address not in transports:
                        transports[address], _ = await asyncio.get_running_loop().create_datagram_endpoint(
                            lambda: self, local_addr=(host, port)
                        )

    async def _renew(self, specs: list[LeaseSpec], number: int, requested_ms: int, limit_ms: int) -> None:
        """Ask the standby nodes until the kernel's limit. Each attempt ends with a renewal of what was granted by then,
        so a standby node that does not answer delays the leases of the others by one attempt only."""
        self._nonce = secrets.token_hex(16)
        self._unanswered, self._granted = {spec.vm: spec for spec in specs}, []
        self._all_answered.clear()
        for attempt in range(RENEWALS):
            for spec in self._unanswered.values():
                request = LeaseMessage("request", spec.vm, self._nonce, spec.wait_ms)
                self._send(spec, request, is_tracked=attempt % 2 == 0)
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(limit_ms / 1000 / (RENEWALS + 1)):
                    await self._all_answered.wait()
            granted, self._granted = self._granted, []
            durations_ms = {name: int(spec.wait_ms * leases.DURATION) for spec in granted for name in spec.subjects}
            if granted and await self._filter.renew(number + attempt, durations_ms):
                for spec in granted:
                    self._files.record_renewal(spec.vm, requested_ms)
            if not (self._unanswered or self._granted) or self._clock.monotonic_ms() >= requested_ms + limit_ms:
                return

    def _send_offers(self, specs: list[LeaseSpec]) -> None:
        offers, now_ms = self._files.offers(), self._clock.monotonic_ms()
        for spec in specs:
            if now_ms < offers.get(spec.vm, 0):
                self._send(spec, LeaseMessage("offer", spec.vm, "", spec.wait_ms))

    def _send(self, spec: LeaseSpec, message: LeaseMessage, *, is_tracked: bool = False) -> None:
        for own, peer in spec.paths:
            if peer and (transport := (self._tracked if is_tracked else self._transports).get(own)):
                transport.sendto(sign(message, spec.secret), _socket_address(peer))

    def datagram_received(self, data: bytes, addr: Any) -> None:
        """Handle a request, a grant or an offer. Everything else is dropped without an answer."""
        try:
            message = msgspec.json.decode(data[_MAC_BYTES:_MAX_DATAGRAM_BYTES], type=LeaseMessage)
        except msgspec.DecodeError, UnicodeDecodeError:
            return
        spec = self._specs.get(message.vm)
        if spec is None or not hmac.compare_digest(data, sign(message, spec.secret)):
            return
        if message.kind == "request" and spec.role == "grant":
            if not (self._shutdown and self._shutdown.has_begun()):
                self._grant(message, addr)
        elif message.kind == "request":
            self._files.record_refusal(message.vm, self._clock.monotonic_ms())
        elif message.kind == "offer" and spec.role == "grant":
            self._files.record_offer(message.vm, self._clock.monotonic_ms())
        elif message.kind == "grant" and message.nonce == self._nonce and message.vm in self._unanswered:
            self._granted.append(self._unanswered.pop(message.vm))
            if not self._unanswered:
                self._all_answered.set()

    def _grant(self, request: LeaseMessage, sender: tuple[Any, ...]) -> None:
        """Record the grant first, and check the role afterwards. The agent changes the role first, and reads the record
        afterwards. So it knows of every grant that is ever sent."""
        self._files.record_grant(request.vm, self._clock.monotonic_ms(), request.wait_ms)
        spec = self._files.spec(request.vm)
        if spec is not None and spec.role == "grant":
            # The grant takes the way of its request, and goes to no other host than the lease names.
            paths = [(own, _socket_address(peer)) for own, peer in spec.paths if peer]
            back = [(own, sender[:2]) for own, (host, _) in paths if host == sender[0]]
            for own, address in (back or paths)[:1]:
                if transport := self._transports.get(own):
                    transport.sendto(sign(msgspec.structs.replace(request, kind="grant"), spec.secret), address)
