"""Overcommit: VMs get more memory than their node has, and thin disks more space than their pool has."""

from typing import Final

from girginosvm.core.holdings import Delete, Holding, Keep
from girginosvm.core.registry import Feature
from girginosvm.features.storage.pool import overcommit_commands, overcommit_schema

MANIFEST: Final = Feature(
    name="overcommit",
    actions=(overcommit_commands.SetMemoryOvercommit, overcommit_commands.SetPoolOvercommit),
    schema=overcommit_schema.CHANGES,
    holdings=(
        Holding("node_overcommit", node=Delete(), restore=Keep(), same_name=overcommit_commands.follow_name),
        Holding("pool_overcommit", pool=Delete()),
    ),
    # Too much of it ends or pauses the VMs of all customers.
    admin_permissions=("overcommit.set",),
    event_messages={
        "node.overcommit-set": "the VMs of node {name} may get {percent}% of its memory",
        "pool.overcommit-set": "the disks in storage pool {name} may get {percent}% of its space",
    },
)
