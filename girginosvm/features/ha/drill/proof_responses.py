"""What the REST API says about the past drills of a VM."""

from __future__ import annotations

from typing import Final, get_args

import msgspec

from girginosvm.core.texts.messages import Message
from girginosvm.features.ha.drill.proof_records import DrillResult
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.features.vm.schedule.attached_actions import Depth
from girginosvm.state.reader import Reader

_UNITS_MS: Final = (("d", 86_400_000), ("h", 3_600_000), ("m", 60_000))


class Proof(msgspec.Struct, frozen=True, kw_only=True):
    """When a VM has last passed a drill with its present copies. The other fields are empty unless it failed since."""

    depth: Depth
    passed_at: str
    failed_at: str = ""
    problem: str = ""
    message: Message | None = None


def describe_proofs(reader: Reader, vm: str) -> tuple[list[Proof], str]:
    """Return the results of a VM's drills, and a line with the age of each."""
    sql = "SELECT * FROM drill_result WHERE vm = ? AND passed_at_ms + failed_at_ms > 0 ORDER BY depth"
    rows = sorted(reader.load(DrillResult, sql, (vm,)), key=lambda row: get_args(Depth).index(row.depth))
    ages = (f"{row.depth} {'failed' if row.problem else _age(reader.log_time_ms - row.passed_at_ms)}" for row in rows)
    return [_to_proof(row) for row in rows], ", ".join(ages)


def _to_proof(row: DrillResult) -> Proof:
    proof = Proof(depth=row.depth, passed_at=rfc3339(row.passed_at_ms) if row.passed_at_ms else "")
    if reason := row.reason:
        return msgspec.structs.replace(proof, failed_at=rfc3339(row.failed_at_ms), problem=reason.text, message=reason)
    return proof


def _age(age_ms: int) -> str:
    return next((f"{age_ms // unit_ms}{unit} ago" for unit, unit_ms in _UNITS_MS if age_ms >= unit_ms), "now")
