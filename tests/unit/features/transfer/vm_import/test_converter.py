"""What an imported VM gets, what refuses it, and that its preview says the same."""

import asyncio

import pytest
from msgspec.structs import asdict, replace

from girginosvm.cli.transfer.imports import with_companions
from girginosvm.core.access import Actor, Role
from girginosvm.core.converter.file_jobs import DriverResult
from girginosvm.core.converter.settings import DescribedVm
from girginosvm.core.converter.source import SourceNic
from girginosvm.core.errors import Forbidden, Problem
from girginosvm.features.access.quota.commands import SetQuota
from girginosvm.features.administration.licence.commands import DisableModule
from girginosvm.features.network.network.commands import AddNetwork
from girginosvm.features.network.network.records import interfaces_of
from girginosvm.features.transfer.vm_import.commands import FinishImport, StartImport
from girginosvm.features.transfer.vm_import.fields import ImportChoices
from girginosvm.features.transfer.vm_import.handlers import HANDLERS
from girginosvm.features.transfer.vm_import.interfaces import map_port_groups
from girginosvm.features.transfer.vm_import.preview import preview_import
from girginosvm.features.transfer.vm_import.reports import CreateImport, ReportImport
from girginosvm.features.transfer.vm_import.requests import PreviewImport, RelayImportCredentials
from girginosvm.features.vm.vm.options import get_options
from tests.support.feature_engine import NODE
from tests.support.recorded_imports import ORIGIN, SOURCE

MAC = "bc:24:11:00:00:01"
TWO = replace(
    SOURCE,
    nics=(
        SourceNic(network="vmbr0", mac=MAC.upper(), addresses=("10.1.0.40/24", "10.1.0.41", "10.9.9.9", "fe80::1")),
        SourceNic(network="DMZ Network"),
    ),
)
MAP = ("vmbr0=lan", " dmz network = LAN ")


@pytest.fixture(autouse=True)
def _furnish(engine):
    engine.furnish()
    engine.run(AddNetwork(name="lan", bridge="br1", cidr="10.1.0.0/24", gateway="10.1.0.1", cidr6="2001:db8::/64"))


def choose(engine, **fields):
    return ImportChoices(**{"name": "web", "pool": engine.rows("SELECT id FROM pool")[0]["id"]} | fields)


def start(engine, source=SOURCE, **fields):
    return engine.run(CreateImport(choices=choose(engine, **fields), origin=ORIGIN, source=source))["vm"]


def refusal(engine, source=SOURCE, **fields):
    with pytest.raises(Problem) as caught:
        start(engine, source, **fields)
    return caught.value.code


def test_known_and_named_addresses_are_leased_and_others_remarked(engine):
    fields = {"networks": MAP, "addresses": ("1=10.1.0.50", "1=2001:DB8::50/64")}
    preview = preview_import(engine.reader, DescribedVm(**asdict(TWO)), choose(engine, **fields), ORIGIN)
    assert [remark.says for remark in preview.remarks] == ["interface 0 cannot use 10.9.9.9 in network lan"]
    assert preview.refused is None
    first, second = sorted(interfaces_of(engine.reader, start(engine, TWO, **fields)), key=lambda nic: nic.n)
    assert (first.mac, first.address, first.secondary) == (MAC, "10.1.0.40", ("10.1.0.41",))
    assert second.assigned == preview.interfaces[1].addresses == ("10.1.0.50", "2001:db8::50")


@pytest.mark.parametrize(
    ("fields", "code"),
    [
        ({"name": "first"}, "name-taken"),
        ({"macs": ()}, "mac-taken"),
        ({"macs": ("nonsense",)}, "mac-invalid"),
        ({"addresses": ()}, "address-taken"),
        ({"addresses": ("10.2.0.1",)}, "body-invalid"),
        ({"addresses": ("7=10.1.0.9",)}, "body-invalid"),
        ({"networks": MAP[:1]}, "network-missing"),
        ({"networks": (*MAP, "vmbr9=lan")}, "body-invalid"),
        ({"disk_gb": 60_000}, "pool-full"),
    ],
)
def test_import_and_preview_refuse_alike(engine, fields, code):
    start(engine, TWO, name="first", networks=MAP)
    possible = {"networks": MAP, "macs": ("auto",), "addresses": ("auto",)}
    assert (
        preview_import(
            engine.reader, DescribedVm(**asdict(TWO)), choose(engine, **possible | fields), ORIGIN
        ).refused.code
        == code
    )
    assert refusal(engine, TWO, **possible | fields) == code
    assert start(engine, TWO, **possible)


