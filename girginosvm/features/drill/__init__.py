"""Drills: what would happen if a node or a failure domain failed now. They only read."""

from typing import Final

from girginosvm.core.registry import Feature
from girginosvm.features.drill import queries

MANIFEST: Final = Feature(name="drill", actions=(queries.DrillOutage, queries.ListOutages))
