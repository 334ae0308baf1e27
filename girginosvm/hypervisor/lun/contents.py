"""Reads and writes the parts of a LUN that belong neither to LVM's metadata nor to a volume.

| from | contents |
| --- | --- |
| 0 | LVM's label, and in the last 512 bytes of this block our stamp |
| 4 KiB | LVM's metadata |
| 16 MiB | the notes, one in each block. To LVM this is the area of a boot loader |
| 19 MiB | the block on which paths are tried |
| 20 MiB | the volumes |
| last 4 MiB | nothing. What a guest wrote there could make the LUN look like a member of a RAID array |

The stamp is the first thing written and the last thing erased, so that a half-made pool can be told from the data of
others. All requests are direct, since other hosts write too, and they are whole blocks, which suits any size of sector.
"""

from __future__ import annotations

import hashlib
import zlib
from typing import Final, Literal

import msgspec

from girginosvm.core.errors import HostError
from girginosvm.core.parsing.units import MIB
from girginosvm.core.storage.lun import PathTrial
from girginosvm.core.texts.phrases import phrase
from girginosvm.hypervisor.lun import programs
from girginosvm.hypervisor.lun.devices import Multipath
from girginosvm.hypervisor.lun.programs import Output
from girginosvm.hypervisor.pool_disks.contents import examined_ranges
from girginosvm.hypervisor.pool_disks.examination import find_signatures

Contents = Literal["empty", "pool", "data"]
NOTES_AT: Final = 16 * MIB
VOLUMES_AT: Final = 20 * MIB
TAIL_BYTES: Final = 4 * MIB
MIN_LUN_BYTES: Final = 64 * MIB
_TRIAL_AT: Final = 19 * MIB
_BLOCK_BYTES: Final = 4096
_NOTE_BLOCKS: Final = 128
_NOTE_ATTEMPTS: Final = 3
_STAMP_AT: Final = 3584
_STAMP: Final = b"girginosvm lun\n"
_NOTE: Final = b"girginosvm note\n"
_CONFLICT: Final = "Invalid exchange"  # EBADE, as the kernel reports a reservation conflict

Note = tuple[str, str]  # name and text


def volume_uuid(wwid: str) -> str:
    """Return the UUID of the physical volume that a pool on this LUN has."""
    return hashlib.sha256(_STAMP + wwid.encode()).hexdigest()[:32]


async def examine(wwid: str, device: str, size_bytes: int) -> tuple[Contents, str]:
    """Return what is on a LUN, and the kind of its data, if that is known."""
    owner = await read_stamp(wwid, device)
    await programs.run("blockdev", "--flushbufs", device)  # wipefs reads through the page cache
    signatures = await find_signatures(device)
    # A stamp can outlive its pool, if the LUN was formatted by hand.
    if owner and all((each.uuid or "").replace("-", "") == volume_uuid(owner) for each in signatures):
        return ("pool", "") if owner == wwid else ("data", f"girginosvm {owner}")  # a copy made by the array
    if signatures:
        return "data", ", ".join(sorted({each.type for each in signatures}))
    reads = (f"read -q -P 0 {at} {length}" for at, length in _ranges(size_bytes))
    output = await _qemu_io(device, *reads, options=("-r",))
    if "Pattern verification failed" in output.text:
        return "data", ""
    require_success(wwid, "qemu-io", output)
    return "empty", ""


async def read_stamp(wwid: str, device: str) -> str:
    """Return the WWID in the stamp of a LUN, or an empty text if it has none."""
    stamp = (await _read(wwid, device, 0, 1))[_STAMP_AT:]
    return stamp.removeprefix(_STAMP).rstrip(b"\0").decode("ascii", "replace") if stamp.startswith(_STAMP) else ""


async def require_pool(lun: Multipath) -> None:
    """Raise HostError if the first path that can be read shows no stamp of this LUN."""
    for path in lun.connected_paths():
        try:
            owner = await read_stamp(lun.wwid, f"/dev/{path}")
        except HostError:
            continue
        if owner != lun.wwid:
            raise no_pool(lun.wwid)
        return


async def has_label(wwid: str, device: str) -> bool:
    """Return whether a LUN begins with the label of a physical volume."""
    return b"LABELONE" in await _read(wwid, device, 0, 1)


async def stamp_and_erase(wwid: str, device: str, size_bytes: int, lock: int) -> None:
    """Leave only the stamp on a LUN, of all that ``examine``, LVM and the notes read. LVM's label goes first."""
    require_success(wwid, "dd", await _write(device, 0, bytes(_STAMP_AT) + _STAMP + wwid.encode(), lock))
    ranges = [(_BLOCK_BYTES, VOLUMES_AT - _BLOCK_BYTES), *(each for each in _ranges(size_bytes) if each[0])]
    # All at once, since an array takes about as long for each request.
    writes = (f"aio_write -q -z {at} {length}" for at, length in ranges)
    require_success(wwid, "qemu-io", await _qemu_io(device, *writes, "aio_flush", "flush", lock=lock))


async def erase_stamp(wwid: str, device: str, lock: int) -> None:
    """Overwrite the first block with zeros."""
    require_success(wwid, "dd", await _write(device, 0, b"", lock))


def _ranges(size_bytes: int) -> list[tuple[int, int]]:
    """Return the examined ranges, cut to a LUN that is very small."""
    return [(max(at, 0), min(length, size_bytes - max(at, 0))) for at, length in examined_ranges(size_bytes)]


async def read_notes(lun: Multipath) -> dict[str, str]:
    """Return the notes of a LUN by name."""
    notes = dict(filter(None, await _read_slots(lun)))
    return notes if notes and await read_stamp(lun.wwid, lun.node) == lun.wwid else {}


