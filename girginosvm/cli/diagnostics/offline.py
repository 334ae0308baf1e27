"""Diagnoses a node from its files, without its agent. Also used for the support bundle. Changes nothing."""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final

import msgspec

from girginosvm import __version__
from girginosvm.core import settings
from girginosvm.core.errors import Problem
from girginosvm.core.system import path_checks, start_failure
from girginosvm.core.system.own_secrets import TOKEN_TABLES, own_secrets
from girginosvm.features.administration.event import service as event_service
from girginosvm.features.monitoring.diagnostics import checks, facts
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.http.certificates.tls import certificate_validity
from girginosvm.hypervisor import host_stats
from girginosvm.raft.ipc.client import fetch_status
from girginosvm.state import sqlite
from girginosvm.state.reader import Reader

_LISTED_EVENTS: Final = 500
_VERIFIED_EVENTS: Final = 20_000


def diagnose(root: str, environment: Mapping[str, str], reason: str) -> dict[str, Any]:
    """Return the result of `doctor` as far as the files show it. ``reason`` says why the agent did not answer."""
    now_ms = time.time_ns() // 1_000_000
    settings_problem = ""
    try:
        config = settings.load(root, environment)
    except Problem as problem:
        settings_problem, config = problem.detail, settings.Settings(root=root)
    failure = start_failure.load(config.runtime_path())
    if failure:  # the check of the Raft process reports it
        reason = reason.removesuffix(f"; {failure.text}")
    results = checks.run_checks(
        facts.Facts(
            agent_error=reason,
            raft_error=_raft_problem(config),
            database=_database_facts(config.path("db", "state.db")),
            settings_problem=settings_problem,
            file_systems=tuple(
                facts.FileSystem(system.paths, system.free_bytes, system.capacity_bytes, system.free_inodes)
                for system in host_stats.file_systems(config.path(name) for name in facts.DATA_DIRECTORIES)
            ),
            certificates=_certificate_facts(config.path("pki")),
        )
    )
    return {
        "verdict": checks.worst_state(results),
        "node": config.node_name,
        "version": __version__,
        "at": rfc3339(now_ms),
        "checks": msgspec.to_builtins(results),
    }


def _certificate_facts(pki: Path) -> tuple[facts.Certificate, ...]:
    if not path_checks.exists(pki):
        return ()
    validities = [
        (kind, certificate_validity(pki / name)) for kind, name in (("ca", "ca.crt"), ("server", "server.pem"))
    ]
    return tuple(
        facts.Certificate(kind, validity.path, validity.age_days, validity.days_left, validity.problem)
        for kind, validity in validities
    )


def _raft_problem(config: settings.Settings) -> str:
    """Return what the Raft process waits for, or why it did not start. The agent does not answer before that."""
    status = asyncio.run(fetch_status(config.runtime_path("raft.sock"), release=__version__))
    if status:
        return status.snapshot_wait_reason or status.halt_reason
    failure = start_failure.load(config.runtime_path())
    return failure.text if failure else ""


def _database_facts(path: Path) -> facts.Database | None:
    if not path_checks.exists(path):
        return None
    wal = path.with_name("state.db-wal")
    error, history, event_count = "", "", 0
    try:
        reader = Reader(sqlite.open_reader(path))
        error = reader.integrity_error()
        result = reader.verify_last_events(_VERIFIED_EVENTS)
    except Exception as problem:  # any error here is a result of the diagnosis
        error = error or f"cannot read it: {problem}"
    else:
        event_count = min(result.position.event_count, _VERIFIED_EVENTS)
        history = "" if result.broken_at is None else f"the event log was altered at entry {result.broken_at}"
    wal_bytes = wal.stat().st_size if path_checks.exists(wal) else 0
    return facts.Database(path.stat().st_size, wal_bytes, error, history, event_count, "")


def database_summary(path: Path) -> dict[str, Any]:
    """Return the applied position, the migrations, the row count of each table and the latest events of a database.

    Columns with free text from users are left out.
    """
    reader = Reader(sqlite.open_reader(path))
    tables = [row["name"] for row in reader.all("SELECT name FROM sqlite_schema WHERE type = 'table' ORDER BY name")]
    events = reader.all(
        f"SELECT log_index, n, at_ms, kind, noun, subject_id, {sqlite.SHOWN_TEXT}(text, 'event.' || kind) AS text, "
        "actor_name, node FROM event ORDER BY log_index DESC, n DESC LIMIT ?",
        (_LISTED_EVENTS,),
    )
    applied_position = reader.one(
        "SELECT applied_index, applied_term, at_ms, incarnation, feature_level FROM machine_state"
    )
    return {
        "stands": applied_position,
        "migrations": reader.all("SELECT room, max(number) AS number FROM migration GROUP BY room ORDER BY room"),
        "rows": {table: reader.all(f'SELECT count(*) AS n FROM "{table}"')[0]["n"] for table in tables},
        "events": [{**row, "at": rfc3339(row.pop("at_ms"))} for row in reversed(events)],
    }


def known_secrets(root: str, environment: Mapping[str, str]) -> tuple[list[str], list[str]]:
    """Return the secrets that this node has in plain text, and the hashes of others, so that they can be removed."""
    config = settings.Settings(root=root)
    with contextlib.suppress(Problem):  # invalid settings are reported without their values
        config = settings.load(root, environment)
    secrets, database = own_secrets(config), config.path("db", "state.db")
    hashes = [value for table in TOKEN_TABLES for value in _read_column(database, table, "token_hash")]
    secrets += _read_column(database, "user", "password_hash")
    return [secret for secret in secrets if secret], hashes


def _read_column(path: Path, table: str, column: str) -> list[str]:
    try:
        reader = Reader(sqlite.open_reader(path))
        return [row["value"] for row in reader.all(f"SELECT {column} AS value FROM {table} ORDER BY 1")]
    except sqlite.SqliteError:  # the other tables may still be readable
        return []


def effective_settings(config: settings.Settings) -> dict[str, str]:
    """Return, for each setting that the cluster overrides, the value in use and how to change it.

    These settings only provide the initial values when a cluster is created or a node joins. From then on, the database
    counts.
    """
    try:
        member = msgspec.json.decode(config.path("raft", "member.json").read_bytes(), type=dict[str, Any])["member"]
        reader = Reader(sqlite.open_reader(config.path("db", "state.db")))
        pool = reader.one("SELECT reserve_percent FROM pool WHERE name = 'default'")
        node = reader.one("SELECT name FROM node WHERE id = ?", (member,))
        row = reader.one("SELECT name, address FROM member WHERE id = ?", (member,))
        retention = event_service.retention(reader)
    except Exception:  # `doctor` reports an unreadable database, or one of another release
        return {}
    overrides = {}
    if pool is not None and pool["reserve_percent"] != config.reserve_pool_percent:
        overrides["reserve_pool_percent"] = f"{pool['reserve_percent']} (reserve of the pool default)"
    for name in ("event_days", "operation_days"):
        days = getattr(retention, name)
        if days != getattr(config, name):
            overrides[name] = f"{days} (to change it: girginosvm event retention set)"
    node_name = (row or node or {}).get("name", "")
    if config.node_name and node_name and node_name != config.node_name:
        overrides["node_name"] = f"{node_name} until the agent is restarted"
    host, _, port = (row["address"] if row else "").rpartition(":")
    if config.address and host and host.strip("[]") != config.address:
        overrides["address"] = f"{host.strip('[]')} (known to the other nodes)"
    if port and int(port) != config.raft_port:
        overrides["raft_port"] = f"{port} (known to the other nodes)"
    return overrides
