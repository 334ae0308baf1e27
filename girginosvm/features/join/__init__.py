"""Imports the VMs of a node that joins the cluster, with all that other features have of them."""

from typing import Final

from girginosvm.core.registry import Feature
from girginosvm.features.join import commands

MANIFEST: Final = Feature(
    name="join",
    actions=(commands.ImportVm,),
    event_messages={"vm.brought": "VM {name} joined the cluster with its node"},
)
