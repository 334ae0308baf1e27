"""An imported VM gets the fixed addresses of its guest, and its address and firewall can change before the cut-over."""

import ipaddress
import json

from tests.simulation.walk.imports import SOURCE
from tests.simulation.walk.test_backups import until, with_destination


def address(run, number):
    (network,) = (each for each in run.cluster.list("ListNetworks") if each.name == "default")
    return str(ipaddress.ip_network(network.cidr)[number])


def set_guest(run, *addresses):
    stanzas = "".join(f"iface ens18 inet static\n address {each}/24\n" for each in addresses)
    files = {"/etc/network/interfaces": f"auto ens18\n{stanzas}"}
    run.world.source_host.markers = [json.dumps({"files": files}), "source/1"]


def shown(run, name):
    return next(each for each in run.cluster.list("ListImports") if each.name == name)


def addresses(run, name):
    return tuple(shown(run, name).interfaces[0].addresses)


async def first_pass(run, name, **fields):
    run.world.source_host.is_running = True
    assert await run.do("StartImport", name=name, **SOURCE, **fields) == ""
    await until(lambda: shown(run, name).state == "waiting")


async def finish(run, name):
    run.world.source_host.is_running = False
    assert await run.do("FinishImport", name=name) == ""
    await until(lambda: shown(run, name).state == "done")


async def discard(run, *names):
    """The walk compares each disk with its source, and these copies have more files."""
    for name in names:
        assert await run.do("DestroyVm", vm=name, purge=True) == ""
    await until(lambda: not {vm.name for vm in run.cluster.vms()} & set(names))


@with_destination
async def test_found_addresses_are_assigned_and_follow_the_last_pass(run):
    first, second, last = (address(run, number) for number in (40, 41, 42))
    set_guest(run, first, second)
    await first_pass(run, "db")
    found = shown(run, "db")
    assert (addresses(run, "db"), found.warnings, found.interfaces[0].is_unconfirmed) == ((first, second), [], False)
    notes = " ".join(remark.says for remark in found.remarks)
    assert f"has got {first}, {second} from the guest" in notes
    assert "gets a free address" not in notes
    set_guest(run, last, second)
    await finish(run, "db")
    assert addresses(run, "db") == (last, second)
    await discard(run, "db")


@with_destination
async def test_choice_of_the_user_stays_and_can_be_corrected_while_the_import_waits(run):
    fixed, chosen = address(run, 40), address(run, 50)
    set_guest(run, fixed, "198.51.100.7")
    await first_pass(run, "db", addresses=[chosen], firewall="locked")
    differs, outside = shown(run, "db").warnings
    assert differs.endswith(f"has {chosen}; run: girginosvm vm nic set db --nic 0 --address {fixed}")
    assert "198.51.100.7 is blocked on interface 0: network default does not have it" in outside
    assert await run.do("ChangeInterface", vm="db", mac="auto") == "vm-busy"
    assert await run.do("ChangeInterface", vm="db", address="198.51.100.7") == "address-outside"
    for command, fields in (
        ("ChangeInterface", {"address": fixed}),
        ("AddVmAddress", {"address": chosen}),
        ("SetPreset", {"name": "ssh-only"}),
    ):
        assert await run.do(command, vm="db", **fields) == ""
    await until(
        lambda: [each.kind for each in run.cluster.list("ListOperations", filter="state=running")] == ["vm.import"]
    )
    found = shown(run, "db")
    assert (addresses(run, "db"), found.warnings, found.firewall) == ((fixed, chosen), [outside], "ssh-only")
    assert await run.do("ChangeInterface", vm="db", address=address(run, 60)) == ""
    await finish(run, "db")
    assert await run.do("StartVm", vm="db") == ""
    await until(lambda: run.find_vm("db").state == "running")
    assert run.find_vm("db").nics[0].address == address(run, 60)
    assert await run.do("StopVm", vm="db", force=True) == ""
    await until(lambda: run.find_vm("db").state == "stopped")
    await discard(run, "db")


@with_destination
async def test_other_import_gives_way_only_if_its_address_was_a_free_one(run):
    await first_pass(run, "unread")
    (free,) = addresses(run, "unread")
    assert shown(run, "unread").interfaces[0].is_unconfirmed
    set_guest(run, free)
    await first_pass(run, "db")
    assert addresses(run, "db") == (free,) != addresses(run, "unread")
    await first_pass(run, "twin")
    assert addresses(run, "db") == (free,)
    assert f"{free} is already assigned to VM db" in shown(run, "twin").warnings[0]
    await discard(run, "unread", "db", "twin")
