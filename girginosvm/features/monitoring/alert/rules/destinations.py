"""Rules about the recovery key, and about destinations that fail or do not protect their files."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from girginosvm.core.texts.phrases import phrase
from girginosvm.features.backup.destination.key_state import key_state
from girginosvm.features.backup.destination.records import get_destination
from girginosvm.features.backup.destination.state import failing_destinations
from girginosvm.features.backup.policy.status import policy_destinations
from girginosvm.features.backup.second_site.records import all_sites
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
    key = key_state(situation.db)
    if key is not None and not key.is_confirmed and situation.db.value(_HAS_BACKUPS):
        message = phrase(
            ("backups use the recovery key {key}, but no user has confirmed that a copy of the key is saved"),
            key=key.id,
        )
        advice = command(f"girginosvm backup key show --id {key.id}; girginosvm backup key confirm")
        yield Cause(resource="cluster", object="recovery-key", name="recovery-key", message=message, advice=advice)


def _deletable(situation: Situation) -> Iterator[Cause]:
    for destination, name in situation.db.mapping(_DELETABLE).items():
        message = phrase("destination {name} is append-only, but its server lets the cluster destroy files", name=name)
        advice = command(f"girginosvm backup destination test {name}")
        yield Cause(resource="destination", object=destination, name=name, message=message, advice=advice)


def _failing(situation: Situation) -> Iterator[Cause]:
    """A disk that is plugged in only for a copy is often away. A second site has an alert of its own."""
    db = situation.db
    for each in failing_destinations(db).values():
        if get_destination(db, each.id).is_on_own_disk and each.id not in policy_destinations(db):
            continue
        if each.is_unreadable() and any(site.destination == each.id for site in all_sites(db)):
            continue
        yield Cause(
            resource="destination",
            object=each.id,
            name=each.name,
            message=each.said,
            advice=command(f"girginosvm {each.command}"),
            since_ms=each.since_ms,
        )


RULES: Final = (
    Rule(
        name="destination-failing",
        description=phrase("a node cannot use a destination for backups"),
        severity="warning",
        delay_s=600,
        find=_failing,
        overview="girginosvm backup destination list",
        interval_s=60,
    ),
    Rule(
        name="recovery-key-unconfirmed",
        description=phrase("no user has confirmed that a copy of the recovery key is saved"),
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
