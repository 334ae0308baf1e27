"""The routes with which tenants get into their VMs, or install them again."""

from __future__ import annotations

from typing import Annotated, Final

from girginosvm.core.action import Command
from girginosvm.core.errors import Invalid, field_error
from girginosvm.core.fields import field
from girginosvm.core.parsing.ssh_keys import parse_authorized_keys
from girginosvm.core.tenant_actions import TenantCommand
from girginosvm.core.tenants import Tenant
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.tenants.self_service.routes.common import Confirm, OwnVm, require_confirmation, vm_change
from girginosvm.features.vm.hardware.commands import ChangeVm
from girginosvm.features.vm.repair.access import AddSshKeys, GuestUser, SetGuestPassword
from girginosvm.features.vm.repair.rebuild import RebuildVm
from girginosvm.state.reader import Reader

SshKeys = Annotated[str, field("SSH public keys, as in an authorized_keys file.", max_length=64 * 1024)]


def checked_keys(text: str) -> tuple[str, ...]:
    """Return the keys in the text of an authorized_keys file. Raises Invalid, about the field ``ssh_keys``."""
    try:
        return parse_authorized_keys((text,)) if text.strip() else ()
    except Invalid as error:
        raise Invalid("body-invalid", error.cause, errors=(field_error("/ssh_keys", error.cause),)) from error


@vm_change("POST /v1/vms/{vm}/rebuild", "Install a VM again", destructive=True)
class RebuildOwnVm(TenantCommand, frozen=True, kw_only=True):
    """The first disk is replaced, and its data is lost. The VM keeps its addresses and its other disks."""

    vm: OwnVm
    image: Annotated[str, field("An offered image; empty: that of the VM.", resource="image", max_length=63)] = ""
    ssh_keys: SshKeys = ""
    confirm: Confirm = False

    def to_command(self, reader: Reader, tenant: Tenant) -> Command:
        keys = checked_keys(self.ssh_keys)
        require_confirmation(self.confirm)
        return RebuildVm(vm=self.vm, image=self.image, ssh_keys=keys, purge=True, confirm=True)


@vm_change("POST /v1/vms/{vm}/password", "Set a password in a running VM")
class SetOwnGuestPassword(TenantCommand, frozen=True, kw_only=True):
    """The guest agent sets it. It works at the console; whether SSH accepts passwords is up to the guest."""

    vm: OwnVm
    password: Annotated[str, field("The new password.", min_length=1, max_length=128, sensitive=True)]
    user: GuestUser = "root"

    def to_command(self, reader: Reader, tenant: Tenant) -> Command:
        return SetGuestPassword(vm=self.vm, password=self.password, user=self.user)


@vm_change("POST /v1/vms/{vm}/ssh-keys", "Add SSH keys to a running VM")
class AddOwnSshKeys(TenantCommand, frozen=True, kw_only=True):
    """The guest agent appends them to the user's authorized_keys."""

    vm: OwnVm
    ssh_keys: SshKeys
    user: GuestUser = "root"

    def to_command(self, reader: Reader, tenant: Tenant) -> Command:
        keys = checked_keys(self.ssh_keys)
        if not keys:
            detail = phrase("there is no SSH key")
            raise Invalid("body-invalid", detail, errors=(field_error("/ssh_keys", detail),))
        return AddSshKeys(vm=self.vm, keys="\n".join(keys), user=self.user)


@vm_change("POST /v1/vms/{vm}/rescue", "Boot a VM from a rescue system, or from its disk again")
class RescueOwnVm(TenantCommand, frozen=True, kw_only=True):
    """It takes effect with the next reboot or start."""

    vm: OwnVm
    iso: Annotated[str, field("An offered ISO image; empty ends the rescue.", resource="image", max_length=63)] = ""

    def to_command(self, reader: Reader, tenant: Tenant) -> Command:
        return ChangeVm(vm=self.vm, iso=self.iso, boot="iso" if self.iso else None)


ACTIONS: Final = (RebuildOwnVm, SetOwnGuestPassword, AddOwnSshKeys, RescueOwnVm)
