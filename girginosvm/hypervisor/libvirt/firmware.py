"""The driver ``FirmwareStates`` of a real host. libvirt has no calls for this state, so its files are used directly."""

from __future__ import annotations

import asyncio
import contextlib
import shutil
import time
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any, Final, NamedTuple

import libvirt

from girginosvm.core.backup.firmware_files import TPM_FILE, UEFI_FILE
from girginosvm.core.errors import HostError
from girginosvm.core.system import path_checks
from girginosvm.core.system.durable_files import fsync_path
from girginosvm.hypervisor.firmware import state_files
from girginosvm.hypervisor.firmware.firmware_xml import VariableFile, find_variable_file
from girginosvm.hypervisor.firmware.variable_store import read_variables, with_boot_entry, write_variables
from girginosvm.hypervisor.libvirt.connection import LibvirtConnection
from girginosvm.hypervisor.libvirt.managed_domains import (
    find_domain,
    find_running,
    metadata_of,
    require_domain,
    require_managed,
)

# The firmware compacts its variables in many small writes. So a file is read only after this long without a change.
_QUIET_S: Final = 0.5
_READ_ATTEMPTS: Final = 10


class _Reading(NamedTuple):
    """What ``read_variables`` has found last. It is called every few seconds for each replicated VM."""

    generation: int
    file: VariableFile | None
    version: tuple[int, int] | None = None
    variables: bytes | None = None


class LibvirtFirmwareStates:
    """The interface ``FirmwareStates``. ``root`` is where this process finds the files of libvirt's host."""

    def __init__(self, connection: LibvirtConnection, root: Path = Path("/")) -> None:
        self._connection = connection
        self._root = root
        self._readings: dict[str, _Reading] = {}

    async def read_variables(self, vm: str, *, generation: int) -> bytes | None:
        """See ``FirmwareStates``."""
        last = self._readings.get(vm)
        if last is None or last.generation != generation:
            last = self._readings[vm] = _Reading(generation, await self._find_file(vm, generation))
        if last.file is None:
            return None
        with _as_host_error("read the UEFI variables"):
            version = _version(last.file.path)
            if version != last.version:
                image = await _read_own_image(last.file)
                variables = None if image is None else read_variables(image)
                last = self._readings[vm] = last._replace(version=version, variables=variables)
        return last.variables

    async def restore_variables(self, vm: str, variables: bytes) -> None:
        """See ``FirmwareStates``."""
        if await self._connection.call(f"looking up {vm}", lambda connection: find_running(connection, vm) is not None):
            return
        file = await self._find_file(vm)
        with _as_host_error("restore the UEFI variables"):
            if file is not None and await _read_own_image(file) is None:
                await replace_variables(file, variables)

    async def set_boot_entry(self, vm: str, loader: str) -> None:
        """See ``FirmwareStates``."""
        if file := await self._find_file(vm):
            with _as_host_error("restore the UEFI variables"):
                await replace_variables(file, with_boot_entry(await state_files.read_image(file.template), loader))

    async def set_variables_aside(self, vm: str, directory: Path, *, generation: int) -> None:
        """See ``FirmwareStates``."""

        def move(connection: Any) -> None:
            domain = find_domain(connection, vm)
            metadata = None if domain is None or domain.isActive() else metadata_of(domain)
            if domain is None or metadata is None or metadata.generation > generation:
                return
            with _as_host_error("keep the UEFI variables"):
                for path in state_files.variable_files(self._local(state_files.VARIABLES_DIRECTORY), domain.name()):
                    directory.mkdir(mode=0o700, parents=True, exist_ok=True)
                    fsync_path(Path(shutil.copyfile(path, directory / path.name)))
                    fsync_path(directory)
                    path.unlink()

        self._readings.pop(vm, None)
        await self._connection.call(f"keeping the UEFI variables of {vm}", move)

    async def read_tpm(self, vm: str, *, generation: int | None = None) -> bytes:
        """See ``FirmwareStates``."""
        if generation is not None:
            await self._find_file(vm, generation)
        with _as_host_error("read the TPM"):
            return await asyncio.to_thread(state_files.read_tpm, self._local(state_files.TPM_DIRECTORY) / vm)

    async def restore_tpm(self, vm: str, state: bytes) -> None:
        """See ``FirmwareStates``."""

        def restore(connection: Any) -> None:
            directory = self._local(state_files.TPM_DIRECTORY) / vm
            with _as_host_error("restore the TPM"):
                if find_running(connection, vm) is None and not state_files.read_tpm(directory):
                    state_files.write_tpm(directory, state)

        await self._connection.call(f"restoring the TPM of {vm}", restore)

    async def set_tpm_aside(self, vm: str, directory: Path, *, generation: int) -> None:
        """See ``FirmwareStates``."""

        def move(connection: Any) -> None:
            if (domain := find_domain(connection, vm)) is not None:
                metadata = None if domain.isActive() else metadata_of(domain)
                if metadata is None or metadata.generation > generation:
                    return
            with _as_host_error("keep the TPM"):
                state_files.move_tpm(self._local(state_files.TPM_DIRECTORY) / vm, directory / TPM_FILE)

        await self._connection.call(f"keeping the TPM of {vm}", move)

    async def copy(self, vm: str, clone: str) -> None:
        """See ``FirmwareStates``."""
        source, target = await self._find_file(vm), await self._find_file(clone)
        tpms = self._local(state_files.TPM_DIRECTORY)
        with _as_host_error("copy the UEFI variables and the TPM"):
            if source and target and (image := await _read_own_image(source)):
                await _write_foreign_image(target, image)
            if path_checks.exists(tpms / vm):
                await asyncio.to_thread(state_files.copy_tpm, tpms / vm, tpms / clone)

    async def read_files(self, vm: str) -> dict[str, bytes]:
        """See ``FirmwareStates``."""
        file = await self._find_file(vm)
        with _as_host_error("read the UEFI variables and the TPM"):
            image = file and await _read_own_image(file)
            tpm = await asyncio.to_thread(state_files.read_tpm, self._local(state_files.TPM_DIRECTORY) / vm)
        return {name: content for name, content in ((UEFI_FILE, image), (TPM_FILE, tpm)) if content}

    async def write_files(self, vm: str, files: Mapping[str, bytes]) -> None:
        """See ``FirmwareStates``."""
        if await self._connection.call(f"looking up {vm}", lambda connection: find_running(connection, vm) is not None):
            raise HostError("uefi-variables-unusable", f"cannot replace the UEFI variables and the TPM: {vm} runs")
        file, tpm = await self._find_file(vm), self._local(state_files.TPM_DIRECTORY) / vm
        with _as_host_error("restore the UEFI variables and the TPM"):
            if file is not None and UEFI_FILE in files:
                await _write_foreign_image(file, files[UEFI_FILE])
            elif file is not None:
                file.path.unlink(missing_ok=True)
            await asyncio.to_thread(state_files.write_tpm, tpm, files.get(TPM_FILE, b""))

    async def _find_file(self, vm: str, generation: int | None = None) -> VariableFile | None:
        def find(connection: Any) -> VariableFile | None:
            domain = require_domain(connection, vm)
            if generation is not None:
                require_managed(domain, generation, exactly=True)
            return find_variable_file(domain.XMLDesc(libvirt.VIR_DOMAIN_XML_INACTIVE))

        file = await self._connection.call(f"finding the UEFI variables of {vm}", find)
        return file and VariableFile(*map(self._local, file))

    def _local(self, path: Path) -> Path:
        return self._root / str(path).lstrip("/")


