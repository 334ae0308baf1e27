"""The inventory: all nodes, VMs, disks and addresses in one answer."""

from typing import Final

from girginosvm.core.registry import Feature
from girginosvm.features.inventory import queries

MANIFEST: Final = Feature(name="inventory", actions=(queries.ShowInventory,))
