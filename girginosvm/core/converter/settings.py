"""Sorts the settings of a source into those that its copy keeps, and those that a remark has to name.

Each reader lists what it takes or knows to be harmless. So an unknown setting is named, too.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence
from typing import Final
from uuid import UUID

import msgspec

from girginosvm.core.converter.nic_places import NicPlace
from girginosvm.core.converter.source import SourceVm
from girginosvm.core.errors import Invalid
from girginosvm.core.host.host_types import Limits, Link
from girginosvm.core.parsing.guest_identity import is_usable_serial, parse_uuid
from girginosvm.core.parsing.vlans import normalize_vlans
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase

# The bounds of `vm set`.
_TAG: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.:-]{0,39}")
_MAX_TAGS: Final = 32
_MAX_NOTES_CHARS: Final = 4000
_MAX_LIMITS: Final = Limits(disk_iops=10**7, disk_mib_s=10**6, network_mbit_s=30_000)
_MAX_KNOWN_CHARS: Final = 200  # some patterns would take very long for a megabyte
_UNNOTICED_ROUNDING: Final = 0.01
_MAX_NAMED: Final = 60
_MAX_NAME_CHARS: Final = 60


class StartPlace(msgspec.Struct, frozen=True):
    """VMs of a host with a higher ``rank`` start ``delay_s`` after this one. Without a rank it starts last."""

    rank: int | None = None
    delay_s: int = 0


class KeptSettings(msgspec.Struct, frozen=True, kw_only=True):
    """What an imported VM takes from its source, beside the hardware."""

    tags: tuple[str, ...] = ()
    notes: str = ""
    delete_protection: bool = False
    limits: Limits = Limits()
    boot_disks: tuple[int, ...] = ()
    disk_serials: tuple[tuple[int, str], ...] = ()
    smbios_uuid: str = ""
    links: tuple[Link, ...] = ()  # in the order of the source's interfaces
    start_order: StartPlace | None = None
    nested: bool = False  # the source asks for nested virtualization

    def link(self, nic: int) -> Link:
        """Return the link of an interface of the source."""
        return self.links[nic] if nic < len(self.links) else Link()


class DescribedVm(SourceVm, frozen=True, kw_only=True):
    """What a reader returns. ``disk_names`` also has the disks that the user has left out.

    ``disk_storages`` has the storage or datastore of each chosen disk, if the platform has such.
    ``whole_networks`` has, for each interface in a port group of libvirt, its network without that group.
    ``disks_of_other_sizes`` are in an OVF, but not in the size that the VM gets."""

    kept: KeptSettings = KeptSettings()
    disk_names: tuple[str, ...] = ()
    disks_of_other_sizes: tuple[str, ...] = ()
    nic_names: tuple[str, ...] = ()
    nic_places: tuple[NicPlace, ...] = ()
    disk_storages: tuple[str, ...] = ()
    whole_networks: tuple[str, ...] = ()

    def with_mapped_nics(self, pairs: Sequence[str]) -> DescribedVm:
        """Let ``--map-network`` name an interface in place of its network, as release 0.3.0 required for NSX."""
        mapped, nics = {pair.rpartition("=")[0].strip().casefold() for pair in pairs}, list(self.nics)
        for number, name in enumerate(self.nic_names):
            if name in mapped and all(nic.network.casefold() != name for nic in self.nics):
                nics[number] = msgspec.structs.replace(nics[number], network=name)
        return msgspec.structs.replace(self, nics=tuple(nics))

    def for_log(self) -> SourceVm:
        """Return the part that every release stores with an import."""
        return SourceVm(**{name: getattr(self, name) for name in SourceVm.__struct_fields__})


class Known:
    """A list of known settings. Each word of ``patterns`` matches a ``name``, or a ``name=value``.

    ``but`` has the exceptions. A test demands an example for each word, and compares it with the new VM."""

    def __init__(self, *patterns: str, but: str = "") -> None:
        self.words = " ".join(patterns).split()
        self._pattern = re.compile("|".join(self.words), re.IGNORECASE)
        self._exceptions = re.compile("|".join(but.split()) or "(?!)", re.IGNORECASE)

    def has(self, name: str, value: str = "") -> bool:
        """Return whether the list has a setting with this value."""
        texts = [text for text in (name, f"{name}={value}") if len(text) <= _MAX_KNOWN_CHARS]
        return any(map(self._pattern.fullmatch, texts)) and not any(map(self._exceptions.fullmatch, texts))


class Settings:
    """Collects the settings of one source. Remarks have no values of unknown settings, which may be secrets."""

    def __init__(self) -> None:
        self.kept = KeptSettings()
        self._lost: dict[str, None] = {}
        self._remarks: list[Message] = []

    def lose(self, name: str) -> None:
        """Note a setting that the copy does not get."""
        self._lost[_printable(name)] = None

    def lose_unknown(self, settings: Mapping[str, str], known: Known, prefix: str = "") -> None:
        """Note each setting that ``known`` does not match."""
        for name, value in settings.items():
            if not known.has(name, value):
                self.lose(prefix + name)

    def keep_labels(self, *, notes: str, tags: Iterable[str] = (), delete_protection: bool = False) -> None:
        """Keep as much of them as a VM can have."""
        kept_tags: list[str] = []
        for tag in dict.fromkeys(tags):
            if _TAG.fullmatch(tag) and len(kept_tags) < _MAX_TAGS:
                kept_tags.append(tag)
            else:
                self.lose(f"tags.{tag}")
        notes = re.sub(r"[\x00-\x08\x0b-\x1f\x7f-\x9f]", "", notes).strip()
        if len(notes) > _MAX_NOTES_CHARS:
            self._remarks.append(phrase("the notes are cut after {count} characters", count=_MAX_NOTES_CHARS))
        self.kept = msgspec.structs.replace(
            self.kept, tags=tuple(kept_tags), notes=notes[:_MAX_NOTES_CHARS], delete_protection=delete_protection
        )

    def keep_limit(self, field: str, limits: Mapping[str, str], factor: float = 1) -> None:
        """Keep a field of ``Limits`` if all devices have the same value, since a VM has one for all.

        ``limits`` has the setting of each device by its name, and is empty or 0 for one without a limit.
        """
        texts = set(limits.values())
        text = texts.pop() if len(texts) == 1 else ""
        exact = float(text) * factor if re.fullmatch(r"[0-9]{1,16}(\.[0-9]{1,16})?", text) else 0
        if 0 < (value := round(exact)) <= getattr(_MAX_LIMITS, field):
            if abs(value - exact) > exact * _UNNOTICED_ROUNDING:
                names = _join(list(map(_printable, limits)))
                self._remarks.append(phrase("these limits are rounded to whole MiB/s or Mbit/s: {names}", names=names))
            changed = msgspec.structs.replace(self.kept.limits, **{field: value})
            self.kept = msgspec.structs.replace(self.kept, limits=changed)
            return
        for name in (name for name, limit in limits.items() if limit not in ("", "0")):
            self.lose(name)

    def keep_link(self, *, is_connected: bool, vlans: str = "", name: str = "") -> None:
        """Keep the link of the next interface. ``name`` is that of the setting with its VLANs."""
        try:
            link = Link(is_connected, normalize_vlans(vlans))
        except Invalid:
            link = Link(is_connected)
            self.lose(name)
        self.kept = msgspec.structs.replace(self.kept, links=(*self.kept.links, link))

    def keep_boot_order(self, tried: Sequence[str], disks: Sequence[str]) -> None:
        """Keep the order in which the source tries these disks. The first one stays first, since users choose it."""
        if positions := [disks.index(name) for name in tried if name in disks]:
            self.kept = msgspec.structs.replace(self.kept, boot_disks=tuple(dict.fromkeys((0, *positions))))

    def keep_serials(self, serials: Mapping[str, str]) -> None:
        """``serials`` has the setting of each disk by its name, and is empty for one without a serial number."""
        kept: dict[int, str] = {}
        for number, (name, serial) in enumerate(serials.items()):
            if is_usable_serial(serial) and serial not in kept.values():
                kept[number] = serial
            elif serial:
                self.lose(name)
        self.kept = msgspec.structs.replace(self.kept, disk_serials=tuple(kept.items()))

    def keep_uuid(self, text: str, *, is_in_table_order: bool = False) -> None:
        """Keep the SMBIOS UUID. In the table, the bytes of its first three fields are in reverse order."""
        if uuid := parse_uuid(text):
            shown = UUID(bytes_le=uuid.bytes) if is_in_table_order else uuid
            self.kept = msgspec.structs.replace(self.kept, smbios_uuid=str(shown))

    def keep_nesting(self, is_asked_for: bool) -> None:
        """Keep nested virtualization if the source asks for it. That a host's own processor has it does not count."""
        self.kept = msgspec.structs.replace(self.kept, nested=is_asked_for)

    def note_shared_disks(self, names: Sequence[str]) -> None:
        """Warn of disks that the source may write together with other VMs."""
        if names:
            self._remarks.append(
                phrase(
                    "another VM may write to these disks: {names}; this VM gets its own copy, so shut all those VMs "
                    "down before the last pass, or leave the disks out",
                    names=_join(list(map(_printable, names))),
                )
            )

    def note_devices(self, buses: Iterable[str], models: Iterable[str]) -> None:
        """Name the buses of disks and the models of interfaces that change. A VM has one bus and one model."""
        changed: list[str] = []
        for given, ours in ((buses, {"virtio", "sata"}), (models, {"virtio", "e1000e"})):
            kinds = sorted({_printable(kind.lower()) for kind in given if kind})
            changed += kinds if len(kinds) > 1 or not ours.issuperset(kinds) else ()
        if changed:
            self._remarks.append(
                phrase(
                    "all disks become virtio or all SATA, and all interfaces virtio or all e1000e; "
                    "the source has: {names}",
                    names=_join(list(dict.fromkeys(changed))),
                )
            )

    def note_sockets(self, vcpu: int, cores_per_socket: int, *, is_windows: bool) -> None:
        """Say if the guest finds another number of sockets. Windows gets one, and other systems one for each vCPU."""
        old, new = -(-vcpu // max(1, cores_per_socket)), 1 if is_windows else vcpu
        if vcpu and old != new:
            remark = phrase(
                "the number of CPU sockets changes from {old} to {new}; licences may depend on it", old=old, new=new
            )
            self._remarks.append(remark)

    def remarks(self) -> list[Message]:
        """Return all that has to be said."""
        lost = phrase("these settings are not taken over: {names}", names=_join(list(self._lost)))
        return [*self._remarks, *([lost] if self._lost else [])]


def _printable(name: str) -> str:
    return "".join(filter(str.isprintable, name[:_MAX_NAME_CHARS]))


def _join(names: Sequence[str]) -> str:
    more = [f"+{len(names) - _MAX_NAMED}"] if len(names) > _MAX_NAMED else []
    return ", ".join((*names[:_MAX_NAMED], *more))
