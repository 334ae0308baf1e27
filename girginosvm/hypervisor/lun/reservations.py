"""Reads and changes the persistent reservation of a LUN, path by path.

multipath takes no part in it: ``mpathpersist`` has multipathd register paths again by itself, which can undo a fence.
"""

from __future__ import annotations

import asyncio
import contextlib
import re
from collections.abc import Callable
from pathlib import Path
from typing import Final

from girginosvm.core.errors import HostError
from girginosvm.core.storage.lun import RESERVATION_TYPE, LunReservation
from girginosvm.core.texts.phrases import phrase
from girginosvm.hypervisor.lun import devices, programs, scsi, service
from girginosvm.hypervisor.lun.programs import Output, Work
from girginosvm.hypervisor.lun.scsi import Command, Order

# A question that has no answer after this time is also asked on the next path.
_NEXT_PATH_S: Final = 1.0
_CONTROL_PAGE: Final = 0x0A
_MODE_HEADERS: Final[dict[Command, int]] = {"MODE SENSE(10)": 8, "MODE SENSE(6)": 4}  # their bytes
_TAS: Final = 0x40
_TYPES: Final = {
    "Write Exclusive": 1,
    "Exclusive Access": 3,
    "Write Exclusive, registrants only": 5,
    "Exclusive Access, registrants only": 6,
    "Write Exclusive, all registrants": RESERVATION_TYPE,
    "Exclusive Access, all registrants": 8,
}
_OBSOLETE_TYPE: Final = 2


class Reservations:
    """The SCSI commands for one LUN. Each begins on the path that has answered last."""

    def __init__(self, work: Work, runtime_dir: Path) -> None:
        self._work, self._wwid, self._runtime_dir = work, work.wwid, runtime_dir
        self._last_path = ""

    async def read(self) -> LunReservation:
        """Return the type of the reservation and the registered keys."""
        keys = self._work.start(self._ask("READ KEYS", parse_keys))
        return LunReservation(type=await self._ask("READ RESERVATION", parse_type), keys=await keys)

    async def capabilities(self) -> tuple[bool, bool]:
        """Return whether the array offers our type of reservation, and whether it offers APTPL."""
        try:
            return await self._ask("REPORT CAPABILITIES", parse_capabilities)
        except _UnsupportedError:
            return False, False

    async def reports_aborts(self) -> bool:
        """Return the bit TAS. It counts as 0 if the array does not show its control mode page."""
        for command, header_bytes in _MODE_HEADERS.items():
            with contextlib.suppress(_UnsupportedError):
                return parse_tas(await self._ask(command, lambda output: output.out), header_bytes)
        return False

    async def register(self, key: str, lock: int) -> None:
        """Register each connected path, and reserve the LUN. A path that fails counts as one that is down."""
        outputs = {path: await self._send("REGISTER", path, key, lock=lock) for path in self._paths()}
        registered = [path for path, output in outputs.items() if not output.code]
        if not registered:
            raise self._error("REGISTER", list(outputs.values()))
        # This changes nothing if the LUN has our type already. A conflict means another type, or a fence meanwhile.
        # The caller sees both when it reads the reservation.
        self._last_path = registered[0]
        await self._change("RESERVE", key, lock=lock)

    async def preempt(self, own_key: str, key: str, *, aborts: bool) -> bool:
        """Remove a key. Returns False after a conflict."""
        return await self._change("PREEMPT AND ABORT" if aborts else "PREEMPT", own_key, key)

    async def clear(self, own_key: str, lock: int) -> None:
        """Remove the reservation and all keys, unless there are none."""
        # Linux's target answers "not ready" to this command while there is no reservation.
        if (await self.read()).keys and not await self._change("CLEAR", own_key, lock=lock):
            raise programs.refusal(self._wwid)

    async def reset(self) -> None:
        """Reset the LUN."""
        outputs = []
        for path in self._paths():
            outputs.append(await self._send("LOGICAL UNIT RESET", path))
            if not outputs[-1].code:
                return
        # The kernel reports a reset that the array has rejected like one that was lost on its way.
        await self._ask("READ KEYS", parse_keys)
        detail = phrase(
            "LUN {wwid} answers, but its reset (LOGICAL UNIT RESET) has failed on each path: {reason}; "
            "a fence needs that command",
            wwid=self._wwid,
            reason=outputs[-1].reason,
        )
        raise HostError("pool-unsuitable", detail)

    async def _change(self, command: Command, key: str, victim: str = "", lock: int | None = None) -> bool:
        """Try one path after the other, and return False after a conflict. Even then the next path is tried: the
        first may have been down when this host registered."""
        outputs = []
        for path in self._paths():
            outputs.append(await self._send(command, path, key, victim, lock))
            if not outputs[-1].code:
                return True
        if any(output.code == scsi.CONFLICT for output in outputs):
            return False
        raise self._error(command, outputs)

    async def _ask[T](self, command: Command, parse: Callable[[Output], T]) -> T:
        """Return the first answer to a question. A path that has just failed does not delay it for long."""
        waiting, outputs = self._paths(), []
        asked: set[asyncio.Task[Output]] = set()
        while waiting or asked:
            if waiting:
                asked.add(self._work.start(self._send(command, waiting.pop(0))))
            done, asked = await asyncio.wait(
                asked, timeout=_NEXT_PATH_S if waiting else None, return_when=asyncio.FIRST_COMPLETED
            )
            for output in (task.result() for task in done):
                if not output.code:
                    try:
                        return parse(output)
                    except ValueError as error:
                        raise programs.failure(self._wwid, command, output.text[:200]) from error
                outputs.append(output)
        raise self._error(command, outputs)

    async def _send(
        self, command: Command, path: str, key: str = "", victim: str = "", lock: int | None = None
    ) -> Output:
        output = await service.send(self._runtime_dir, Order(command, self._wwid, path, key, victim), lock)
        if not output.code:
            self._last_path = path
        return output

    def _paths(self) -> list[str]:
        return sorted(devices.find_lun(self._wwid).require_paths(), key=lambda path: path != self._last_path)

    def _error(self, command: Command, outputs: list[Output]) -> HostError:
        """Return the error for a command that has failed on each path. An answer of the array says the most."""
        codes = {output.code for output in outputs}
        if codes.intersection(scsi.UNSUPPORTED):
            detail = phrase(
                "the array rejects the command {command} for LUN {wwid}; a pool needs persistent reservations of "
                "SCSI-3, so turn them on in the array, or use another one",
                command="REGISTER (APTPL)" if command == "REGISTER" else command,
                wwid=self._wwid,
            )
            return _UnsupportedError("pool-unsuitable", detail)
        if scsi.CONFLICT in codes:
            return programs.refusal(self._wwid)
        if scsi.WRITE_PROTECTED in codes:
            detail = phrase("the array has LUN {wwid} read-only for this node; allow it to write", wwid=self._wwid)
            return HostError("pool-access-denied", detail)
        return programs.failure(self._wwid, command, outputs[-1].reason)


