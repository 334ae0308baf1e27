"""VMs with devices of their hosts, together with the other features. Each fake host has two GPUs, two virtual functions
and a USB key. After each step the walk checks that guests, bookings and quotas agree."""

from unittest.mock import patch

import pytest

from girginosvm.features.cluster.node import service as nodes
from tests.simulation.walk.devices import FUNCTION, GPU, KEY, devices_of_guest
from tests.simulation.walk.rebooting_hosts import run_with_hosts
from tests.simulation.walk.run import Run
from tests.simulation.walk.sequences import run_sequence, step
from tests.simulation.walk.test_backups import back_up, outcome, with_destination
from tests.simulation.walk.test_host_upgrades import begin, rest
from tests.simulation.walk.test_recoveries import fail, foreseen, recover
from tests.simulation.walk.test_shared_drills import results, what_if
from tests.simulation.walk.test_suspensions import give_to_customer
from tests.simulation.walk.test_vm_restores import restore
from tests.simulation.walk.walk import STEPS, Walk
from tests.simulation.walk.world import simulate

FIRST, SECOND, PORT = "0000:41:00.0", "0000:81:00.0", "usb-1-2"
SCAN_S = 65


async def add_mappings(run):
    assert await run.do("CreateDeviceMapping", name="gpu", hardware_id=GPU) == ""
    assert await run.do("CreateDeviceMapping", name="key", hardware_id=KEY) == ""


async def create(run, *mappings, name="db", node="h1", start=True, image="linux", **fields):
    if not run.cluster.list("ListDeviceMappings"):
        await add_mappings(run)
    await step(run, "CreateVm", name=name, image=image, node=node, memory_mb=256, disk_gb=1, start=False, **fields)
    for mapping in mappings:
        assert await run.do("AddVmDevice", vm=name, mapping=mapping) == ""
    if start:
        await step(run, "StartVm", vm=name)


def guest(run, vm="db"):
    return run.find_vm(vm).node, devices_of_guest(run.cluster, run.find_vm(vm))


def bookings(run):
    return [(each.id, each.state) for each in run.cluster.list("ListHostDevices") if each.vm]


def change_hardware(run, node, changes):
    with run.cluster.node(node).host.state.edit("hardware") as hardware:
        hardware.update(changes)


def test_card_that_a_driver_of_the_host_has_goes_to_a_vm_only_without_the_safeguard():
    async def sequence(run):
        card = "0000:02:00.0"
        assert await run.do("CreateDeviceMapping", name="nic", hardware_id="8086:10c9") == "host-device-unusable"
        await step(run, "SetSafeguard", safeguard="device-driver", enabled=False)
        await run.do("wait", seconds=5)
        assert await run.do("CreateDeviceMapping", name="nic", hardware_id="8086:10c9") == ""
        await create(run, "nic")
        await step(run, "SetSafeguard", safeguard="device-driver", enabled=True)
        await run.do("wait", seconds=SCAN_S)
        assert guest(run) == ("h1", [card])

        await step(run, "StopVm", vm="db")
        await run.do("StartVm", vm="db")
        await run.do("wait", seconds=5)
        assert f"driverctl set-override {card} vfio-pci" in run.find_vm("db").problem.detail
        change_hardware(run, "h1", {card: {"driver": "vfio-pci"}})
        await run.do("wait", seconds=2 * SCAN_S)
        assert guest(run) == ("h1", [card])

    run_sequence(sequence)


@with_destination
async def test_vm_moves_only_while_off_and_only_to_a_free_device(run):
    await create(run, "gpu", "key")
    await create(run, "gpu", "key", name="there", node="h2", start=False)
    await run.do("wait", seconds=SCAN_S)
    assert (guest(run), {state for _, state in bookings(run)}) == (("h1", [FIRST, PORT]), {"booked"})
    assert await run.do("MigrateVm", vm="db") == "host-device-attached"
    assert await run.do("RemoveVmDevice", vm="db", device="gpu") == "vm-running"
    assert await run.do("AddVmDevice", vm="db", mapping="gpu") == "vm-running"
    await step(run, "StopVm", vm="db")
    assert await run.do("MigrateVm", vm="db") == "host-device-short"
    await step(run, "RemoveVmDevice", vm="there", device=" Key")
    await step(run, "MigrateVm", vm="db")
    await step(run, "StartVm", vm="db")
    assert guest(run) == ("h2", [SECOND, PORT])


@pytest.mark.parametrize("change", [{"disks": ["nvme0n1"]}, {"hardware_id": "144d:a808"}, {"iommu_group": 1}])
@with_destination
async def test_start_never_takes_what_the_host_has_got_since_its_report(run, change):
    await create(run, "gpu", start=False)
    await run.do("wait", seconds=5)  # the node looks at its devices after a booking
    change_hardware(run, "h1", {FIRST: change})
    await run.do("StartVm", vm="db")
    await run.do("wait", seconds=2)
    (start,) = run.cluster.list("ListOperations", filter="kind=vm.start")
    assert (guest(run), start.problem.code) == (("h1", None), "host-device-unusable")
    await run.do("wait", seconds=2 * SCAN_S)
    assert guest(run) == ("h1", [SECOND])


