"""The nodes compare their copies of the database, and a copy that differs can be replaced."""

from typing import Any, Final

from girginosvm.core.registry import Feature
from girginosvm.features.comparison import commands, requests, schema


def _handlers() -> dict[Any, Any]:
    from girginosvm.features.comparison import handlers  # only the agent needs them

    return handlers.HANDLERS


MANIFEST: Final = Feature(
    name="comparison",
    actions=(commands.StartComparison, commands.ReportDigests, commands.RecordNewDatabase, requests.ReplaceDatabase),
    schema=schema.CHANGES,
    handlers=_handlers,
    event_messages={"node.database-replaced": "the database of {name} was replaced by a copy from {source}"},
)
