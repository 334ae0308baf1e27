"""The SCSI commands that need the capability CAP_SYS_RAWIO, as orders with checked values (sg_persist(8), sg_reset(8)).

This is all that ``girginosvm-luns.service`` does for the agent. An order cannot name a program, an option or a device
that is not a path of a multipath device, and none reads or writes the data of a LUN.
"""

from __future__ import annotations

import asyncio
import re
from typing import Final, Literal

import msgspec

from girginosvm.core.errors import HostError
from girginosvm.core.storage.lun import RESERVATION_TYPE
from girginosvm.core.texts.phrases import phrase
from girginosvm.hypervisor.lun import devices, programs
from girginosvm.hypervisor.lun.programs import Output

Command = Literal[
    "READ KEYS",
    "READ RESERVATION",
    "REPORT CAPABILITIES",
    "MODE SENSE(10)",
    "MODE SENSE(6)",
    "REGISTER",
    "RESERVE",
    "PREEMPT",
    "PREEMPT AND ABORT",
    "CLEAR",
    "LOGICAL UNIT RESET",
]
# The exit codes of sg3_utils(8).
CONFLICT: Final = 24
UNSUPPORTED: Final = (5, 9)  # illegal request, unknown command
WRITE_PROTECTED: Final = 7
_UNIT_ATTENTION: Final = 6
_TEMPORARY: Final = (11, 26, 27, 29)  # aborted command, busy, task set full, task aborted
# An array reports each earlier event, such as a reset by another node, in place of one command.
_MAX_ATTEMPTS: Final = 12
_PAUSE_S: Final = 0.1
_KEY: Final = re.compile(r"0x(?!0{16})[0-9a-f]{16}")  # zero would unregister, or preempt all hosts
_OUT: Final = ("sg_persist", "--no-inquiry", "--out")
_TYPE: Final = f"--prout-type={RESERVATION_TYPE}"
_CONTROL_PAGE: Final = ("sg_modes", "--page=0x0a", "--dbd", "--raw")
_COMMAND_LINES: Final[dict[Command, tuple[str, ...]]] = {
    "READ KEYS": ("sg_persist", "--no-inquiry", "--in", "--read-keys"),
    "READ RESERVATION": ("sg_persist", "--no-inquiry", "--in", "--read-reservation"),
    "REPORT CAPABILITIES": ("sg_persist", "--no-inquiry", "--in", "--report-capabilities"),
    "MODE SENSE(10)": _CONTROL_PAGE,
    "MODE SENSE(6)": (*_CONTROL_PAGE, "--six"),
    "REGISTER": (*_OUT, "--register-ignore", "--param-sark={key}", "--param-aptpl"),
    "RESERVE": (*_OUT, "--reserve", "--param-rk={key}", _TYPE),
    "PREEMPT": (*_OUT, "--preempt", "--param-rk={key}", "--param-sark={victim}", _TYPE),
    "PREEMPT AND ABORT": (*_OUT, "--preempt-abort", "--param-rk={key}", "--param-sark={victim}", _TYPE),
    "CLEAR": (*_OUT, "--clear", "--param-rk={key}"),
    # Without --no-esc, a failure would go on to reset the target and the adapter, with all their other LUNs.
    "LOGICAL UNIT RESET": ("sg_reset", "--device", "--no-esc"),
}


class Order(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """One command for one path of a LUN. ``key`` is that of this host, and ``victim`` the one to remove."""

    command: Command
    wwid: str
    path: str
    key: str = ""
    victim: str = ""


def command_line(order: Order) -> list[str]:
    """Return the program and its arguments. Raises HostError for a value that the order may not have."""
    template, keys = _COMMAND_LINES[order.command], {"key": order.key, "victim": order.victim}
    for name, key in keys.items():
        if any(f"{{{name}}}" in word for word in template) and not _KEY.fullmatch(key):
            raise HostError("program-failed", phrase("{key} is not the key of a reservation", key=repr(key[:40])))
    if order.path not in devices.find_lun(order.wwid).paths():
        detail = phrase("{path} is not a path of LUN {wwid}", path=repr(order.path[:40]), wwid=order.wwid)
        raise HostError("pool-unavailable", detail)
    # Not /dev/sgN: there a program that is killed would end before its command does.
    return [*(word.format_map(keys) for word in template), f"/dev/{order.path}"]


async def carry_out(order: Order, lock: int | None) -> Output:
    """Send a command, and repeat it while the array only reports an earlier event or is busy."""
    for _ in range(_MAX_ATTEMPTS):
        output = await programs.run(*command_line(order), lock=lock)
        is_resetting = order.command == "LOGICAL UNIT RESET" and output.code and "resetting" in output.err
        if is_resetting or output.code in _TEMPORARY:
            await asyncio.sleep(_PAUSE_S)
        elif output.code != _UNIT_ATTENTION:
            break
    return output
