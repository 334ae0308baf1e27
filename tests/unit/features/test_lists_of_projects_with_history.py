"""The work for a page of a list does not grow with the history, and the pages have the right rows."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from typing import Any

import msgspec
import pytest

from girginosvm.core.action import ListQuery
from girginosvm.core.tenant_actions import TenantQuery
from girginosvm.features.access.grant.open_actions import OPEN_ACTIONS
from girginosvm.features.administration.cluster.backfills import ContinueBackfill
from girginosvm.features.administration.event.queries import ListEvents
from girginosvm.features.cluster.operation.queries import ListOperations
from girginosvm.features.registry import REGISTRY
from girginosvm.features.tenants.self_service.routes.history import ListOwnEvents, ListOwnOperations
from girginosvm.features.vm.hardware.commands import ChangeVm
from girginosvm.features.vm.vm.power import StopVm
from girginosvm.state import sqlite
from tests.support.copied_vms import copy_rows_in
from tests.support.long_history import HistoryCluster

PAGE = 10
_SORTS_BACKUPS = "it reads the backups of its own project, which a policy limits; their index has no order"
# The lists whose work grows with the history of the project that is named, and why that is accepted.
GROWING = {
    ("administrator", "ListLeaseHistory", "any"): "no index has its order; one address is found by an index",
    ("administrator", "ListProjects", "any"): "it counts the backups of each project on the page",
    ("team", "ListProjects", "acme"): "it counts the backups of the project",
    ("team", "ListVmBackups", "acme"): _SORTS_BACKUPS,
    ("team", "ListBackupsOfVm", "acme"): _SORTS_BACKUPS,
    ("tenant", "ListOwnBackups", "acme"): _SORTS_BACKUPS,
}


@pytest.fixture
def cluster() -> Iterator[HistoryCluster]:
    cluster = HistoryCluster()
    with contextlib.closing(cluster.engine):
        yield cluster


def first_pages(cluster: HistoryCluster) -> Iterator[tuple[str, str, Any]]:
    """Yield the user, a name and the query: for each list in its own order, and for those that the panel sends."""
    tenants = (kind for kind in REGISTRY.tenant_actions if issubclass(kind, TenantQuery))
    for kind in (*(kind for kind in REGISTRY.queries.values() if issubclass(kind, ListQuery)), *tenants):
        required = {each.name for each in msgspec.structs.fields(kind) if each.required}
        if required <= {"vm"} and (issubclass(kind, ListQuery) or kind.__name__.startswith("List")):
            values = dict.fromkeys(required, cluster.vms[0])
            query = kind(**values, **({"limit": PAGE} if "limit" in kind.__struct_fields__ else {}))
            users = ("administrator", "team") if kind.__name__ in OPEN_ACTIONS else ("administrator",)
            yield from (
                (who, kind.__name__, query) for who in (("tenant",) if isinstance(query, TenantQuery) else users)
            )
    of_panel = {
        "newest events": ListEvents(sort="-index"),
        "events of a VM": ListEvents(sort="-index", filter=f"subject_id={cluster.vms[0]}"),
        "events to follow": ListEvents(sort="index", filter="index>1020"),
        "newest operations": ListOperations(sort="-created_at"),
        "running operations": ListOperations(filter="state=running"),
        "batches": ListOperations(sort="-created_at", filter="noun=batch"),
    }
    for name, query in of_panel.items():
        yield from ((who, name, msgspec.structs.replace(query, limit=PAGE)) for who in ("administrator", "team"))


def count_steps(cluster: HistoryCluster) -> dict[tuple[str, str], int]:
    """Return SQLite's instructions for the first two pages of each list."""
    steps: dict[tuple[str, str], int] = {}

    def count() -> bool:
        steps[who, name] += 10
        return False

    for who, name, query in first_pages(cluster):
        steps[who, name] = 0
        cluster.engine.reader_db.set_progress_handler(count, 10)
        if cursor := getattr(cluster.fetch(who, query), "next", ""):
            cluster.fetch(who, msgspec.structs.replace(query, cursor=cursor))
        cluster.engine.reader_db.set_progress_handler(None)
    return steps


def test_no_list_reads_more_with_ten_times_the_history(cluster: HistoryCluster) -> None:
    with contextlib.closing(sqlite.open_writer(cluster.engine.path)) as db:
        db.execute(
            """INSERT INTO destination VALUES ('nas', 1, 'nas', 'local', '{"kind":"local","path":"/nas"}', '{}', 1)"""
        )
    cluster.add_history("acme", 150)
    cluster.add_history("beta", 150)
    before, growing = count_steps(cluster), set()
    for project in ("beta", "acme"):
        cluster.add_history(project, 3000)
        after = count_steps(cluster)
        for (who, name), steps in after.items():
            if steps > 1.5 * before[who, name] + 100:
                growing.add((who, name, "any" if who == "administrator" else project))
        before = after
    assert len(before) > 90
    assert growing == GROWING.keys()


