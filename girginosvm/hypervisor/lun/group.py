"""The volume group on a LUN. LVM reaches it only through the gate, and the host's own LVM leaves it alone."""

from __future__ import annotations

import asyncio
import contextlib
import re
from collections.abc import Collection
from typing import Final

import msgspec

from girginosvm.core.errors import HostError
from girginosvm.core.host.pool_paths import lvm_names
from girginosvm.core.parsing.units import MIB, format_size
from girginosvm.core.storage.lun import LunGroup, LunVolume, lun_pool_path
from girginosvm.core.texts.phrases import phrase
from girginosvm.hypervisor.lun import contents, devices, mapper, programs
from girginosvm.hypervisor.lun.active_volumes import mapped_name
from girginosvm.hypervisor.lun.contents import MIN_LUN_BYTES, NOTES_AT, TAIL_BYTES, VOLUMES_AT
from girginosvm.hypervisor.lun.gate import GateDevice, not_open
from girginosvm.hypervisor.lun.programs import Output, Work
from girginosvm.hypervisor.storage.lvm import INCOMPLETE_TAG, TAG

_EXTENT_BYTES: Final = 4 * MIB
_CREATOR_TAG: Final = "girginosvm-node."  # and the ID of the node that has created the volume
# A read can meet the write of another node, and then sees a wrong checksum.
_READ_ATTEMPTS: Final = 3
_READ_PAUSE_S: Final = 0.1
_SETTINGS: Final = (
    # The host's own commands skip a group with another system ID.
    'global/system_id_source="lvmlocal" local/system_id="girginosvm-lun"',
    # A command that waits for the LUN must hold no lock that those for local pools need.
    'global/locking_dir="{directory}" devices/hints="none"',
    "global/wait_for_locks=1 global/use_lvmlockd=0 global/notify_dbus=0 log/report_command_log=0",
    'activation/volume_list=["{group}"] activation/monitoring=0',
    # A discard would undo the zeros in the extents by which a volume grows.
    "devices/issue_discards=0",
    'devices/external_device_info_source="none" devices/md_component_detection=0',
    "devices/data_alignment_offset_detection=0",
)
_READ_ONLY: Final = "global/metadata_read_only=1 backup/backup=0 backup/archive=0"


class _Segment(msgspec.Struct, frozen=True):
    """A row of ``pvs --segments``: extents that are free or belong to one volume. All values are texts."""

    dev_size: str
    pe_start: str
    pv_ba_start: str
    vg_name: str
    vg_size: str
    vg_free: str
    pvseg_start: str
    pvseg_size: str
    lv_name: str
    lv_size: str
    lv_tags: str


