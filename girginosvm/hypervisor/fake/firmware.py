"""The driver ``FirmwareStates`` of the fake host. ``guest_state.py`` describes its sections."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path

from girginosvm.core.backup.firmware_files import TPM_FILE, UEFI_FILE
from girginosvm.core.errors import HostError, PreconditionFailed
from girginosvm.core.host.host_types import Firmware, ObservedDomain
from girginosvm.hypervisor.fake.domains import FakeDomains
from girginosvm.hypervisor.fake.state import FakeHostState


class FakeFirmwareStates:
    """The interface ``FirmwareStates``."""

    def __init__(self, state: FakeHostState, domains: FakeDomains) -> None:
        self._state, self._domains = state, domains

    async def read_variables(self, vm: str, *, generation: int) -> bytes | None:
        """See ``FirmwareStates``."""
        await self._state.apply_faults("firmware.read_variables")
        domain = self._require_generation(vm, generation)
        variables = self._state.section("uefi_variables").get(vm)
        return str(variables).encode() if variables and domain.firmware is Firmware.UEFI else None

    async def restore_variables(self, vm: str, variables: bytes) -> None:
        """See ``FirmwareStates``."""
        await self._state.apply_faults("firmware.restore_variables")
        if self._require_definition(vm).firmware is Firmware.UEFI and not self._domains.has_guest(vm):
            with self._state.edit("uefi_variables") as files:
                files.setdefault(vm, variables.decode())

    async def set_boot_entry(self, vm: str, loader: str) -> None:
        """See ``FirmwareStates``."""
        await self._state.apply_faults("firmware.set_boot_entry")
        if self._require_definition(vm).firmware is Firmware.UEFI:
            with self._state.edit("uefi_variables") as files:
                files[vm] = loader

    async def set_variables_aside(self, vm: str, directory: Path, *, generation: int) -> None:
        """See ``FirmwareStates``."""
        await self._state.apply_faults("firmware.set_variables_aside")
        domain = self._domains.definition(vm)
        if domain is None or not domain.managed or domain.generation > generation or self._domains.has_guest(vm):
            return
        with self._state.edit("uefi_variables") as files:
            if vm in files:
                directory.mkdir(mode=0o700, parents=True, exist_ok=True)
                (directory / f"{domain.name}_VARS.fd").write_text(files.pop(vm), encoding="utf-8")

    async def read_tpm(self, vm: str, *, generation: int | None = None) -> bytes:
        """See ``FirmwareStates``."""
        await self._state.apply_faults("firmware.read_tpm")
        if generation is not None:
            self._require_generation(vm, generation)
        return str(self._state.section("tpms").get(vm, "")).encode()

    async def restore_tpm(self, vm: str, state: bytes) -> None:
        """See ``FirmwareStates``."""
        await self._state.apply_faults("firmware.restore_tpm")
        if not self._domains.has_guest(vm):
            with self._state.edit("tpms") as files:
                files.setdefault(vm, state.decode())

    async def set_tpm_aside(self, vm: str, directory: Path, *, generation: int) -> None:
        """See ``FirmwareStates``."""
        await self._state.apply_faults("firmware.set_tpm_aside")
        domain = self._domains.definition(vm)
        if self._domains.has_guest(vm) or (domain and (not domain.managed or domain.generation > generation)):
            return
        with self._state.edit("tpms") as files:
            if vm in files:
                directory.mkdir(mode=0o700, parents=True, exist_ok=True)
                (directory / TPM_FILE).write_text(files.pop(vm), encoding="utf-8")

    async def copy(self, vm: str, clone: str) -> None:
        """See ``FirmwareStates``."""
        await self._state.apply_faults("firmware.copy")
        have_uefi = {self._require_definition(each).firmware for each in (vm, clone)} == {Firmware.UEFI}
        for section in ("uefi_variables", "tpms") if have_uefi else ("tpms",):
            with self._state.edit(section) as files:
                if vm in files:
                    files[clone] = files[vm]

    async def read_files(self, vm: str) -> dict[str, bytes]:
        """See ``FirmwareStates``."""
        await self._state.apply_faults("firmware.read_files")
        found = {name: self._state.section(section).get(vm) for name, section in self._sections(vm).items()}
        return {name: str(text).encode() for name, text in found.items() if text}

    async def write_files(self, vm: str, files: Mapping[str, bytes]) -> None:
        """See ``FirmwareStates``."""
        await self._state.apply_faults("firmware.write_files")
        if self._domains.has_guest(vm):
            raise HostError("uefi-variables-unusable", f"cannot replace the UEFI variables and the TPM: {vm} runs")
        for name, section in self._sections(vm).items():
            with self._state.edit(section) as entries:
                entries.pop(vm, None)
                entries.update({vm: files[name].decode()} if name in files else {})

    def _sections(self, vm: str) -> dict[str, str]:
        """Return the section for each file that a VM can have."""
        has_uefi = self._require_definition(vm).firmware is Firmware.UEFI
        return {TPM_FILE: "tpms"} | ({UEFI_FILE: "uefi_variables"} if has_uefi else {})

    def _require_generation(self, vm: str, generation: int) -> ObservedDomain:
        domain = self._require_definition(vm)
        if domain.generation != generation:
            detail = f"the host has generation {domain.generation} of {domain.name}, not {generation}"
            raise PreconditionFailed("generation-stale", detail)
        return domain

    def _require_definition(self, vm: str) -> ObservedDomain:
        domain = self._domains.definition(vm)
        if domain is None:
            raise HostError("domain-missing", f"libvirt on this host has no VM {vm}")
        return domain
