"""``DiskExports`` with a real guest agent: the guest is frozen for the moment of a backup, and always thawed."""

from __future__ import annotations

import json
import shutil
import signal
from collections.abc import AsyncIterator
from typing import Any

import libvirt_qemu
import pytest

from girginosvm.core.errors import HostError
from girginosvm.core.host.host_types import Acceleration, DomainSpec
from girginosvm.hypervisor.backup import freezing
from tests.drivers.domain_drivers import MIB, wait_until
from tests.drivers.export_hosts import QemuExportHost, other_agent, read_backup
from tests.support.lab import kvm
from tests.support.lab.guest_image import tiny_image

pytestmark = pytest.mark.lab
FREEZE_FAILPOINTS = ("agent/disk_exports.frozen",)


class Guest:
    """The tiny guest, which has its file system at /disk."""

    def __init__(self, node: QemuExportHost, vm: DomainSpec) -> None:
        self.node, self.vm = node, vm

    async def ask(self, command: str, **arguments: object) -> Any:
        """Return the answer of the guest agent, or None if there is none."""
        request = json.dumps({"execute": command, "arguments": arguments})
        try:
            answer = await self.node.call(self.vm, lambda domain: libvirt_qemu.qemuAgentCommand(domain, request, 5, 0))
        except HostError:
            return None
        return json.loads(answer)["return"]

    async def succeeds(self, script: str) -> bool:
        if (started := await self.ask("guest-exec", path="/bin/sh", arg=["-c", script])) is None:
            return False
        while (status := await self.ask("guest-exec-status", **started)) and not status["exited"]:
            pass
        return bool(status and status["exitcode"] == 0)

    async def is_thawed(self) -> bool:
        return bool(await self.ask("guest-fsfreeze-status") == "thawed")

    async def restart_agent(self, options: str) -> None:
        start = f"qemu-ga -d -p /dev/virtio-ports/org.qemu.guest_agent.0 -t /run -f /run/qga.pid {options}"
        await self.ask("guest-exec", path="/bin/sh", arg=["-c", f"killall -9 qemu-ga; sleep 1; {start}; touch /new"])
        await wait_until(lambda: self.succeeds("rm /new"), "the new guest agent", seconds=60)


@pytest.fixture
async def guest(host: Any) -> AsyncIterator[Guest]:
    node = QemuExportHost(host)
    disk = await node.create_disk("vda")
    shutil.copyfile(tiny_image(), disk.path)
    acceleration = Acceleration.KVM if kvm.is_usable() else Acceleration.TCG
    guest = Guest(node, await node.define(disk, memory_bytes=256 * MIB, acceleration=acceleration))
    await wait_until(lambda: guest.succeeds("test -e /www/boots"), "the guest", seconds=120)
    yield guest
    await node.close()


async def test_guest_is_flushed_for_a_backup_and_thawed_also_after_an_error_or_a_kill(guest: Guest) -> None:
    node, vm = guest.node, guest.vm
    assert await guest.succeeds("echo only-in-the-cache-$((6 * 7)) >/disk/new")
    export = await node.begin(vm, "one")
    assert (export.consistency, export.frozen_ms > 0, await guest.is_thawed()) == ("frozen", True, True)
    assert b"only-in-the-cache-42" in read_backup(export.disks[0])

    with pytest.raises(HostError):
        await node.begin(vm, "two", scratch_directory=str(node.pool / "missing"))
    assert await guest.is_thawed()

    async with other_agent(node, node.request(vm, "three"), GIRGINOSVM_POINTS_KILL=FREEZE_FAILPOINTS[0]) as process:
        assert await process.wait() == -signal.SIGKILL
    assert await guest.ask("guest-fsfreeze-status") == "frozen"
    assert len(await node.drivers.disk_exports.observe()) == 1
    await wait_until(guest.is_thawed, "the thaw")
    await node.drivers.disk_exports.finish(vm.id, succeeded=False)
    assert node.leftovers() == []


@pytest.mark.soak
async def test_guest_that_refuses_or_delays_the_freeze_gets_its_backup_and_is_thawed(
    guest: Guest, monkeypatch: pytest.MonkeyPatch
) -> None:
    node, vm = guest.node, guest.vm
    await guest.restart_agent("-b guest-fsfreeze-freeze,guest-fsfreeze-thaw")
    export = await node.begin(vm, "refused")
    assert (export.consistency, "guest-fsfreeze-freeze" in export.freeze_problem) == ("crash", True)
    assert await node.drivers.disk_exports.finish(vm.id, succeeded=True)
    assert node.leftovers() == []

    monkeypatch.setattr(freezing, "FREEZE_TIMEOUT_S", 1)
    assert await guest.succeeds("printf '#!/bin/sh\\ntouch /$1; [ $1 = thaw ] || sleep 15\\n' >/hook; chmod +x /hook")
    await guest.restart_agent("-F/hook")
    assert (await node.begin(vm, "late")).consistency == "crash"
    await wait_until(lambda: guest.succeeds("test -e /thaw && touch /disk/writable"), "the thaw", seconds=90)
    assert await node.drivers.disk_exports.finish(vm.id, succeeded=True)
    assert node.leftovers() == []
