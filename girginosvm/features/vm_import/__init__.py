"""Imports the VMs of a node that joins the cluster, with all that other features have of them."""

from typing import Final

from girginosvm.core.registry import Feature
from girginosvm.features.vm_import import commands

MANIFEST: Final = Feature(
    name="vm_import",
    actions=(commands.ImportVm,),
    event_messages={"vm.brought": "VM {name} joined the cluster with its node"},
)