def test_source_that_no_vm_can_be_is_refused(engine):
    for changes in ({"vcpu": -1}, {"memory_bytes": 2**62}, {"disks": SOURCE.disks * 17}, {"nics": SOURCE.nics * 9}):
        assert refusal(engine, replace(SOURCE, **changes)) == "import-unsupported"
    assert refusal(engine, replace(SOURCE, nics=SOURCE.nics * 2)) == "mac-taken"


def test_reserved_mac_address_of_the_source_is_replaced_with_a_note(engine):
    source = replace(SOURCE, nics=(SourceNic(network="vmbr0", mac="fe:3a:10:22:33:44"),))
    assert refusal(engine, source, macs=("fe:3a:10:22:33:44",)) == "mac-invalid"
    preview = preview_import(engine.reader, DescribedVm(**asdict(source)), choose(engine), ORIGIN)
    assert "gets a new MAC address, because fe:3a:10:22:33:44" in str(preview.remarks)
    assert [nic.mac[:8] for nic in interfaces_of(engine.reader, start(engine, source))] == ["52:54:00"]


def test_name_of_a_libvirt_network_stands_for_its_port_groups(engine):
    nics = tuple(SourceNic(network=name) for name in ("trunk.dmz", "trunk.office", "br0"))
    source = DescribedVm(**asdict(replace(SOURCE, nics=nics)), whole_networks=("trunk", "trunk", ""))
    source, pairs = map_port_groups(engine.reader, source, ("trunk=lan", "trunk.dmz=none", "br0=none"), "")
    assert source.remarks[-1].text.startswith("the port group trunk.office goes to network lan")
    assert len(interfaces_of(engine.reader, start(engine, source.for_log(), networks=pairs))) == 1


def test_quota_applies(engine):
    start(engine, name="first", networks=("vmbr0=none",))
    engine.run(SetQuota(project=engine.rows("SELECT id FROM project")[0]["id"], vms=1))
    assert refusal(engine) == "quota-exceeded"


def test_module_is_needed(engine):
    engine.run(DisableModule(module="converter"))
    assert refusal(engine) == "module-disabled"


@pytest.mark.parametrize(
    ("fields", "has_drivers", "devices"),
    [
        ({}, True, ("virtio", "virtio")),
        ({}, False, ("sata", "e1000e")),
        ({"nic_model": "e1000e"}, True, ("virtio", "e1000e")),
        ({"disk_bus": "sata"}, True, ("sata", "e1000e")),
    ],
)
def test_devices_follow_the_drivers_unless_the_user_has_chosen(engine, fields, has_drivers, devices):
    vm, drivers = start(engine, **fields), DriverResult(has_virtio_disk=has_drivers, has_virtio_nic=has_drivers)
    engine.run(ReportImport(vm=vm, node=NODE, task=engine.reader.applied_index, drivers=drivers))
    options = get_options(engine.reader, vm)
    assert (options.disk_bus, options.nic_model) == devices
    assert (options.was_adopted, options.network_only) == (True, True)


def test_operators_reach_no_host_and_other_nodes_get_no_credentials(engine):
    class Context:
        async def read(self, fetch):
            return fetch(engine.reader)

    vm, operator = start(engine), Actor("token", "1", "ada", Role.OPERATOR)
    for request, actor in (
        (StartImport(name="db", source=ORIGIN.url, password="x"), operator),
        (PreviewImport(name="db", source=ORIGIN.url, password="x"), operator),
        (FinishImport(name=vm), operator),
        (RelayImportCredentials(name=vm, ticket=ORIGIN.ticket), Actor("node", "node:other", "other", Role.ADMIN)),
    ):
        with pytest.raises(Forbidden):
            asyncio.run(HANDLERS[type(request)](Context(), request, actor))


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_ovf_takes_along_only_plain_files_of_its_directory(tmp_path, encoding):
    folder = tmp_path / "vm"
    folder.mkdir()
    for name in ("../outside", ".hidden", "vm.mf", "a-flat.vmdk"):
        (folder / name).touch()
    (folder / "link").symlink_to("../outside")
    (folder / "a b.vmdk").write_text('version=1\r\nRW 8 VMFS "a-flat.vmdk"\r\n')
    names = ("a%20b.vmdk", "../outside", tmp_path / "outside", ".hidden", "link", "vm.ovf")
    (folder / "vm.ovf").write_text("".join(f"<File ovf:href='{name}'/>" for name in names), encoding)
    expected = ("vm.ovf", "a b.vmdk", "vm.mf", "a-flat.vmdk")
    assert with_companions([f"{folder}/vm.ovf"]) == [f"{folder}/{name}" for name in expected]
