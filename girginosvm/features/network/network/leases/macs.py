"""Generates the MAC address of an interface, or checks the one that a user has chosen."""

from __future__ import annotations

import hashlib
from typing import Final

from girginosvm.core.errors import Conflict, Invalid, ResourceExhausted, field_error
from girginosvm.core.host.networks import parse_mac
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.network.network import expected_leases
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx

# No address at all, the gateways of girginosvm, and taps: libvirt gives each the address of its guest with fe in front.
_RESERVED_PREFIXES: Final = ("00:00:00:00:00:00", "02:67:76:", "fe:")


def generate(tx: Tx, vm: str, nic: int) -> str:
    """Return QEMU's prefix 52:54:00 and 24 bits of a hash of the VM's id. If that is taken, try another hash."""
    for attempt in range(256):
        digest = hashlib.sha256(f"{vm}/{nic}/{attempt}".encode()).digest()
        mac = "52:54:00:" + ":".join(f"{byte:02x}" for byte in digest[:3])
        taken = tx.one("SELECT 1 FROM vm_nic WHERE mac = ?1 UNION SELECT 1 FROM vm_device WHERE mac = ?1", (mac,))
        if taken is None and not expected_leases.has_mac(tx, mac):
            return mac
    raise ResourceExhausted("macs-exhausted", phrase("no free MAC address was found in 256 attempts"))


def has_reserved_prefix(mac: str) -> bool:
    """Return whether a MAC address is in a range that no guest may use."""
    return mac.lower().startswith(_RESERVED_PREFIXES)


def check_chosen(tx: Database, text: str, *, present: str = "") -> str:
    """Return a MAC address in its usual spelling, if it is free or the ``present`` one of the interface.

    Raises Invalid ``mac-invalid`` or Conflict ``mac-taken``.
    """
    try:
        mac = parse_mac(text)
    except ValueError as error:
        detail = phrase(
            "{value} is not a unicast MAC address such as 52:54:00:12:34:56, whose first byte is even", value=repr(text)
        )
        raise Invalid("mac-invalid", detail, errors=(field_error("/mac", detail),)) from error
    if mac == present:
        return mac
    if has_reserved_prefix(mac) or tx.one("SELECT 1 FROM pin WHERE instr(macs, ?)", (mac,)):
        detail = phrase("the MAC address {mac} is reserved for hosts and gateways; choose another one", mac=mac)
        raise Invalid("mac-invalid", detail, errors=(field_error("/mac", detail),))
    holder = tx.value(
        "SELECT min(name) FROM (SELECT name FROM vm_nic JOIN vm ON vm.id = vm_nic.vm WHERE mac = ?1 "
        "UNION SELECT name FROM vm_device JOIN vm ON vm.id = vm_device.vm WHERE mac = ?1 "
        "UNION SELECT name FROM vm_foreign WHERE instr(nics, ?1) "
        "UNION SELECT name FROM lease JOIN expected_vm USING (vm) WHERE mac = ?1 "
        "UNION SELECT name FROM lease6 JOIN expected_vm USING (vm) WHERE mac = ?1)",
        (mac,),
    )
    if holder:
        raise Conflict("mac-taken", phrase("VM {taken} already has the MAC address {mac}", taken=holder, mac=mac))
    return mac
