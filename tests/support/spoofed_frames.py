"""Frames that a guest with ``MAC``, ``IP`` and ``IP6`` must not be able to send, and some that it must."""

from __future__ import annotations

import struct
from ipaddress import IPv4Address, IPv6Address

MAC, IP = "52:54:00:00:00:01", "192.0.2.10"
OTHER_MAC, OTHER_IP = "52:54:00:00:00:99", "192.0.2.99"
BROADCAST_MAC = "ff" * 6
IP6, OTHER_IP6, LINK_LOCAL = "2001:db8:1::10", "2001:db8:1::99", "fe80::5054:ff:fe00:1"


def ethernet_frame(source: str, kind: int, body: bytes, target: str = BROADCAST_MAC) -> bytes:
    return bytes.fromhex(target + source.replace(":", "")) + struct.pack(">H", kind) + body


def arp_packet(sender_mac: str, sender_ip: str, target_ip: str = "192.0.2.1") -> bytes:
    header = struct.pack(">HHBBH", 1, 0x800, 6, 4, 1) + bytes.fromhex(sender_mac.replace(":", ""))
    return header + IPv4Address(sender_ip).packed + bytes(6) + IPv4Address(target_ip).packed


def udp_packet(source: str, target: str, source_port: int, target_port: int, payload: bytes = b"") -> bytes:
    body = struct.pack(">HHHH", source_port, target_port, 8 + len(payload), 0) + payload
    header = struct.pack(">BBHHHBBH", 0x45, 0, 20 + len(body), 0, 0, 64, 17, 0) + IPv4Address(source).packed
    header += IPv4Address(target).packed
    checksum = sum(struct.unpack(">10H", header))
    checksum = (checksum & 0xFFFF) + (checksum >> 16)
    return header[:10] + struct.pack(">H", ~(checksum + (checksum >> 16)) & 0xFFFF) + header[12:] + body


def dhcp_message(client: str) -> bytes:
    """Return the fixed part of a DHCP message, RFC 2131 2."""
    return bytes([1, 1, 6, 0]) + bytes(24) + bytes.fromhex(client.replace(":", "")) + bytes(202)


def ipv6_packet(next_header: int, body: bytes, source: str = "fe80::1") -> bytes:
    """Return an IPv6 packet to all nodes."""
    addresses = IPv6Address(source).packed + IPv6Address("ff02::1").packed
    return struct.pack(">IHBB", 0x60000000, len(body), next_header, 255) + addresses + body


