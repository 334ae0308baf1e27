"""The manifest of the feature ``console``."""

from typing import Final

from girginosvm.core.registry import Feature
from girginosvm.features.vm.console import requests

MANIFEST: Final = Feature(
    name="console",
    actions=(requests.CreateConsoleTicket, requests.OpenConsole, requests.RecordConsole),
    event_messages={
        "vm.console-opened.serial": "{user} opened the serial console of VM {name}",
        "vm.console-opened.vnc": "{user} opened the screen of VM {name}",
    },
)