@with_destination
async def test_vm_that_has_lost_its_device_gets_the_next_free_one(run):
    await create(run, "gpu", start=False)
    await create(run, "gpu", name="other")
    change_hardware(run, "h1", {FIRST: None})
    await run.do("wait", seconds=SCAN_S)
    assert run.cluster.list("ListVmDevices", vm=run.find_vm("db").id)[0].problem == "node h1 has no free device gpu"
    await step(run, "DestroyVm", vm="other", force=True, purge=True)
    assert bookings(run) == [(f"h1/{SECOND}", "booked")]


@with_destination
async def test_device_of_an_unmanaged_vm_is_not_given_away(run):
    await run.do("define_unmanaged_vm", node="h1", name="old")
    domains = run.cluster.node("h1").host.state.section("domains").values()
    next(each["live"] for each in domains if each["live"]["name"] == "old")["host_devices"] = [FIRST]
    await run.do("wait", seconds=2 * SCAN_S)
    await create(run, "gpu")
    assert guest(run) == ("h1", [SECOND])


@pytest.mark.parametrize("pool", ["default", "ceph"])
def test_standby_node_reserves_a_device_for_the_failover(pool):
    async def sequence(run):
        await step(run, "add_shared_pools")
        await create(run, "key", pool=pool)
        await create(run, "key", name="there", node="h2", start=False)
        await run.do("ArmHa")
        await step(run, "PrepareVm", vm="db")
        assert (f"h3/{PORT}", "reserved") in bookings(run)
        assert await run.do("StartDrill", vm="db", depth="switch") == "host-device-attached"
        for depth in ("check", "boot"):
            await step(run, "StartDrill", vm="db", depth=depth)
        assert results(run) == {"check": "passed", "boot": "passed"}
        assert run.cluster.node("h3").host.state.section("warm_standbys") == {}
        await step(run, "cause_failover", vm="db")
        assert guest(run) == ("h3", [PORT])
        await step(run, "UnprepareVm", vm="db")
        assert bookings(run) == [(f"h2/{PORT}", "booked"), (f"h3/{PORT}", "booked")]

    run_sequence(sequence, node_count=3)


@with_destination
async def test_failover_waits_for_a_lost_device_until_a_user_gives_it_up(run):
    await create(run, "key")
    await run.do("ArmHa")
    await step(run, "PrepareVm", vm="db")
    change_hardware(run, "h2", {PORT: None})
    await run.do("wait", seconds=SCAN_S)
    assert "has no free device key" in what_if(run, "h1")
    await run.do("cause_failover", vm="db")
    assert run.find_vm("db").node == "h1"
    assert await run.do("RemoveVmDevice", vm="db", device="0") == ""
    await run.do("wait", seconds=30)
    assert guest(run) == ("h2", [])


@with_destination
async def test_evacuation_names_the_running_vm_and_adds_up_the_devices_of_the_others(run):
    await create(run, "key")
    for name, node in (("a", "h1"), ("b", "h1"), ("there", "h2")):
        await create(run, "gpu", name=name, node=node, start=False)
    preview = run.cluster.query("ShowEvacuation", node=run.cluster.node("h1").id, preview=True).items
    stays = [each.cause.code if each.cause else each.code for each in preview if each.state == "stays"]
    assert sorted(stays) == ["host-device-attached", "host-device-short"]
    await step(run, "BeginMaintenance", node="h1")
    await run.do("wait", seconds=60)
    assert (sorted(run.find_vm(name).node for name in "ab"), guest(run)) == (["h1", "h2"], ("h1", [PORT]))


def test_reboot_of_the_host_stops_the_vm_only_on_request():
    async def sequence(run, hosts):
        await create(run, "gpu", node="h2")
        await begin(run, hosts, kind="reboot", names=["h2"])
        assert (await rest(run), hosts.shutdowns) == ("vms-unmovable", [])
        await run.do("CancelHostRun")
        await begin(run, hosts, kind="reboot", names=["h2"], leaves_vms=True)
        assert await rest(run) == ""
        await run.settle()
        assert guest(run) == ("h2", [FIRST])

    run_with_hosts(sequence)