async def replace_variables(file: VariableFile, variables: bytes) -> None:
    """Give a domain that is off these variables. Without any, it gets those of its template when it starts."""
    with _as_host_error("restore the UEFI variables"):
        if variables:
            await _write_image(file, write_variables(await state_files.read_image(file.template), variables))
        else:
            file.path.unlink(missing_ok=True)


@contextlib.contextmanager
def _as_host_error(action: str) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise HostError("uefi-variables-unusable", f"cannot {action}: {error}") from error


def _version(path: Path) -> tuple[int, int] | None:
    """Return the time of the last change of a file, and its inode; None if it is missing."""
    try:
        status = path.stat()
    except FileNotFoundError:
        return None
    return status.st_mtime_ns, status.st_ino


async def _read_own_image(file: VariableFile) -> bytes | None:
    """Return the flash image of a VM, or None if no firmware has written to it on this host.

    That includes an unchanged copy of the template. The target of a migration has one until the guest continues."""
    for _ in range(_READ_ATTEMPTS):
        version = _version(file.path)
        if version is None:
            return None
        await asyncio.sleep(min(_QUIET_S, max(0.0, version[0] / 1e9 + _QUIET_S - time.time())))
        image = await state_files.read_image(file.path)
        if version == _version(file.path):
            is_new = path_checks.is_file(file.template) and image == await state_files.read_image(file.template)
            return None if is_new else image
    raise HostError("uefi-variables-unusable", "cannot read the UEFI variables: the guest keeps changing them")


async def _write_foreign_image(file: VariableFile, image: bytes) -> None:
    """Give a domain the variables in the flash image of another one, which may have another build of the firmware."""
    template = await state_files.read_image(file.template)
    await _write_image(file, image if len(template) == len(image) else write_variables(template, read_variables(image)))


async def _write_image(file: VariableFile, image: bytes) -> None:
    content = await state_files.encode_image(image, file.path)
    await asyncio.to_thread(state_files.write_variable_file, file.path, content)
