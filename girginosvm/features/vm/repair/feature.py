"""Repairs in a VM: a new installation, its network settings, UEFI variables, SSH keys, passwords and commands."""

from typing import Any, Final

from girginosvm.core.holdings import LEFT_OUT, Copy, Delete, Holding
from girginosvm.core.registry import Feature
from girginosvm.features.vm.repair import (
    access,
    cloud_init,
    guest_command,
    network_reset,
    rebuild,
    ssh_command,
    uefi_reset,
)


def _handlers() -> dict[Any, Any]:
    from girginosvm.features.vm.repair.handlers import HANDLERS  # only the agent needs them

    return HANDLERS


MANIFEST: Final = Feature(
    name="guest",
    actions=(
        cloud_init.ShowUserData,
        cloud_init.SetUserData,
        rebuild.RebuildVm,
        network_reset.ResetNetwork,
        access.AddSshKeys,
        ssh_command.ShowSshCommand,
        access.SetGuestPassword,
        uefi_reset.ResetUefi,
        guest_command.RunInGuest,
        guest_command.RecordGuestCommand,
        guest_command.RunInOwnGuest,
    ),
    schema=cloud_init.CHANGES,
    holdings=(
        Holding(
            "user_data_draft",
            vm=Delete(),
            clone=LEFT_OUT,
            join=Copy(),
            sealed=("user_data",),
            backup=LEFT_OUT,
            customer_change=Delete(),
        ),
    ),
    handlers=_handlers,
    admin_permissions=("uefi.reset",),
    event_messages={
        "vm.rebuild-asked": "a rebuild of VM {name} was requested",
        "vm.network-reset-asked": "a reset of the network settings of VM {name} was requested",
        "vm.ssh-key-asked": "addition of SSH keys in VM {name} was requested",
        "vm.password-asked": "a new password in VM {name} was requested",
        "vm.command-asked": "{user} asked to run the program {program} in VM {name}",
        "vm.user-data-set": "user-data for the next rebuild of VM {name} was stored",
        "vm.rebuilt": "VM {name} was rebuilt from image {image}",
        "vm.network-reset": "the network settings of VM {name} were reset",
        "vm.ssh-keys-added": "SSH keys were added for {user} in VM {name}",
        "vm.password-set": "the password of {user} in VM {name} was changed",
        "vm.uefi-reset-asked": "other UEFI variables for VM {name} were requested",
        "vm.uefi-reset": "VM {name} got new UEFI variables; its old ones are kept",
        "vm.uefi-reset.undone": "VM {name} got its UEFI variables from before the reset back",
    },
)
