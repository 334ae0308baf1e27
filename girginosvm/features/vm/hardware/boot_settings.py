"""Checks what `vm set` says about the boot order, the serial numbers of disks and the SMBIOS UUID."""

from __future__ import annotations

import re
from collections.abc import Sequence

from girginosvm.core.errors import Invalid, field_error
from girginosvm.core.parsing.guest_identity import is_usable_serial, parse_uuid
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.vm.vm.records import Vm, disks_of
from girginosvm.state.records import Database


def check_boot_disks(db: Database, vm: Vm, text: str) -> tuple[int, ...]:
    """Return the numbers in a list such as ``1,0``. The first disk alone is the default, which is stored as none."""
    numbers = tuple(dict.fromkeys(_disk_number(db, vm, part, "boot_disks") for part in re.findall(r"[^,;\s]+", text)))
    return () if numbers == (0,) else numbers


def check_disk_serials(db: Database, vm: Vm, entries: Sequence[str]) -> tuple[tuple[int, str], ...]:
    """Return the pairs in entries such as ``1=DATA01``, in the order of the disks."""
    serials: dict[int, str] = {}
    for entry in entries:
        disk, _, serial = map(str.strip, entry.partition("="))
        if not is_usable_serial(serial) or serial in serials.values():
            detail = phrase(
                "{text} is not a valid NUMBER=SERIAL: a serial number has at most 20 letters, digits and _.+- and "
                "must not be one that another disk or drive can have",
                text=repr(entry),
            )
            raise _invalid("disk_serials", detail)
        serials[_disk_number(db, vm, disk, "disk_serials")] = serial
    return tuple(sorted(serials.items()))


def check_smbios_uuid(text: str) -> str:
    """Return a UUID in its usual spelling. An empty text stays empty."""
    parsed = parse_uuid(text)
    if text.strip() and parsed is None:
        raise _invalid("smbios_uuid", phrase("{text} is not a UUID that a guest can have", text=repr(text)))
    return str(parsed or "")


def _disk_number(db: Database, vm: Vm, text: str, field: str) -> int:
    numbers = [str(disk.n) for disk in disks_of(db, vm.id)]
    if text not in numbers:
        detail = phrase(
            "VM {name} has no disk {text}; its disks have the numbers {numbers}",
            name=vm.name,
            text=repr(text),
            numbers=", ".join(numbers),
        )
        raise _invalid(field, detail)
    return int(text)


def _invalid(field: str, detail: Message) -> Invalid:
    return Invalid("body-invalid", detail, errors=(field_error(f"/{field}", detail),))
