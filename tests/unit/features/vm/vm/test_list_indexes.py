"""Common sort orders and searches have an index, also below the feature level that has one for every field."""

from __future__ import annotations

import contextlib
from collections.abc import Iterable
from typing import Any

import pytest

from girginosvm.features.network.network.queries import ListLeases
from girginosvm.features.network.network.queries import find_id as network_id
from girginosvm.features.storage.pool.queries import find_id as pool_id
from girginosvm.features.vm.vm.commands import CreateVm
from girginosvm.features.vm.vm.queries import ListVms, find_id
from girginosvm.state.reader import Reader
from tests.support.feature_engine import Engine


class PlanReader(Reader):
    """Notes SQLite's plan of every statement."""

    def __init__(self, engine: Engine) -> None:
        super().__init__(engine.reader_db, engine.machine.later_tables)
        self.plan: list[str] = []

    def all(self, sql: str, params: Iterable[Any] = ()) -> list[dict[str, Any]]:
        bound = tuple(params)
        executed: list[str] = []  # below the newest level, with a WITH clause for the later tables
        self._db.exec_trace = lambda _cursor, text, _values: executed.append(text) is None
        rows = super().all(sql, bound)
        self._db.exec_trace = None
        self.plan += [row["detail"] for row in super().all(f"EXPLAIN QUERY PLAN {executed[-1]}", bound)]
        return rows


NAMES = ["web", "db", "app", "mail", "dns", "cache", "log"]


@pytest.fixture
def engine_with_vms(engine: Engine) -> Engine:
    return add_vms(engine)


def add_vms(engine: Engine) -> Engine:
    image = engine.furnish()
    network, pool = network_id(engine.reader, "default") or "", pool_id(engine.reader, "default") or ""
    for name in NAMES:
        engine.run(CreateVm(name=name, image=image, network=network, pool=pool, start=False))
    return engine


@pytest.mark.parametrize(
    ("query", "index"),
    [
        (ListVms(), "vm_order"),
        (ListVms(sort="name"), "vm_by_name"),
        (ListVms(sort="-name"), "vm_by_name"),
        (ListVms(sort="-created_at"), "vm_order"),
        (ListVms(filter="name=web"), "vm_by_name"),
        (ListVms(filter="state=stopped"), "vm_order"),
        (ListVms(filter="vcpu>=1", sort="name"), "vm_by_name"),
        (ListLeases(), "lease_order"),
    ],
    ids=str,
)
def test_page_is_read_in_index_order_below_level_3(query: Any, index: str) -> None:
    with contextlib.closing(Engine(level=2)) as engine:
        reader = PlanReader(add_vms(engine))
        query.fetch(reader)
    assert any(index in line for line in reader.plan), reader.plan
    if not query.filter.startswith("name="):  # one row needs no order
        assert not [line for line in reader.plan if "TEMP B-TREE FOR ORDER BY" in line], reader.plan


def test_vm_is_found_by_name_without_a_scan(engine_with_vms: Engine) -> None:
    reader = PlanReader(engine_with_vms)
    assert find_id(reader, "web") is not None
    assert any("vm_by_name" in line for line in reader.plan)
    assert not [line for line in reader.plan if line.startswith("SCAN")]


@pytest.mark.parametrize(
    ("sort", "expected"),
    [
        ("name", sorted(NAMES)),
        ("-name", sorted(NAMES, reverse=True)),
        ("created_at", NAMES),
        ("-created_at", NAMES[::-1]),
        ("", NAMES),
    ],
)
def test_pages_contain_every_vm_once_in_order(engine_with_vms: Engine, sort: str, expected: list[str]) -> None:
    names: list[str] = []
    cursor = ""
    while True:
        page = ListVms(limit=2, sort=sort, cursor=cursor).fetch(engine_with_vms.reader)
        names += [vm.name for vm in page.items]
        cursor = page.next
        if not cursor:
            break
    assert names == expected
