"""What the fake host keeps of a VM besides its domain and its disks: UEFI variables, the TPM, and limits.

The sections ``uefi_variables`` and ``tpms`` have the file of each VM as a text. A guest creates them at its first boot,
and tests can change them. ``defined_guests`` has each VM as it starts next, and ``live_guests`` as it runs.
"""

from __future__ import annotations

import msgspec

from girginosvm.core.host.host_types import DomainSpec, Firmware, Limits
from girginosvm.hypervisor.fake.state import FakeHostState

NEW_FILE = "new"


class Guest(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """``variables`` and ``tpm_state`` are in the memory of a guest that was saved, and has not continued since."""

    has_uefi: bool = False
    has_secure_boot: bool = False
    has_tpm: bool = False
    is_pinned: bool = False
    limits: Limits = Limits()
    variables: str = ""
    tpm_state: str = ""


class GuestStates:
    """Changes these sections as libvirt and QEMU change their files."""

    def __init__(self, state: FakeHostState) -> None:
        self._state = state

    def defined(self, vm: str) -> Guest:
        """Return what the VM has at its next start."""
        return self._get("defined_guests", vm)

    def live(self, vm: str) -> Guest:
        """Return what the VM runs with, or ran with last."""
        return self._get("live_guests", vm)

    def define(self, spec: DomainSpec, *, is_new: bool) -> None:
        """A change of Secure Boot deletes the variables."""
        if not is_new and self._get("defined_guests", spec.id).has_secure_boot != spec.secure_boot:
            self._put("uefi_variables", spec.id, "")
        has_uefi = spec.firmware is Firmware.UEFI
        guest = Guest(
            has_uefi=has_uefi,
            has_secure_boot=spec.secure_boot,
            has_tpm=spec.tpm,
            is_pinned=spec.tuning is not None,
            limits=spec.limits,
        )
        self._put("defined_guests", spec.id, guest)

    def boot(self, vm: str) -> None:
        """Create the files that are missing."""
        guest = self._get("defined_guests", vm)
        self._put("live_guests", vm, guest)
        for section, is_used in (("uefi_variables", guest.has_uefi), ("tpms", guest.has_tpm)):
            if is_used and vm not in self._state.section(section):
                self._put(section, vm, NEW_FILE)

    def set_limits(self, vm: str, limits: Limits) -> None:
        """Change the limits of a guest."""
        self._put("live_guests", vm, msgspec.structs.replace(self.live(vm), limits=limits))

    def save(self, vm: str) -> Guest:
        """Return what the memory of a guest has, for a migration or a snapshot."""
        guest = self.live(vm)
        variables = guest.variables or self._state.section("uefi_variables").get(vm, "")
        tpm_state = self._state.section("tpms").get(vm, "")
        return msgspec.structs.replace(
            guest, variables=variables if guest.has_uefi else "", tpm_state=tpm_state if guest.has_tpm else ""
        )

    def load(self, vm: str, guest: Guest, *, defines: bool) -> None:
        """Give a paused domain a saved guest. swtpm writes its file at once, and QEMU only when the guest continues."""
        self._put("live_guests", vm, msgspec.structs.replace(guest, tpm_state=""))
        if guest.tpm_state:
            self._put("tpms", vm, guest.tpm_state)
        if defines:
            self._put("defined_guests", vm, msgspec.structs.replace(guest, variables="", tpm_state=""))

    def resume(self, vm: str) -> None:
        """Write the variables of a guest that was loaded."""
        if (guest := self.live(vm)).variables:
            self._put("uefi_variables", vm, guest.variables)
            self._put("live_guests", vm, msgspec.structs.replace(guest, variables=""))

    def undefine(self, vm: str, *, keeps_files: bool) -> None:
        """Forget a VM."""
        for section in ("defined_guests", "live_guests", *(() if keeps_files else ("uefi_variables", "tpms"))):
            self._put(section, vm, "")

    def _get(self, section: str, vm: str) -> Guest:
        return msgspec.convert(self._state.section(section).get(vm, {}), Guest)

    def _put(self, section: str, vm: str, value: Guest | str) -> None:
        """An empty value deletes the entry. Most VMs have none, and then the state file is not written."""
        entry = None if value in ("", Guest()) else msgspec.to_builtins(value)
        if self._state.section(section).get(vm) != entry:
            with self._state.edit(section) as entries:
                entries.pop(vm, None)
                entries.update({vm: entry} if entry else {})
