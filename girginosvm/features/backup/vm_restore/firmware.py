"""Gives a VM the UEFI variables and the TPM of a backup. Those that it had belong to its old disks, and are kept."""

from __future__ import annotations

import asyncio
import shutil
from collections.abc import Mapping
from pathlib import Path

from girginosvm.core.backup.firmware_files import FIRMWARE_FILES
from girginosvm.core.errors import disk_error
from girginosvm.core.host.host_types import Firmware
from girginosvm.core.system import path_checks
from girginosvm.core.system.durable_files import fsync_path, write_file
from girginosvm.features.vm.vm.desired_state import DesiredVm
from girginosvm.features.vm.vm.on_host import plan as plans
from girginosvm.features.vm.vm.on_host.task_executor import TaskContext


def has_firmware_state(vm: DesiredVm) -> bool:
    """Return whether a VM has UEFI variables or a TPM."""
    return vm.firmware == Firmware.UEFI or vm.options.tpm


async def install_files(work: TaskContext, vm: DesiredVm, files: Mapping[str, bytes]) -> None:
    """Define a stopped VM with the firmware of ``vm``, since libvirt then chooses its files, and write those."""
    await work.steps.run(vm, plans.Define("it gets other UEFI variables and another TPM"))
    await work.node.host.firmware.write_files(vm.id, {name: files[name] for name in FIRMWARE_FILES if name in files})


async def keep_files_of_deleted_vm(work: TaskContext) -> None:
    """Copy what the deletion of a VM with this ID has left here for its retained disks. It is never deleted.

    Those disks may outlast the restored VM, whose deletion takes all other files under its ID.
    """
    vm, states = work.vm, work.node.host.firmware
    directory = work.node.settings.path("retained-firmware", vm.id, f"before-restore-{work.index}")
    await work.steps.run(vm, plans.Define("it returns from a backup"))
    if not path_checks.exists(directory) and (files := await states.read_files(vm.id)):
        await _store_files(directory, files)
    if vm.firmware != Firmware.UEFI:  # the deleted VM may have had UEFI, and ``read_files`` then leaves its file out
        await states.set_variables_aside(vm.id, directory, generation=vm.generation)


async def keep_old_files(work: TaskContext) -> None:
    """Copy the files of a stopped VM, unless an earlier attempt has done that and may have replaced them since."""
    directory = _kept_directory(work)
    if not path_checks.exists(directory):
        await _store_files(directory, await work.node.host.firmware.read_files(work.vm.id))


async def put_old_files_back(work: TaskContext) -> None:
    """Undo ``install_files``, if the restore has come that far."""
    directory = _kept_directory(work)
    if path_checks.exists(directory):
        await work.steps.run(work.vm, plans.PowerOff("its restore has failed"))
        await install_files(work, work.vm, {path.name: path.read_bytes() for path in directory.iterdir()})
        await asyncio.to_thread(_discard, directory)


def _kept_directory(work: TaskContext) -> Path:
    """It is deleted with the VM."""
    return work.node.takeover_path(work.vm.id) / f"before-restore-{work.index}"


def _partial(directory: Path) -> Path:
    partial = directory.with_name(f".{directory.name}")
    shutil.rmtree(partial, ignore_errors=True)
    return partial


async def _store_files(directory: Path, files: Mapping[str, bytes]) -> None:
    try:
        await asyncio.to_thread(_store, directory, files)
    except OSError as error:
        raise disk_error("uefi-variables-unusable", str(directory), error) from error


def _store(directory: Path, files: Mapping[str, bytes]) -> None:
    partial = _partial(directory)
    partial.mkdir(mode=0o700, parents=True)
    for name, content in files.items():
        write_file(partial / name, content)
    fsync_path(partial)
    partial.rename(directory)
    for parent in directory.parents[:3]:  # they may be new, too
        fsync_path(parent)


def _discard(directory: Path) -> None:
    """The rename comes first, so that a crash leaves all files or none."""
    partial = directory.rename(_partial(directory))
    fsync_path(directory.parent)
    shutil.rmtree(partial)
