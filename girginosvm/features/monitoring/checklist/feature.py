"""The manifest of the feature ``checklist``, with its one table."""

from typing import Final

from girginosvm.core.registry import Feature, SchemaChange
from girginosvm.features.monitoring.checklist import commands, queries

_DISMISSALS: Final = """
CREATE TABLE checklist_dismissal (
  line TEXT PRIMARY KEY, dismissed_by TEXT NOT NULL, at_ms INTEGER NOT NULL, reason TEXT NOT NULL
) STRICT, WITHOUT ROWID;
"""

MANIFEST: Final = Feature(
    name="checklist",
    actions=(queries.ShowChecklist, commands.DismissChecklistLine, commands.RestoreChecklistLine),
    schema=(SchemaChange(1, _DISMISSALS, level=4),),
    admin_permissions=("checklist.change",),
    event_messages={
        "checklist.dismissed": "line {line} of the checklist was dismissed",
        "checklist.restored": "line {line} of the checklist is no longer dismissed",
    },
)
