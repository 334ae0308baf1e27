"""The command ``ha set``. It stands above the features whose settings it changes, and has no tables of its own."""

from typing import Final

from girginosvm.core.registry import Feature
from girginosvm.features.ha_settings import commands

MANIFEST: Final = Feature(name="ha_settings", actions=(commands.ChangeHaSettings,))
