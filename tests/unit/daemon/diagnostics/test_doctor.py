"""The facts that the doctor collects without a running node."""

from __future__ import annotations

import os
import time
from datetime import UTC, datetime, timedelta
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import pytest
from msgspec.structs import replace

from girginosvm.core import settings
from girginosvm.core.access import Actor, Role
from girginosvm.core.errors import Unavailable
from girginosvm.core.texts.phrases import phrase
from girginosvm.daemon.diagnostics import doctor, local_facts
from girginosvm.features.monitoring.checklist.texts import line
from girginosvm.features.monitoring.diagnostics import facts
from girginosvm.features.monitoring.diagnostics.checks import run_checks as run_all_checks
from girginosvm.features.monitoring.diagnostics.cluster_checks import list_unreachable_nodes
from girginosvm.features.monitoring.diagnostics.requests import ShowDoctor
from girginosvm.features.monitoring.diagnostics.responses import Check, Diagnosis
from girginosvm.http.backend import Caller
from girginosvm.http.certificates.tls import CertificateStore
from girginosvm.raft.status import JournalStatus
from tests.support.cluster_status import ISOLATED, LEADER, snapshot


def test_unapplied_entries_are_committed_and_not_applied() -> None:
    assert local_facts.count_unapplied_entries(replace(LEADER, commit_index=95)) == 5
    assert local_facts.count_unapplied_entries(None) == 0


def test_journal_facts_need_the_raft_process() -> None:
    assert local_facts.journal_facts(None, 5) is None
    status = replace(LEADER, journal=JournalStatus(2, 10, 3, 4, 5, 6), disk_error="slow")
    assert local_facts.journal_facts(status, 99) == facts.Journal(
        segments=2,
        used_bytes=10,
        disk_bytes=99,
        truncated_bytes=3,
        slowest_flush_ms=5,
        current_flush_ms=6,
        error="slow",
    )


def test_changed_settings_names_what_a_restart_reads_differently(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    file = tmp_path / "etc/girginosvm/girginosvm.toml"
    file.parent.mkdir(parents=True)
    file.write_text("port = 2000\nreserve_memory_mb = 700\n")
    config = settings.load(str(tmp_path), os.environ)
    assert local_facts.changed_settings(config) == ((), "")
    file.write_text("port = 2001\nreserve_memory_mb = 900\n")  # a port may have been given on the command line
    assert local_facts.changed_settings(config) == (("reserve_memory_mb",), "")
    monkeypatch.setenv("GIRGINOSVM_BIND", "127.0.0.1")
    assert local_facts.changed_settings(config)[0] == ("bind", "reserve_memory_mb")
    file.write_text("prot = 2001\n")
    assert local_facts.changed_settings(config) == ((), f"unknown setting prot in {file} (did you mean port?)")


def test_certificate_and_key_ages_use_the_given_time(tmp_path: Path) -> None:
    now = datetime.now(UTC)
    CertificateStore(tmp_path).ensure_certificate(["n1"], now=now - timedelta(days=3))
    ca, server = local_facts.certificate_facts(tmp_path, round(now.timestamp() * 1000))
    assert (ca.kind, ca.age_days, server.kind, server.age_days) == ("ca", 3, "server", 3)
    key = tmp_path / "cluster.key"
    key.write_text("a key")
    five_days_ago = time.time() - 5 * 86_400
    os.utime(key, (five_days_ago, five_days_ago))
    assert local_facts.file_age_days(key, time.time_ns() // 1_000_000) == 5
    assert local_facts.file_age_days(tmp_path / "none", 0) is None


def test_filesystem_facts_cover_the_data_directories(tmp_path: Path) -> None:
    config = settings.load(str(tmp_path), {})
    assert local_facts.filesystem_facts(config) == ()
    for name in ("db", "raft"):
        config.path(name).mkdir(parents=True)
    (file_system,) = local_facts.filesystem_facts(config)
    assert file_system.directories == (str(config.path("db")), str(config.path("raft")))


def test_unreachable_nodes_are_listed_without_a_leader_too() -> None:
    isolated = doctor.isolation_facts(snapshot(replace(ISOLATED, connected=())).view)
    assert list_unreachable_nodes((), isolated) == ("n2", "n3")
    assert list_unreachable_nodes(("n9",), isolated) == ("n2", "n3", "n9")
    assert list_unreachable_nodes(("n1", "n2"), isolated) == ("n2", "n3")  # n1 answers
    assert run_all_checks(facts.Facts(isolation=isolated)) == []  # without a database
    assert list_unreachable_nodes((), doctor.isolation_facts(snapshot(LEADER).view)) == ()
    assert list_unreachable_nodes((), doctor.isolation_facts(snapshot(None).view)) == ("n2", "n3")


@pytest.mark.parametrize(
    ("role", "names", "verdict"),
    [(Role.VIEWER, ["clock"], "ok"), (Role.OPERATOR, ["clock"], "ok"), (Role.ADMIN, ["tokens", "clock"], "warn")],
)
async def test_only_administrators_see_the_check_of_tokens(
    monkeypatch: pytest.MonkeyPatch, role: Role, names: list[str], verdict: str
) -> None:
    async def run_checks() -> Diagnosis:
        checks = [Check("tokens", "warn", "billing does not expire"), Check("clock", "ok", "correct")]
        return Diagnosis(verdict="warn", node="n1", version="", at="", checks=checks)

    service = doctor.Doctor(Mock(), Mock(), Mock(), tls_context=Mock(), reconciler_errors=list)
    monkeypatch.setattr(service, "run_checks", run_checks)
    result = await service.handle(ShowDoctor(), Caller(actor=Actor("session", "p1", "ada@example.org", role)))
    assert ([check.name for check in result.value.checks], result.value.verdict) == (names, verdict)


async def ask_for_checklist(monkeypatch: pytest.MonkeyPatch, read: AsyncMock, role: Role) -> list[tuple[str, str]]:
    """Return state and text of the lines that `doctor` gives, if ``read`` stands for the database."""
    context = Mock(read=read, **{"clock.wall_ms.return_value": 0})
    service = doctor.Doctor(context, AsyncMock(), Mock(), tls_context=Mock(), reconciler_errors=list)
    monkeypatch.setattr(service, "_collect_facts", AsyncMock())
    monkeypatch.setattr(doctor.checks, "run_checks", lambda _: [Check("clock", "ok", "correct")])
    result = await service.handle(ShowDoctor(), Caller(actor=Actor("session", "p1", "ada@example.org", role)))
    return [(each.state, each.says) for each in result.value.checklist]


@pytest.mark.parametrize(("role", "channel"), [(Role.VIEWER, "a channel"), (Role.ADMIN, "channel chat")])
async def test_only_administrators_see_the_name_of_a_channel(
    monkeypatch: pytest.MonkeyPatch, role: Role, channel: str
) -> None:
    read = AsyncMock(return_value=[line("alerts", "ok", "alerts.ok", name="chat")])
    assert await ask_for_checklist(monkeypatch, read, role) == [("ok", f"{channel} has accepted its last message")]


async def test_checklist_that_cannot_be_read_is_unknown(monkeypatch: pytest.MonkeyPatch) -> None:
    read = AsyncMock(side_effect=Unavailable("read-slow", phrase("it is not protected")))
    assert [state for state, _ in await ask_for_checklist(monkeypatch, read, Role.ADMIN)] == ["unknown"] * 8
