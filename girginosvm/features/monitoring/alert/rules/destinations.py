"""Rules about the recovery key, and about destinations that do not protect their files."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from girginosvm.core.texts.phrases import phrase
from girginosvm.features.backup.destination.records import current_key
from girginosvm.features.monitoring.alert.lifecycle import Cause
from girginosvm.features.monitoring.alert.rules.rule import Rule, Situation, command

# The daily archives on the nodes do not count: they are lost with the cluster, with or without the key.
_HAS_BACKUPS: Final = (
    "SELECT EXISTS (SELECT 1 FROM vm_backup) OR EXISTS (SELECT 1 FROM center_backup WHERE destination <> '')"
)
_DELETABLE: Final = """SELECT d.id, d.name FROM destination_deletion t JOIN destination d ON d.id = t.destination
WHERE t.result IN ('allowed', 'locked') ORDER BY d.name"""


def _unconfirmed_key(situation: Situation) -> Iterator[Cause]:
    """Older keys are in each archive that the current one opens."""
    key = current_key(situation.db)
    if key is not None and not key.confirmed_at_ms and situation.db.value(_HAS_BACKUPS):
        message = phrase("backups use the recovery key {key}, of which no copy is confirmed", key=key.id)
        advice = command(f"girginosvm backup key show --id {key.id}; girginosvm backup key confirm")
        yield Cause(resource="cluster", object="recovery-key", name="recovery-key", message=message, advice=advice)


def _deletable(situation: Situation) -> Iterator[Cause]:
    for destination, name in situation.db.mapping(_DELETABLE).items():
        message = phrase("destination {name} is append-only, but its server lets the cluster destroy files", name=name)
        advice = command(f"girginosvm backup destination test {name}")
        yield Cause(resource="destination", object=destination, name=name, message=message, advice=advice)


RULES: Final = (
    Rule(
        name="recovery-key-unconfirmed",
        description=phrase("backups use a recovery key of which no copy is confirmed"),
        severity="critical",
        delay_s=3600,
        find=_unconfirmed_key,
        overview="girginosvm backup key list",
        interval_s=60,
    ),
    Rule(
        name="destination-deletable",
        description=phrase("the server of an append-only destination does not refuse deletions"),
        severity="warning",
        delay_s=3600,
        find=_deletable,
        overview="girginosvm backup destination list",
        interval_s=60,
    ),
)
