"""The guest on the disks of a fake host. A disk whose text is ``{"files": {PATH: TEXT}}`` has a Linux system."""

from __future__ import annotations

import contextlib
from fnmatch import fnmatchcase
from typing import cast

import msgspec
from msgspec.structs import replace

from girginosvm.core.converter import guest_changes
from girginosvm.core.converter.guest_jobs import GuestNetwork, GuestOrder
from girginosvm.core.texts.phrases import phrase
from girginosvm.hypervisor.drivers import Host
from girginosvm.hypervisor.fake.host import FakeHost


class _System(msgspec.Struct):
    files: dict[str, str]


async def carry_out(host: Host, order: GuestOrder) -> GuestNetwork:
    """Do what the job ``OpenGuest`` does with an order."""
    state, systems = cast(FakeHost, host).state, {}
    await state.apply_faults("guest_networks.carry_out")
    for target in order.targets:
        with contextlib.suppress(msgspec.MsgspecError):
            systems[target.path] = msgspec.json.decode(state.section("contents").get(target.path, ""), type=_System)
    if len(systems) > 1:
        return order.known.failed(phrase("the disks have several Linux systems"))
    if not systems:
        return order.known.failed(phrase("no Linux system was found on ext4, XFS or btrfs"))
    ((disk, system),) = systems.items()
    wanted = (path for path in system.files if any(fnmatchcase(path, each) for each in guest_changes.PATTERNS))
    network, changes = guest_changes.plan({path: system.files[path].encode() for path in wanted}, order)
    if order.writes and changes:
        kept = {path: text for path, text in system.files.items() if not guest_changes.is_own(path)}
        with state.edit("contents") as contents:
            files = kept | {path: data.decode() for path, data in changes.items()}
            contents[disk] = msgspec.json.encode(_System(files)).decode()
    return replace(network, state="written") if order.writes else network
