"""Adopted VMs become ordinary ones."""

import asyncio

import pytest

from girginosvm.core.host.host_types import DiskSpec, Firmware, ObservedDomain, ObservedNic, PowerState
from girginosvm.core.parsing.units import GIB, MIB
from tests.simulation.walk.sequences import run_sequence, step
from tests.simulation.walk.test_attached_disks import failures
from tests.simulation.walk.test_snapshots_and_disks import disks, succeed

MAC = "52:54:00:aa:bb:cc"
ORIGINALS = (DiskSpec("/vms/old.qcow2", "qcow2", "vda"), DiskSpec("/vms/data.img", "raw", "vdb"))
CONVERT = {"vm": "old", "confirm": True, "addresses": ["10.9.0.77"]}


async def adopt(run):
    """Adopt a VM, let it write, and stop it."""
    await step(run, "AddNetwork", name="lan", bridge="br9", cidr="10.9.0.0/24")
    host, vm = run.cluster.node("h1").host, run.world.new_id()
    host.state.section("volumes").update({host.path(disk.path): 10 * GIB for disk in ORIGINALS})
    hardware = {"vcpu": 1, "memory_bytes": 256 * MIB, "firmware": Firmware.UEFI, "nics": (ObservedNic(MAC, "br9", ""),)}
    host.domains.add_domain(
        ObservedDomain(id=vm, name="old", managed=False, power=PowerState.RUNNING, disks=ORIGINALS, **hardware)
    )
    await run.settle()
    await succeed(run, "AdoptVm", vm=vm)
    assert await run.do("ConvertVm", **CONVERT) == "vm-running"
    await succeed(run, "StopVm", vm="old", force=True)
    return host


def test_converted_vm_has_every_feature_and_its_originals_outlast_it():
    async def sequence(run):
        host = await adopt(run)
        before = disks(run, "old")
        await succeed(run, "ConvertVm", **CONVERT)
        (nic,) = run.find_vm("old").nics
        assert (disks(run, "old"), nic.mac, nic.network, nic.address) == (before, MAC, "lan", "10.9.0.77")
        assert await run.do("ConvertVm", **CONVERT) == "conversion-unsupported"
        original = run.cluster.list("ListDisks")[0].id
        assert await run.do("AttachDisk", vm="old", disk=original) == "disk-outside-pools"
        await succeed(run, "StartVm", vm="old")
        await succeed(run, "CloneVm", vm="old", name="copy")
        await succeed(run, "MigrateVm", vm="old")
        await succeed(run, "PrepareVm", vm="old")
        await succeed(run, "DestroyVm", vm="old", force=True, purge=True)
        assert [(10, host.read(disk.path)) for disk in ORIGINALS] == before

    run_sequence(sequence)


def test_wrong_networks_and_addresses_fail_before_anything_is_copied():
    async def sequence(run):
        host = await adopt(run)
        assert await run.do("ConvertVm", vm="old") == "confirm-missing"
        assert await run.do("ConvertVm", **CONVERT | {"addresses": ["ten"]}) == "address-invalid"
        host.volumes.copy = None
        cases = {
            "address-invalid": {"addresses": []},
            "address-outside": {"addresses": ["10.9.0.77", "10.8.0.1"]},
            "network-invalid": {"networks": ["lan", "lan"]},
            "address-taken": {"networks": ["default"], "addresses": [run.find_vm("web").nics[0].address]},
        }
        for fields in cases.values():
            await step(run, "ConvertVm", **CONVERT | fields)
        assert (sorted(failures(run)), run.find_vm("old").adopted) == (sorted(cases), True)

    run_sequence(sequence)


def test_guest_that_is_started_by_hand_after_its_disks_were_read_keeps_the_originals():
    async def sequence(run):
        host = await adopt(run)
        vm, copy = run.find_vm("old").id, host.volumes.copy

        async def copy_and_start(source, target, size_bytes):
            await copy(source, target, size_bytes)
            if source.path == ORIGINALS[-1].path:
                host.domains.restore_paused(vm)

        host.volumes.copy = copy_and_start
        await step(run, "ConvertVm", **CONVERT)
        assert (failures(run), run.find_vm("old").adopted, run.cluster.list("ListDisks")) == (["vm-running"], True, [])

    run_sequence(sequence)


@pytest.mark.soak
@pytest.mark.parametrize("fault", ["crash_agent_after", "fail_driver"])
@pytest.mark.parametrize("call", [1, 3, 4, 7, 8, 9, 10])
def test_fault_leaves_the_vm_adopted_or_converted(fault, call):
    async def sequence(run):
        await adopt(run)
        await run.do(fault, node="h1", call=call)
        assert await run.do("ConvertVm", **CONVERT) == ""
        await asyncio.sleep(6)
        await run.settle()
        if run.find_vm("old").adopted:
            assert (fault, run.cluster.list("ListDisks")) == ("fail_driver", [])
            await step(run, "ConvertVm", **CONVERT)
        assert [disk.pool for disk in run.find_vm("old").disks] == ["default"] * 2

    run_sequence(sequence)


def test_cloud_init_sets_a_converted_guest_up_only_after_a_rebuild():
    async def sequence(run):
        host, seeds = await adopt(run), []
        await succeed(run, "ConvertVm", **CONVERT)
        await succeed(run, "StartVm", vm="old")
        ensure = host.seeds.ensure
        host.seeds.ensure = lambda spec: seeds.append(spec) or ensure(spec)
        await succeed(run, "ResetNetwork", vm="old")
        assert seeds[-1].has_no_hooks
        await succeed(run, "RebuildVm", vm="old", image="linux", confirm=True)
        await succeed(run, "ResetNetwork", vm="old")
        assert not seeds[-1].has_no_hooks

    run_sequence(sequence)
