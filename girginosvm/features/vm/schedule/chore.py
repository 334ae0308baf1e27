"""Proposes the schedules of this node's VMs when they are due."""

from __future__ import annotations

from typing import Final

from girginosvm.features.cluster.chore.runner import Chore, Due, Findings, LookAgain
from girginosvm.features.shared.restore_pause import is_paused
from girginosvm.features.shared.watches import own_vms
from girginosvm.features.vm.schedule.commands import RunSchedule
from girginosvm.state.reader import Reader

_SQL: Final = "SELECT s.id, next_ms FROM vm JOIN schedule s ON s.vm = vm.id WHERE node = ? ORDER BY next_ms, s.id"


def _due_schedules(reader: Reader, node: str, now_ms: int) -> Findings:
    for row in [] if is_paused(reader) else reader.all(_SQL, (node,)):
        if row["next_ms"] > now_ms:
            yield LookAgain(row["next_ms"] - now_ms)
            return
        yield Due(RunSchedule(schedule=row["id"], node=node), state=row["next_ms"])


SCHEDULES: Final = Chore(
    "schedule",
    on="each node",
    tables=("cluster_restore", *own_vms("schedule", "placement")),
    every_s=30,
    due=_due_schedules,
    repeat_s=10,  # for a busy VM, or if the leader's clock is behind
)
