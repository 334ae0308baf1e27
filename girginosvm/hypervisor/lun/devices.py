"""Finds multipath devices, their paths and the names of this host's initiators in sysfs, which never waits for a LUN.

A LUN is known by the UUID that multipath gives its device. So aliases and ``user_friendly_names`` do not matter.
"""

from __future__ import annotations

import contextlib
import re
from pathlib import Path
from typing import Final, NamedTuple

from girginosvm.core.errors import HostError
from girginosvm.core.storage.lun import WWID_PATTERN
from girginosvm.core.texts.phrases import phrase
from girginosvm.hypervisor.disks.block_devices import SYSFS, read_number, read_text
from girginosvm.hypervisor.disks.guest_devices import GATE_PREFIX

SECTOR_BYTES: Final = 512  # the unit of sysfs and device mapper, whatever the sectors of the LUN are
_MULTIPATH: Final = "mpath-"
_ISCSI_SETTINGS: Final = Path("/etc/iscsi/initiatorname.iscsi")
# A path to a controller in these states of ALUA takes reservations, but no reads or writes.
_PASSIVE_STATES: Final = ("standby", "unavailable", "offline")
_found: Final[dict[str, Path]] = {}  # by WWID. A host with many volumes has many devices to search


class Multipath(NamedTuple):
    """A multipath device. ``directory`` is that of sysfs."""

    wwid: str
    directory: Path

    @property
    def node(self) -> str:
        """Its device file."""
        return f"/dev/{self.directory.name}"

    @property
    def name(self) -> str:
        """Its name in device mapper: the WWID or an alias."""
        return read_text(self.directory / "dm/name")

    @property
    def size_bytes(self) -> int:
        """The size that multipath has taken over from the paths."""
        return read_number(self.directory / "size") * SECTOR_BYTES

    @property
    def model(self) -> str:
        """Vendor and product of the array."""
        for path in self.paths():
            return " ".join(self.attribute(path, f"device/{name}") for name in ("vendor", "model")).strip()
        return ""

    def attribute(self, path: str, name: str) -> str:
        """Return an attribute of a path."""
        return read_text(self.directory / "slaves" / path / name)

    def paths(self) -> list[str]:
        """Return the names of all paths, such as ``sdb``."""
        return sorted((link.name for link in self.directory.glob("slaves/*")), key=lambda name: (len(name), name))

    def connected_paths(self) -> list[str]:
        """Return the paths on which the kernel sends commands, those to an active controller first."""
        connected = [path for path in self.paths() if self.attribute(path, "device/state") == "running"]
        return sorted(connected, key=self.is_passive)

    def require_paths(self) -> list[str]:
        """Return ``connected_paths``. Raises HostError ``pool-unavailable`` if there is none."""
        if paths := self.connected_paths():
            return paths
        detail = phrase("no path from this node to LUN {wwid} is up; multipath -ll shows the paths", wwid=self.wwid)
        raise HostError("pool-unavailable", detail)

    def is_passive(self, path: str) -> bool:
        """Return whether a path leads to a controller that does not serve the data at present."""
        return self.attribute(path, "device/access_state") in _PASSIVE_STATES

    def other_holders(self) -> list[str]:
        """Return the devices that the host has built on the LUN, such as partitions, without the gate."""
        names = (read_text(holder / "dm/name") or holder.name for holder in self.directory.glob("holders/*"))
        return sorted(name for name in names if name != gate_name(self.wwid))


def is_wwid(text: str) -> bool:
    """Return whether a text can be the WWID of a pool's LUN."""
    return re.fullmatch(WWID_PATTERN, text) is not None


def gate_name(wwid: str) -> str:
    """Return the name of a LUN's gate in device mapper."""
    return f"{GATE_PREFIX}{wwid}"


def gate_node(wwid: str) -> str:
    """Return the device file of a LUN's gate."""
    return f"/dev/mapper/{gate_name(wwid)}"


def list_luns(sysfs: Path = SYSFS) -> list[Multipath]:
    """Return all multipath devices, ordered by WWID."""
    uuids = ((read_text(device / "dm/uuid"), device) for device in sysfs.glob("block/dm-*"))
    return sorted(Multipath(uuid[len(_MULTIPATH) :], device) for uuid, device in uuids if uuid.startswith(_MULTIPATH))


def find_lun(wwid: str) -> Multipath:
    """Return the multipath device of a LUN. Raises HostError ``pool-unavailable``."""
    if wwid not in _found or read_text(_found[wwid] / "dm/uuid") != _MULTIPATH + wwid:
        _found.clear()
        _found.update(lun for lun in list_luns() if is_wwid(lun.wwid))
    if wwid not in _found:
        detail = phrase(
            "this node has no multipath device with the WWID {wwid}; attach the LUN, and check it with: multipath -ll",
            wwid=wwid,
        )
        raise HostError("pool-unavailable", detail)
    return Multipath(wwid, _found[wwid])


def find_mapped(name: str) -> Path | None:
    """Return the directory in sysfs of the device that has this name in device mapper, or None."""
    return next((device for device in SYSFS.glob("block/dm-*") if read_text(device / "dm/name") == name), None)


def initiators(sysfs: Path = SYSFS, settings: Path = _ISCSI_SETTINGS) -> tuple[str, ...]:
    """Return the names by which arrays know this host.

    The iSCSI name in the settings counts only on a host without a session and without Fibre Channel: a session keeps
    the name that it began with, and cloned hosts with Fibre Channel often share a name that none of them uses."""
    names = {read_text(file).lower() for file in sysfs.glob("class/iscsi_session/*/initiatorname")}
    names |= {read_text(file).replace("0x", "naa.", 1) for file in sysfs.glob("class/fc_host/*/port_name")}
    names -= {"", "(null)", "naa.0"}
    if not names:
        with contextlib.suppress(OSError):
            text = settings.read_text(encoding="utf-8", errors="replace")
            names = {name.lower() for name in re.findall(r"^\s*InitiatorName\s*=\s*(\S+)", text, re.MULTILINE)}
    return tuple(sorted(names))
