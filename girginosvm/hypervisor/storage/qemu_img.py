"""Runs qemu-img(1) with limits and without network, and makes the command line of each of its conversions.

A crafted image can make its reader use any amount of time, memory or disk. So prlimit(1) bounds address space,
processor time and the size of written files, and as root each call has an empty network namespace. Until an image
has passed ``check``, qemu-img reads it without root. Only a call that names a disk on Ceph keeps the network.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any, Final, Literal

import msgspec

from girginosvm.core.errors import HostError, Invalid
from girginosvm.core.host.host_types import DiskSpec
from girginosvm.core.parsing.units import GIB, MIB
from girginosvm.core.storage.sources import Device, File, Rbd, needs_network, qemu_address, source_of
from girginosvm.core.system import path_checks
from girginosvm.core.system.storage_threads import is_remote_file
from girginosvm.hypervisor.process import NOT_SANDBOXED, ProcessResult, run
from girginosvm.hypervisor.sandbox import descriptor_path, lend, without_network

_MEMORY_BYTES: Final = 2 * GIB
_CEPH_MEMORY_BYTES: Final = 4 * GIB  # librbd has about 20 threads for each disk
_FEW_ARENAS: Final = {"MALLOC_ARENA_MAX": "2"}  # otherwise each thread takes 64 MiB of the address space
_DEFAULT_TIMEOUT_S: Final = 30
_CHECK_TIMEOUT_S: Final = 300
_LARGEST_FILE_BYTES: Final = 2**63 - 1  # for a disk that exists, its own size is the limit
COPY_TIMEOUT_S: Final = 30 * 86_400  # many terabytes; it can be cancelled
_STALL_S: Final = 1800  # without any progress; the final flush of a slow disk shows none
_PROGRESS: Final = re.compile(rb"\((\d{1,3}\.\d+)/100%\)")
# Exit codes of `qemu-img check`: 0 no errors, 2 corrupt, 3 leaked clusters only, 1 and 63 not checked.
_USABLE: Final = (0, 3)
_CORRUPT: Final = 2

CacheMode = Literal["none", "writeback"]
# What qemu-img loses when this process is root. Without rights it has no network either, and only inherited files.
Sandbox = Literal["none", "no-network", "no-rights"]


class Image(msgspec.Struct, frozen=True):
    """What qemu-img opens by a name, such as a path or a URI. It never guesses the format."""

    name: str
    format: str


class ImageOptions(msgspec.Struct, frozen=True):
    """What qemu-img opens by a list of options, as ``driver=vmdk,file.filename=PATH``."""

    text: str


def disk_image(path: str, disk_format: str) -> Image:
    """Return the disk that has this path."""
    return Image(qemu_address(source_of(path)).name, disk_format)


def node_options(path: str) -> dict[str, str]:
    """Return the options of the lowest block node of a disk.

    QEMU refuses a driver that does not fit, so this asks the host: an adopted VM can have a link to a device anywhere,
    or a file below /dev."""
    source = source_of(path)
    if isinstance(source, File | Device) and not is_remote_file(path):
        source = Device(source.path) if path_checks.is_block_device(Path(source.path)) else File(source.path)
    return qemu_address(source).options


class Conversion(msgspec.Struct, frozen=True, kw_only=True):
    """One ``qemu-img convert``.

    The target is a ``new`` file with ``create_options``, an ``existing`` disk, or one that reads as ``zeros``, which
    are then not written. Without a ``cache`` mode, qemu-img does not flush it. With ``shares_source``, a QEMU may have
    the source open for writing. ``snapshot`` is one inside the source, to copy in its place. With ``is_parallel``, many
    requests are written at once and in any order.
    """

    source: Image | ImageOptions
    target: Image
    into: Literal["new", "existing", "zeros"]
    cache: CacheMode | None
    output: Literal["default", "quiet", "progress"] = "default"
    shares_source: bool = False
    snapshot: str = ""
    bandwidth_mib_s: int = 0
    is_parallel: bool = False
    create_options: str = ""

    def arguments(self) -> tuple[str, ...]:
        """Return the arguments of qemu-img."""
        source = self.source
        return (
            "convert",
            *{"default": (), "quiet": ("-q",), "progress": ("-p",)}[self.output],
            *{"new": (), "existing": ("-n",), "zeros": ("-n", "--target-is-zero")}[self.into],
            *(("-W", "-m16") if self.is_parallel else ()),
            *(("-t", self.cache) if self.cache else ()),
            *(("-r", f"{self.bandwidth_mib_s}M") if self.bandwidth_mib_s else ()),
            *(("-U",) if self.shares_source else ()),
            *(("-l", f"snapshot.name={self.snapshot}") if self.snapshot else ()),
            *(("-f", source.format) if isinstance(source, Image) else ()),
            *("-O", self.target.format),
            *(("-o", self.create_options) if self.create_options else ()),
            *((source.name,) if isinstance(source, Image) else ("--image-opts", source.text)),
            self.target.name,
        )


async def _run(
    *arguments: str,
    sandbox: Sandbox,
    timeout_s: float,
    writes_bytes: int | None,
    stall_s: float = _STALL_S,
    files: tuple[int, ...] = (),
    on_progress: Callable[[float], None] | None = None,
    environment: dict[str, str] | None = None,
) -> ProcessResult:
    """Run qemu-img, which inherits ``files``. Without ``writes_bytes``, file sizes and processor time have no limit."""
    work = () if writes_bytes is None else (f"--cpu={int(timeout_s)}", f"--fsize={writes_bytes}")
    uses_ceph = needs_network(arguments)
    prefix = without_network() if sandbox == "no-network" and not uses_ceph else ()
    memory_bytes = _CEPH_MEMORY_BYTES if uses_ceph else _MEMORY_BYTES
    result = await run(
        *("prlimit", f"--as={memory_bytes}", *work, "--core=0", "--", *prefix, "qemu-img", *arguments),
        timeout_s=timeout_s,
        stall_s=stall_s,
        on_output=None if on_progress is None else partial(_report_progress, on_progress),
        ends_with_us=True,
        sandboxed=sandbox == "no-rights",
        descriptors=files,
        environment=_FEW_ARENAS if uses_ceph else environment,
    )
    if sandbox == "no-rights" and result.code == NOT_SANDBOXED:
        raise HostError("image-unreadable", f"qemu-img was not started: {result.err}")
    return result


async def qemu_img(
    *arguments: str,
    writes_bytes: int,
    timeout_s: float = _DEFAULT_TIMEOUT_S,
    on_progress: Callable[[float], None] | None = None,
) -> None:
    """Run qemu-img to its end. ``writes_bytes`` is the largest file that it may write. Calls ``on_progress`` with each
    percentage that it prints. Raises HostError ``program-failed`` with its output, or ``program-timeout``."""
    result = await _run(
        *arguments, sandbox="no-network", timeout_s=timeout_s, writes_bytes=writes_bytes, on_progress=on_progress
    )
    _require_success(result)


def _require_success(result: ProcessResult) -> None:
    if result.code:
        raise HostError(
            "program-failed",
            f"qemu-img failed with exit code {result.code}: {(result.err or result.out).strip()[-1000:]}",
        )


async def convert(
    source: DiskSpec | Image,
    target: DiskSpec | Image,
    *,
    snapshot: str = "",
    is_zero: bool = False,
    bandwidth_mib_s: int = 0,
    on_progress: Callable[[float], None] | None = None,
) -> None:
    """Copy a disk, with all that it has from a backing file, over an existing one, and flush it. Calls ``on_progress``
    with the percentage. Raises HostError ``program-failed``, for example when the target is missing or too small.

    With ``is_zero`` the target reads as zeros, so none are written."""
    if isinstance(source, DiskSpec) and isinstance(source_of(source.path), Rbd):
        source, snapshot = Image(qemu_address(Rbd(source.path, snapshot)).name, source.format), ""
    conversion = Conversion(
        source=_as_image(source),
        target=_as_image(target),
        into="zeros" if is_zero else "existing",
        cache="writeback",
        output="progress",
        shares_source=bool(snapshot),  # a running VM does not change a snapshot
        snapshot=snapshot,
        bandwidth_mib_s=bandwidth_mib_s,
        is_parallel=isinstance(target, DiskSpec) and isinstance(source_of(target.path), Rbd),
    )
    await change_disk(*conversion.arguments(), on_progress=on_progress)


async def write_zeros(disk: DiskSpec, size_bytes: int) -> None:
    """Let the beginning of a disk read as zeros. A thin one needs no space for that. Raises HostError."""
    zeros = ImageOptions(f"driver=null-co,size={size_bytes},read-zeroes=on")
    conversion = Conversion(source=zeros, target=_as_image(disk), into="existing", cache="writeback", output="progress")
    await change_disk(*conversion.arguments(), on_progress=lambda _: None)


def _as_image(disk: DiskSpec | Image) -> Image:
    return disk if isinstance(disk, Image) else disk_image(disk.path, disk.format)


async def convert_raw(
    source: str, target: Path, disk_format: str, options: str, on_progress: Callable[[float], None]
) -> None:
    """Write a raw disk, given by its path or NBD URI, to a file of a format. Raises HostError ``program-failed``."""
    conversion = Conversion(
        source=Image(source, "raw"),
        target=Image(str(target), disk_format),
        into="new",
        cache="writeback",
        output="progress",
        create_options=options,
    )
    await change_disk(*conversion.arguments(), on_progress=on_progress)


def _report_progress(on_progress: Callable[[float], None], output: bytes) -> None:
    if percentages := _PROGRESS.findall(output):
        on_progress(float(percentages[-1]))


async def take_in_backing_file(path: str, on_progress: Callable[[float], None]) -> None:
    """Copy what a qcow2 file still has from its backing file, and let it stand alone. Calls ``on_progress`` with the
    percentage. Each write is flushed, so that a kill loses no work and the header changes last."""
    await change_disk("rebase", "-p", "-t", "writethrough", "-f", "qcow2", "-b", "", path, on_progress=on_progress)


async def change_disk(*arguments: str, on_progress: Callable[[float], None] | None = None) -> None:
    """Run a command that changes a VM's disk, and may take as long as a copy."""
    await qemu_img(*arguments, writes_bytes=_LARGEST_FILE_BYTES, timeout_s=COPY_TIMEOUT_S, on_progress=on_progress)


