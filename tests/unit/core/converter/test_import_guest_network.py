"""The network files of a guest are read, matched to the interfaces of its source, and give the files to write."""

import random
import re
import time

import pytest

from girginosvm.core.converter.guest_network import WANTED, SourceInterface, files_to_write, match, read_interfaces
from girginosvm.core.converter.nic_places import NicPlace, esxi_place, libvirt_place, proxmox_place
from tests.support.guest_network_files import BONDS, KEYFILES, MAC0, MAC1, RED_HAT, SERVERS, interfaces_file

NEW_MAC = "52:54:00:00:00:09"
ESXI = (esxi_place(192, "vmxnet3"), esxi_place(224, "vmxnet3"))
UNKNOWN = (NicPlace(), NicPlace())
RULES = "/etc/udev/rules.d/70-girginosvm-net.rules"


def matched(files, places=ESXI, new_macs=(MAC0, MAC1), macs=(MAC0, MAC1), **others):
    found = read_interfaces({path: text if isinstance(text, bytes) else text.encode() for path, text in files.items()})
    nics = [SourceInterface(number=n, mac=macs[n], new_mac=new_macs[n], place=place) for n, place in enumerate(places)]
    return match(found, [*nics, *others.values()])


def said(result):
    return " | ".join(note.text for note in result.notes)


@pytest.mark.parametrize("kind", SERVERS)
@pytest.mark.parametrize("is_from_windows", [False, True])
def test_each_format_gives_the_same_interfaces(kind, is_from_windows):
    files = SERVERS[kind]
    if is_from_windows:
        files = {path: "\ufeff" + text.replace("\n", "\r\n") for path, text in files.items()}
    result = matched(files)
    first, second = result.interfaces
    assert sorted(first.addresses) == ["192.0.2.40/24", "192.0.2.41/24", "192.0.2.42/24", "2001:db8::40/64"]
    assert (first.uses_dhcp, second.uses_dhcp, second.addresses) == (False, True, ())
    assert (result.names, said(result)) == ({MAC0: "ens192", MAC1: "ens224"}, "")


@pytest.mark.parametrize("kind", BONDS)
def test_first_member_gets_the_untagged_address_of_a_bond(kind):
    result = matched(BONDS[kind])
    assert [(nic.name, nic.addresses) for nic in result.interfaces] == [("ens192", ("192.0.2.40/24",)), ("ens224", ())]
    assert "interface 1 belongs to the bond or bridge bond0" in said(result)
    assert "VLANs on interface 0 (bond0.20)" in said(result)


def test_files_name_each_mac_address():
    files = files_to_write(matched(interfaces_file("ens192"), ESXI[:1], [NEW_MAC]))
    link = files.pop("/etc/systemd/network/00-girginosvm-ens192.link").decode()
    assert link.endswith(f"[Match]\nMACAddress={NEW_MAC}\nDriver=virtio_net e1000e\n\n[Link]\nName=ens192\n")
    assert files.pop(RULES).decode().endswith(f'ATTR{{address}}=="{NEW_MAC}", NAME="ens192"\n')
    assert files == {}


@pytest.mark.parametrize(
    ("names", "places"),
    [
        (("ens18", "ens20"), [proxmox_place(n, "virtio", is_q35=False) for n in (0, 2)]),
        (("enp6s18", "enp6s19"), [proxmox_place(n, "virtio", is_q35=True) for n in (0, 1)]),
        (("ens160", "ens33"), [esxi_place(160, "vmxnet3"), esxi_place(33, "e1000")]),
        (("enp7s0", "enp1s0"), [libvirt_place(7, 0, 0, "virtio"), libvirt_place(1, 0, 0, "virtio")]),
        (("ens3", "ens9"), [libvirt_place(0, 3, 0, "virtio"), libvirt_place(0, 9, 0, "virtio")]),
        (("eno2", "eno1"), [NicPlace(reported_name="eno2"), NicPlace(reported_name="eno1")]),
        (("eth0", "eth1"), ESXI),
    ],
)
def test_names_follow_from_the_places(names, places):
    result = matched(interfaces_file(*reversed(names)), places)
    assert (result.names, said(result)) == (dict(zip((MAC0, MAC1), names, strict=True)), "")


