"""Boot order, serial numbers, UUID and links of a VM, together with the other features."""

from girginosvm.core.converter.settings import KeptSettings
from girginosvm.core.host.host_types import Link
from tests.simulation.walk.imports import SOURCE
from tests.simulation.walk.sequences import step
from tests.simulation.walk.test_backups import back_up, backups, with_destination

UUID = "5e1f0c52-7a3b-4c1d-9e2f-0123456789ab"


def settings(run, name="web"):
    vm = run.find_vm(name)
    return vm.boot_disks, list(vm.disk_serials), vm.smbios_uuid, vm.nics[-1].connected, vm.nics[-1].vlans


async def add_lan(run):
    await step(run, "AddNetwork", name="lan", bridge="br-lan", kind="bridge", firewall="open")


async def set_all(run):
    await add_lan(run)
    for _ in range(2):
        await step(run, "AddDisk", vm="web", size_gb=1)
        await step(run, "AddInterface", vm="web", network="lan")
    await step(run, "ChangeInterface", vm="web", number=2, connected=False, vlans="20, 10;11")
    assert not run.find_vm("web").restart_needed
    await step(run, "ChangeVm", vm="web", boot_disks="2, 1,0", disk_serials=["2=B", "1=A"], smbios_uuid=UUID.upper())
    assert set(run.find_vm("web").restart_changes) == {"boot_disks", "disks", "smbios_uuid"}
    await step(run, "RebootVm", vm="web")


@with_destination
async def test_settings_follow_their_devices_and_copies_get_neither_uuid_nor_vlans(run):
    await set_all(run)
    await step(run, "DetachDisk", vm="web", number=1)
    await step(run, "RemoveInterface", vm="web", number=1)
    await step(run, "MigrateVm", vm="web")
    assert (settings(run), run.find_vm("web").restart_needed) == (("2,0", ["2=B"], UUID, False, "10-11,20"), False)
    await step(run, "CloneVm", vm="web", name="clone")
    assert settings(run, "clone") == ("1,0", ["1=B"], "", False, "")
    await back_up(run)
    await step(run, "RestoreBackup", backup=backups(run)[-1].id, name="copy")
    assert settings(run, "copy") == ("2,0", ["2=B"], "", False, "")
    await step(run, "RemoveInterface", vm="web", number=2)
    for _ in range(2):
        await step(run, "AddInterface", vm="web", network="lan")
    await step(run, "CreateSnapshot", vm="web", name="old")
    await step(run, "RebuildVm", vm="web", image="linux", confirm=True)
    assert settings(run) == ("", ["2=B"], UUID, True, "")
    await step(run, "RevertSnapshot", vm="web", snapshot="old")
    assert run.find_vm("web").boot_disks == "2,0"


@with_destination
async def test_swapped_serials_need_a_reboot_and_a_customer_gets_no_vlans(run):
    await set_all(run)
    await step(run, "ChangeVm", vm="web", disk_serials=["1=B", "2=A"])
    assert list(run.find_vm("web").restart_changes) == ["disks"]
    await step(run, "CreateCustomer", name="acme", email="billing@acme.example")
    await step(run, "ChangeVm", vm="web", project="acme")
    assert run.find_vm("web").nics[2].vlans == ""


@with_destination
async def test_wrong_values_change_nothing_and_vlans_do_not_follow_to_another_network(run):
    await set_all(run)
    before = settings(run)
    serials = (["0=cidata"], ["0=A", "1=A"], ["A"], ["7=A"], ["0=" + "A" * 21])
    for fields in ({"boot_disks": "0,3"}, {"smbios_uuid": "0" * 32}, *({"disk_serials": each} for each in serials)):
        assert await run.do("ChangeVm", vm="web", **fields) == "body-invalid"
    for vlans in ("0", "4095", "20-10", "ten", "1-"):
        assert await run.do("ChangeInterface", vm="web", number=2, vlans=vlans) == "body-invalid"
    assert await run.do("ChangeInterface", vm="web", number=0, vlans="10") == "network-invalid"
    assert settings(run) == before
    await step(run, "CreateSnapshot", vm="web", name="pulled", memory=True)
    await step(run, "ChangeInterface", vm="web", number=2, connected=True)
    assert await run.do("RevertSnapshot", vm="web", snapshot="pulled") == "snapshot-unsupported"
    await step(run, "ChangeInterface", vm="web", number=2, network="default")
    await step(run, "ChangeVm", vm="web", boot_disks="", disk_serials=[], smbios_uuid="")
    assert settings(run) == ("", [], "", True, "")


@with_destination
async def test_import_keeps_them_and_names_vlans_that_its_network_cannot_carry(run):
    await add_lan(run)
    links = (Link(is_connected=False, vlans="10"),)
    run.world.source_host.kept = KeptSettings(disk_serials=((1, "A"),), smbios_uuid=UUID, links=links)
    for network, vlans, remark in (("lan", "10", "carries the VLANs 10"), ("default", "", "loses the VLANs 10")):
        await step(run, "StartImport", name=network, network=network, **SOURCE)
        assert settings(run, network) == ("0,1", ["1=A"], UUID, False, vlans)
        (found,) = run.cluster.list("ListImports", filter=f"name={network}")
        assert any(remark in each.says for each in found.remarks)
