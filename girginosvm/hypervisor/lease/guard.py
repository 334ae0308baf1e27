"""Requests leases for the VMs of this host, and grants them to other hosts.

It needs neither the agent nor Raft, so their faults disconnect no VM. A datagram is an HMAC-SHA256, with the secret of
the VM's replicated disks, and a message in JSON. A grant repeats the random number of its request.
"""

from __future__ import annotations

import asyncio
import contextlib
import hmac
import secrets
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
from girginosvm.hypervisor.lease.frame_filter import FrameFilter, enforced_subjects

_IDLE_INTERVAL_S: Final = 1.0
_ATTEMPTS: Final = 4  # in the first half of the interval
_MAC_BYTES: Final = 32
_MAX_DATAGRAM_BYTES: Final = 256


class LeaseMessage(msgspec.Struct, frozen=True, array_like=True):
    """A request, or the answer to it."""

    kind: Literal["request", "grant"]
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
    ) -> None:
        self._shutdown = shutdown
        self._files = files
        self._filter = frame_filter
        self._clock = clock
        self._log = log
        self._specs: dict[str, LeaseSpec] = {}
        self._transport: asyncio.DatagramTransport | None = None
        self._address = ""
        self._nonce = ""
        self._unanswered: dict[str, LeaseSpec] = {}
        self._all_answered = asyncio.Event()

    async def run(self) -> None:
        """Run until it is cancelled."""
        last_error = ""
        try:
            while True:
                started_ms, interval_s = self._clock.monotonic_ms(), _IDLE_INTERVAL_S
                try:
                    interval_s, last_error = await self._run_round(), ""
                except (OSError, HostError) as error:
                    if str(error) != last_error:
                        self._log.error("guard.failed", address=self._address, detail=str(error))
                    last_error = str(error)
                await asyncio.sleep(interval_s - (self._clock.monotonic_ms() - started_ms) / 1000)
        finally:
            self._close()

    async def _run_round(self) -> float:
        """Renew all leases. Returns the seconds from the beginning of this round to the next one."""
        self._specs = {vm: spec for vm, spec in self._files.specs().items() if spec.role != "none"}
        await self._listen(next((spec.address for spec in self._specs.values()), self._address))
        held = [spec for spec in self._specs.values() if spec.role != "grant"]
        if not held:
            return _IDLE_INTERVAL_S
        wait_ms = min(spec.wait_ms for spec in held)
        interval_s = wait_ms * leases.RENEWAL_INTERVAL / 1000
        number, requested_ms = secrets.randbits(32), self._clock.monotonic_ms()
        if not await self._filter.begin_renewal(number, int(wait_ms * leases.RENEWAL_LIMIT)):
            self._log.warning("guard.filter-missing", detail="another program has deleted the nftables table")
            await self._filter.enforce(enforced_subjects(self._files.specs().values()))
            return interval_s / _ATTEMPTS
        granted = await self._request(held, interval_s / 2)
        durations_ms = {name: int(spec.wait_ms * leases.DURATION) for spec in granted for name in spec.subjects}
        if granted and await self._filter.renew(number, durations_ms):
            for spec in granted:
                self._files.record_renewal(spec.vm, requested_ms)
        return interval_s

    async def _listen(self, address: str) -> None:
        if address and (address != self._address or self._transport is None):
            self._close()
            self._address = address
            self._transport, _ = await asyncio.get_running_loop().create_datagram_endpoint(
                lambda: self, local_addr=parse_host_port(address)
            )

    def _close(self) -> None:
        if self._transport is not None:
            self._transport.close()
            self._transport = None

    async def _request(self, specs: list[LeaseSpec], timeout_s: float) -> list[LeaseSpec]:
        """Ask the standby nodes, and return the leases that they have granted."""
        self._nonce = secrets.token_hex(16)
        self._unanswered = {spec.vm: spec for spec in specs}
        self._all_answered.clear()
        for _ in range(_ATTEMPTS):
            for spec in self._unanswered.values():
                self._send(spec, LeaseMessage("request", spec.vm, self._nonce, spec.wait_ms))
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(timeout_s / _ATTEMPTS):
                    await self._all_answered.wait()
        return [spec for spec in specs if spec.vm not in self._unanswered]

    def _send(self, spec: LeaseSpec, message: LeaseMessage) -> None:
        if self._transport is not None and spec.peer_address:
            self._transport.sendto(sign(message, spec.secret), parse_host_port(spec.peer_address))

    def datagram_received(self, data: bytes, addr: Any) -> None:
        """Handle a request or a grant. Everything else is dropped without an answer."""
        try:
            message = msgspec.json.decode(data[_MAC_BYTES:_MAX_DATAGRAM_BYTES], type=LeaseMessage)
        except (msgspec.DecodeError, UnicodeDecodeError):
            return
        spec = self._specs.get(message.vm)
        if spec is None or not hmac.compare_digest(data, sign(message, spec.secret)):
            return
        if message.kind == "request" and spec.role == "grant":
            if not (self._shutdown and self._shutdown.has_begun()):
                self._grant(message)
        elif message.kind == "grant" and message.nonce == self._nonce:
            self._unanswered.pop(message.vm, None)
            if not self._unanswered:
                self._all_answered.set()

    def _grant(self, request: LeaseMessage) -> None:
        """Record the grant first, and check the role afterwards. The agent changes the role first, and reads the record
        afterwards. So it knows of every grant that is ever sent."""
        self._files.record_grant(request.vm, self._clock.monotonic_ms() + request.wait_ms)
        spec = self._files.spec(request.vm)
        if spec is not None and spec.role == "grant":
            self._send(spec, msgspec.structs.replace(request, kind="grant"))
