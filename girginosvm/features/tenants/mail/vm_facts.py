"""Finds what the e-mails about a VM say: its addresses, its login names and its traffic."""

from __future__ import annotations

import re
from typing import Final

from girginosvm.features.network.network.records import IS_BEHIND_NAT, interfaces, interfaces_of
from girginosvm.features.storage.image.records import find_image
from girginosvm.features.tenants.mail.records import get_settings
from girginosvm.features.tenants.port_offer.service import find_offer
from girginosvm.features.tenants.self_service.vm_answers import ADDRESSES
from girginosvm.features.tenants.usage.traffic import WARNING_PERCENT, Allowance, find_allowance
from girginosvm.features.vm.vm.options import get_options
from girginosvm.features.vm.vm.records import Vm
from girginosvm.state.reader import Reader
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx

# The default users in the cloud images of distributions, by the first word of an image's name.
_USUAL_LOGINS: Final = {
    **{name: name for name in ("almalinux", "alpine", "debian", "fedora", "rocky", "ubuntu")},
    "alma": "almalinux",
    "rockylinux": "rocky",
    "rhel": "cloud-user",
}


def addresses(db: Database, vm: str) -> list[str]:
    """Return the addresses that the cluster has given to a VM."""
    return str(db.value(f"SELECT {ADDRESSES} FROM vm WHERE id = ?", (vm,)) or "").split()


def ways_in(db: Database, vm: str, customer: str, *, has_portal: bool) -> list[str]:
    """Return the keys of the sentences that say how to reach a VM, if all its networks are private."""
    kinds = {nic.network.kind for nic in interfaces_of(db, vm)}
    if not kinds or not kinds <= {"nat", "vpc"}:
        return []
    keys = ["private"]
    if interfaces(db, f"vm.id = ? AND {IS_BEHIND_NAT}", vm):
        offer = find_offer(db, customer)
        keys.append("forward" if has_portal and offer and offer.per_vm else "ask-forward")
    return [*keys, "console"] if has_portal else keys


def logins(db: Database, vm: Vm) -> list[tuple[str, str]]:
    """Return the login names of a new VM, each after the key of the sentence that says how certain it is."""
    image = find_image(db, vm.image)
    if image and image.is_iso:
        return [("login.iso", "")]
    named = dict(entry.split("=") for entry in get_settings(db).logins.split()).get(vm.image_name)
    if image and image.os == "windows":
        return [("login", named or "Administrator")]
    usual = _USUAL_LOGINS.get(re.split("[^a-z]", vm.image_name.lower())[0])
    default = ("login", named) if named else ("login.usual", usual) if usual else ("login.unknown", "")
    if not db.one("SELECT 1 FROM root_password WHERE vm = ?", (vm.id,)):
        return [default]
    return [*([default] if vm.ssh_keys != "[]" else []), ("login.password", "root")]


def low_traffic(db: Reader | Tx, vm: str, now_ms: int) -> Allowance | None:
    """Return the traffic of a VM, or None if enough of it is left, as in a new period or after an order."""
    found = find_allowance(db, vm, get_options(db, vm).plan, now_ms)
    return found if found and 100 * found.counted_bytes >= WARNING_PERCENT * found.volume.volume_bytes else None
