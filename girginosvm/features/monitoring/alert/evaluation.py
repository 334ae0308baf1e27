"""Compares what a rule finds with its alerts, and says what has to be reported. It only reads."""

from __future__ import annotations

from itertools import accumulate
from typing import Final, NamedTuple

import msgspec

from girginosvm.core.texts.phrases import phrase
from girginosvm.core.texts.stored_messages import shorten
from girginosvm.features.monitoring.alert import lifecycle
from girginosvm.features.monitoring.alert.lifecycle import MAX_VALUE_LENGTH, Cause
from girginosvm.features.monitoring.alert.records import StoredAlert, open_alerts
from girginosvm.features.monitoring.alert.reports import MAX_CHANGES, ReportCauses
from girginosvm.features.monitoring.alert.rules import settings_of
from girginosvm.features.monitoring.alert.rules.rule import Rule, Situation, command, first_names

OTHERS: Final = "*"  # the object of the alert that stands for all causes above a rule's limit
_MAX_REPORT_BYTES: Final = 128 * 1024


class Evaluation(NamedTuple):
    """The first changes, if there are any, and when to evaluate the rule again even if the database stays as it is."""

    report: ReportCauses | None
    next_change_ms: int | None


def evaluate(situation: Situation, rule: Rule) -> Evaluation:
    """Find the alerts of a rule that have to change."""
    db, now_ms = situation.db, situation.now_ms
    settings, rows = settings_of(db, rule), open_alerts(db, rule.name)
    if rule.counts_delay:
        settings = msgspec.structs.replace(settings, delay_ms=0)
    causes = _within_limit(rule, list(rule.find(situation)), rows) if settings.enabled else {}
    changes: list[Cause | str] = []
    times_ms = []
    for subject in sorted(rows.keys() | causes.keys()):
        before, cause = rows.get(subject), causes.get(subject)
        row = before or lifecycle.first_seen(rule.name, causes[subject], settings, now_ms)
        after = lifecycle.advance(row, cause, settings, now_ms)
        if after != before:
            changes.append(_shortened(cause) if cause else subject)
        if after and not after.ended_ms and (change_ms := lifecycle.next_change_ms(after, settings)):
            times_ms.append(change_ms)
    batch = _first_batch(changes)
    report = ReportCauses(
        rule=rule.name,
        settings=settings,
        read_index=db.applied_index,
        causes=tuple(change for change in batch if isinstance(change, Cause)),
        gone=tuple(change for change in batch if isinstance(change, str)),
    )
    # There may be more changes, and the report may be ignored or come too early by the log's time.
    return Evaluation(report, now_ms) if batch else Evaluation(None, min(times_ms, default=None))


def _within_limit(rule: Rule, found: list[Cause], rows: dict[str, StoredAlert]) -> dict[str, Cause]:
    """Return the causes that get an alert of their own, and one for all the others. Those that have one keep it."""
    by_object: dict[str, Cause] = {}
    for cause in found:
        if cause.object not in by_object or by_object[cause.object].is_hidden:
            by_object[cause.object] = cause
    causes = {subject: cause for subject, cause in by_object.items() if subject in rows}
    new = [cause for subject, cause in by_object.items() if subject not in rows and not cause.is_hidden]
    room = max(0, rule.limit - len(rows.keys() - {OTHERS}))
    causes |= {cause.object: cause for cause in new[:room]}
    if others := new[room:]:
        message = phrase(
            "{description}; also affected ({count}): {names}",
            description=rule.description,
            count=len(others),
            names=first_names(cause.name for cause in others),
        )
        advice = command(rule.overview)
        causes[OTHERS] = Cause(resource="cluster", object=OTHERS, name=OTHERS, message=message, advice=advice)
    return causes


def _shortened(cause: Cause) -> Cause:
    message, advice = shorten(cause.message, MAX_VALUE_LENGTH), shorten(cause.advice, MAX_VALUE_LENGTH)
    return msgspec.structs.replace(cause, message=message, advice=advice)


def _first_batch(changes: list[Cause | str]) -> list[Cause | str]:
    sizes = accumulate(len(msgspec.msgpack.encode(change)) for change in changes[:MAX_CHANGES])
    return changes[: sum(size <= _MAX_REPORT_BYTES for size in sizes)]
