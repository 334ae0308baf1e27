"""The rule about drills."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from girginosvm.core.texts.phrases import phrase
from girginosvm.features.ha.drill.proof_records import DrillResult
from girginosvm.features.monitoring.alert.lifecycle import Cause
from girginosvm.features.monitoring.alert.rules.rule import Rule, Situation, command

# Whoever starts a drill by hand sees its result. Copies that differ come first, and count in any case.
_FAILED: Final = """SELECT r.*, vm.name, vm.node FROM drill_result r JOIN vm ON vm.id = r.vm WHERE problem <> ''
  AND (depth = 'compare' OR EXISTS (SELECT 1 FROM schedule s WHERE s.vm = r.vm AND what = 'drill ' || depth))
ORDER BY r.vm, depth <> 'compare', depth"""


class _Failure(DrillResult, frozen=True, kw_only=True):
    name: str
    node: str


def _failed(situation: Situation) -> Iterator[Cause]:
    for row in situation.db.load(_Failure, _FAILED):
        yield Cause(
            resource="vm",
            object=row.vm,
            name=row.name,
            node=row.node,
            message=phrase(
                "VM {name} has failed the drill {depth}: {why}", name=row.name, depth=row.depth, why=row.reason
            ),
            advice=command("girginosvm explain drill-failed"),
            since_ms=row.failed_at_ms,
        )


RULES: Final = (
    Rule(
        name="drill-failed",
        description=phrase("the last scheduled drill of a VM has failed, or its two copies differ"),
        severity="warning",
        delay_s=0,
        find=_failed,
        overview="girginosvm ha status",
        interval_s=30,
    ),
)
