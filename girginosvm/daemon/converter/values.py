"""Checks the values that a source reports, and words what all kinds of sources have in common."""

from __future__ import annotations

import re
from collections.abc import Collection, Sequence
from typing import Final

from girginosvm.core.errors import Conflict, Invalid, NotFound
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase

MAX_DEVICES: Final = 64
_MAX_NAMED: Final = 12


def printable(text: str, limit: int = 200) -> str:
    """Return a short text in one line, without control characters."""
    return "".join(letter if letter.isprintable() else " " for letter in text.strip()[:limit])


def number(name: str, text: str, maximum: int = 2**50) -> int:
    """Return the value of a setting that must be a whole number."""
    if not re.fullmatch(r"[0-9]{1,16}", text.strip()) or int(text) > maximum:
        raise not_understood(f"{name} = {text}")
    return int(text)


def first_match(pattern: str, text: str) -> str:
    """Return the first group of a pattern at the start of a text, or nothing."""
    return printable(found[1]) if (found := re.match(pattern, text)) else ""


def mac_address(text: str) -> str:
    """Return a MAC address in lower case, or nothing if it is none."""
    return text.lower() if re.fullmatch(r"[0-9a-fA-F]{2}(:[0-9a-fA-F]{2}){5}", text) else ""


def natural_order(name: str) -> str:
    """Return a key that sorts scsi2 before scsi10."""
    return re.sub(r"[0-9]+", lambda digits: digits[0].zfill(4), name)


def check_counts(disks: Collection[object], nics: Collection[object]) -> None:
    """Refuse a source without a disk, or with so many devices that asking for each would not end."""
    if not disks or max(len(disks), len(nics)) > MAX_DEVICES:
        raise Conflict(
            "import-unsupported",
            phrase("the source has no disk, or more than {limit} disks or interfaces", limit=MAX_DEVICES),
            hint=phrase("check the address of the source"),
        )


def common_remarks(*, has_snapshots: bool, is_hibernated: bool, devices: Collection[str]) -> list[Message]:
    """Say what stays on the source."""
    remarks = []
    if is_hibernated:
        remarks.append(phrase("the source is hibernated; resume it and shut it down before you finish the import"))
    if has_snapshots:
        remarks.append(phrase("snapshots stay on the source; only the present state is copied"))
    if devices:
        remarks.append(phrase("these devices stay on the source: {devices}", devices=printable(", ".join(devices))))
    return remarks


def renamed_disks_remark() -> Message:
    """Warn of what changes for Linux on virtio-scsi."""
    return phrase("on virtio, /dev/sda becomes /dev/vda; check that /etc/fstab of the guest uses UUIDs or labels")


def autostart_remark() -> Message:
    """Warn of a source that could run beside its copy."""
    return phrase(
        "the source starts automatically with its host; disable its autostart, or it will run at the "
        "same time as the imported VM"
    )


def not_understood(what: str) -> Invalid:
    """Return the error for a damaged configuration or an unexpected answer."""
    return Invalid(
        "import-source-invalid",
        phrase("cannot interpret what the source reports: {text}", text=printable(what)),
        hint=phrase("check that the VM starts on its own platform"),
    )


def missing(what: str, existing: Sequence[str] = ()) -> NotFound:
    """Return the error for a VM, file or device that does not exist. ``existing`` has the VMs that do."""
    hint = phrase("check the address of the source, and that its storage is online")
    if names := sorted(filter(None, existing), key=natural_order):
        shown = ", ".join(map(printable, names[:_MAX_NAMED])) + (", ..." if len(names) > _MAX_NAMED else "")
        hint = phrase("the source has these VMs: {names}", names=shown)
    return NotFound(
        "import-source-missing",
        phrase("{name} does not exist on the source", name=printable(what)),
        hint=hint,
    )


def unsupported_disk(name: str, kind: str) -> Conflict:
    """Return the error for a disk that only its hypervisor can read."""
    return Conflict(
        "import-unsupported",
        phrase("disk {name} cannot be read over SSH ({kind})", name=printable(name), kind=printable(kind)),
        hint=phrase("move it into a plain, unencrypted disk file on the source, or export the VM and import its files"),
    )
