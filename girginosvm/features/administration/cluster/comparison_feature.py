"""The nodes compare their copies of the database, and a copy that differs can be replaced."""

from typing import Any, Final

from girginosvm.core.registry import Feature
from girginosvm.features.administration.cluster import comparison_commands, comparison_requests, comparison_schema


def _handlers() -> dict[Any, Any]:
    from girginosvm.features.administration.cluster import comparison_handlers  # only the agent needs them

    return comparison_handlers.HANDLERS


MANIFEST: Final = Feature(
    name="comparison",
    actions=(
        comparison_commands.StartComparison,
        comparison_commands.ReportDigests,
        comparison_commands.RecordNewDatabase,
        comparison_requests.ReplaceDatabase,
    ),
    schema=comparison_schema.CHANGES,
    handlers=_handlers,
    event_messages={"node.database-replaced": "the database of {name} was replaced by a copy from {source}"},
)