@with_destination
async def test_snapshots_have_no_memory_and_clones_no_added_device(run):
    await create(run)
    await step(run, "CreateSnapshot", vm="db", name="before", memory=True)
    await step(run, "StopVm", vm="db")
    await step(run, "AddVmDevice", vm="db", mapping="gpu")
    await step(run, "StartVm", vm="db")
    assert await run.do("CreateSnapshot", vm="db", memory=True) == "snapshot-unsupported"
    assert await run.do("RevertSnapshot", vm="db", snapshot="before") != ""
    assert "--no-memory" in run.last_hint
    await step(run, "RevertSnapshot", vm="db", snapshot="before", memory=False)
    await step(run, "CloneVm", vm="db", name="copy")
    assert (guest(run), guest(run, "copy")) == (("h1", [FIRST]), ("h1", []))


@with_destination
async def test_plan_gives_devices_to_new_vms_clones_and_restored_copies(run):
    await add_mappings(run)
    await run.do("AddPlan", name="render", vcpu=1, memory_mb=256)
    assert await run.do("SetPlanContents", plan="render", devices=["tpu"]) == "device-mapping-missing"
    await run.do("SetPlanContents", plan="render", devices=["GPU", "gpu"])
    assert await run.do("RemoveDeviceMapping", mapping="gpu") == "device-mapping-in-use"
    await create(run, plan="render")
    assert await run.do("CloneVm", vm="db", name="copy", node="h1") == "host-device-short"
    assert await run.do("CloneVm", vm="db", name="copy") == ""
    assert (f"h2/{FIRST}", "reserved") in bookings(run)
    await run.settle()
    assert guest(run, "copy") == ("h2", [FIRST, SECOND])
    assert await run.do("CreateVm", name="third", image="linux", plan="render") == "host-device-short"
    saved = await back_up(run, "db")
    await restore(run, saved, name="without", start=True)
    assert await run.do("ChangeVm", vm="db", plan="") == "vm-running"
    await step(run, "StopVm", vm="db")
    await step(run, "ChangeVm", vm="db", plan="")
    await restore(run, saved, name="with", start=True)
    assert (guest(run, "without")[1], guest(run, "with")) == ([], ("h1", [FIRST, SECOND]))


@with_destination
async def test_quota_follows_the_vm_and_its_project(run):
    await give_to_customer(run)
    await run.do("SetQuota", customer="acme", devices=1)
    await create(run, "gpu", project="acme", start=False)
    await create(run, "key", name="other", project="team", start=False)
    assert await run.do("AddVmDevice", vm="db", mapping="gpu") == "quota-exceeded"
    assert await run.do("ChangeVm", vm="other", project="acme") == "quota-exceeded"
    assert await run.do("ChangeProject", project="team", customer="acme") == "quota-exceeded"
    await step(run, "DestroyVm", vm="db", purge=True)
    await step(run, "ChangeVm", vm="other", project="acme")
    await run.do("SetQuota", customer="acme", unlimited=["devices"])
    await step(run, "AddVmDevice", vm="other", mapping="gpu")


@with_destination
async def test_deleted_vm_returns_with_its_function_and_a_restore_test_takes_none(run):
    await step(run, "AddNetwork", name="twenty", bridge="br20", vlan=20, cidr="10.20.0.0/24")
    await add_mappings(run)
    assert await run.do("CreateDeviceMapping", name="fast", hardware_id=FUNCTION, network="twenty") == ""
    assert await run.do("RemoveNetwork", network="twenty") == "network-in-use"
    await create(run, "fast")
    vm, saved = run.find_vm("db").id, await back_up(run, "db")
    (before,) = run.cluster.list("ListVmDevices", vm=vm)
    await step(run, "DestroyVm", vm="db", force=True, purge=True)
    assert (await run.do("VerifyVmBackup", backup=saved.backup, boot=True), bookings(run)) == ("", [])
    await run.settle()
    assert outcome(run, "vm.restore-test") == "done"
    await restore(run, saved, start=True)
    assert (run.cluster.list("ListVmDevices", vm=vm), guest(run)[1]) == ([before], [before.address])


@with_destination
async def test_recovery_adds_up_devices(run):
    for name, node in (("a", "h1"), ("b", "h1"), ("there", "h2")):
        await create(run, "gpu", name=name, node=node)
        await back_up(run, name)
    await fail(run)
    assert (foreseen(run)["a"].way, foreseen(run)["b"].refusal.code) == ("backup", "host-device-short")
    assert (await recover(run, "a"), await run.do("RecoverVm", vm="b")) == ("done", "host-device-short")
    assert guest(run, "a") == ("h2", [SECOND])


@with_destination
async def test_join_keeps_the_devices_of_guests_and_offers_no_others(run):
    assert await run.do("CreateDeviceMapping", name="gpu", hardware_id=KEY) == ""
    await run.do("set_up_host")
    await step(run, "upload_image", node="h3", name="linux")
    await create(run, "gpu", "gpu", node="h3", start=False)
    await step(run, "RemoveVmDevice", vm="db", device="0")
    await step(run, "StartVm", vm="db")
    await step(run, "join_host")
    mappings = {each.name: each.only for each in run.cluster.list("ListDeviceMappings")}
    assert (guest(run), mappings) == (("h3", [SECOND]), {"gpu": [], "gpu-2": [f"h3/{SECOND}"]})


