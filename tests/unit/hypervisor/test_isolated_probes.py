"""Interfaces that are in no network: their definition, and the probes of a guest that is not trusted."""

import random
import socket
import struct
from ipaddress import IPv4Address

import msgspec
import pytest

from girginosvm.core.host.probe_types import IsolatedNic, NicAnswers
from girginosvm.hypervisor.guest_probe.isolated_probes import MAX_UNEXPECTED, GuestDialogue, IsolatedProbes
from girginosvm.hypervisor.libvirt.domain_xml import domain_xml, parse_domain
from girginosvm.hypervisor.net import frames
from tests.unit.hypervisor.test_domain_xml import BIOS

MAC = "00:50:56:ab:00:01"
NIC = IsolatedNic(mac=MAC, socket="/run/a,b.nic0", addresses=("10.0.0.5",))


def arp_reply(address: str) -> bytes:
    request = frames.announcement(MAC, address)
    return request[:21] + b"\2" + request[22:]


def dhcp_request(vendor: bytes) -> bytes:
    return (bytes(12) + b"\x08\0" + bytes(9) + b"\x11" + bytes(10) + b"\0\x44\0\x43").ljust(282, b"\0") + vendor


def tcp_answer(syn: bytes, flags: int) -> bytes:
    ports, sequence = syn[36:38] + syn[34:36], int.from_bytes(syn[38:42])
    return syn[:34] + ports + struct.pack(">IIBB", 1, sequence + 1, 5 << 4, flags)


def after(*received: bytes, nic: IsolatedNic = NIC) -> GuestDialogue:
    dialogue = GuestDialogue(nic)
    for frame in received:
        dialogue.receive(frame)
    return dialogue


@pytest.fixture
def qemu(tmp_path):
    """The probes, their interface, and the guest's end of its socket."""
    nic, probes = msgspec.structs.replace(NIC, socket=str(tmp_path / "nic")), IsolatedProbes()
    assert probes.exchange("vm", (nic,)) == {}
    with socket.socket(socket.AF_UNIX) as server:
        server.bind(nic.socket)
        server.listen()
        assert probes.exchange("vm", (nic,)) == {MAC: NicAnswers()}
        with server.accept()[0] as guest:
            yield probes, nic, guest
    probes.exchange("vm", ())


def test_definition_names_no_device_of_the_host():
    text = domain_xml(msgspec.structs.replace(BIOS, nics=(), isolated_nics=(NIC,), smbios_uuid=BIOS.id))
    assert ("bridge" in text, "<target dev" in text.partition("<interface")[2]) == (False, False)
    assert "addr.type=unix,addr.path=/run/a,,b.nic0" in text
    assert text.count("<qemu:commandline") == 1
    assert text.count("pcie-root-port") == domain_xml(msgspec.structs.replace(BIOS, nics=BIOS.nics[:1])).count(
        "pcie-root-port"
    )
    assert parse_domain(text).nics == ()


@pytest.mark.parametrize(
    ("own", "neighbour"),
    [(["10.0.0.1"], "10.0.0.2"), (["10.0.0.254"], "10.0.0.253"), (["10.0.0.2", "10.0.0.1"], "10.0.0.6")],
)
def test_requests_come_from_a_free_address_of_the_subnet(own, neighbour):
    request = after(nic=msgspec.structs.replace(NIC, addresses=tuple(own))).requests()[0]
    assert (str(IPv4Address(request[28:32])), str(IPv4Address(request[38:42]))) == (neighbour, own[0])


@pytest.mark.parametrize(("flags", "is_open"), [(0x12, True), (0x14, False)])
def test_ssh_is_open_only_if_the_connection_is_accepted(flags, is_open):
    dialogue = after(arp_reply("10.0.0.5"))
    dialogue.receive(tcp_answer(dialogue.requests()[1], flags))
    assert dialogue.answers == NicAnswers(addresses=("10.0.0.5",), has_ssh=is_open)


@pytest.mark.parametrize(
    "mention", [frames.probe(MAC, "10.9.9.9"), frames.announcement(MAC, "10.9.9.9")], ids=["test", "announcement"]
)
def test_address_that_the_guest_mentions_counts_once_it_answers(mention):
    assert after(mention).answers == NicAnswers()
    assert after(mention, arp_reply("10.9.9.9")).answers.addresses == ("10.9.9.9",)


def test_ipv6_address_is_asked_for_by_neighbour_solicitation():
    nic = msgspec.structs.replace(NIC, addresses=("2001:db8::5",))
    assert after(nic=nic).requests()[0][54] == 135
    assert after(frames.announcement(MAC, "2001:db8::5"), nic=nic).answers.addresses == ("2001:db8::5",)


def test_dhcp_of_the_firmware_is_not_that_of_the_guest():
    assert [after(dhcp_request(vendor)).answers.asks_dhcp for vendor in (b"MSFT 5.0", b"PXEClient")] == [True, False]
    assert after(*[arp_reply("169.254.7.7")] * 2).answers == NicAnswers()


def test_damaged_frames_and_many_addresses_stay_within_limits():
    generator, dialogue = random.Random(1), after()
    samples = [arp_reply("10.0.0.5"), frames.probe(MAC, "2001:db8::5"), frames.announcement(MAC, "::5")]
    for _ in range(5000):
        frame = bytearray(generator.choice([*samples, dhcp_request(b"")]))
        frame[generator.randrange(len(frame))] = generator.randrange(256)
        dialogue.receive(bytes(frame[: generator.randrange(2 * len(frame))]))
    assert 1 < len(dialogue.requests()) <= 3 * (1 + MAX_UNEXPECTED)


def test_frame_may_arrive_in_parts(qemu):
    probes, nic, guest = qemu
    assert guest.recv(100)[:4] == (60).to_bytes(4)
    data = (42).to_bytes(4) + arp_reply("10.0.0.5")
    for part, addresses in ((data[:2], ()), (data[2:30], ()), (data[30:], ("10.0.0.5",))):
        guest.sendall(part)
        assert probes.exchange("vm", (nic,))[MAC].addresses == addresses


def test_guest_that_never_reads_delays_nothing_and_an_impossible_length_ends_the_connection(qemu):
    probes, nic, guest = qemu
    assert all(probes.exchange("vm", (nic,)) for _ in range(2000))
    guest.sendall(b"\xff" * 4)
    assert probes.exchange("vm", (nic,)) == {}
