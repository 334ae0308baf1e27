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

    ``disk_storages`` has the storage or datastore of each chosen disk, if the platform has such."""

    kept: KeptSettings = KeptSettings()
    disk_names: tuple[str, ...] = ()
    nic_names: tuple[str, ...] = ()
    nic_places: tuple[NicPlace, ...] = ()
    disk_storages: tuple[str, ...] = ()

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


def one_of(*patterns: str) -> re.Pattern[str]:
    """Return a pattern for known settings. Each word of ``patterns`` matches a ``name``, or a ``name=value``."""
    return re.compile("|".join(" ".join(patterns).split()), re.IGNORECASE)


class Settings:
    """Collects the settings of one source. Remarks have no values of unknown settings, which may be secrets."""

    def __init__(self) -> None:
        self.kept = KeptSettings()
        self._lost: dict[str, None] = {}
        self._remarks: list[Message] = []

    def lose(self, name: str) -> None:
        """Note a setting that the copy does not get."""
        self._lost["".join(filter(str.isprintable, name[:_MAX_NAME_CHARS]))] = None

    def lose_unknown(self, settings: Mapping[str, str], known: re.Pattern[str], prefix: str = "") -> None:
        """Note each setting that ``known`` does not match."""
        for name, value in settings.items():
            if not any(len(text) <= _MAX_KNOWN_CHARS and known.fullmatch(text) for text in (name, f"{name}={value}")):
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
        value = round(float(text) * factor) if re.fullmatch(r"[0-9]{1,16}(\.[0-9]{1,16})?", text) else 0
        if 0 < value <= getattr(_MAX_LIMITS, field):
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

    def remarks(self) -> list[Message]:
        """Return all that has to be said."""
        lost = phrase("these settings are not taken over: {names}", names=_join(list(self._lost)))
        return [*self._remarks, *([lost] if self._lost else [])]


def _join(names: Sequence[str]) -> str:
    more = [f"+{len(names) - _MAX_NAMED}"] if len(names) > _MAX_NAMED else []
    return ", ".join((*names[:_MAX_NAMED], *more))
