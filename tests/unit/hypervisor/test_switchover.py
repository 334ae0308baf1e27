"""When the source takes a live migration for complete, and how long QEMU may pause the guest."""

import asyncio
import os
import subprocess
from types import SimpleNamespace

import libvirt
import pytest

from girginosvm.core.errors import HostError
from girginosvm.core.system import linux_calls
from girginosvm.hypervisor.libvirt import hung_qemu
from girginosvm.hypervisor.libvirt.migration import LibvirtMigrations
from girginosvm.hypervisor.libvirt.states import Switchovers
from girginosvm.hypervisor.migration import switchover

VM = "0a1b2c3d-0000-4000-8000-000000000000"


class Source:
    """libvirt's connection and status file, and a process in the place of QEMU. The migration call ends on request."""

    def __init__(self, folder, qemu):
        self.qemu, self.status = qemu, folder / "web.xml"
        self.is_migrating, self.may_fail, self.has_read_status = asyncio.Event(), asyncio.Event(), asyncio.Event()
        self.save("perform3")

    def save(self, phase):
        self.status.write_text(
            f"<domstatus pid='{self.qemu.pid}'><job async='migration out' phase='{phase}'/>"
            f"<domain><uuid>{VM}</uuid></domain></domstatus>"
        )

    async def call(self, action, work):
        return "web"

    async def call_separately(self, action, work, timeout_s):
        self.is_migrating.set()
        await self.may_fail.wait()
        raise HostError("libvirt-refused", "the migration has failed")

    async def begin(self):
        sending = asyncio.create_task(LibvirtMigrations(self).send(SimpleNamespace(vm=VM, bandwidth_mib_s=0)))
        await self.is_migrating.wait()
        return sending


@pytest.fixture
def source(tmp_path, monkeypatch):
    monkeypatch.setattr(hung_qemu, "STATUS_DIRECTORY", tmp_path)
    wait = switchover.wait_for_confirmed_exit

    async def wait_and_tell(name, vm):
        try:
            return await wait(name, vm)
        finally:
            made.has_read_status.set()

    monkeypatch.setattr(switchover, "wait_for_confirmed_exit", wait_and_tell)
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as qemu:
        made = Source(tmp_path, qemu)
        yield made


async def let_others_run():
    for _ in range(20):
        await asyncio.sleep(0)


def test_confirmed_migration_ends_with_qemu_and_not_before(source):
    async def scenario():
        source.save("confirm3")
        sending = await source.begin()
        await let_others_run()
        assert not sending.done()
        source.qemu.kill()
        assert await asyncio.wait_for(sending, 10) is None

    asyncio.run(scenario())


def test_confirmed_migration_does_not_wait_until_the_memory_of_qemu_is_free(source, monkeypatch):
    """The kernel reports the end of a process only after that, and here never."""
    monkeypatch.setattr(linux_calls, "pidfd_open", lambda pid: os.eventfd(0))
    test_confirmed_migration_ends_with_qemu_and_not_before(source)
    assert source.has_read_status.is_set()


@pytest.mark.parametrize("phase", ["perform3", "perform3_done", "confirm3_cancelled", None])
def test_libvirt_decides_when_qemu_ends_without_a_confirmation(source, phase):
    async def scenario():
        sending = await source.begin()
        if phase:
            source.save(phase)
        else:
            source.status.unlink()
        source.qemu.kill()
        await asyncio.wait_for(source.has_read_status.wait(), 10)
        await let_others_run()
        source.may_fail.set()
        with pytest.raises(HostError, match="has failed"):
            await sending

    asyncio.run(scenario())


def test_limit_of_the_pause_is_raised_after_three_passes(monkeypatch):
    answers = [{}, HostError("libvirt-timeout", "late"), {"memory_iteration": 3}, {"memory_iteration": 4}]
    limits = []

    def job_stats():
        if isinstance(answer := answers.pop(0), HostError):
            raise answer
        return answer

    async def call(action, work):
        return work(None)

    domain = SimpleNamespace(jobStats=job_stats, migrateSetMaxDowntime=limits.append)
    monkeypatch.setattr(switchover, "find_running", lambda connection, vm: domain)
    monkeypatch.setattr(switchover, "_CHECK_INTERVAL_S", 0)
    asyncio.run(switchover.allow_longer_downtime(SimpleNamespace(call=call), VM))
    assert (answers, limits) == ([], [300])


@pytest.mark.parametrize(
    "events",
    [
        pytest.param("SUSPENDED_MIGRATED* STOPPED_MIGRATED UNDEFINED_REMOVED", id="source"),
        pytest.param("STARTED_MIGRATED DEFINED_ADDED* SUSPENDED_PAUSED RESUMED_UNPAUSED DEFINED_UPDATED", id="target"),
        pytest.param("STARTED_MIGRATED STOPPED_FAILED DEFINED_ADDED", id="failed-arrival"),
        pytest.param("DEFINED_ADDED STARTED_BOOTED SUSPENDED_PAUSED DEFINED_UPDATED", id="no-migration"),
    ],
)
def test_only_the_marked_event_of_libvirt_begins_a_switchover(events):
    switchovers = Switchovers()
    for word in events.split():
        detail = getattr(libvirt, f"VIR_DOMAIN_EVENT_{word.rstrip('*')}")
        event = getattr(libvirt, f"VIR_DOMAIN_EVENT_{word.partition('_')[0]}")
        assert switchovers.note_event(VM, event, detail) == word.endswith("*"), word
