"""The commands that need a module. Only what a user adds needs one: failover, evacuation and repairs never do."""

from __future__ import annotations

from girginosvm.core.action import Command
from girginosvm.core.licences import ModuleName
from girginosvm.features.administration.batch.commands import BatchCommand
from girginosvm.features.administration.dcim.cable_commands import AddCable
from girginosvm.features.administration.dcim.device_commands import AddDevice
from girginosvm.features.administration.dcim.rack_commands import AddRack
from girginosvm.features.administration.dcim.site_commands import AddSite
from girginosvm.features.administration.licence.service import require_module
from girginosvm.features.ha.failover.commands import CreateReplicas
from girginosvm.features.network.ipam.reservations import ReserveAddress
from girginosvm.features.network.network.commands import AddNetwork, ImportNetworks
from girginosvm.features.network.network.vpc import CreateVpc
from girginosvm.features.replication.protection import fences, wishes
from girginosvm.features.transfer.vm_import.reports import CreateImport
from girginosvm.features.vm.migration.commands import MigrateVm
from girginosvm.state.tx import Tx


def check_command(tx: Tx, command: Command) -> None:
    """Raise NotLicensed if a user's command needs a module that is disabled or unlicensed."""
    is_of_user = not tx.actor.is_node and tx.actor.kind != "system"
    if (module := _needed_module(tx, command)) and (is_of_user or _fulfils_wish(tx, command)):
        require_module(tx, module)


def _fulfils_wish(tx: Tx, command: Command) -> bool:
    """Return whether a node protects a VM because a user has asked for that earlier."""
    return isinstance(command, CreateReplicas) and wishes.is_wanted(tx, command.vm)


def _needed_module(tx: Tx, command: Command) -> ModuleName | None:
    match command:
        case CreateReplicas() if not fences.can_fail_over(tx, command.vm):  # else it replaces a lost copy
            return "ha-vm"
        case MigrateVm() if (command.target or not command.pool) and _is_running(tx, command.vm):
            return "live-migrate"
        case BatchCommand() if command.single is MigrateVm:
            return "live-migrate"
        case CreateVpc() | AddNetwork(kind="vpc"):
            return "vpc"
        case AddNetwork() if command.cidr or command.cidr6 or command.addresses:
            return "ipam"
        case ImportNetworks() | ReserveAddress():
            return "ipam"
        case AddSite() | AddRack() | AddDevice() | AddCable():
            return "dcim"
        case CreateImport():
            return "converter"
    return None


def _is_running(tx: Tx, vm: str) -> bool:
    return tx.one("SELECT 1 FROM vm WHERE id = ? AND power <> 'off'", (vm,)) is not None
