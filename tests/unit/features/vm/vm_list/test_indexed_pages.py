"""Pages that are found with the indexes equal those of a plain filter and sort in Python, and take little work."""

from __future__ import annotations

import contextlib
import operator
import random
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import apsw
import pytest

from girginosvm.core.access import Role
from girginosvm.core.errors import Invalid
from girginosvm.features.vm.vm.queries import COLUMNS, ListVms
from girginosvm.features.vm.vm_list import search
from girginosvm.features.vm.vm_list.source import ALL_VMS, UNMANAGED_VMS, json_list
from girginosvm.state import sqlite
from girginosvm.state.reader import Reader, Viewpoint
from tests.support.feature_engine import copy_new_database
from tests.support.fleet import Fleet, refresh_vm_list

RANGES = {"<": operator.lt, "<=": operator.le, ">": operator.gt, ">=": operator.ge}
LARGE_FLEET = 3000


def open_database(folder: Path) -> apsw.Connection:
    copy_new_database(folder / "state.db")
    return sqlite.open_writer(folder / "state.db")


def all_rows(reader: Reader, stale_nodes: list[str]) -> list[dict[str, Any]]:
    """Return the public fields of all VMs, computed without ``vm_list``."""
    fields = ", ".join(f"{column} AS field_{field}" for field, column in COLUMNS.items())
    sql = f"SELECT created_index, {fields} FROM ({ALL_VMS} UNION ALL {UNMANAGED_VMS})"
    rows = reader.all(sql, (json_list(stale_nodes),))
    return [{name.removeprefix("field_"): value for name, value in row.items()} for row in rows]


def matches(row: dict[str, Any], field: str, sign: str, text: str) -> bool:
    value = row[field]
    if value is None:
        return False
    if sign == "~":
        return text.lower() in str(value).lower()
    if sign in RANGES:
        return RANGES[sign](value, type(value)(text))
    if field in search.WORD_LISTS and text:
        return (text in value.split()) == (sign == "=")
    wanted = {"true": "1", "no": "0"}.get(text, text) if isinstance(value, int) else text
    return (str(value) == wanted) == (sign == "=")


def sort_key(row: dict[str, Any], field: str) -> tuple[Any, str]:
    value = row["created_index" if field in ("", "created_at") else field]
    if field == "addresses":
        value = re.sub("[0-9]+", lambda number: number[0].zfill(10), value)
    return "" if value is None else value, row["id"]


def random_condition(rng: random.Random, rows: list[dict[str, Any]], field: str) -> tuple[str, str, str]:
    value = rng.choice([row[field] for row in rows if row[field] is not None])
    sign = rng.choice(["=", "=", "=", "!=", "~", *RANGES])
    if isinstance(value, int):
        is_word = sign in ("=", "!=") and field != "created_at" and rng.random() < 0.3
        return field, sign, rng.choice(["true", "no", "01"]) if is_word else str(value + rng.choice([0, 0, 1]))
    text = rng.choice(value.split() or [""])
    if sign == "~":
        start = rng.randrange(len(text) + 1)
        text = rng.choice([text[start : start + 3].upper(), text, "%", "_", "\\"])
    return field, sign, text


def read_pages(reader: Reader, count: int, **fields: Any) -> list[str]:
    found, cursor = [], ""
    for _ in range(count):
        page = ListVms(cursor=cursor, **fields).fetch(reader)
        found += [vm.id for vm in page.items]
        if not (cursor := page.next):
            break
    return found


