"""When the appliances of imports start and end."""

import asyncio
from collections.abc import Awaitable, Callable
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest import mock

import pytest
from msgspec import UNSET

from girginosvm.core.converter.guest_jobs import GuestNetwork, GuestOrder, OpenGuest
from girginosvm.core.converter.source import SourceVm
from girginosvm.core.errors import HostError
from girginosvm.features.transfer.vm_import.guest import access
from girginosvm.features.transfer.vm_import.guest.access import MAX_WAITING_APPLIANCES, GuestAccess

TASK: Any = SimpleNamespace(
    guest_network=GuestNetwork(interfaces=()),
    is_last=False,
    source=SourceVm(platform="esxi", name="web", disks=()),
    nic_places=UNSET,
)


class Node:
    """A node that counts its appliances."""

    def __init__(self, root: Path) -> None:
        self.feature_state: dict[Any, Any] = {}
        self.settings = SimpleNamespace(fake_host=False, path=root.joinpath)
        self.host, self.workers = mock.AsyncMock(), None
        self.appliances, self.has_libguestfs = 0, True

    async def run_job(self, _: None, job: OpenGuest, order: Callable[[], Awaitable[GuestOrder]]) -> GuestNetwork:
        if not self.has_libguestfs:
            raise HostError("program-missing", "the program libguestfs is not installed")
        self.appliances += 1
        try:
            await order()
            return GuestNetwork(state="written", interfaces=())
        finally:
            self.appliances -= 1

    def guest(self, vm: str) -> GuestAccess:
        return GuestAccess(mock.AsyncMock(node=self, vm=SimpleNamespace(id=vm, disks=(), nics=())))


@pytest.fixture
def node(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Node:
    node = Node(tmp_path)
    monkeypatch.setattr(access, "run_job", node.run_job)
    return node


async def test_passes_that_found_locked_disks_leave_only_the_allowed_appliances(node: Node) -> None:
    guests = [node.guest(f"vm{number}") for number in range(MAX_WAITING_APPLIANCES + 3)]
    for guest in guests * 2:
        guest.prepare_for_pass(TASK)
        await asyncio.sleep(0)
        await guest.prepare_for_wait(TASK)
        await asyncio.sleep(0)
    assert node.appliances == MAX_WAITING_APPLIANCES
    assert [(await guest.write(TASK)).state for guest in guests] == ["written"] * len(guests)
    assert node.appliances == 0


async def test_libguestfs_that_is_installed_during_the_wait_is_used(node: Node) -> None:
    guest, node.has_libguestfs = node.guest("web"), False
    assert "not installed" in (await guest.read(TASK)).notes[0].text
    await guest.prepare_for_wait(TASK)
    await asyncio.sleep(0)
    node.has_libguestfs = True
    assert (await guest.write(TASK)).state == "written"
