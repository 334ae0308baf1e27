"""One fake LUN, and the way of each write and command to it.

The rules are those that Linux 6.12 has shown with its target LIO, open-iscsi and multipath, or stricter ones.
"""

from __future__ import annotations

from collections.abc import Collection, MutableMapping
from typing import Final, Literal

import msgspec

from girginosvm.hypervisor.fake.lun.group import Extents, Group, overlap, without
from girginosvm.hypervisor.fake.lun.hosts import Attachment, Request
from girginosvm.hypervisor.fake.lun.reservations import Reservations

Contents = MutableMapping[str, str]  # the text of each volume, by its path
OLD_DATA: Final = "data from before the pool"
_SCSI_TIME_LIMIT_S: Final = 60  # after which a host sends a command again that the array has dropped without a word


class Remains(msgspec.Struct, array_like=True):
    """Old data in extents that were not overwritten with zeros since."""

    extents: Extents
    text: str


class FakeLun(msgspec.Struct, kw_only=True, omit_defaults=True):
    """Tests change the first group of fields. Hosts are named by their address."""

    size_bytes: int
    data: str = ""  # what somebody else has on it, such as "xfs"
    lacks: list[Literal["reservations", "type", "aptpl", "abort", "reset"]] = []
    reports_aborts: bool = True  # the bit TAS
    abort_waits: bool = False  # PREEMPT AND ABORT waits for slow writes; LIO's does so only for the holder
    ignores_reservation: bool = False  # it takes all commands, but refuses no write
    is_down: bool = False
    is_full: bool = False  # a thin LUN
    write_s: float = 0  # how long a write is in the array before it is on the medium
    path_check_s: float = 0  # how long multipath takes to use a path that has returned

    now_s: float = 0
    reservations: Reservations = msgspec.field(default_factory=Reservations)
    group: Group | None = None
    notes: dict[str, str] = {}
    remains: list[Remains] = []
    hosts: dict[str, Attachment] = {}
    requests: dict[int, Request] = {}
    last_number: int = 0

    def new_number(self) -> int:
        """Return a number for a request or a volume."""
        self.last_number += 1
        return self.last_number

    def submit(self, request: Request, after_s: float = 0) -> int:
        """Begin a write or a command, and return its number."""
        request.at_s = self.now_s + after_s + self.hosts[request.host].late_s.get(request.kind, 0)
        self.requests[number := self.new_number()] = request
        return number

    def pending(self, host: str) -> list[Request]:
        """Return the requests for which the kernel or a program of a host still waits."""
        own = (each for each in self.requests.values() if each.host == host and not each.is_of_earlier_boot)
        return [each for each in own if not each.result]

    def is_open(self, host: str, path: str) -> bool:
        """Return whether a program has an active volume open. One that was killed has, until its writes have ended."""
        is_written = any(each.name == path and each.passes_gate for each in self.pending(host))
        return is_written or bool(self.hosts[host].devices[path].users)

    def old_data_in(self, extents: Extents) -> str:
        """Return what a guest could read there that it has not written."""
        return " ".join(each.text for each in self.remains if overlap(each.extents, extents))

    def lose_power(self) -> None:
        """Forget the writes that are not on the medium, and a reservation without APTPL. Hosts send them again."""
        if not self.reservations.outlasts_power:
            self.reservations.clear()
        for request in self.requests.values():
            if request.stage == "array":
                request.stage, request.at_s = "queued", self.now_s
                request.result = request.result or ("killed" if request.is_of_earlier_boot else "")

    def advance(self, now_s: float, contents: Contents, cut_hosts: Collection[str], *, is_full: bool = False) -> None:
        """Move each request as far as it gets until now."""
        self.now_s = now_s
        for address, host in self.hosts.items():
            self._check_paths(address, is_cut=self.is_down or address in cut_hosts or not host.is_attached)
        has_moved = True
        while has_moved:
            has_moved = any(self._step(each, contents, is_full or self.is_full) for each in self.requests.values())
        self.requests = {number: each for number, each in self.requests.items() if each.is_awaited or not each.result}

    def _check_paths(self, address: str, *, is_cut: bool) -> None:
        host = self.hosts[address]
        # After a boot, the array takes the new logins only when it has ended the writes of the old ones.
        is_cut |= any(
            each.host == address and each.is_of_earlier_boot for each in self.requests.values() if not each.result
        )
        for path in host.paths:
            if is_cut or path.is_cut:
                path.used_from_s = None
            elif path.used_from_s is None:
                path.used_from_s = self.now_s + self.path_check_s
                if host.multipath_key in self.reservations.all_keys():
                    self.submit(Request(kind="register", host=address, key=host.multipath_key, is_awaited=False))

    def _step(self, request: Request, contents: Contents, is_full: bool) -> bool:
        """Move a request by one stage. Returns whether it has moved."""
        if request.result or request.at_s > self.now_s:
            return False
        before = request.stage
        if request.kind == "close":
            self._close_gate(request)
        elif request.kind == "open":
            self._open_gate(request)
        elif request.stage == "program":
            self._leave_program(request)
        elif request.kind in ("register", "preempt", "reset"):
            self._run_command(request)
        elif request.stage == "queued":
            self._send(request, is_full)
        else:
            self.land(request, contents)
            self._answer(request)
        return bool(request.result) or request.stage != before

    def _close_gate(self, request: Request) -> None:
        """The kernel holds new writes back, waits for those below the gate, and then changes the table."""
        request.stage, host = "queued", self.hosts[request.host]
        if not any(each.passes_gate and each.stage != "program" for each in self.pending(request.host)):
            host.gate, host.gate_bytes, request.result = "closed", host.gate_bytes or self.size_bytes, "done"

    def _open_gate(self, request: Request) -> None:
        if not self._is_closing(request.host):
            host = self.hosts[request.host]
            host.gate, host.gate_bytes, request.result = "open", self.size_bytes, "done"

    def _is_closing(self, host: str) -> bool:
        return any(each.kind == "close" and each.stage == "queued" for each in self.pending(host))

    def _leave_program(self, request: Request) -> None:
        if request.passes_gate and self.hosts[request.host].gate != "open":
            request.result = "closed"
        elif not request.passes_gate or not self._is_closing(request.host):
            request.stage = "queued"

    def _send(self, request: Request, is_full: bool) -> None:
        """The array compares a write with the reservation when it arrives. Multipath tries no other path after that."""
        host = self.hosts[request.host]
        ports = host.ports_used(self.now_s)
        if request.kind == "note":  # its program tries one path after the other, and none of them has a queue
            up = host.ports_up()
            ports = [port for port in up if self.reservations.allows_write(host.nexus(port))] or up
            request.result = "" if ports else "closed"
        if not ports:
            return
        host.last_port = next((port for port in ports if port > host.last_port), ports[0])
        request.nexus = host.nexus(host.last_port)
        if not self.ignores_reservation and not self.reservations.allows_write(request.nexus):
            request.result = "refused"
        elif is_full and request.kind in ("write", "fill"):
            request.result = "full"
        else:
            request.stage, request.at_s = "array", self.now_s + self.write_s

    def _answer(self, request: Request) -> None:
        """A host sends a write again that was aborted, or whose answer was lost. So one write can land twice."""
        host = self.hosts[request.host]
        is_lost = request.nexus not in [host.nexus(port) for port in host.ports_up()]
        if request.is_of_earlier_boot or (request.retry_s is None and not is_lost):
            request.result = "done"
        else:
            request.stage, request.at_s, request.retry_s = "queued", self.now_s + (request.retry_s or 0), None

    def _run_command(self, request: Request) -> None:
        host = self.hosts[request.host]
        if request.stage == "array":
            waiting = (self.requests.get(number) for number in request.awaits)
            if not any(each and not each.result and each.retry_s is not None for each in waiting):
                request.result = "done"
        elif not (ports := host.ports_up()):
            return
        elif request.kind == "register":
            for port in ports:
                self.reservations.register(host.nexus(port), request.key)
            self.reservations.reserve(host.nexus(ports[0]))
            request.result = "done"
        elif request.kind == "reset":
            self._abort(request, self._writes_in_array())
        else:
            keys = {number: self._key_of(self.requests[number]) for number in self._writes_in_array()}
            if not any(self.reservations.preempt(host.nexus(port), request.own_key, request.key) for port in ports):
                request.result = "refused"
            else:
                waits = request.aborts and self.abort_waits
                self._abort(request, [number for number, key in keys.items() if key == request.key and waits])

    def _writes_in_array(self) -> list[int]:
        return [
            number for number, each in self.requests.items() if each.nexus and each.stage == "array" and not each.result
        ]

    def _key_of(self, write: Request) -> str:
        return self.reservations.key_of(write.nexus) if write.nexus else ""

    def _abort(self, command: Request, writes: list[int]) -> None:
        """An aborted write still reaches the medium, and the command waits for that."""
        command.stage, command.awaits = "array", writes
        for write in map(self.requests.__getitem__, writes):
            write.retry_s = 0 if self.reports_aborts or write.host == command.host else _SCSI_TIME_LIMIT_S

    def land(self, write: Request, contents: Contents) -> None:
        """Put a write on the medium. It changes whichever volume has its extents now."""
        if write.kind == "metadata":
            self._replace_group(write.group, contents)
        elif write.kind == "note":
            self.notes.pop(write.name, None)
            self.notes.update({} if write.text is None else {write.name: write.text})
        else:
            hit = [path for path, volume in self._volumes().items() if overlap(volume, write.extents)]
            contents.update(dict.fromkeys(hit, write.text or ""))
            if write.kind == "fill":
                left = (Remains(without(each.extents, write.extents), each.text) for each in self.remains)
                self.remains = [each for each in left if each.extents]
            elif not hit:
                self.remains.append(Remains(write.extents, write.text or ""))

    def _volumes(self) -> dict[str, Extents]:
        return {path: volume.extents for path, volume in self.group.volumes.items()} if self.group else {}

    def _replace_group(self, group: Group | None, contents: Contents) -> None:
        """The data stays in the extents of a volume that is gone, and shows in the volume that gets them."""
        old, new = self.group.volumes if self.group else {}, group.volumes if group else {}
        kept = {path for path in old.keys() & new.keys() if old[path].uuid == new[path].uuid}
        for path in sorted(old.keys() - kept):
            if text := contents.get(path):
                self.remains.append(Remains(old[path].extents, text))
        for path, volume in new.items():
            if path not in kept:
                contents[path] = self.old_data_in(volume.extents)
            elif text := self.old_data_in(without(volume.extents, old[path].extents)):
                contents[path] = contents.get(path, "") + text
        if not self.group or not group:
            self.notes = {}
        self.group, self.data = group, ""

    def boot(self, address: str) -> None:
        """Let a host lose its gate, its volumes, and all that has not reached the array. Its registrations stay."""
        host = self.hosts[address]
        host.gate, host.gate_bytes, host.devices = "missing", 0, {}
        for request in self.requests.values():
            if request.host == address:
                request.is_awaited, request.is_of_earlier_boot = False, True
                request.result = request.result or ("" if request.stage == "array" else "killed")
