"""Changes of interfaces meet faults and other features. The walk compares leases, filters and guests at each step."""

import pytest

from tests.simulation.walk.sequences import run_sequence, step
from tests.simulation.walk.test_backups import back_up, outcome, with_destination
from tests.simulation.walk.test_work_in_progress import lose

MAC = "00:50:56:00:01:02"


async def add_public(run):
    await step(run, "AddNetwork", name="public", bridge="br-public", kind="routed", cidr="10.9.0.0/24")


def nic_of(run, vm="web"):
    (nic,) = run.find_vm(vm).nics
    return nic


def plugged(run):
    vm = run.find_vm("web")
    return [(nic.mac, nic.bridge) for nic in run.cluster.node(vm.node).host.guest(vm.id).nics]


@pytest.mark.parametrize("fault", ["crash_agent_after", "fail_driver"])
def test_fault_at_any_call_leaves_the_old_or_the_new_interface(fault):
    async def sequence(run):
        await add_public(run)
        for call in range(1, 7):
            old, mac = nic_of(run), f"02:00:00:00:00:0{call}"
            network = "public" if old.network == "default" else "default"
            await run.do(fault, node="h1", call=call)
            await step(run, "ChangeInterface", vm="web", network=network, mac=mac)
            nic = nic_of(run)
            assert (nic.network, nic.mac) == (network, mac) or (nic == old and fault == "fail_driver")
            if fault == "fail_driver" and run.find_vm("web").restart_needed:
                await step(run, "RebootVm", vm="web")
            assert plugged(run) == [(nic.mac, nic.bridge)]

    run_sequence(sequence)


def test_guest_gets_its_interface_back_if_the_address_is_taken_meanwhile():
    async def sequence(run):
        await add_public(run)
        before = nic_of(run), plugged(run)
        await run.do("crash_agent", node="h1")
        assert await run.do("ChangeInterface", vm="web", network="public", address="10.9.0.9") == ""
        await step(run, "CreateVm", name="db", image="linux", network="public", address="10.9.0.9")
        assert outcome(run, "vm.nic-set") == "address-taken"
        assert (nic_of(run), plugged(run)) == before

    run_sequence(sequence)


def test_stopped_vm_stays_off_and_saved_memory_does_not_bring_it_into_its_former_vpc():
    async def sequence(run):
        for name in ("one", "two"):
            await step(run, "CreateVpc", name=name, cidr="10.200.0.0/24")
        await step(run, "ChangeInterface", vm="web", network="one")
        assert plugged(run) == [(nic_of(run).mac, nic_of(run).bridge)]
        await step(run, "CreateSnapshot", vm="web", name="before", memory=True)
        await step(run, "StopVm", vm="web")
        await step(run, "ChangeInterface", vm="web", network="two", address=nic_of(run).address)
        assert run.find_vm("web").state == "stopped"
        assert await run.do("RevertSnapshot", vm="web", snapshot="before") == "snapshot-unsupported"
        await step(run, "StartVm", vm="web")
        assert plugged(run) == [(nic_of(run).mac, nic_of(run).bridge)]

    run_sequence(sequence)


@pytest.mark.parametrize("state", ["running", "stopped", "replicated"])
def test_order_reaches_the_host_and_is_taken_back(state):
    async def sequence(run):
        await add_public(run)
        await step(run, "ChangeInterface", vm="web", network="public")
        if state != "running":
            await step(run, "StopVm" if state == "stopped" else "PrepareVm", vm="web")
        before = run.find_vm("web")
        await step(run, "SetOrder", vm="web", extra_addresses=1)
        await step(run, "SetOrder", vm="web", extra_addresses=3, extra_disk_gb=2)
        assert (len(nic_of(run).secondary_addresses), run.find_vm("web").disk_gb) == (3, before.disk_gb + 2)
        await step(run, "MigrateVm", vm="web")
        await step(run, "RemoveOrder", vm="web")
        assert (nic_of(run), run.find_vm("web").state) == (before.nics[0], before.state)

    run_sequence(sequence)


@with_destination
async def test_addresses_and_mac_address_survive_join_restore_and_failover_and_are_not_cloned(run):
    await add_public(run)
    await step(run, "ChangeInterface", vm="web", network="public", mac=MAC)
    await step(run, "AddVmAddress", vm="web", address="10.9.0.9", reset_network=True)
    nic = nic_of(run)
    assert (nic.mac, list(nic.secondary_addresses)) == (MAC, ["10.9.0.9"])
    await step(run, "CloneVm", vm="web", name="copy")
    assert not nic_of(run, "copy").secondary_addresses
    await lose("h1", returns=True)(run, None)
    await run.settle()
    assert nic_of(run) == nic
    saved = await back_up(run)
    await step(run, "DestroyVm", vm="web", force=True, purge=True)
    await step(run, "RestoreBackup", backup=saved.backup, start=True)
    assert nic_of(run) == nic
    await step(run, "PrepareVm", vm="web")
    await step(run, "ArmHa")
    await step(run, "ChangeInterface", vm="web", mac="auto")
    before = run.find_vm("web")
    await step(run, "cause_failover", vm="web")
    assert run.find_vm("web").node != before.node
    assert plugged(run) == [(before.nics[0].mac, "br-public")]


@pytest.mark.parametrize("is_replicated", [False, True])
def test_order_enlarges_a_logical_volume_once(is_replicated):
    async def sequence(run):
        await step(run, "AddPool", name="vg", volume_group="vg0")
        await step(run, "CreateVm", name="db", image="linux", node="h1", pool="vg", disk_gb=2)
        if is_replicated:
            await step(run, "PrepareVm", vm="db", target="h2")
        for _ in range(2):
            await step(run, "SetOrder", vm="db", extra_disk_gb=2)
        await step(run, "RemoveOrder", vm="db")
        assert [(disk.pool, disk.size_gb) for disk in run.find_vm("db").disks] == [("vg", 4)]

    run_sequence(sequence)
