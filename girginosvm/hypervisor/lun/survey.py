"""Describes the LUNs of this host, with what multipath knows about them."""

from __future__ import annotations

import asyncio
import contextlib
import re
from typing import Final

from msgspec.structs import replace

from girginosvm.core.errors import HostError
from girginosvm.core.storage.lun import FoundLun, LunPath
from girginosvm.core.texts.phrases import phrase
from girginosvm.hypervisor import process
from girginosvm.hypervisor.lun import contents, mapper, programs
from girginosvm.hypervisor.lun.devices import Multipath

_DAEMON_WAIT_S: Final = 10.0
_OPEN_PAUSES_S: Final = (0.2, 0.5, 0)  # udev and other surveys open a LUN for a moment


async def require_programs() -> None:
    """Raise HostError ``pool-unsuitable`` unless all programs are installed, and multipathd runs."""
    for program in programs.PROGRAMS:
        if not process.is_installed(program):
            raise HostError("pool-unsuitable", programs.missing_program(program))
    await _ask_multipathd("show", "daemon")


async def _ask_multipathd(*words: str) -> str:
    with contextlib.suppress(HostError):
        output = await programs.run("multipathd", *words, timeout_s=_DAEMON_WAIT_S)
        if not output.code:
            return output.text.strip()
    detail = phrase(
        "multipathd does not answer on this node; set up /etc/multipath.conf, and run: "
        "systemctl enable --now multipathd"
    )
    raise HostError("pool-unsuitable", detail)


async def is_registered_by_multipath(lun: Multipath) -> bool:
    """Return whether multipathd has a key with which it registers the paths of a LUN."""
    return await _ask_multipathd("getprkey", "map", lun.name) != "none"


def describe(lun: Multipath) -> FoundLun:
    """Return size and paths. A path is up if it is connected, and has not failed multipath's last test."""
    device = mapper.describe(lun.name)
    status = " ".join(target.status for target in device.targets) if device else ""
    failed, connected = re.findall(r"\b(\d+:\d+) F\b", status), lun.connected_paths()
    paths = tuple(
        LunPath(device=path, is_up=path in connected and lun.attribute(path, "dev") not in failed)
        for path in lun.paths()
    )
    return FoundLun(wwid=lun.wwid, size_bytes=lun.size_bytes, model=lun.model, paths=paths)


async def examine(lun: Multipath, found: FoundLun) -> FoundLun:
    """Add what is on a LUN, and whether this host uses it."""
    lun.require_paths()
    is_in_use = bool(lun.other_holders()) or await _is_open(lun)
    kind, detail = await contents.examine(lun.wwid, lun.node, lun.size_bytes)
    return replace(found, contents=kind, contents_detail=detail, is_in_use=is_in_use)


async def _is_open(lun: Multipath) -> bool:
    for pause_s in _OPEN_PAUSES_S:
        device = mapper.describe(lun.name)
        if device is None or device.users <= len(list(lun.directory.glob("holders/*"))):
            return False
        await asyncio.sleep(pause_s)
    return True