@with_destination
async def test_mapping_takes_input_as_lspci_shows_it_and_refuses_the_rest(run):
    await create(run, "gpu", start=False)
    assert await run.do("CreateDeviceMapping", name="one", hardware_id=" [10DE:2235]", only=["H1/81:00.0"]) == ""
    assert run.cluster.list("ListDeviceMappings")[-1].only == [f"h1/{SECOND}"]
    for code, fields in (
        ("host-device-unusable", {"hardware_id": "8086:2922"}),
        ("body-invalid", {"hardware_id": "nvidia"}),
        ("body-invalid", {"hardware_id": "1111:2222"}),
        ("body-invalid", {"hardware_id": FUNCTION}),
        ("body-invalid", {"hardware_id": FUNCTION, "network": "default"}),
        ("body-invalid", {"hardware_id": GPU, "only": ["h1/00:17.0"]}),
    ):
        assert await run.do("CreateDeviceMapping", name="wrong", **fields) == code
    assert await run.do("ChangeDeviceMapping", mapping="gpu", only=["h2"]) == "device-mapping-in-use"
    assert await run.do("RemoveDeviceMapping", mapping="gpu") == "device-mapping-in-use"


async def add_functions(run, vlan):
    await step(run, "AddNetwork", name="direct", bridge="br20", vlan=vlan, cidr="10.20.0.0/24")
    await add_mappings(run)
    assert await run.do("CreateDeviceMapping", name="fast", hardware_id=FUNCTION, network="direct") == ""


@with_destination
async def test_vm_with_a_function_is_taken_over_only_by_a_user(run):
    await add_functions(run, vlan=20)
    await create(run, "fast")
    await run.do("ArmHa")
    await step(run, "PrepareVm", vm="db")
    assert "cannot close the virtual function fast" in what_if(run, "h1")
    await run.do("cause_failover", vm="db")
    assert run.find_vm("db").node == "h1"
    assert await run.do("RecoverVm", vm="db", live=False) == ""
    await run.do("wait", seconds=30)
    assert guest(run) == ("h2", ["0000:01:10.0"])


@with_destination
async def test_customer_gets_no_function_without_a_vlan(run):
    await give_to_customer(run)
    await add_functions(run, vlan=0)
    await create(run, "fast", project="team", start=False)
    await run.do("AddPlan", name="direct", vcpu=1, memory_mb=256)
    await run.do("SetPlanContents", plan="direct", devices=["fast"])
    assert await run.do("CreateVm", name="sold", image="linux", plan="direct", project="acme") == "network-invalid"
    assert await run.do("ChangeVm", vm="db", project="acme") == "network-invalid"
    assert await run.do("ChangeProject", project="team", customer="acme") == "network-invalid"


@with_destination
async def test_restored_function_keeps_its_mac_address_beside_the_devices_of_a_plan(run):
    await add_functions(run, vlan=20)
    await create(run, "fast", start=False)
    await run.do("AddPlan", name="render", vcpu=1, memory_mb=256)
    await run.do("SetPlanContents", plan="render", devices=["gpu"])
    await step(run, "ChangeVm", vm="db", plan="render")
    vm, saved = run.find_vm("db").id, await back_up(run, "db")
    before = run.cluster.list("ListVmDevices", vm=vm)
    await step(run, "DestroyVm", vm="db", purge=True)
    await restore(run, saved)
    assert run.cluster.list("ListVmDevices", vm=vm) == before


@with_destination
async def test_released_device_that_a_guest_still_has_is_not_given_away(run):
    await create(run, "gpu")
    await create(run, name="other", start=False)
    with patch.object(nodes, "unreachable_name", return_value="h1"):
        assert await run.do("RemoveVmDevice", vm="db", device="gpu") == ""
    assert await run.do("AddVmDevice", vm="other", mapping="gpu") == ""
    await run.do("wait", seconds=5)
    assert (guest(run), bookings(run)) == (("h1", [FIRST]), [(f"h1/{SECOND}", "booked")])
    await step(run, "StopVm", vm="db")


@pytest.mark.soak
@pytest.mark.parametrize("seed", range(1, 7))
def test_invariants_hold_in_walk_whose_vms_have_devices(seed):
    """Fails if an invariant breaks. Few VMs of the ordinary walk get a device early enough to meet many faults."""

    async def scenario(world):
        run = await Run.start(world)
        await step(run, "upload_image", node="h1", name="first")
        await create(run, "gpu", "key", image="first")
        await create(run, "gpu", name="other", image="first", start=False)
        await Walk(run, None).take(STEPS)

    simulate(scenario, seed)
