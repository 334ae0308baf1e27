"""The manifest of the feature ``vm_list``."""

from typing import Final

from girginosvm.core.registry import AfterCommand, Feature
from girginosvm.features.vm.vm_list import refresh, schema

MANIFEST: Final = Feature(
    name="vm_list",
    schema=schema.CHANGES,
    after_command=AfterCommand("vm_list_change", refresh.refresh_changed_vms),
)