def test_kernel_names_follow_the_order_of_the_bus():
    result = matched(interfaces_file("eth0", "eth1"), [esxi_place(192, "vmxnet3"), esxi_place(1184, "vmxnet3")])
    assert result.names == {MAC1: "eth0", MAC0: "eth1"}
    assert "may give the names eth1, eth0 to other interfaces" in said(result)


@pytest.mark.parametrize(
    ("names", "places"),
    [
        (("ens192", "ens224"), UNKNOWN),
        (("ens192",), UNKNOWN),
        (("ens192", "ens160"), UNKNOWN[:1]),
        (("eth0", "eth1"), [esxi_place(192, "vmxnet3"), esxi_place(33, "e1000")]),
    ],
)
def test_nothing_is_guessed(names, places):
    result = matched(interfaces_file(*names), places)
    assert (result.interfaces, files_to_write(result)) == ((), {})
    assert f"it is not known which interfaces the guest means by {names[0]} (192.0.2.40/24)" in said(result)


def test_reported_address_tells_the_interface():
    other = SourceInterface(number=1, mac=MAC1, new_mac=MAC1, addresses=("192.0.2.40",))
    assert matched(interfaces_file("ens192"), UNKNOWN[:1], other=other).names == {MAC1: "ens192"}


def test_settings_of_earlier_hardware_are_left_out():
    files = interfaces_file("eth0", "ens192")
    assert matched(files, ESXI[:1]).names == {MAC0: "ens192"}
    assert "interfaces that the source does not have: eth0 (192.0.2.40/24)" in said(matched(files, ESXI[:1]))
    grub = {"/etc/default/grub": 'GRUB_CMDLINE_LINUX="net.ifnames=0 biosdevname=0"'}
    assert matched(files | grub, ESXI[:1]).names == {MAC0: "eth0"}
    assert matched(files | {path: f"#{text}" for path, text in grub.items()}, ESXI[:1]).names == {MAC0: "ens192"}


def test_own_rules_of_the_guest_decide_and_stay_in_force():
    files = interfaces_file("wan", "lan") | {
        "/etc/udev/rules.d/70-persistent-net.rules": f'SUBSYSTEM=="net", ATTR{{address}}=="{MAC1}", NAME="wan"',
        "/etc/systemd/network/10-lan.link": f"[Match]\nMACAddress={MAC0}\n[Link]\nName=lan\nMTUBytes=9000",
    }
    result = matched(files, new_macs=(MAC0, NEW_MAC))
    assert (result.names, said(result)) == ({MAC0: "lan", NEW_MAC: "wan"}, "")
    assert sorted(files_to_write(result)) == ["/etc/systemd/network/00-girginosvm-wan.link", RULES]


def test_interface_that_is_left_out_gives_its_name_to_no_other():
    result = matched(interfaces_file("ens192"), new_macs=("", MAC1))
    assert (result.names, said(result)) == ({}, "")


@pytest.mark.parametrize(
    ("path", "text", "note"),
    [
        (f"{RED_HAT}/ifcfg-ens192", f"DEVICE=ens192\nHWADDR={MAC0}", f"import with --mac 0={MAC0}"),
        (f"{KEYFILES}/a", f"[connection]\ntype=ethernet\n[ethernet]\nmac-address={MAC0}", f"{KEYFILES}/a in the"),
        ("/etc/netplan/a.yaml", "network: {ethernets: {a: {match: {driver: vmxnet3}}}}", "only to a driver"),
        ("/etc/network/interfaces", f"auto ens192\niface ens192 inet dhcp\n hwaddress ether {MAC1}", "blocks"),
        ("/etc/network/interfaces", "source /opt/network/*", "not fully understood"),
        ("/etc/network/interfaces", "iface ens192 inet static\n address $(cat /etc/ip)", "not fully understood"),
        ("/etc/netplan/a.yaml", "network:\n\tethernets: [", "not fully understood"),
    ],
)
def test_what_will_not_work_has_a_note(path, text, note):
    assert note in said(matched({path: text}, ESXI[:1], [NEW_MAC]))