def qcow2_options(path: str) -> tuple[str, ...]:
    """Name a file and its format for ``snapshot``, which has no option -f."""
    return "--image-opts", f"driver=qcow2,file.filename={path.replace(',', ',,')}"


async def describe(path: str, disk_format: str) -> dict[str, Any]:
    """Return what ``qemu-img info`` says. It does not open a backing file."""
    arguments = ("info", "-U", "--output=json", "-f", disk_format, disk_image(path, disk_format).name)
    result = await _run(*arguments, sandbox="no-network", timeout_s=_DEFAULT_TIMEOUT_S, writes_bytes=MIB)
    _require_success(result)
    return msgspec.json.decode(result.out, type=dict[str, Any])


async def list_snapshots(path: str) -> list[str]:
    """Return the names of the snapshots in a qcow2 file."""
    return [snapshot["name"] for snapshot in (await describe(path, "qcow2")).get("snapshots", ())]


async def _run_untrusted(
    *arguments: str, files: tuple[int, ...], timeout_s: float, writes_bytes: int = MIB
) -> ProcessResult:
    """Run qemu-img without root. ``files`` are from ``sandbox.lend``; errors call them "the image"."""
    result = await _run(
        *arguments, sandbox="no-rights", timeout_s=timeout_s, writes_bytes=writes_bytes, stall_s=0, files=files
    )
    return msgspec.structs.replace(result, err=re.sub(r"[^\s']*/proc/self/fd/\d+", "the image", result.err))


