"""Runs the commands of the recorded log."""

from __future__ import annotations

from typing import Any

import pytest

from girginosvm.core.access import Actor, Role
from girginosvm.core.action import Command
from girginosvm.core.errors import Problem
from girginosvm.features.vm.vm.reports import ReportVm
from tests.support.feature_engine import NODE, Engine

ADA = Actor(kind="session", id="ada", name="ada@example.org", role=Role.ADMIN, address="192.0.2.7")
HASH = "$argon2id$v=19$m=64,t=1,p=1$c2FsdHNhbHQ$aGFzaGhhc2g"


class LogRecorder:
    """Runs commands on an engine, and checks the codes of refusals."""

    def __init__(self, engine: Engine) -> None:
        self.engine = engine
        self.report_count = 0

    def run(self, command: Command, **options: Any) -> Any:
        return self.engine.run(command, **options)

    def expect_refusal(self, code: str, command: Command, **options: Any) -> None:
        with pytest.raises(Problem) as caught:
            self.engine.run(command, **options)
        assert caught.value.code == code, caught.value

    def id(self, table: str, name: str) -> str:
        return str(self.engine.rows(f"SELECT id FROM {table} WHERE name = ?", name)[0]["id"])

    def advance_time(self, ms: int) -> None:
        self.engine.ahead_ms += ms

    def report_vm(self, vm: str, state: str, **fields: Any) -> None:
        self.report_count += 1
        self.run(ReportVm(vm=vm, node=NODE, state=state, sequence=self.report_count, **fields))
