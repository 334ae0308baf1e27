"""The users of customers, who sign in to the tenant portal."""

from typing import Final

from girginosvm.core.registry import Feature
from girginosvm.features.tenant import schema

MANIFEST: Final = Feature(name="tenant", schema=schema.CHANGES)
