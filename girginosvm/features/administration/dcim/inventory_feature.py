"""The inventory: all nodes, VMs, disks and addresses in one answer."""

from typing import Final

from girginosvm.core.registry import Feature
from girginosvm.features.administration.dcim import inventory_queries

MANIFEST: Final = Feature(name="inventory", actions=(inventory_queries.ShowInventory,))
