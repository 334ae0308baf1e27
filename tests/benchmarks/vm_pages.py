"""Pages of the list of 100,000 VMs that differ from each other: every order, every filter, and limited callers.

Each figure is the processor time for query and conversion, without HTTP. SQLite's own cache is emptied before each run,
as every commit does.
"""

from __future__ import annotations

import statistics
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple

import apsw
import msgspec

from girginosvm.core.access import Role
from girginosvm.features.vm.vm.queries import COLUMNS, ListVms
from girginosvm.features.vm.vm_list.search import FIELDS
from girginosvm.state import pagination, sqlite
from girginosvm.state.reader import Reader, Viewpoint
from tests.benchmarks.result_table import print_row
from tests.support.feature_engine import copy_new_database
from tests.support.fleet import Fleet

VM_COUNT = 100_000
NODE_COUNT = 256
GOAL_MS = 10
ORDERS = ("", *(sign + field for field in COLUMNS for sign in ("", "-")))
# Each of these conditions is true for many VMs, but together they are for few or none.
COMBINATIONS = (
    "state=running,vcpu>=4",
    "state=running,name~web,vcpu>=4",
    "tags=prod,tags=eu,agent=true",
    "plan=small,firmware=uefi,state=stopped",
    "image=debian-13,firmware=bios",
    "state=running,desired=off",
    "plan=nano,vcpu=2",
)


class Case(NamedTuple):
    query: ListVms
    role: Role = Role.ADMIN
    viewpoint: Viewpoint = Viewpoint()

    def __str__(self) -> str:
        parts = {"sort": self.query.sort, "filter": self.query.filter}
        return " ".join(
            [*(f"{name}={text}" for name, text in parts.items() if text), *["deep"] * bool(self.query.cursor)]
        )


def _filters(db: apsw.Connection) -> Iterator[tuple[str, str]]:
    """Yield field and condition for each operator, with the rarest value, the most frequent one, and an unknown one."""
    for field, column in FIELDS.columns.items():
        counts = db.execute(f"SELECT {column} FROM vm_list WHERE {column} <> '' GROUP BY 1 ORDER BY count(*), 1").get
        values = counts if isinstance(counts, list) else [counts]
        unknown = "1999999999999" if field in FIELDS.numbers else "zzz"
        for value in dict.fromkeys(str(each).split()[0] for each in (values[0], values[-1], unknown)):
            yield from ((field, f"{field}{operator}{value}") for operator in ("=", "!=", "~", ">=", "<"))


def _deep(db: apsw.Connection, query: ListVms) -> ListVms:
    """Return the query for a page in the middle of the list."""
    field, _ = pagination.sort_order(query, COLUMNS)
    column = {"": "created_index", "addresses": "address_order"}.get(field) or FIELDS.columns[field]
    key, vm = db.execute(f"SELECT {column}, id FROM vm_list WHERE rowid = ?", (VM_COUNT // 2,)).get
    return msgspec.structs.replace(query, cursor=pagination._encode_cursor(key, vm, query))


def _cases(db: apsw.Connection) -> dict[str, list[Case]]:
    def pages(queries: list[ListVms], **caller: Any) -> list[Case]:
        return [Case(page, **caller) for query in queries for page in (query, _deep(db, query))]

    def in_all_orders(**fields: Any) -> list[ListVms]:
        return [ListVms(sort=order, **fields) for order in ORDERS]

    filters = list(_filters(db))
    # Each filter in the default order, in that of its own field, and in one of the others in turn.
    filtered = [
        ListVms(filter=text, sort=order)
        for n, (field, text) in enumerate(filters)
        for order in ("", field, ORDERS[n % len(ORDERS)])
    ]
    customers = [db.execute("SELECT id FROM customer WHERE name = ?", (name,)).get for name in ("client0", "client900")]
    return {
        "every order": pages(in_all_orders()),
        "one condition with =, >= or <": pages([q for q in filtered if "~" not in q.filter and "!=" not in q.filter]),
        "one condition with ~ or !=": pages([q for q in filtered if "~" in q.filter or "!=" in q.filter]),
        "several conditions": pages(
            [ListVms(filter=text, sort=order) for text in COMBINATIONS for order in ORDERS[::6]]
        ),
        "a large and a small customer": pages([q for customer in customers for q in in_all_orders(customer=customer)]),
        "a billing system": pages(in_all_orders(), role=Role.BILLING),
        "with unmanaged VMs": pages(in_all_orders(foreign=True)),
        "by state on a node that is cut off": pages(
            [ListVms(sort="state"), ListVms(sort="-state"), ListVms(filter="state=running")],
            viewpoint=Viewpoint(cut_off=True),
        ),
    }


def _duration_ms(db: apsw.Connection, case: Case, runs: int) -> float:
    durations_ms = []
    for _ in range(runs):
        db.release_memory()
        began = time.thread_time()
        with db:
            reader = Reader(db)
            reader.role, reader.viewpoint = case.role, case.viewpoint
            case.query.fetch(reader)
        durations_ms.append((time.thread_time() - began) * 1000)
    return statistics.median(durations_ms)


def measure_database(path: Path, *, runs: int = 3, slowest: int = 1) -> None:
    """Print for each group of pages the median, how many miss the goal, and the slowest ones."""
    db = sqlite.open_reader(path)
    try:
        for group, cases in _cases(db).items():
            _duration_ms(db, cases[0], 1)  # the first page of a process also prepares its types
            results = sorted(((_duration_ms(db, case, runs), str(case)) for case in cases), reverse=True)
            over = sum(duration_ms > GOAL_MS for duration_ms, _ in results)
            print_row(
                f"{VM_COUNT:,} VMs: page of 50, {group}",
                f"{results[len(results) // 2][0]:,.1f} ms",
                f"median of {len(results)} pages; {over} above {GOAL_MS} ms",
            )
            for duration_ms, name in results[:slowest]:
                print_row("  the slowest", f"{duration_ms:,.1f} ms", name)
    finally:
        db.close()


def measure(folder: Path) -> None:
    """Fill a database of its own, and measure its pages."""
    folder.mkdir()
    copy_new_database(folder / "state.db")
    db = sqlite.open_writer(folder / "state.db")
    try:
        Fleet(db, seed=1).fill(VM_COUNT, NODE_COUNT)
    finally:
        db.close()
    measure_database(folder / "state.db")
