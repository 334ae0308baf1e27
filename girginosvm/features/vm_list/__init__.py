"""The list of VMs: a table with each field by which VMs are filtered and sorted, and an index for each of them."""

from typing import Final

from girginosvm.core.registry import AfterCommand, Feature
from girginosvm.features.vm_list import refresh, schema

MANIFEST: Final = Feature(
    name="vm_list",
    schema=schema.CHANGES,
    after_command=AfterCommand("vm_list_change", refresh.refresh_changed_vms),
)
