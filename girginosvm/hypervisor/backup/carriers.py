"""Hands the dirty bitmaps of backups from one QEMU to the next (docs/adr/0090-changes-outlive-qemu.md).

libvirt ends QEMU as soon as its guest is off or has migrated, so nobody can ask for the last changes. A carrier is a
persistent copy of a bitmap, which QEMU writes into its qcow2 file at its end, and which libvirt takes along in a
migration. It counts once, and only on evidence from outside the disk.

No error here keeps a VM from starting or migrating: the next backup then reads everything. The methods run in threads
of the connection. libvirt-python has no types, so domains are ``Any``.
"""

from __future__ import annotations

import contextlib
import hashlib
import secrets
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import Any, Final, NamedTuple

import libvirt

from girginosvm.core.backup.exports import BITMAP_GRANULARITY_BYTES, OWN_BITMAPS
from girginosvm.core.errors import HostError
from girginosvm.core.host.host_types import MigrationSpec
from girginosvm.core.host.pool_paths import format_of
from girginosvm.core.parsing.units import MIB
from girginosvm.hypervisor.backup.change_lists import ChangeList, ChangeLists, DiskLists
from girginosvm.hypervisor.backup.stored_bitmaps import list_bitmaps
from girginosvm.hypervisor.backup.write_evidence import mark_log, take_stamp
from girginosvm.hypervisor.libvirt.domain_xml import parse_domain
from girginosvm.hypervisor.qemu_monitor import monitor, path_of

QEMU_LOGS: Final = Path("/var/log/libvirt/qemu")
_ERRORS: Final = (libvirt.libvirtError, HostError, OSError)
# QEMU counts a byte for each bit of a carrier as data that it must send in the pause of a migration. With more than
# this share of the bytes of a second, a migration might never end.
_SHARE_OF_BANDWIDTH: Final = 0.03
_ASSUMED_BANDWIDTH_MIB_S: Final = 100


class _Disk(NamedTuple):
    """A qcow2 file that QEMU has open. ``carriers`` has what QEMU says about each, by name."""

    path: str
    node: str
    size_bytes: int
    bitmaps: list[str]
    carriers: dict[str, dict[str, Any]]

    def dirty_bytes(self, carrier: str) -> int:
        """Return how much a carrier marks, or -1 unless it has recorded all the time."""
        found = self.carriers.get(carrier)
        is_usable = found is not None and found["recording"] and not found["busy"] and not found.get("inconsistent")
        return int(found["count"]) if found is not None and is_usable else -1


class Carriers:
    """``logs`` is the directory in which libvirt logs the start and the end of each QEMU."""

    def __init__(self, lists: ChangeLists, logs: Path = QEMU_LOGS) -> None:
        self.lists, self._logs = lists, logs

    def renew(self, domain: Any) -> None:
        """Give each bitmap of a running QEMU a new carrier, and remove all other carriers."""
        with contextlib.suppress(*_ERRORS):
            disks = _open_disks(domain)
            try:
                self._add_for_shutdown(domain, disks)
            finally:
                _remove_carriers(domain, disks)

    @contextlib.contextmanager
    def booting(self, domain: Any) -> Iterator[None]:
        """Use up the lists of a VM that is started in this block. QEMU loads their carriers, and records in them."""
        vm, paths = domain.UUIDString(), _qcow2_paths(domain)
        known = self.lists.examine(vm, paths) if self.lists.has_record(vm) else {}
        self.lists.keep(vm, {})
        has_carriers = _any_has_carriers(paths)
        yield
        if has_carriers:
            with contextlib.suppress(*_ERRORS):
                for disk in _open_disks(domain):
                    _copy(domain, disk, _usable_carriers(disk, known.get(disk.path)), is_persistent=False)
            self.renew(domain)

    @contextlib.contextmanager
    def migrating(self, domain: Any, spec: MigrationSpec) -> Iterator[None]:
        """Let a migration in this block take the bitmaps along, each in a carrier that names its new disk."""
        if not self.lists.has_record(spec.vm) and not _any_has_carriers(_qcow2_paths(domain)):
            yield
            return
        with contextlib.suppress(*_ERRORS):
            disks = _open_disks(domain)
            _remove_carriers(domain, disks)  # libvirt would take them along, also to a volume that cannot store them
            for disk in _disks_that_carry(disks, spec):
                suffix = _suffix_for(spec.disks[disk.path])
                _copy(domain, disk, {name + suffix: name for name in disk.bitmaps}, is_persistent=True)
        try:
            yield
        except libvirt.libvirtError:
            self.renew(domain)
            raise

    def take_arrivals(self, domain: Any) -> None:
        """Turn the carriers that a migration has brought into bitmaps. Until then they record by themselves."""
        with contextlib.suppress(*_ERRORS):
            arrived = [(disk, _arrivals(disk)) for disk in (_open_disks(domain) if _qcow2_paths(domain) else ())]
            for disk, sources in arrived:
                _copy(domain, disk, sources, is_persistent=False)
            if any(sources for _, sources in arrived):
                self.renew(domain)

    def _add_for_shutdown(self, domain: Any, disks: list[_Disk]) -> None:
        """The log is marked first. If QEMU is replaced after that, the log shows it."""
        mark, token, expected = mark_log(self._logs / f"{domain.name()}.log"), secrets.token_hex(8), {}
        for disk in disks:
            if disk.bitmaps and (stamp := take_stamp(disk.path)) is not None:
                expected[disk.path] = DiskLists(stamp, {name: ChangeList(f"{name}/{token}") for name in disk.bitmaps})
        if not expected:
            self.lists.keep(domain.UUIDString(), {})
            return
        self.lists.expect(domain.UUIDString(), mark, expected)
        for disk in disks:
            if disk.path in expected:
                sources = {each.carrier: name for name, each in expected[disk.path].lists.items()}
                _copy(domain, disk, sources, is_persistent=True)


