"""The file ``vm.json`` of a backup, and the names of its disks.

Later releases must read what this one writes, so add only fields with defaults. A reader ignores unknown fields, and
refuses a higher ``format``.
"""

from __future__ import annotations

from typing import Annotated, Final, Literal

import msgspec

from girginosvm.core.errors import Invalid
from girginosvm.core.fields import Name
from girginosvm.core.parsing.ssh_keys import MAX_KEYS
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.network.firewall.rules import FirewallPolicy
from girginosvm.features.network.network.records import MAX_SECONDARY_ADDRESSES
from girginosvm.features.vm.schedule.service import ImportedSchedule
from girginosvm.features.vm.vm.new_hardware import SshKey, Tag
from girginosvm.features.vm.vm.options import VmOptions, options_after
from girginosvm.state.saved_settings import Settings
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

FORMAT: Final = 1
MANIFEST_FILE: Final = "vm.json"

Id = Annotated[str, msgspec.Meta(pattern=r"^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$", max_length=36)]
Text = Annotated[str, msgspec.Meta(max_length=63)]
Number = Annotated[int, msgspec.Meta(ge=0, le=255)]
Size = Annotated[int, msgspec.Meta(ge=1, le=2**50)]


def disk_file(number: int) -> str:
    """Return the name of a disk in a backup."""
    return f"disk{number}.raw"


class SavedDisk(msgspec.Struct, frozen=True, kw_only=True):
    """A disk of a VM in a backup. ``pool`` is the name of its pool."""

    number: Number
    size_bytes: Size
    pool: Text


def disk_numbers(disks: str | None) -> tuple[int, ...]:
    """Return the numbers in a list of ``SavedDisk`` in JSON, which may be missing."""
    return tuple(disk.number for disk in msgspec.json.decode(disks or "[]", type=list[SavedDisk]))


class SavedNic(msgspec.Struct, frozen=True, kw_only=True):
    """A network interface of a VM in a backup. ``network`` is the name of its network."""

    number: Number
    network: Text
    mac: Annotated[str, msgspec.Meta(pattern=r"^[0-9a-f]{2}(:[0-9a-f]{2}){5}$", max_length=17)]
    address: Text = ""
    address6: Text = ""
    secondary: Annotated[tuple[Text, ...], msgspec.Meta(max_length=MAX_SECONDARY_ADDRESSES)] = ()


class VmSpec(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The settings of a VM at the time of a backup. They contain no secret, and refer to other objects by name.

    ``firewall`` names the security groups. ``plain_firewall`` has their rules instead, for a cluster without them.
    ``settings`` has the rows of the tables with the rule ``Save``. ``line_s`` says which line of the cluster has
    written the backup (``cluster_restore/lines.py``). These two and ``was_on`` are None in backups of release 0.3.0.
    ``policy`` is the policy that has made the backup; only ``vm.json`` and the reports of a scan have it.
    """

    id: Id
    name: Name
    project: Text
    project_id: Text = ""
    vcpu: Annotated[int, msgspec.Meta(ge=1, le=512)]
    memory_bytes: Size
    firmware: Literal["bios", "uefi"]
    disks: Annotated[tuple[SavedDisk, ...], msgspec.Meta(min_length=1, max_length=64)]
    excluded_disks: Annotated[tuple[SavedDisk, ...], msgspec.Meta(max_length=64)] = ()  # the backup lacks their data
    nics: Annotated[tuple[SavedNic, ...], msgspec.Meta(max_length=64)] = ()
    options: VmOptions = VmOptions()  # without the ISO image
    cpu_model: Text = ""
    machine_type: Text = ""
    has_dedicated_cores: bool = False
    guest_probe: Text = ""
    is_replicated: bool = False
    is_encrypted: bool = False  # a disk was in an encrypted pool
    image_name: Text = ""
    ssh_keys: Annotated[tuple[SshKey, ...], msgspec.Meta(max_length=MAX_KEYS)] = ()
    tags: Annotated[tuple[Tag, ...], msgspec.Meta(max_length=32)] = ()
    notes: Annotated[str, msgspec.Meta(max_length=4000)] = ""
    external_id: Annotated[str, msgspec.Meta(max_length=100)] = ""
    anti_affinity: Text = ""
    anti_affinity_soft: bool = False
    firewall: FirewallPolicy | None = None
    plain_firewall: FirewallPolicy | None = None
    schedules: Annotated[tuple[ImportedSchedule, ...], msgspec.Meta(max_length=64)] = ()
    settings: Settings | None = None
    was_on: bool | None = None
    line_s: Annotated[int, msgspec.Meta(ge=0, lt=2**37)] | None = None
    policy: Text = ""


class Manifest(msgspec.Struct, frozen=True, kw_only=True):
    """The content of ``vm.json``. ``user_data`` is in plain text, so this exists only in the encrypted repository."""

    format: int = FORMAT
    backup: Id
    cluster: Text
    release: Text
    taken_at_ms: Annotated[int, msgspec.Meta(ge=0, lt=2**47)]
    consistency: Annotated[str, msgspec.Meta(max_length=20)]
    vm: VmSpec
    user_data: str = ""


def _as_level_3(tx: Tx, spec: VmSpec) -> VmSpec:
    spec = msgspec.structs.replace(spec, options=spec.options.without(options_after(3)), is_encrypted=False)
    return msgspec.structs.replace(spec, settings=None, was_on=None, line_s=None, excluded_disks=(), policy="")


@since(level=4, before=_as_level_3)
def spec_to_store(tx: Tx, spec: VmSpec) -> VmSpec:
    """Return a spec without the fields that nodes of an older release would drop, while the cluster may have those."""
    is_encrypted = spec.is_encrypted and tx.has_table("pool_key")
    return msgspec.structs.replace(
        spec, options=spec.options.without(options_after(tx.level)), is_encrypted=is_encrypted
    )


def encode_manifest(manifest: Manifest) -> bytes:
    """Return the content of ``vm.json``, indented for those who restore by hand."""
    return msgspec.json.format(msgspec.json.encode(manifest)) + b"\n"


def decode_manifest(content: bytes) -> Manifest:
    """Parse ``vm.json``. Raises Invalid ``backup-unusable``."""
    try:
        manifest = msgspec.json.decode(content, type=Manifest)
    except (msgspec.MsgspecError, UnicodeDecodeError) as error:
        raise Invalid("backup-unusable", phrase("cannot read vm.json: {reason}", reason=str(error))) from error
    if manifest.format > FORMAT:
        detail = phrase("the backup needs release {release} or a newer one", release=manifest.release)
        raise Invalid("backup-unusable", detail)
    return manifest


def check_manifest(content: bytes, *, backup: str, vm: str, taken_at_ms: int) -> Manifest:
    """Parse ``vm.json``. Raises Invalid ``backup-unusable`` unless it is that of this backup, VM and time."""
    manifest = decode_manifest(content)
    if (manifest.backup, manifest.vm.id, manifest.taken_at_ms) != (backup, vm, taken_at_ms):
        detail = phrase(
            "the destination has another backup in place of {backup}: one of VM {name}",
            backup=backup,
            name=manifest.vm.name,
        )
        raise Invalid("backup-unusable", detail)
    return manifest
