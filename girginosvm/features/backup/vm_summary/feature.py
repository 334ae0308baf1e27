"""The manifest of the feature ``vm_summary``."""

from typing import Final

from girginosvm.core.registry import Feature
from girginosvm.features.backup.vm_summary import placement_preview, queries
from girginosvm.features.vm.defaults.queries import ShowVmDefaults

MANIFEST: Final = Feature(
    name="vm_summary",
    actions=(placement_preview.PreviewPlacement, queries.ShowVmSummary, ShowVmDefaults),
    schema_names={placement_preview.PlacementPreview: "Foreseen"},
)