def _qcow2_paths(domain: Any) -> list[str]:
    return [disk.path for disk in parse_domain(domain.XMLDesc(0)).disks if disk.format == "qcow2"]


def _any_has_carriers(paths: Iterable[str]) -> bool:
    for path in paths:
        with contextlib.suppress(OSError):
            if list_bitmaps(path):
                return True
    return False


def _open_disks(domain: Any) -> list[_Disk]:
    disks = []
    for node in monitor(domain, "query-named-block-nodes", flat=True):
        if node["drv"] == "qcow2" and not node["ro"]:
            own = [each for each in node.get("dirty-bitmaps", ()) if each.get("name", "").startswith(OWN_BITMAPS)]
            bitmaps = [each["name"] for each in own if not each["persistent"] and each["recording"]]
            carriers = {each["name"]: each for each in own if each["persistent"]}
            size_bytes = node["image"]["virtual-size"]
            disks.append(_Disk(path_of(node["file"]), node["node-name"], size_bytes, bitmaps, carriers))
    return disks


def _usable_carriers(disk: _Disk, known: DiskLists | None) -> dict[str, str]:
    """Return the carrier that QEMU has loaded for each list, if it marks at least as much as that list."""
    return {
        name: each.carrier
        for name, each in (known.lists.items() if known else ())
        if disk.dirty_bytes(each.carrier) >= sum(length for _, length in each.ranges)
    }


def _disks_that_carry(disks: list[_Disk], spec: MigrationSpec) -> list[_Disk]:
    moving = [disk for disk in disks if disk.path in spec.disks and format_of(spec.disks[disk.path]) == "qcow2"]
    bits = sum(len(disk.bitmaps) * disk.size_bytes for disk in moving) // BITMAP_GRANULARITY_BYTES
    return moving if bits <= _SHARE_OF_BANDWIDTH * (spec.bandwidth_mib_s or _ASSUMED_BANDWIDTH_MIB_S) * MIB else []


def _suffix_for(path: str) -> str:
    """No disk gets the path of another one, so a carrier that is copied elsewhere no longer counts."""
    return f"/to-{hashlib.sha256(path.encode()).hexdigest()[:32]}"


def _arrivals(disk: _Disk) -> dict[str, str]:
    """Return the carriers for this disk by their bitmaps. One that its file does not have has never left QEMU."""
    suffix = _suffix_for(disk.path)
    names = [name for name in disk.carriers if name.endswith(suffix) and disk.dirty_bytes(name) >= 0]
    stored = list_bitmaps(disk.path) if names else {}
    sources = {name.removesuffix(suffix): name for name in names if name not in stored}
    return {bitmap: carrier for bitmap, carrier in sources.items() if bitmap not in disk.bitmaps}


def _copy(domain: Any, disk: _Disk, sources: Mapping[str, str], *, is_persistent: bool) -> None:
    """Add bitmaps, each with the content of its source. In a transaction none of them ever exists without that."""
    actions = []
    for name, source in sources.items():
        added = {"node": disk.node, "name": name, "granularity": BITMAP_GRANULARITY_BYTES, "persistent": is_persistent}
        actions += [
            {"type": "block-dirty-bitmap-add", "data": added},
            {"type": "block-dirty-bitmap-merge", "data": {"node": disk.node, "target": name, "bitmaps": [source]}},
        ]
    if actions:
        monitor(domain, "transaction", actions=actions)


def _remove_carriers(domain: Any, disks: list[_Disk]) -> None:
    for disk in disks:
        for name in disk.carriers:
            monitor(domain, "block-dirty-bitmap-remove", node=disk.node, name=name)
