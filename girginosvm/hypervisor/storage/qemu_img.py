"""Runs qemu-img(1) with limits and without network.

A crafted image can make its reader use any amount of time, memory or disk. So prlimit(1) bounds address space,
processor time and the size of written files, and as root each call has an empty network namespace. Until an image
has passed ``check``, qemu-img reads it without root.
"""

from __future__ import annotations

import os
import re
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any, Final

import msgspec

from girginosvm.core.errors import HostError, Invalid
from girginosvm.core.host.host_types import DiskSpec
from girginosvm.core.parsing.units import GIB, MIB
from girginosvm.hypervisor.process import NOT_SANDBOXED, ProcessResult, run
from girginosvm.hypervisor.sandbox import descriptor_path, lend

_MEMORY_BYTES: Final = 2 * GIB
_DEFAULT_TIMEOUT_S: Final = 30
_CHECK_TIMEOUT_S: Final = 300
_LARGEST_FILE_BYTES: Final = 2**63 - 1  # for a disk that exists, its own size is the limit
COPY_TIMEOUT_S: Final = 30 * 86_400  # many terabytes; it can be cancelled
_STALL_S: Final = 1800  # without any progress; the final flush of a slow disk shows none
_PROGRESS: Final = re.compile(rb"\((\d+\.\d+)/100%\)")
# Exit codes of `qemu-img check`: 0 no errors, 2 corrupt, 3 leaked clusters only, 1 and 63 not checked.
_USABLE: Final = (0, 3)
_CORRUPT: Final = 2


def _limits(timeout_s: float, writes_bytes: int) -> tuple[str, ...]:
    return f"--as={_MEMORY_BYTES}", f"--cpu={int(timeout_s)}", f"--fsize={writes_bytes}", "--core=0"


async def _run_limited(
    *arguments: str, timeout_s: float, writes_bytes: int, on_output: Callable[[bytes], None] | None = None
) -> ProcessResult:
    no_network = ("unshare", "--net", "--") if os.geteuid() == 0 else ()
    command = ("prlimit", *_limits(timeout_s, writes_bytes), "--", *no_network, "qemu-img", *arguments)
    return await run(*command, timeout_s=timeout_s, on_output=on_output, ends_with_us=True, stall_s=_STALL_S)


async def qemu_img(*arguments: str, writes_bytes: int, timeout_s: float = _DEFAULT_TIMEOUT_S) -> None:
    """Run qemu-img to its end. ``writes_bytes`` is the largest file that it may write. Raises HostError
    ``program-failed`` with its output, or ``program-timeout``."""
    _require_success(await _run_limited(*arguments, timeout_s=timeout_s, writes_bytes=writes_bytes))


def _require_success(result: ProcessResult) -> None:
    if result.code:
        raise HostError(
            "program-failed",
            f"qemu-img failed with exit code {result.code}: {(result.err or result.out).strip()[-1000:]}",
        )


async def convert(
    source: DiskSpec,
    target: DiskSpec,
    *,
    snapshot: str = "",
    bandwidth_mib_s: int = 0,
    on_progress: Callable[[float], None] = lambda percent: None,
) -> None:
    """Copy a disk, with all that it has from a backing file, over an existing one, and flush it. Calls ``on_progress``
    with the percentage. Raises HostError ``program-failed``, for example when the target is missing or too small."""
    limit = ("-r", f"{bandwidth_mib_s}M") if bandwidth_mib_s else ()
    state = ("-U", "-l", f"snapshot.name={snapshot}") if snapshot else ()  # a running VM does not change a snapshot
    # -n: the target exists; -t writeback: with flushes, unlike the default
    options = ("-p", "-n", "-t", "writeback", *limit, *state, "-f", source.format, "-O", target.format)
    result = await _run_limited(
        *("convert", *options, source.path, target.path),
        timeout_s=COPY_TIMEOUT_S,
        writes_bytes=_LARGEST_FILE_BYTES,
        on_output=partial(_report_progress, on_progress),
    )
    _require_success(result)


async def convert_raw(
    source: str, target: Path, disk_format: str, options: str, on_progress: Callable[[float], None]
) -> None:
    """Write a raw disk, given by its path or NBD URI, to a file of a format. Raises HostError ``program-failed``."""
    result = await _run_limited(
        *("convert", "-p", "-t", "writeback", "-f", "raw", "-O", disk_format, "-o", options, source, str(target)),
        timeout_s=COPY_TIMEOUT_S,
        writes_bytes=_LARGEST_FILE_BYTES,
        on_output=partial(_report_progress, on_progress),
    )
    _require_success(result)


def _report_progress(on_progress: Callable[[float], None], output: bytes) -> None:
    if percentages := _PROGRESS.findall(output):
        on_progress(float(percentages[-1]))


async def take_in_backing_file(path: str, on_progress: Callable[[float], None]) -> None:
    """Copy what a qcow2 file still has from its backing file, and let it stand alone. Calls ``on_progress`` with the
    percentage. Each write is flushed, so that a kill loses no work and the header changes last."""
    result = await _run_limited(
        *("rebase", "-p", "-t", "writethrough", "-f", "qcow2", "-b", "", path),
        timeout_s=COPY_TIMEOUT_S,
        writes_bytes=_LARGEST_FILE_BYTES,
        on_output=partial(_report_progress, on_progress),
    )
    _require_success(result)


async def change_disk(*arguments: str) -> None:
    """Run a command that changes the tables of a VM's disk."""
    await qemu_img(*arguments, writes_bytes=_LARGEST_FILE_BYTES, timeout_s=COPY_TIMEOUT_S)


def qcow2_options(path: str) -> tuple[str, ...]:
    """Name a file and its format for ``snapshot``, which has no option -f."""
    return "--image-opts", f"driver=qcow2,file.filename={path.replace(',', ',,')}"


async def describe(path: str, disk_format: str) -> dict[str, Any]:
    """Return what ``qemu-img info`` says. It does not open a backing file."""
    arguments = ("info", "-U", "--output=json", "-f", disk_format, path)
    result = await _run_limited(*arguments, timeout_s=_DEFAULT_TIMEOUT_S, writes_bytes=MIB)
    _require_success(result)
    return msgspec.json.decode(result.out, type=dict[str, Any])


async def list_snapshots(path: str) -> list[str]:
    """Return the names of the snapshots in a qcow2 file."""
    return [snapshot["name"] for snapshot in (await describe(path, "qcow2")).get("snapshots", ())]


async def _run_untrusted(
    *arguments: str, files: tuple[int, ...], timeout_s: float, writes_bytes: int = MIB
) -> ProcessResult:
    """Run qemu-img without root. ``files`` are from ``sandbox.lend``; errors call them "the image"."""
    command = ("prlimit", *_limits(timeout_s, writes_bytes), "--", "qemu-img", *arguments)
    result = await run(*command, timeout_s=timeout_s, sandboxed=True, descriptors=files)
    if result.code == NOT_SANDBOXED:
        raise HostError("image-unreadable", f"qemu-img was not started: {result.err}")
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
        result = await _run_untrusted(
            *("convert", "-t", "writeback", "-O", "qcow2", "--image-opts"),
            *(options.format(descriptor_path(source)), descriptor_path(result_file)),
            files=(source, result_file),
            timeout_s=timeout_s,
            writes_bytes=writes_bytes,
        )
    _require_success(result)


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
