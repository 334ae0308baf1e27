"""The probe with real commands and reconcilers on a fake host, round by round."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Any

import pytest
from msgspec.structs import replace

from girginosvm.core.access import Actor, Role
from girginosvm.core.errors import Invalid, NotFound
from girginosvm.core.host.host_types import DiskSpec, VolumeSpec
from girginosvm.core.host.replica_types import ObservedReplica
from girginosvm.core.storage.shared import SharedPoolSpec, nfs_pool_path
from girginosvm.features.ha.failover.policy_commands import EndHold
from girginosvm.features.ha.failover.queries import ListFlaps
from girginosvm.features.ha.failover.settings_commands import ChangeHaSettings
from girginosvm.features.ha.guest_probe.commands import ResetHungGuest
from girginosvm.features.ha.guest_probe.decision import INTERVAL_MS
from girginosvm.features.ha.guest_probe.handlers import show_screenshot
from girginosvm.features.ha.guest_probe.queries import GuestProbe, ListGuestProbes, ShowScreenshot
from girginosvm.features.ha.guest_probe.reconciler import GuestProbeReconciler
from girginosvm.features.vm.migration.commands import MigrateVm
from girginosvm.features.vm.snapshot.clone import CloneVm
from girginosvm.features.vm.snapshot.commands import CreateSnapshot
from girginosvm.features.vm.vm.commands import DestroyVm
from girginosvm.features.vm.vm.on_host.load_desired import desired_vm
from girginosvm.features.vm.vm.on_host.plan import changes_at_restart
from girginosvm.features.vm.vm.on_host.step_executor import StepExecutor
from girginosvm.features.vm.vm.power import StopVm
from girginosvm.features.vm.vm.service import get_vm
from girginosvm.hypervisor.fake.domains import FakeDomains
from girginosvm.hypervisor.fake.shared_storage.servers import WATCH_S
from tests.support.feature_engine import Engine
from tests.support.feature_reconciler import ReconcilerHarness, run_round
from tests.support.member_records import FIRST, SECOND
from tests.support.node_records import add_node
from tests.support.replica_records import create_members, replicate, report_vm, run_vm
from tests.support.shared_pools import CEPH, NFS

ADMIN = Actor("local", "root", "root", Role.ADMIN)
LONG = 20  # rounds; more than a reset needs


class Node(ReconcilerHarness):
    """A node with one running VM."""

    def __init__(self, engine: Engine, root: Path) -> None:
        create_members(engine)
        super().__init__(engine, root, node=FIRST)
        self.vm = run_vm(engine, "web")
        self.domains = FakeDomains(self.host.state)
        self.reconciler = GuestProbeReconciler(self.context)

    async def define(self) -> None:
        desired = desired_vm(self.engine.reader, self.context, self.vm)
        await self.domains.define(StepExecutor(self.context).domain_spec(desired))

    async def rounds(self, count: int, fault: str = "", *, interval_ms: int = INTERVAL_MS) -> GuestProbe:
        """Probe a guest with this fault, and return what `ha status --probes` shows afterwards."""
        with self.host.state.edit("guest_faults") as faults:
            faults.clear()
            faults.update({self.vm: fault} if fault else {})
        for _ in range(count):
            self.engine.ahead_ms += interval_ms
            self.engine.now_ms += interval_ms
            await run_round(self.reconciler)
        return ListGuestProbes().fetch(self.engine.reader).items[0]

    def resets(self) -> int:
        return get_vm(self.engine.reader, self.vm).reboots

    async def hang_once(self) -> GuestProbe:
        report_vm(self.engine, self.vm)
        await self.rounds(3)
        return await self.rounds(LONG, "hung")


@pytest.fixture
async def node(engine: Engine, tmp_path: Path) -> Node:
    node = Node(engine, tmp_path)
    await node.define()
    await node.domains.start(node.vm, generation=1)
    engine.run(ChangeHaSettings(vm=node.vm, probe="tcp:22"))
    assert (await node.rounds(2)).state == "answering"
    return node


@pytest.mark.parametrize("probe", ["tcp:22", "agent"])
async def test_hung_guest_is_reset_once_and_leaves_a_screenshot(node: Node, probe: str) -> None:
    node.engine.run(ChangeHaSettings(vm=node.vm, probe=probe))
    with pytest.raises(NotFound, match="never reset"):
        await show_screenshot(node.context, ShowScreenshot(vm=node.vm), ADMIN)
    assert (await node.hang_once()).resets == node.resets() == 1
    assert get_vm(node.engine.reader, node.vm).reboot_force
    assert len(node.engine.event_texts("vm.guest-reset")) == 1
    assert (await show_screenshot(node.context, ShowScreenshot(vm=node.vm), ADMIN)).png.startswith(b"\x89PNG")


async def test_guest_is_reset_also_without_a_screenshot(node: Node) -> None:
    node.host.state.fail("guest_probes.screenshot", "libvirt-refused", "no screen", times=99)
    assert (await node.hang_once()).resets == 1
    with pytest.raises(NotFound, match="could not save"):
        await show_screenshot(node.context, ShowScreenshot(vm=node.vm), ADMIN)


async def test_third_reset_begins_a_hold_that_unflap_ends(node: Node) -> None:
    for _ in range(4):
        shown = await node.hang_once()
    assert (shown.state, node.resets(), bool(shown.held_until)) == ("hung", 3, True)
    assert [len(node.engine.event_texts(kind)) for kind in ("vm.resets-held", "vm.guest-hung")] == [1, 1]
    (flap,) = ListFlaps().fetch(node.engine.reader).items
    assert (flap.vm, flap.resets, flap.resets_held_until, flap.held_until) == ("web", 3, shown.held_until, "")
    node.engine.run(EndHold(vm=node.vm))
    assert ListFlaps().fetch(node.engine.reader).items == []
    assert (await node.rounds(2, "hung")).resets == 1
    assert len(list(node.context.settings.path("screenshots").iterdir())) == 1


async def test_working_guest_without_answers_causes_one_event_and_no_reset(node: Node) -> None:
    for _ in range(2):
        assert (await node.rounds(LONG, "deaf")).state == "unanswered"
        assert (await node.rounds(4)).state == "answering"
    assert (node.resets(), len(node.engine.event_texts("vm.probe-unanswered"))) == (0, 1)


DISTURBANCES = {
    "paused": lambda node: node.domains.pause(node.vm),
    "QEMU hangs": lambda node: node.domains.hang(node.vm),
    "libvirt fails": lambda node: node.host.state.fail("guest_probes.activity", "libvirt-timeout", "busy", times=99),
    "migration": lambda node: node.engine.run(MigrateVm(vm=node.vm, target=SECOND)),
    "snapshot": lambda node: node.engine.run(CreateSnapshot(vm=node.vm, name="one")),
    "shutdown": lambda node: node.engine.run(StopVm(vm=node.vm)),
}


@pytest.mark.parametrize("disturbance", DISTURBANCES)
async def test_probe_rests_while_the_silence_is_not_the_fault_of_the_guest(node: Node, disturbance: str) -> None:
    DISTURBANCES[disturbance](node)
    assert (await node.rounds(LONG, "hung")).state == "resting"
    assert node.resets() == 0


async def test_guest_is_not_reset_while_its_writes_are_suspended(node: Node, monkeypatch: Any) -> None:
    replicate(node.engine, node.vm)
    suspended = [ObservedReplica(vm=node.vm, primary=True, disk="up-to-date", suspended=True)]
    monkeypatch.setattr(node.host.replicas, "observe", lambda: asyncio.sleep(0, suspended))
    assert (await node.hang_once()).resets == 0
    suspended.clear()
    assert (await node.rounds(LONG, "hung")).resets == 1


async def start_in_shared_pool(node: Node, kind: str) -> str:
    """Start the guest again with a disk on Ceph or NFS, and return the path of the pool."""
    path, settings, disk_format = ("rbd:ceph", CEPH, "raw") if kind == "ceph" else (nfs_pool_path("nas"), NFS, "qcow2")
    pools, disk = node.host.shared_pools, DiskSpec(f"{path}/web.{disk_format}", disk_format, "vda")
    pools.set_recorder(lambda vm, addresses: asyncio.sleep(0))
    await pools.connect(SharedPoolSpec(path=path, settings=settings, node=FIRST, key="key"))
    await node.host.volumes.ensure(VolumeSpec(path=disk.path, format=disk_format, size_bytes=1 << 20))
    spec = StepExecutor(node.context).domain_spec(desired_vm(node.engine.reader, node.context, node.vm))
    await node.domains.power_off(node.vm, generation=spec.generation)
    await node.domains.define(replace(spec, disks=(disk,)))
    await node.domains.start(node.vm, generation=spec.generation)
    return path


@pytest.mark.parametrize(("kind", "fault"), [("nfs", "down"), ("nfs", "full"), ("ceph", "delaying")])
async def test_guest_is_not_reset_while_it_waits_for_its_shared_pool(node: Node, kind: str, fault: str) -> None:
    pools, path = node.host.shared_pools, await start_in_shared_pool(node, kind)
    with pools.edit() as servers:
        setattr(servers, fault, [path])
    shown = await node.hang_once()
    assert (shown.resets, shown.state) == (0, "storage-wait")
    with pools.edit() as servers:
        setattr(servers, fault, [])
    assert (await node.rounds(LONG, "hung")).resets == 1


async def test_guest_that_has_lost_its_own_connection_to_ceph_is_not_reset(node: Node) -> None:
    await start_in_shared_pool(node, "ceph")
    with node.host.shared_pools.edit() as servers:
        for client in servers.clients.values():
            client.silent_since_s = servers.now_s - WATCH_S
    shown = await node.hang_once()
    assert (shown.resets, shown.state) == (0, "storage-wait")


async def test_hung_guest_is_reset_during_an_error_of_ceph_that_delays_nothing(node: Node) -> None:
    await start_in_shared_pool(node, "ceph")
    with node.host.shared_pools.edit() as servers:
        servers.health = "error"
    assert (await node.hang_once()).resets == 1


async def test_stalled_or_restarted_node_resets_no_guest(node: Node) -> None:
    await node.rounds(5, "hung", interval_ms=600_000)
    node.reconciler = GuestProbeReconciler(node.context)
    assert (await node.rounds(LONG, "hung")).state == "waiting"
    assert node.resets() == 0


async def test_guest_that_reboots_may_be_silent_for_any_time(node: Node) -> None:
    node.reconciler = GuestProbeReconciler(node.context)
    async with node.run_reconcilers(node.reconciler):
        await asyncio.sleep(0.06)  # the fake host looks for events every 50 ms
        assert (await node.rounds(6)).state == "answering"
        await node.domains.reboot(node.vm, generation=1, count=1)
        await node.wait_for(lambda: node.reconciler._guests[node.vm].watch.state == "waiting", "the event")
    assert (await node.rounds(LONG, "hung")).state == "waiting"
    assert node.resets() == 0


@pytest.mark.parametrize("change", [{"generation": 7}, {"probe": "agent"}, {"node": SECOND}, {"seen_at_ms": 1}, {}])
async def test_outdated_request_for_a_reset_has_no_effect(node: Node, change: dict[str, Any]) -> None:
    fields = {"vm": node.vm, "node": FIRST, "probe": "tcp:22", "generation": 1, "seen_at_ms": node.engine.now_ms}
    command = ResetHungGuest(**fields | change)
    node.engine.run(command, node=command.node)
    assert node.resets() == (0 if change else 1)


@pytest.mark.parametrize("probe", ["", "tcp", "tcp:", "tcp:0", "tcp:65536", "tcp:22\n", "udp:53", "22", "tcp:２２"])
def test_text_that_names_no_probe_is_refused(probe: str) -> None:
    with pytest.raises(Invalid, match="is not a valid probe"):
        ChangeHaSettings(vm="web", probe=probe).validate()


async def test_deleted_vm_leaves_no_rows_and_no_screenshot(node: Node) -> None:
    await node.hang_once()
    node.engine.run(DestroyVm(vm=node.vm, purge=True, force=True))
    report_vm(node.engine, node.vm, "gone")
    node.engine.now_ms += INTERVAL_MS
    await run_round(node.reconciler)
    assert node.engine.rows("SELECT vm FROM guest_probe UNION SELECT vm FROM guest_reset") == []
    assert list(node.context.settings.path("screenshots").iterdir()) == []


async def test_clone_has_the_probe_and_the_watchdog_but_not_the_hold(node: Node) -> None:
    for _ in range(3):
        await node.hang_once()
    report_vm(node.engine, node.vm)
    node.engine.run(ChangeHaSettings(vm=node.vm, watchdog=True))
    report_vm(node.engine, node.vm)
    add_node(node.engine, FIRST)  # a recent report
    node.engine.run(CloneVm(vm=node.vm, name="copy"))
    original, clone = ListGuestProbes().fetch(node.engine.reader).items
    assert original.held_until
    assert (clone.probe, clone.watchdog, clone.state, clone.resets, clone.held_until) == (
        "tcp:22",
        True,
        "waiting",
        0,
        "",
    )


async def test_running_guest_gets_the_watchdog_at_its_next_start(node: Node) -> None:
    async def lacks() -> tuple[str, ...]:
        return changes_at_restart(desired_vm(node.engine.reader, node.context, node.vm), *await node.domains.observe())

    node.engine.run(ChangeHaSettings(vm=node.vm, probe="off", watchdog=True))
    await node.define()
    assert await lacks() == ("watchdog",)
    node.domains.kill(node.vm)
    await node.domains.start(node.vm, generation=2)
    assert await lacks() == ()
    shown = await node.rounds(0)
    assert (shown.probe, shown.state, shown.watchdog) == ("off", "off", True)


async def test_pulled_cable_causes_no_reset_until_the_port_has_answered_again(node: Node) -> None:
    spec = StepExecutor(node.context).domain_spec(desired_vm(node.engine.reader, node.context, node.vm))
    node.domains.update_devices(replace(spec, nics=(replace(spec.nics[0], is_connected=False),)))
    assert ((await node.rounds(LONG, "hung")).state, node.resets()) == ("waiting", 0)
    assert (await node.hang_once()).resets == 1
