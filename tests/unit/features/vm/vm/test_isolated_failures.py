"""One bad domain, report or log does not stop the work on the other VMs."""

from __future__ import annotations

from pathlib import Path

import msgspec

from girginosvm.core.errors import Conflict
from girginosvm.core.host.host_types import DiskSpec, ObservedDomain, PowerState
from girginosvm.features.network.firewall.reconciler import FirewallReconciler
from girginosvm.features.network.network.reconciler import NetworkReconciler
from girginosvm.features.vm.vm.on_host.reconciler import VmReconciler
from girginosvm.features.vm.vm.reports import ReportUnmanagedVms, split_report
from girginosvm.hypervisor.fake.domains import _Record
from tests.support.feature_engine import Engine
from tests.support.feature_reconciler import ReconcilerHarness
from tests.support.node_records import create_vm


def domains(count: int) -> tuple[ObservedDomain, ...]:
    disks = (DiskSpec("/var/lib/libvirt/images/a-long-name-of-a-disk.qcow2", "qcow2", "vda"),)
    return tuple(
        ObservedDomain(
            id=f"{n:08x}-0000-4000-8000-000000000000",
            name=f"d{n}",
            managed=False,
            power=PowerState.STOPPED,
            disks=disks,
        )
        for n in range(count)
    )


async def test_many_unmanaged_vms_do_not_delay_other_vms(engine: Engine, tmp_path: Path) -> None:
    """Fails if a new VM does not run within 10 s beside 1,001 unmanaged domains, or if not all of those are listed 10 s
    later."""
    engine.furnish()
    harness, unmanaged = ReconcilerHarness(engine, tmp_path), domains(1001)
    with harness.host.state.edit("domains") as section:
        section.update({domain.id: msgspec.to_builtins(_Record(domain)) for domain in unmanaged})
    async with harness.run_reconcilers(
        NetworkReconciler(harness.context), FirewallReconciler(harness.context), VmReconciler(harness.context)
    ):
        create_vm(engine, "web")
        harness.trigger()
        await harness.wait_for(lambda: harness.row("SELECT 1 FROM vm_found WHERE state = 'running'"), "it runs")
        await harness.wait_for(
            lambda: harness.row("SELECT count(*) AS n FROM vm_foreign") == {"n": 1001}, "all of them"
        )


def test_list_in_parts_replaces_the_previous_one(engine: Engine) -> None:
    engine.furnish()
    for count in (1500, 700, 0, 3):
        parts = split_report("n1", domains(count), level=2)
        assert all(len(msgspec.msgpack.encode(part)) < 200_000 for part in parts)
        for part in parts:
            engine.run(part)
        assert engine.rows("SELECT count(*) AS n FROM vm_foreign") == [{"n": count}]
    assert len(split_report("n1", domains(1500), level=1)) == 1


async def test_refused_list_of_unmanaged_vms_delays_no_vm(engine: Engine, tmp_path: Path) -> None:
    """Fails if a new VM does not run within 10 s while each report of the unmanaged VMs is refused, or if no such
    report is sent."""
    engine.furnish()
    harness = ReconcilerHarness(engine, tmp_path)
    propose, refused = harness.context.propose, []

    async def refuse_unmanaged(command):  # type: ignore[no-untyped-def]
        if isinstance(command, ReportUnmanagedVms):
            refused.append(command)
            raise Conflict("level-low", "a refusal")
        return await propose(command)

    harness.context.propose = refuse_unmanaged
    with harness.host.state.edit("domains") as section:
        section.update({domain.id: msgspec.to_builtins(_Record(domain)) for domain in domains(1)})
    async with harness.run_reconcilers(
        NetworkReconciler(harness.context), FirewallReconciler(harness.context), VmReconciler(harness.context)
    ):
        await harness.wait_for(lambda: refused, "the refusal")
        create_vm(engine, "web")
        harness.trigger()
        await harness.wait_for(lambda: harness.row("SELECT 1 FROM vm_found WHERE state = 'running'"), "it runs")
