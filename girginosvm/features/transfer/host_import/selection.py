"""Finds the VMs that a request means among those of a host, and gives each a name. Pure."""

from __future__ import annotations

import re
import unicodedata
import zlib
from collections import Counter, defaultdict
from collections.abc import Collection, Sequence
from typing import Final, NamedTuple, get_args

import msgspec

from girginosvm.core.converter.remote_jobs import ListedVm
from girginosvm.core.fields import Name
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.transfer.host_import.requests import MAX_VMS, HostFields
from girginosvm.features.transfer.vm_import.fields import Firewall, invalid_field

_MAX_NAME: Final = 63


class ChosenVm(NamedTuple):
    """A VM with its new name, and the addresses and the firewall that the user has given for it."""

    listed: ListedVm
    name: str
    addresses: tuple[str, ...]
    firewall: Firewall


def select(listed: Sequence[ListedVm], request: HostFields) -> list[ChosenVm]:
    """Return the named VMs in the order of the request, and after them all others if it asks for them.

    A named VM that the host does not have, or no longer, has an empty path. Raises Invalid."""
    index, names = _Index(listed), {}
    entries = (part for given in request.vms for part in ([given] if index.find(given).path else given.split(",")))
    for entry in filter(str.strip, entries):
        text, _, name = (entry, "", "") if index.find(entry).path else entry.partition("=")
        names[index.find(text)] = _checked(name.strip().lower())
    if request.all or not request.vms:
        names |= {vm: "" for vm in listed if vm not in names}
    if len(names) > MAX_VMS:
        raise invalid_field("vms", phrase("at most {count} VMs can be chosen at once", count=MAX_VMS))
    addresses = defaultdict(list)
    for entry in request.addresses:
        text, _, address = entry.partition("=")
        if (vm := index.find(text)) not in names or not address:
            raise invalid_field(
                "addresses", phrase("expected VM=ADDRESS for a chosen VM, and not {value}", value=repr(entry))
            )
        addresses[vm].append(address)
    uses = Counter(_as_name(vm.name) for vm in listed)
    presets = _presets(request.firewalls, index, names)
    return [
        ChosenVm(vm, name or _own_name(vm, uses), tuple(addresses[vm]), presets.get(vm, request.firewall))
        for vm, name in names.items()
    ]


def _presets(entries: Sequence[str], index: _Index, chosen: Collection[ListedVm]) -> dict[ListedVm, Firewall]:
    known, presets = {preset: preset for preset in get_args(get_args(Firewall)[0])}, dict[ListedVm, Firewall]()
    for entry in entries:
        text, _, name = entry.rpartition("=")
        vm, preset = index.find(text), known.get(name.strip().lower())
        if vm not in chosen or preset is None or presets.setdefault(vm, preset) != preset:
            detail = phrase(
                "expected VM=PRESET, once for a chosen VM, and not {value}; the presets are: {names}",
                value=repr(entry),
                names=", ".join(known),
            )
            raise invalid_field("firewalls", detail)
    return presets


class _Index:
    """Finds a VM by its ID, or else by its name in any case."""

    def __init__(self, listed: Sequence[ListedVm]) -> None:
        self._by_id = {vm.id: vm for vm in reversed(listed)}
        self._by_name: dict[str, list[ListedVm]] = defaultdict(list)
        for vm in listed:
            self._by_name[vm.name.casefold()].append(vm)

    def find(self, given: str) -> ListedVm:
        if (text := unicodedata.normalize("NFC", given.strip())) in self._by_id:
            return self._by_id[text]
        found = self._by_name.get(text.casefold(), [ListedVm(text, text, "")])
        if len(found) > 1:
            raise invalid_field("vms", phrase("several VMs of the host are named {name}; use the ID", name=text))
        return found[0]


def _checked(name: str) -> str:
    try:
        return name and msgspec.convert(name, Name)
    except msgspec.ValidationError:
        detail = phrase(
            "{value} cannot be the name of a VM: use up to 63 letters, digits and hyphens", value=repr(name)
        )
        raise invalid_field("vms", detail) from None


def _as_name(text: str) -> str:
    """Return a text as a valid name, or nothing if none of its letters is left.

    The dotless i of Turkish has no accent that could be taken off."""
    plain = unicodedata.normalize("NFKD", text.casefold().replace("\N{LATIN SMALL LETTER DOTLESS I}", "i"))
    letters = "".join(letter for letter in plain if not unicodedata.combining(letter))
    if any(map(str.isalpha, letters)) and not re.search("[a-z]", letters):
        return ""
    return re.sub(r"[^a-z0-9]+", "-", letters)[:_MAX_NAME].strip("-")


def _own_name(vm: ListedVm, uses: Counter[str]) -> str:
    """The ID of a domain of libvirt is its name. If that is in another script, a checksum tells the domains apart."""
    if (name := _as_name(vm.name)) and uses[name] <= 1:
        return name
    number = vm.id if vm.id.isascii() else f"{zlib.crc32(vm.id.encode(errors='replace')):08x}"
    return _as_name(f"{name[:50] or 'vm'}-{number}")
