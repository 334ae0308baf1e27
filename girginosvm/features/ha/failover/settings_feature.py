"""The command ``ha set``. It stands above the features whose settings it changes, and has no tables of its own."""

from typing import Final

from girginosvm.core.registry import Feature
from girginosvm.features.ha.failover import settings_commands

MANIFEST: Final = Feature(name="ha_settings", actions=(settings_commands.ChangeHaSettings,))