ROUTER_ADVERTISEMENT = bytes.fromhex("8600000040000708") + bytes(8)
ROUTER_ADVERTISEMENT_PACKET = ipv6_packet(58, ROUTER_ADVERTISEMENT)
FORBIDDEN = {
    "a spoofed MAC": ethernet_frame(OTHER_MAC, 0x800, udp_packet(IP, OTHER_IP, 9, 9)),
    "a spoofed address": ethernet_frame(MAC, 0x800, udp_packet(OTHER_IP, IP, 9, 9)),
    "a spoofed ARP sender address": ethernet_frame(MAC, 0x806, arp_packet(MAC, OTHER_IP)),
    "a spoofed ARP sender MAC": ethernet_frame(MAC, 0x806, arp_packet(OTHER_MAC, IP)),
    "a gratuitous ARP for another address": ethernet_frame(MAC, 0x806, arp_packet(MAC, OTHER_IP, OTHER_IP)),
    "an ARP probe for another address": ethernet_frame(MAC, 0x806, arp_packet(MAC, "0.0.0.0", OTHER_IP)),
    "a router advertisement": ethernet_frame(MAC, 0x86DD, ROUTER_ADVERTISEMENT_PACKET),
    "a DHCP server's answer": ethernet_frame(MAC, 0x800, udp_packet(IP, "255.255.255.255", 67, 68)),
    "a DHCP answer from another port": ethernet_frame(MAC, 0x800, udp_packet(IP, "255.255.255.255", 1067, 68)),
    "a DHCP request for another MAC": ethernet_frame(
        MAC, 0x800, udp_packet("0.0.0.0", "255.255.255.255", 68, 67, dhcp_message(OTHER_MAC))
    ),
    "a DHCP renewal for another MAC": ethernet_frame(
        MAC, 0x800, udp_packet(IP, "192.0.2.1", 68, 67, dhcp_message(OTHER_MAC))
    ),
    "a VLAN tag": ethernet_frame(MAC, 0x8100, struct.pack(">HH", 5, 0x800) + udp_packet(OTHER_IP, IP, 9, 9)),
    "an unknown protocol": ethernet_frame(MAC, 0x88B5, b"x" * 46),
}
ALLOWED = {
    "its own address": ethernet_frame(MAC, 0x800, udp_packet(IP, OTHER_IP, 9, 9)),
    "ARP for itself": ethernet_frame(MAC, 0x806, arp_packet(MAC, IP)),
    "an ARP probe": ethernet_frame(MAC, 0x806, arp_packet(MAC, "0.0.0.0", IP)),
    "its own gratuitous ARP": ethernet_frame(MAC, 0x806, arp_packet(MAC, IP, IP)),
    "a DHCP discover": ethernet_frame(MAC, 0x800, udp_packet("0.0.0.0", "255.255.255.255", 68, 67)),
    "a DHCP request for its own MAC": ethernet_frame(
        MAC, 0x800, udp_packet("0.0.0.0", "255.255.255.255", 68, 67, dhcp_message(MAC))
    ),
}
# Where addresses are not managed, IPv6 passes except for these frames. The fragments are of router advertisements.
FORBIDDEN_UNMANAGED = {
    "a router advertisement": ethernet_frame(MAC, 0x86DD, ROUTER_ADVERTISEMENT_PACKET),
    "a router advertisement behind an option": ethernet_frame(
        MAC, 0x86DD, ipv6_packet(60, bytes([58, 0, 1, 4, 0, 0, 0, 0]) + ROUTER_ADVERTISEMENT)
    ),
    "the first fragment of one": ethernet_frame(
        MAC, 0x86DD, ipv6_packet(44, bytes([58, 0, 0, 1, 0, 0, 0, 1]) + ROUTER_ADVERTISEMENT)
    ),
    "the second fragment of one": ethernet_frame(
        MAC, 0x86DD, ipv6_packet(44, bytes([58, 0, 0, 8, 0, 0, 0, 1]) + ROUTER_ADVERTISEMENT)
    ),
    "a first fragment without the ICMPv6 header": ethernet_frame(
        MAC, 0x86DD, ipv6_packet(44, bytes([60, 0, 0, 1, 0, 0, 0, 1, 58, 1, 1, 12, 0, 0, 0, 0]))
    ),
    "a DHCPv6 server's answer": ethernet_frame(MAC, 0x86DD, ipv6_packet(17, struct.pack(">HHHH", 547, 546, 8, 0))),
    "a DHCPv6 answer from another port": ethernet_frame(
        MAC, 0x86DD, ipv6_packet(17, struct.pack(">HHHH", 1547, 546, 8, 0))
    ),
    "a DHCP answer from another port": FORBIDDEN["a DHCP answer from another port"],
    "a DHCP request for another MAC": FORBIDDEN["a DHCP request for another MAC"],
}
ALLOWED_UNMANAGED = {
    "a fragment of a datagram": ethernet_frame(
        MAC, 0x86DD, ipv6_packet(44, bytes([17, 0, 0, 8, 0, 0, 0, 1]) + bytes(16))
    ),
    "a neighbour solicitation": ethernet_frame(MAC, 0x86DD, ipv6_packet(58, bytes([135]) + bytes(23))),
}


def ipv6(body: bytes, next_header: int = 58, source: str = IP6, mac: str = MAC) -> bytes:
    return ethernet_frame(mac, 0x86DD, ipv6_packet(next_header, body, source))


def discovery(kind: int, target: str, *macs: str) -> bytes:
    """A neighbour solicitation (135) or advertisement (136)."""
    options = b"".join(bytes([kind - 134, 1]) + bytes.fromhex(mac.replace(":", "")) for mac in macs)
    return bytes([kind]) + bytes(7) + IPv6Address(target).packed + options


def arp(mac: str = MAC, address: str = IP, *, header: str = "0001080006040002", kind: int = 0x806) -> bytes:
    return ethernet_frame(MAC, kind, bytes.fromhex(header) + arp_packet(mac, address)[8:] + bytes(18))


def tagged(frame: bytes, *tags: tuple[int, int]) -> bytes:
    return frame[:12] + b"".join(struct.pack(">HH", *tag) for tag in tags) + frame[12:]