@pytest.mark.parametrize("seed", [1, *(pytest.param(seed, marks=pytest.mark.soak) for seed in range(2, 21))])
def test_pages_equal_a_plain_filter_and_sort(seed: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The limits are as small as the fleet, so that every way to search is used."""
    for name, limit in {"_SHORT_WALK": 2, "_LONG_WALK": 8, "_FEW_MATCHES": 8, "_MANY_MATCHES": 60}.items():
        monkeypatch.setattr(search, name, limit)
    monkeypatch.setattr(search, "_MANY_VALUES", 20)
    with contextlib.closing(open_database(tmp_path)) as db:
        fleet = Fleet(db, seed, id_starts=2**16 if seed % 2 else 2).fill(300, 6)
        db.execute("UPDATE vm SET created_index = created_index / ?", (1 if seed % 2 else 150,))
        db.execute("UPDATE vm SET power = 'off' WHERE id IN (SELECT id FROM vm ORDER BY name LIMIT 40)")
        refresh_vm_list(db)
    rng = random.Random(seed)
    with contextlib.closing(sqlite.open_reader(tmp_path / "state.db")) as db:
        rows_by_cut_off = {False: all_rows(Reader(db), []), True: all_rows(Reader(db), fleet.nodes[1:])}
        for _ in range(500):
            reader, is_cut_off = Reader(db), rng.random() < 0.3
            reader.viewpoint, reader.role = Viewpoint(fleet.nodes[0], is_cut_off), rng.choice([*Role])
            customer, foreign = rng.choice([None, None, None, 0, 2]), rng.random() < 0.3
            rows = rows_by_cut_off[is_cut_off]
            fields = rng.choices([*COLUMNS, *["state"] * 5], k=rng.choice([0, 1, 1, 1, 2, 3]))
            conditions = [random_condition(rng, rows, field) for field in fields]
            sort, descending = rng.choice(["", rng.choice([*COLUMNS]), *fields[:1]]), rng.random() < 0.5
            rows = [row for row in rows if all(matches(row, *each) for each in conditions) and (foreign or row["ours"])]
            if customer is not None or reader.role is Role.BILLING:
                rows = [row for row in rows if row["customer"] and customer in (None, int(row["customer"][-1]))]
            rows.sort(key=lambda row: sort_key(row, sort), reverse=descending)
            request = {
                "filter": ",".join(map("".join, conditions)),
                "sort": "-" * descending + sort,
                "limit": rng.choice([1, 3, 12]),
                "foreign": foreign,
                "customer": "" if customer is None else fleet.customers[customer],
            }
            assert read_pages(reader, 4, **request) == [row["id"] for row in rows[: 4 * request["limit"]]], request


@pytest.fixture(scope="module")
def large_fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[apsw.Connection]:
    folder = tmp_path_factory.mktemp("fleet")
    with contextlib.closing(open_database(folder)) as db:
        Fleet(db, seed=1).fill(LARGE_FLEET, 8)
    with contextlib.closing(sqlite.open_reader(folder / "state.db")) as db:
        yield db


def steps_of(db: apsw.Connection, query: ListVms) -> int:
    """Return how many steps of SQLite's virtual machine the search for a page takes."""
    steps: list[None] = []
    db.set_progress_handler(lambda: steps.append(None) is not None, 1)
    try:
        search.find_candidates(Reader(db), query, [], customer="", only_of_customers=False)
    finally:
        db.set_progress_handler(None)
    return len(steps)


@pytest.mark.parametrize("field", COLUMNS)
def test_page_in_any_order_takes_fewer_steps_than_there_are_vms(large_fleet: apsw.Connection, field: str) -> None:
    for sort in (field, f"-{field}"):
        cursor = ListVms(sort=sort, limit=1000).fetch(Reader(large_fleet)).next
        for query in (ListVms(sort=sort, limit=5), ListVms(sort=sort, limit=5, cursor=cursor)):
            assert steps_of(large_fleet, query) < LARGE_FLEET / 4


@pytest.mark.parametrize(
    "text",
    [
        *(f"{field}=999" for field in COLUMNS if field not in ("tags", "network")),
        "state=running",
        "image~zzz",
        "agent!=0,plan=none",
        "addresses=10.0.9.10",
    ],
)
def test_filter_takes_fewer_steps_than_there_are_vms(large_fleet: apsw.Connection, text: str) -> None:
    """Reading all entries of only one index would take at least three steps for each VM."""
    for sort in ("", "-name", "state"):
        assert steps_of(large_fleet, ListVms(filter=text, sort=sort, limit=5)) < LARGE_FLEET


@pytest.mark.parametrize(
    ("fields", "reason"),
    [
        ({"filter": "memory_mb=1G"}, "memory_mb is a number"),
        ({"filter": "vcpu!=two"}, "vcpu is a number"),
        ({"filter": "restart_needed!=ture"}, "restart_needed is true or false"),
        ({"sort": "node,name"}, "sorted by one field"),
    ],
)
def test_value_that_cannot_be_meant_is_refused(large_fleet: apsw.Connection, fields: dict, reason: str) -> None:
    with pytest.raises(Invalid, match=reason):
        ListVms(**fields).fetch(Reader(large_fleet))
