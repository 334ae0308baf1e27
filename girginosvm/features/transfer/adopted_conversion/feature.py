"""The manifest of the feature ``conversion``."""

from typing import Any, Final

from girginosvm.core.registry import Feature
from girginosvm.features.transfer.adopted_conversion import commands, reports


def _handlers() -> dict[Any, Any]:
    from girginosvm.features.transfer.adopted_conversion.handlers import HANDLERS  # only the agent needs them

    return HANDLERS


MANIFEST: Final = Feature(
    name="conversion",
    actions=(commands.PreviewConversion, commands.ConvertVm, reports.BookConversion, reports.CommitConversion),
    handlers=_handlers,
    event_messages={
        "vm.convert-asked": "conversion of the adopted VM {name} was requested",
        "vm.converted": "VM {name} is an ordinary VM now; its former disks are retained",
    },
)