DATAGRAM = struct.pack(">HHHH", 9, 9, 8, 0)
OPTIONS = bytes([58, 0, 1, 4, 0, 0, 0, 0])
FORBIDDEN_DUAL_STACK = FORBIDDEN | {
    "an ARP reply for the gateway": arp(address="192.0.2.1"),
    "an ARP reply with another MAC": arp(OTHER_MAC),
    "an ARP probe with another MAC": ethernet_frame(MAC, 0x806, arp_packet(OTHER_MAC, "0.0.0.0")),
    "its own ARP from another MAC": ethernet_frame(OTHER_MAC, 0x806, arp_packet(MAC, IP)),
    "ARP with longer addresses": arp(header="0001080008040002"),
    "a reverse ARP reply": arp(header="0001080006040004", kind=0x8035),
    "a reverse ARP request for another MAC": arp(OTHER_MAC, header="0001080006040003", kind=0x8035),
    "no source address": ethernet_frame(MAC, 0x800, udp_packet("0.0.0.0", OTHER_IP, 9, 9)),
    "the broadcast address as source": ethernet_frame(MAC, 0x800, udp_packet("192.0.2.255", OTHER_IP, 9, 9)),
    "DHCP without source to one host": ethernet_frame(MAC, 0x800, udp_packet("0.0.0.0", OTHER_IP, 68, 67)),
    "its own address in another VLAN": tagged(ethernet_frame(MAC, 0x800, udp_packet(IP, OTHER_IP, 8, 8)), (0x8100, 7)),
    "ARP behind a priority tag": tagged(arp(address="192.0.2.2"), (0x8100, 0)),
    "ARP behind two tags": tagged(arp(address="192.0.2.3"), (0x88A8, 0), (0x8100, 0)),
    "ARP in an 802.3 frame": ethernet_frame(MAC, 36, bytes.fromhex("aaaa030000000806") + arp_packet(MAC, "192.0.2.4")),
    "PPPoE": ethernet_frame(MAC, 0x8863, bytes.fromhex("110700000000") + b"offer" * 8),
    "a spoofed IPv6 address": ipv6(DATAGRAM, 17, OTHER_IP6),
    "a spoofed link-local address": ipv6(DATAGRAM, 17, "fe80::1"),
    "its IPv4 address in IPv6": ipv6(DATAGRAM, 17, f"::ffff:{IP}"),
    "IPv6 without source": ipv6(DATAGRAM, 17, "::"),
    "IPv6 from another MAC": ipv6(DATAGRAM + b"mac", 17, mac=OTHER_MAC),
    "a neighbour advertisement for another address": ipv6(discovery(136, OTHER_IP6, MAC)),
    "a neighbour advertisement for the router": ipv6(discovery(136, "fe80::1", MAC), source=LINK_LOCAL),
    "a neighbour advertisement with another MAC": ipv6(discovery(136, IP6, OTHER_MAC)),
    "a neighbour advertisement with a second MAC": ipv6(discovery(136, IP6, MAC, OTHER_MAC)),
    "a neighbour advertisement behind an option": ipv6(OPTIONS + discovery(136, OTHER_IP6), 60),
    "a neighbour advertisement as a fragment": ipv6(bytes([58, 0, 0, 0, 0, 0, 0, 1]) + discovery(136, OTHER_IP6), 44),
    "a neighbour solicitation from another address": ipv6(discovery(135, IP6, MAC), source=OTHER_IP6),
    "a neighbour solicitation with another MAC": ipv6(discovery(135, OTHER_IP6, OTHER_MAC)),
    "a check for a duplicate of another address": ipv6(discovery(135, OTHER_IP6), source="::"),
    "a check for a duplicate of the router's address": ipv6(discovery(135, "fe80::1"), source="::"),
    "a router advertisement from its own address": ipv6(ROUTER_ADVERTISEMENT, source=LINK_LOCAL),
    "a router advertisement behind an option": ipv6(OPTIONS + ROUTER_ADVERTISEMENT, 0, LINK_LOCAL),
    "a router advertisement behind a priority tag": tagged(ipv6(ROUTER_ADVERTISEMENT), (0x8100, 0)),
    "a redirect": ipv6(bytes([137]) + bytes(39), source=LINK_LOCAL),
    "a DHCPv6 server's answer": ipv6(struct.pack(">HHHH", 547, 546, 8, 0), 17, LINK_LOCAL),
}
ALLOWED_DUAL_STACK = ALLOWED | {
    "QEMU's announcement": arp(address="0.0.0.0", header="0001080006040003", kind=0x8035),
    "its own IPv6 address": ipv6(DATAGRAM, 17),
    "its link-local address": ipv6(DATAGRAM, 17, LINK_LOCAL),
    "a neighbour solicitation": ipv6(discovery(135, OTHER_IP6, MAC)),
    "a neighbour advertisement": ipv6(discovery(136, IP6, MAC)),
    "a check for a duplicate address": ipv6(discovery(135, IP6), source="::"),
    "a check for a duplicate link-local address": ipv6(discovery(135, LINK_LOCAL), source="::"),
}
