"""The routes with which tenants get into their VMs, or install them again."""

from __future__ import annotations

from typing import Annotated, Final

from girginosvm.core.action import Command
from girginosvm.core.errors import Invalid, field_error
from girginosvm.core.fields import Name, field
from girginosvm.core.tenant_actions import TenantCommand
from girginosvm.core.tenants import Tenant
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.tenants.self_service.routes.common import Confirm, OwnVm, require_confirmation, vm_change
from girginosvm.features.tenants.self_service.routes.ssh_keys import SavedKeys, SshKeys, chosen_keys
from girginosvm.features.vm.hardware.commands import ChangeVm
from girginosvm.features.vm.repair.access import AddSshKeys, GuestUser, SetGuestPassword
from girginosvm.features.vm.repair.rebuild import RebuildVm
from girginosvm.state.reader import Reader

FirstPassword = Annotated[
    str, field("Password of root or Administrator, of at least 8 characters.", max_length=256, sensitive=True)
]


@vm_change("POST /v1/vms/{vm}/rebuild", "Install a VM again", destructive=True)
class RebuildOwnVm(TenantCommand, frozen=True, kw_only=True):
    """The first disk is replaced, and its data is lost. The VM keeps its addresses and its other disks. Without
    keys or a password, the new system gets those of the creation or of the last rebuild."""

    vm: OwnVm
    image: Annotated[
        str, field("An offered image; empty: the VM's current image.", resource="image", max_length=63)
    ] = ""
    ssh_keys: SshKeys = ""
    saved_keys: SavedKeys = ()
    password: FirstPassword = ""
    confirm: Confirm = False

    def hashes_password(self) -> bool:
        return bool(self.password)

    def to_command(self, reader: Reader, tenant: Tenant) -> Command:
        keys = chosen_keys(reader, tenant, self.saved_keys, self.ssh_keys)
        require_confirmation(self.confirm)
        return RebuildVm(vm=self.vm, image=self.image, ssh_keys=keys, password=self.password, purge=True, confirm=True)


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
    ssh_keys: SshKeys = ""
    saved_keys: SavedKeys = ()
    user: GuestUser = "root"

    def to_command(self, reader: Reader, tenant: Tenant) -> Command:
        keys = chosen_keys(reader, tenant, self.saved_keys, self.ssh_keys)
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


@vm_change("POST /v1/vms/{vm}/rename", "Give a VM another name")
class RenameOwnVm(TenantCommand, frozen=True, kw_only=True):
    """Its ID stays. A Linux guest takes the name as its host name when it is next stopped and started, unless
    user-data sets one. That also replaces a host name that was set in the guest."""

    vm: OwnVm
    name: Annotated[Name, field("The new name.")]

    def to_command(self, reader: Reader, tenant: Tenant) -> Command:
        return ChangeVm(vm=self.vm, name=self.name)


ACTIONS: Final = (RenameOwnVm, RebuildOwnVm, SetOwnGuestPassword, AddOwnSshKeys, RescueOwnVm)