class VolumeGroup:
    """The commands of LVM for one LUN. Those that change it get the descriptor of the LUN's file lock."""

    def __init__(self, work: Work, gate: GateDevice) -> None:
        self._wwid, self._gate, self._device = work.wwid, gate, devices.gate_node(work.wwid)
        self.name = lvm_names(lun_pool_path(work.wwid))[0]
        self._settings = " ".join(_SETTINGS).format(directory=work.directory / "lvm", group=self.name)

    async def create(self, lock: int, *, wipe: bool) -> None:
        """Create the volume group, or finish one that was begun."""
        size_bytes = self._require_gate()
        if size_bytes < MIN_LUN_BYTES:
            detail = phrase(
                "LUN {wwid} is smaller than {size}; enlarge it on the array",
                wwid=self._wwid,
                size=format_size(MIN_LUN_BYTES),
            )
            raise HostError("pool-unsuitable", detail)
        if wipe:
            self._require_unused()
            await self._wipe_signatures(lock)
        else:
            found, kind = await contents.examine(self._wwid, self._device, size_bytes)
            if found == "data":
                detail = phrase(
                    "LUN {wwid} has data ({kind}); choose another LUN, or erase this one with --wipe",
                    wwid=self._wwid,
                    kind=kind or phrase("of an unknown kind"),
                )
                raise HostError("disk-not-empty", detail)
            if found == "pool" and await self._exists():
                return
        await contents.stamp_and_erase(self._wwid, self._device, size_bytes, lock)
        await self._change(
            lock,
            *("pvcreate", "--norestorefile", "--uuid", contents.volume_uuid(self._wwid), "--pvmetadatacopies", "1"),
            *("--metadatasize", f"{NOTES_AT - MIB}b", "--bootloaderareasize", f"{VOLUMES_AT - NOTES_AT}b"),
            *("--dataalignment", f"{_EXTENT_BYTES}b", *_size_options(size_bytes), self._device),
        )
        first, *_ = await self._segments()
        if (int(first.pv_ba_start), int(first.pe_start)) != (NOTES_AT, VOLUMES_AT):
            raise programs.failure(self._wwid, "pvcreate", f"pv_ba_start={first.pv_ba_start} pe_start={first.pe_start}")
        options = ("--setautoactivation", "n", "--physicalextentsize", f"{_EXTENT_BYTES}b")
        await self._change(lock, "vgcreate", *options, self.name, self._device)

    async def remove(self, lock: int) -> None:
        """Erase the volume group and the notes. A LUN without a pool stays as it is."""
        size_bytes = self._require_gate()
        if (await contents.examine(self._wwid, self._device, size_bytes))[0] != "pool":
            return
        if await self._exists() and (names := sorted({each.lv_name for each in await self._segments()} - {""})):
            detail = phrase(
                "LUN {wwid} still has logical volumes, such as {name}; delete them first",
                wwid=self._wwid,
                name=names[0],
            )
            raise HostError("disk-not-empty", detail)
        await contents.stamp_and_erase(self._wwid, self._device, size_bytes, lock)
        await contents.erase_stamp(self._wwid, self._device, lock)

    async def grow(self, lock: int) -> None:
        """Let the volume group use the whole gate. It never shrinks, even if this host sees an old size."""
        size_bytes = self._require_gate()
        if _usable_bytes(size_bytes) > (await self.read()).capacity_bytes:
            await self._change(lock, "pvresize", *_size_options(size_bytes), self._device)

    async def read(self) -> LunGroup:
        """Return the sizes and our volumes, from one version of the metadata."""
        segments = await self._group_segments()
        capacity_bytes, device_bytes = int(segments[0].vg_size), int(segments[0].dev_size)
        if _usable_bytes(device_bytes) != capacity_bytes:  # the LUN has grown, or this host does not see that yet
            device_bytes = VOLUMES_AT + capacity_bytes + TAIL_BYTES
        volumes = {each.lv_name: self._volume(each) for each in segments if TAG in each.lv_tags.split(",")}
        return LunGroup(
            capacity_bytes=capacity_bytes,
            free_bytes=int(segments[0].vg_free),
            device_bytes=device_bytes,
            volumes=tuple(volumes[name] for name in sorted(volumes)),
        )

    def _volume(self, segment: _Segment) -> LunVolume:
        tags = segment.lv_tags.split(",")
        creator = next((tag.removeprefix(_CREATOR_TAG) for tag in tags if tag.startswith(_CREATOR_TAG)), "unknown")
        return LunVolume(
            path=f"/dev/{self.name}/{segment.lv_name}",
            size_bytes=int(segment.lv_size),
            unfinished_on=creator if INCOMPLETE_TAG in tags else "",
        )

    async def create_volume(self, lock: int, name: str, size_bytes: int, node: str) -> None:
        """Add an unfinished volume. LVM neither activates it nor writes to it."""
        await self._change(
            lock,
            *("lvcreate", "--activate", "n", "--zero", "n", "--wipesignatures", "n", "--setautoactivation", "n"),
            *(word for tag in (TAG, INCOMPLETE_TAG, _CREATOR_TAG + node) for word in ("--addtag", tag)),
            *("--extents", str(_extents(size_bytes)), "--name", name, self.name),
        )

    async def finish_volume(self, lock: int, name: str) -> None:
        """Remove the tag of an unfinished volume."""
        await self._change(lock, "lvchange", "--deltag", INCOMPLETE_TAG, f"{self.name}/{name}")

    async def absorb_volume(self, lock: int, name: str, scratch: str, size_bytes: int) -> None:
        """Delete ``scratch``, and enlarge a volume with no other extents than those."""
        segments = await self._group_segments()
        own, given = ([each for each in segments if each.lv_name == wanted] for wanted in (name, scratch))
        if not own:
            raise self._lost(name)
        missing = _extents(size_bytes) - _extents(int(own[0].lv_size))
        if missing > sum(int(each.pvseg_size) for each in given):
            raise self._lost(scratch)
        if given:
            await self.remove_volume(lock, scratch)
        if missing > 0:
            ranges = "".join(f":{each.pvseg_start}+{each.pvseg_size}" for each in given)
            await self._change(
                lock, "lvextend", "--extents", f"+{missing}", f"{self.name}/{name}", self._device + ranges
            )

    async def remove_volume(self, lock: int, name: str) -> None:
        """Delete a volume, if it exists. LVM would also remove its device, which has to be a step of its own."""
        path = f"/dev/{self.name}/{name}"
        if mapper.describe(mapped_name(path)):
            raise HostError("volume-failed", phrase("the disk {path} is still active on this node", path=path))
        with contextlib.suppress(_LostError):
            await self._change(lock, "lvremove", "--yes", f"{self.name}/{name}")

    async def activate(self, lock: int, names: Collection[str]) -> None:
        """Give volumes their devices. The command waits for no change of the metadata, and makes none."""
        await self._read("lvchange", "--activate", "y", *(f"{self.name}/{name}" for name in names), lock=lock)

    async def _exists(self) -> bool:
        """Return whether a LUN with our stamp has the volume group. A failed read never counts as its absence."""
        return await contents.has_label(self._wwid, self._device) and bool((await self._segments())[0].vg_name)

    async def _group_segments(self) -> list[_Segment]:
        segments = await self._segments()
        if segments[0].vg_name != self.name:
            raise contents.no_pool(self._wwid)
        return segments

    async def _segments(self) -> list[_Segment]:
        options = ("--reportformat", "json", "--units", "b", "--nosuffix", "--options")
        output = await self._read("pvs", "--segments", *options, ",".join(_Segment.__struct_fields__), self._device)
        try:
            (rows,) = msgspec.json.decode(output.out)["report"][0].values()
            first, *others = msgspec.convert(rows, list[_Segment])
        except (ValueError, LookupError) as error:
            raise programs.failure(self._wwid, "pvs", output.err.strip()[-300:] or str(error)) from error
        return [first, *others]

    async def _read(self, command: str, *arguments: str, lock: int | None = None) -> Output:
        for attempt in range(_READ_ATTEMPTS):
            await asyncio.sleep(attempt * _READ_PAUSE_S)
            devices.find_lun(self._wwid).require_paths()
            output = await programs.run(
                *self._command_line(command, _READ_ONLY),
                *("--nolocking", *arguments),
                stdin=b"" if lock is None else lock,
                ends_with_us=lock is not None,
            )
            if not output.code:
                return output
            self._require_gate()
            if lost := _lost_name(output):
                raise self._lost(lost)
        if not await contents.has_label(self._wwid, self._device):
            raise contents.no_pool(self._wwid)
        raise programs.failure(self._wwid, command, output.reason)

    async def _change(self, lock: int, command: str, *arguments: str) -> None:
        """LVM closes each descriptor that it inherits, except the standard ones. So the lock is its input.

        It is never killed, since it may have the volume of a guest suspended."""
        lun = devices.find_lun(self._wwid)
        lun.require_paths()
        output = await programs.run(*self._command_line(command), *arguments, stdin=lock, timeout_s=programs.NO_LIMIT_S)
        if not output.code:
            return
        self._require_gate()
        if lost := _lost_name(output):
            raise self._lost(lost)
        if re.search(r"insufficient (free|suitable)|exceeds maximum metadata size", output.err, re.IGNORECASE):
            detail = phrase("LUN {wwid} is full; delete disks, or enlarge it on the array", wwid=self._wwid)
            raise HostError("disk-full", detail)
        if "already exists" in output.err:
            raise HostError("volume-failed", output.reason)
        # LVM does not say why a write has failed.
        if any([(await contents.try_path(lun, path)).result == "refused" for path in lun.paths()]):
            raise programs.refusal(self._wwid)
        raise programs.failure(self._wwid, command, output.reason)

    def _command_line(self, command: str, settings: str = "") -> tuple[str, ...]:
        """With --devices, LVM neither reads nor changes the host's devices file, and ignores its filters."""
        return "lvm", command, "--devices", self._device, "--config", f"{self._settings} {settings}"

    def _require_gate(self) -> int:
        """Return the size of the gate. Raises HostError unless it is open, and has a path."""
        gate = self._gate.read()
        if gate.state != "open":
            raise not_open(self._wwid)
        devices.find_lun(self._wwid).require_paths()
        return gate.size_bytes

    def _require_unused(self) -> None:
        gate = devices.find_mapped(devices.gate_name(self._wwid))
        holders = (
            [*devices.find_lun(self._wwid).other_holders(), *(each.name for each in gate.glob("holders/*"))]
            if gate
            else []
        )
        if holders:
            detail = phrase(
                "this node uses LUN {wwid} for the device {name}; remove that first", wwid=self._wwid, name=holders[0]
            )
            raise HostError("pool-in-use", detail)

    async def _wipe_signatures(self, lock: int) -> None:
        """Some formats have signatures in places that are not erased otherwise."""
        await programs.run("blockdev", "--flushbufs", self._device)
        output = await programs.run("wipefs", "--all", "--quiet", self._device, lock=lock)
        contents.require_success(self._wwid, "wipefs", output)

    def _lost(self, name: str) -> HostError:
        return _LostError("volume-lost", phrase("LUN {wwid} has no logical volume {name}", wwid=self._wwid, name=name))


class _LostError(HostError):
    """The metadata was read, and lacks a volume."""


def _lost_name(output: Output) -> str:
    found = re.search(r'Failed to find logical volume "[^/"]*/([^"]*)"', output.err)
    return found[1] if found else ""


def _extents(size_bytes: int) -> int:
    return max(-(-size_bytes // _EXTENT_BYTES), 1)


def _usable_bytes(lun_bytes: int) -> int:
    return (lun_bytes - VOLUMES_AT - TAIL_BYTES) // _EXTENT_BYTES * _EXTENT_BYTES


def _size_options(lun_bytes: int) -> tuple[str, ...]:
    """Return the options with which LVM leaves the end of the LUN unused. It asks whether that is meant."""
    return "--yes", "--setphysicalvolumesize", f"{VOLUMES_AT + _usable_bytes(lun_bytes)}b"