def test_lists_of_teams_and_tenants_do_not_read_all_vms(cluster: HistoryCluster) -> None:
    def add_vms(project: str, first: int, last: int) -> None:
        owner = f"(SELECT customer FROM project p WHERE p.name = '{project}')"
        copy_rows_in(cluster.engine.path, first, last, project=f"'{project}'", customer=owner)

    def growing_with(project: str, first: int) -> set[tuple[str, str]]:
        before = count_steps(cluster)
        add_vms(project, first, first + 2700)
        return {key for key, steps in count_steps(cluster).items() if steps > 1.5 * before[key] + 100}

    add_vms("acme", 1, 300)
    add_vms("beta", 301, 600)
    with_foreign_vms = {key for key in growing_with("beta", 1000) if key[0] != "administrator"}
    assert with_foreign_vms == {("team", "ListImages")}  # it counts the disks on each image
    assert {("team", "ListVms"), ("administrator", "ListVms")} & growing_with("acme", 5000) == set()


def all_pages(cluster: HistoryCluster, who: str, query: Any) -> list[str]:
    page = cluster.fetch(who, query)
    rest = all_pages(cluster, who, msgspec.structs.replace(query, cursor=page.next)) if page.next else []
    return [item.id for item in page.items] + rest


@pytest.mark.parametrize("is_upgraded", [False, True], ids=["new", "upgraded"])
def test_pages_have_each_visible_row_once(is_upgraded: bool) -> None:
    """Fails if the pages differ from a plain query of the visible rows, before, during or after the backfill."""
    cluster = HistoryCluster(level=4 if is_upgraded else 0)
    with contextlib.closing(cluster.engine):
        cluster.run(StopVm(vm=cluster.vms[1]), actor=cluster.team)
        cluster.run(ChangeVm(vm=cluster.vms[2], project="acme"))
        if is_upgraded:
            check_pages(cluster)
            cluster.engine.raise_level(REGISTRY.level)
            check_pages(cluster)
            while cluster.run(ContinueBackfill(rows=2))["step"]:
                cluster.report(cluster.vms[1], "stopped")
        for project, count in (("acme", 45), ("beta", 100), ("acme", 20)):
            cluster.add_history(project, count, ("event", "operation"))
        check_pages(cluster)


def check_pages(cluster: HistoryCluster) -> None:
    reader = cluster.reader_of(cluster.team)
    for kind, table, index in ((ListEvents, "event", "log_index"), (ListOperations, "operation", "created_index")):
        conditions = {"": "true", f"subject_id={cluster.vms[1]}": f"subject_id = '{cluster.vms[1]}'"}
        conditions |= {"kind~stop": "kind LIKE '%stop%'"}
        conditions |= {"state=running": "state = 'running'"} if kind is ListOperations else {}
        newest = "-index" if kind is ListEvents else "-created_at"
        for sort, order in {"": f"{index}, id", newest: f"{index} DESC, id DESC", "kind": "kind, id"}.items():
            for text, condition in conditions.items():
                stored = reader.column(f"SELECT id FROM {table} WHERE {condition} ORDER BY {order}")
                assert all_pages(cluster, "team", kind(sort=sort, filter=text, limit=7)) == stored, (table, sort, text)
    for kind in (ListOwnEvents, ListOwnOperations):
        assert all_pages(cluster, "tenant", kind(limit=2)) == all_pages(cluster, "tenant", kind(limit=100)) != []


def test_keys_follow_their_operations(cluster: HistoryCluster) -> None:
    operation = cluster.run(StopVm(vm=cluster.vms[0]), actor=cluster.team)["operation"]

    def keys() -> set[str]:
        return set(cluster.engine.reader.column("SELECT key FROM operation_key WHERE id = ?", (operation,)))

    assert keys() == {cluster.vms[0], cluster.team.id, "running"}
    cluster.report(cluster.vms[0], "stopped")
    assert keys() == {cluster.vms[0], cluster.team.id}
    with contextlib.closing(sqlite.open_writer(cluster.engine.path)) as db:
        db.execute("DELETE FROM operation; DELETE FROM event")
        assert db.execute("SELECT 1 FROM operation_key UNION ALL SELECT 1 FROM event_owner").get is None
