"""Examines the directory with the uploaded files of an import, and keeps the result beside them."""

from __future__ import annotations

import contextlib
import hashlib
import re
import shutil
import tempfile
from pathlib import Path

import msgspec
from msgspec.structs import replace

from girginosvm.core.converter.disk_choice import DiskChoice, distinct_names
from girginosvm.core.errors import NotFound
from girginosvm.core.system import path_checks
from girginosvm.core.system.durable_files import fsync_path, write_file
from girginosvm.core.texts.phrases import phrase
from girginosvm.hypervisor.converter.file_set import Contents, FileSet
from girginosvm.hypervisor.converter.source_file import SourceFile


async def examine(directory: Path, choice: DiskChoice) -> Contents:
    """Return the VM in a directory, with the chosen disks. Files that have not changed are not read again."""
    whole = await _examine_all(directory)
    names = distinct_names([disk.name for disk in whole.vm.disks])
    positions = choice.positions(names)
    disks = tuple(replace(whole.vm.disks[position], name=names[position]) for position in positions)
    others = distinct_names((*names, *whole.vm.disks_of_other_sizes))[len(names) :]
    vm = replace(whole.vm, disks=disks, disk_names=names, disks_of_other_sizes=others)
    chosen = replace(whole, vm=vm, disks=tuple(whole.disks[position] for position in positions))
    if positions[0] == 0:
        return chosen
    with tempfile.TemporaryDirectory(dir=directory / "unpacked") as scratch:
        return await chosen.with_firmware_of_first_disk(Path(scratch))


def identity_of(directory: Path) -> str:
    """Return a text that changes with each write to one of the files."""
    return _identity(_list_uploads(directory))


async def _examine_all(directory: Path) -> Contents:
    files = _list_uploads(directory)
    identity, scratch = _identity(files), directory / "unpacked"
    record = scratch / "contents.json"
    with contextlib.suppress(FileNotFoundError, msgspec.MsgspecError):  # a crash may have cut it off
        contents = msgspec.json.decode(record.read_bytes(), type=Contents)
        if contents.vm.identity == identity:
            return contents
    shutil.rmtree(scratch, ignore_errors=True)
    scratch.mkdir(mode=0o700)
    try:
        contents = await FileSet(files, scratch).examine()
    except BaseException:
        shutil.rmtree(scratch, ignore_errors=True)
        raise
    _keep_only({Path(disk.file.path) for disk in contents.disks if disk}, scratch)
    contents = replace(contents, vm=replace(contents.vm, identity=identity))
    write_file(record, msgspec.json.encode(contents))
    return contents


def _list_uploads(directory: Path) -> list[SourceFile]:
    names = (re.fullmatch(r"([0-9]+)-(.+)", path.name) for path in path_checks.glob(directory, "*"))
    ordered = sorted(filter(None, names), key=lambda name: int(name[1]))
    if not ordered:
        raise NotFound("import-source-missing", phrase("the uploaded files are gone; start the import again"))
    return [SourceFile.whole(name[2], directory / name[0]) for name in ordered]


def _identity(files: list[SourceFile]) -> str:
    stamps = [(file, Path(file.path).stat().st_mtime_ns) for file in files]
    return hashlib.sha256(msgspec.json.encode(stamps)).hexdigest()


def _keep_only(needed: set[Path], scratch: Path) -> None:
    for path in scratch.iterdir():
        if path in needed:
            fsync_path(path)
        else:
            path.unlink()
    fsync_path(scratch)
