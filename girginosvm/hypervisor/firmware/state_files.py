"""Finds, reads, copies and deletes the files in which libvirt keeps the UEFI variables and the TPM of a VM."""

from __future__ import annotations

import contextlib
import glob
import os
import shutil
import tempfile
from pathlib import Path
from typing import Final

from girginosvm.core.parsing.units import MIB
from girginosvm.core.system import path_checks
from girginosvm.core.system.durable_files import fsync_path, write_file
from girginosvm.hypervisor.storage.qemu_img import Conversion, Image, qemu_img

VARIABLES_DIRECTORY: Final = Path("/var/lib/libvirt/qemu/nvram")
TPM_DIRECTORY: Final = Path("/var/lib/libvirt/swtpm")
_TPM_STATE: Final = "tpm2/tpm2-00.permall"  # keys and sealed data; the other files matter only to a suspended guest
_MAX_IMAGE_BYTES: Final = 64 * MIB


def variable_files(directory: Path, domain_name: str) -> list[Path]:
    """Return the files with the variables of a domain, whatever its present firmware is."""
    return sorted(path_checks.glob(directory, f"{glob.escape(domain_name)}_VARS.*"))


def _format_of(path: Path) -> str:
    """libvirt and the packages of OVMF name a file after its format. Its content is the guest's, and proves nothing."""
    return "qcow2" if path.suffix == ".qcow2" else "raw"


async def read_image(path: Path) -> bytes:
    """Return the flash image in a file, also while QEMU has it open."""
    if _format_of(path) == "raw":
        return path.read_bytes()
    with tempfile.TemporaryDirectory() as directory:
        raw = Path(directory, "image.fd")
        await _convert(path, raw)
        return raw.read_bytes()


async def encode_image(image: bytes, path: Path) -> bytes:
    """Return the content that the file ``path`` needs to have this flash image."""
    if _format_of(path) == "raw":
        return image
    with tempfile.TemporaryDirectory() as directory:
        raw, converted = Path(directory, "image.fd"), Path(directory, "image.qcow2")
        raw.write_bytes(image)
        await _convert(raw, converted)
        return converted.read_bytes()


async def _convert(source: Path, target: Path) -> None:
    conversion = Conversion(
        source=Image(str(source), _format_of(source)),
        target=Image(str(target), _format_of(target)),
        into="new",
        cache=None,
        shares_source=True,
    )
    await qemu_img(*conversion.arguments(), writes_bytes=_MAX_IMAGE_BYTES)


def write_variable_file(path: Path, content: bytes) -> None:
    """Replace the file at once. Like its directory, it belongs to QEMU's user."""
    temporary = path.with_name(f".{path.name}")
    temporary.unlink(missing_ok=True)
    write_file(temporary, content)
    _copy_owner(path.parent, temporary)
    temporary.rename(path)
    fsync_path(path.parent)


def copy_tpm(source: Path, target: Path) -> None:
    """Replace the state of a TPM by that of another. swtpm replaces its files at once, so it may be running."""
    shutil.rmtree(target, ignore_errors=True)
    for directory in (source, *path_checks.glob(source, "*/")):
        copy = target / directory.relative_to(source)
        copy.mkdir(mode=0o700)
        _copy_owner(directory, copy)
        shutil.copymode(directory, copy)
        for file in path_checks.glob(directory, "tpm*-00.*"):  # not its lock and its temporary files
            write_file(copy / file.name, file.read_bytes())
            _copy_owner(file, copy / file.name)
        fsync_path(copy)
        fsync_path(copy.parent)


def read_tpm(directory: Path) -> bytes:
    """Return the permanent state of a TPM, which is empty if there is none. swtpm may be running."""
    try:
        return (directory / _TPM_STATE).read_bytes()
    except FileNotFoundError:
        return b""


def write_tpm(directory: Path, state: bytes) -> None:
    """Replace the state of a TPM, or delete it if ``state`` is empty. libvirt gives the files to swtpm's user."""
    with contextlib.suppress(FileNotFoundError):
        shutil.rmtree(directory)
    if not state:
        return
    file = directory / _TPM_STATE
    for folder, mode in ((directory.parent, 0o711), (directory, 0o711), (file.parent, 0o700)):
        if not path_checks.exists(folder):
            folder.mkdir()
            folder.chmod(mode)  # whatever the umask is
            fsync_path(folder.parent)
    temporary = file.with_name(f".{file.name}")
    write_file(temporary, state)
    temporary.rename(file)
    fsync_path(file.parent)


def move_tpm(directory: Path, target: Path) -> None:
    """Move the permanent state of a TPM, if there is one, into the file ``target``."""
    if state := read_tpm(directory):
        target.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        target.unlink(missing_ok=True)
        write_file(target, state)
        for parent in target.parents[:3]:  # they may be new, too
            fsync_path(parent)
        shutil.rmtree(directory)
        fsync_path(directory.parent)


def _copy_owner(source: Path, target: Path) -> None:
    status = source.stat()
    os.chown(target, status.st_uid, status.st_gid, follow_symlinks=False)