def test_disk_file_has_no_mac_address_to_compare():
    result = matched({f"{RED_HAT}/ifcfg-eth0": f"DEVICE=eth0\nHWADDR={MAC0}"}, UNKNOWN[:1], [NEW_MAC], [""])
    assert result.names == {NEW_MAC: "eth0"}
    assert f"--mac 0={MAC0}" in said(result)


def test_dhcp_on_every_interface_needs_nothing():
    result = matched({"/etc/systemd/network/a.network": "[Match]\nName=en*\n[Network]\nDHCP=yes"})
    assert (files_to_write(result), said(result)) == ({}, "")


@pytest.mark.parametrize("name", ['a",RUN+="b', "../../x", "<img>", "a" * 16, "%k", "ağ0", "a\\n"])
def test_invalid_name_reaches_neither_file_nor_note(name):
    result = matched(interfaces_file(name), ESXI[:1])
    assert files_to_write(result) == {}
    assert said(result).startswith("/etc/network/interfaces in the guest was not fully understood; check")
    assert name not in said(result)


def _filled(line):
    return (line * WANTED.max_file_bytes)[: WANTED.max_file_bytes]


_ALIASES = "a0: &a0 [x, x]\n" + "".join(f"a{n + 1}: &a{n + 1} [{f'*a{n}, ' * 9}]\n" for n in range(12))


@pytest.mark.parametrize(
    ("path", "text"),
    [
        ("/etc/netplan/{}.yaml", _ALIASES),
        ("/etc/netplan/{}.yaml", "a: &a [*a]"),
        ("/etc/netplan/{}.yaml", _filled("[")),
        ("/etc/network/interfaces.d/{}", _filled("source *\n")),
        ("/etc/network/interfaces.d/{}", "".join(f"iface b{n} inet manual\n slaves a{n} b0\n" for n in range(900))),
        ("/etc/network/interfaces.d/{}", "x" * (WANTED.max_file_bytes + 1)),
    ],
    ids=["aliases", "circle", "levels", "includes", "bonds", "size"],
)
def test_work_is_bounded(path, text):
    files = {path.format(n): text for n in range(WANTED.max_files + 5)}
    began = time.process_time()
    result = matched({"/etc/network/interfaces": "source interfaces.d/*"} | files)
    assert time.process_time() - began < 5
    assert "not fully understood" in said(result)
    assert len(said(result)) < 4000


def _damage(rng, text):
    pieces = re.findall(r"\w+|\W", text)
    for _ in range(rng.randrange(4) if pieces else 0):
        other = rng.choice([*pieces, *"\0\"'<\\[]{}*&%:=\n", "\udcff", "9" * 5000, "", "ens224", MAC0])
        pieces[rng.randrange(len(pieces))] = other
    return "".join(pieces).encode(errors="surrogateescape")


@pytest.mark.parametrize("seed", range(3))
def test_damaged_files_give_only_valid_results(seed):
    rng, examples = random.Random(seed), [*SERVERS.values(), *BONDS.values()]
    line = re.compile(
        r"#[\w ,.]+|\[Match\]|\[Link\]|MACAddress=[0-9a-f:]{17}|Driver=virtio_net e1000e|Name=[\w.-]{1,15}|"
        r'SUBSYSTEM=="net", ACTION=="add", DRIVERS=="\?\*", ATTR\{address\}=="[0-9a-f:]{17}", NAME="[\w.-]{1,15}"|',
        re.ASCII,
    )
    named = 0
    for _ in range(150):
        files = {path: _damage(rng, text) for each in rng.sample(examples, 2) for path, text in each.items()}
        places = rng.choice([ESXI, ESXI[:1], UNKNOWN, UNKNOWN[:1]])
        result = matched(files, places)
        assert result == matched(dict(reversed(files.items())), places)
        assert len(set(result.names.values())) == len(result.names)
        assert not re.search(r"[<>\0\n\"]", said(result))
        for path, content in files_to_write(result).items():
            assert re.fullmatch(r"/etc/(systemd/network|udev/rules\.d)/[\w.-]+", path)
            assert all(map(line.fullmatch, content.decode().split("\n")))
        named += bool(result.names)
    assert named > 30