class _UnsupportedError(HostError):
    """The array does not know a command."""


def parse_keys(output: Output) -> tuple[str, ...]:
    """Return the keys that ``sg_persist --read-keys`` prints. Raises ValueError unless they are all there."""
    count = re.search(r"(NO|\d+) registered reservation key", output.text)
    keys = re.findall(r"^\s+0x([0-9a-f]{1,16})$", output.text, re.MULTILINE)
    if count is None or len(keys) != int(count[1].replace("NO", "0")):
        raise ValueError(output.text)
    return tuple(sorted(f"0x{key:0>16}" for key in keys))


def parse_type(output: Output) -> int:
    """Return the type that ``sg_persist --read-reservation`` prints, or 0. Raises ValueError."""
    if found := re.search(r"type: (.+)", output.text):
        return _TYPES.get(found[1].strip(), _OBSOLETE_TYPE)
    if "NO reservation" not in output.text:
        raise ValueError(output.text)
    return 0


def parse_capabilities(output: Output) -> tuple[bool, bool]:
    """Return whether ``sg_persist --report-capabilities`` shows our type, and APTPL.

    An array need not list its types. Only a trial then shows whether it has ours."""
    return "Write Exclusive, all registrants: 0" not in output.text, "(PTPL_C): 1" in output.text


def parse_tas(answer: bytes, header_bytes: int) -> bool:
    """Return the bit TAS from the answer to MODE SENSE, whose header ends with the length of what precedes the page."""
    page = answer[header_bytes + int.from_bytes(answer[header_bytes * 3 // 4 : header_bytes]) :]
    return len(page) > 5 and page[0] & 0x3F == _CONTROL_PAGE and bool(page[5] & _TAS)