async def write_note(lun: Multipath, name: str, text: str | None, lock: int) -> None:
    """Store or delete a note. Nodes can write different notes at once, since each name prefers its own block."""
    if await read_stamp(lun.wwid, lun.node) != lun.wwid:
        if text is None:
            return
        raise no_pool(lun.wwid)
    block = b"" if text is None else _NOTE + msgspec.json.encode((name, text))
    first = zlib.crc32(name.encode())
    order = [(first + step) % _NOTE_BLOCKS for step in range(_NOTE_BLOCKS)]
    for attempt in range(_NOTE_ATTEMPTS + 1):
        slots = await _read_slots(lun)
        own = [number for number in order if (note := slots[number]) and note[0] == name]
        # The first write is never left out, so that a fenced host does not succeed.
        if (attempt or text is None) and {slots[number] for number in own} == ({(name, text)} if block else set()):
            return
        targets = own or [number for number in order if slots[number] is None][:1]
        if not targets or len(block) > _BLOCK_BYTES:
            break
        for number in targets:
            await _write_on_a_path(lun, NOTES_AT + number * _BLOCK_BYTES, block, lock)
    detail = phrase("LUN {wwid} has no room for the note {name}; try again later", wwid=lun.wwid, name=name)
    raise HostError("pool-unavailable", detail)


async def _read_slots(lun: Multipath) -> list[Note | None]:
    if lun.size_bytes < MIN_LUN_BYTES:
        return []
    area = await _read(lun.wwid, lun.node, NOTES_AT, _NOTE_BLOCKS)
    return [_parse_note(area[at : at + _BLOCK_BYTES]) for at in range(0, len(area), _BLOCK_BYTES)]


def _parse_note(block: bytes) -> Note | None:
    try:
        return msgspec.json.decode(block[len(_NOTE) :].rstrip(b"\0"), type=Note) if block.startswith(_NOTE) else None
    except ValueError:
        return None


async def _write_on_a_path(lun: Multipath, at: int, block: bytes, lock: int) -> None:
    """Not through multipath, which would keep the write while there is no path, and send it much later."""
    outputs = []
    for path in lun.require_paths():
        outputs.append(await _write(f"/dev/{path}", at, block, lock))
        if not outputs[-1].code:
            return
    require_success(lun.wwid, "dd", next((each for each in outputs if _CONFLICT in each.err), outputs[-1]))


async def try_path(lun: Multipath, path: str) -> PathTrial:
    """Read the block for trials on one path, and write the same bytes back. So even a LUN with data stays as it is."""
    if path not in lun.connected_paths() or lun.is_passive(path):
        return PathTrial(device=path, result="down")
    block = _TRIAL_AT // _BLOCK_BYTES if lun.size_bytes >= MIN_LUN_BYTES else 0
    places = (f"if=/dev/{path}", f"of=/dev/{path}", f"skip={block}", f"seek={block}")
    output = await _dd(*places, "count=1", "iflag=direct", "oflag=direct", "conv=nocreat,notrunc")
    if not output.code:
        return PathTrial(device=path, result="written")
    if _CONFLICT in output.err:
        return PathTrial(device=path, result="refused")
    return PathTrial(device=path, result="failed" if path in lun.connected_paths() else "down", detail=output.reason)


def no_pool(wwid: str) -> HostError:
    """Return the error for a LUN that has no volume group of ours."""
    detail = phrase(
        "LUN {wwid} does not have the volume group of a storage pool; check on the array whether it was erased or "
        "replaced",
        wwid=wwid,
    )
    return HostError("pool-unavailable", detail)


async def _read(wwid: str, device: str, at: int, blocks: int) -> bytes:
    length = blocks * _BLOCK_BYTES
    output = await _dd(f"if={device}", f"bs={length}", f"skip={at}", "count=1", "iflag=direct,skip_bytes")
    require_success(wwid, "dd", output)
    if len(output.out) != length:
        raise programs.no_answer(wwid)
    return output.out


async def _write(device: str, at: int, block: bytes, lock: int) -> Output:
    options = (f"seek={at // _BLOCK_BYTES}", "count=1", "iflag=fullblock", "oflag=direct", "conv=nocreat,notrunc,fsync")
    return await _dd(f"of={device}", *options, stdin=block.ljust(_BLOCK_BYTES, b"\0"), lock=lock)


async def _dd(*operands: str, stdin: bytes = b"", lock: int | None = None) -> Output:
    return await programs.run("dd", f"bs={_BLOCK_BYTES}", "status=none", *operands, stdin=stdin, lock=lock)


async def _qemu_io(device: str, *commands: str, options: tuple[str, ...] = (), lock: int | None = None) -> Output:
    """One program for many ranges. It treats the device as raw bytes, and prints its errors as output."""
    words = (word for command in commands for word in ("-c", command))
    image = ("--image-opts", f"driver=host_device,locking=off,filename={device}")
    output = await programs.run("qemu-io", "--nocache", *options, *words, *image, lock=lock)
    return Output(output.code or int("failed" in output.text), output.out, output.err + output.text[-200:])


def write_error(wwid: str, error: HostError) -> HostError:
    """Return the error for a program that has failed to write to a volume."""
    if _CONFLICT in error.detail:
        return programs.refusal(wwid)
    if "No space left" in error.detail:
        return HostError("disk-full", phrase("the array has no space left for LUN {wwid}; add some there", wwid=wwid))
    if error.code == "program-timeout" or "Input/output error" in error.detail:
        return HostError("pool-unavailable", error.detail_message or error.detail)
    return error


def require_success(wwid: str, program: str, output: Output) -> None:
    """Raise HostError if a program has failed."""
    if output.code:
        raise programs.refusal(wwid) if _CONFLICT in output.err else programs.failure(wwid, program, output.reason)