async def describe_untrusted(path: Path, options: str) -> dict[str, Any]:
    """Like ``describe``, for an upload. ``options`` are as ``driver=vmdk,file.filename={}``."""
    with lend(path) as file:
        arguments = ("info", "--output=json", "--image-opts", options.format(descriptor_path(file)))
        result = await _run_untrusted(*arguments, files=(file,), timeout_s=_DEFAULT_TIMEOUT_S)
    _require_success(result)
    return msgspec.json.decode(result.out, type=dict[str, Any])


async def convert_untrusted(path: Path, options: str, target: Path, *, writes_bytes: int, timeout_s: float) -> None:
    """Write the disk of an upload to a new qcow2 file. Raises HostError ``program-failed``."""
    with lend(path) as source, lend(target, create=True) as result_file:
        conversion = Conversion(
            source=ImageOptions(options.format(descriptor_path(source))),
            target=Image(descriptor_path(result_file), "qcow2"),
            into="new",
            cache="writeback",
        )
        result = await _run_untrusted(
            *conversion.arguments(), files=(source, result_file), timeout_s=timeout_s, writes_bytes=writes_bytes
        )
    _require_success(result)


async def run_without_rights(*command: str, source: int) -> ProcessResult:
    """Run another program of QEMU with the limits of qemu-img for an import. It inherits the descriptor ``source``."""
    limits = ("prlimit", f"--as={_MEMORY_BYTES}", "--fsize=4096", "--core=0", "--")
    return await run(
        *limits, *command, timeout_s=COPY_TIMEOUT_S, sandboxed=True, descriptors=(source,), environment=_FEW_ARENAS
    )


async def run_for_import(
    *arguments: str,
    source: int,
    timeout_s: int = COPY_TIMEOUT_S,
    sandbox: Sandbox = "no-rights",
    on_progress: Callable[[float], None] | None = None,
) -> ProcessResult:
    """Run qemu-img for the import of a VM, whatever its exit code. ``source`` is a descriptor that it inherits."""
    return await _run(
        *arguments,
        sandbox=sandbox,
        timeout_s=timeout_s,
        writes_bytes=None,
        files=(source,),
        on_progress=on_progress,
        environment=_FEW_ARENAS,
    )


async def check(path: Path, disk_format: str = "qcow2") -> None:
    """Check the tables of a new image, which no VM uses yet. Leaked clusters only waste space and are accepted.

    Raises Invalid ``image-unsafe`` when they are inconsistent or cannot be read within the limits, HostError
    ``program-timeout`` when the time is not enough."""
    with lend(path) as file:
        arguments = ("check", "-q", "-f", disk_format, descriptor_path(file))
        result = await _run_untrusted(*arguments, files=(file,), timeout_s=_CHECK_TIMEOUT_S)
    if result.code == _CORRUPT:
        raise Invalid("image-unsafe", "the image is corrupt or incomplete (according to qemu-img check)")
    if result.code not in _USABLE:
        output = result.err.strip()[-500:] or f"qemu-img failed with exit code {result.code}"
        raise Invalid("image-unsafe", f"the image cannot be checked: {output}")
