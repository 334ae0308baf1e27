"""Measures a page among 100,000 VMs for a user of one project, beside the same page for an administrator.

The time is that of the processor, for the check of the grants and the query, with an empty page cache of SQLite.
"""

from __future__ import annotations

import contextlib
import statistics
import time
from pathlib import Path

import apsw

from girginosvm.core.access import Actor, Role
from girginosvm.daemon.api.project_rights.admission import admit
from girginosvm.features.vm.vm.queries import ListVms
from girginosvm.state import sqlite
from girginosvm.state.reader import Reader
from tests.benchmarks.result_table import print_row
from tests.benchmarks.vm_pages import GOAL_MS, NODE_COUNT, ORDERS, VM_COUNT
from tests.support.feature_engine import ADMIN, copy_new_database
from tests.support.fleet import Fleet

_FILTERS = ("state=running", "name~web", "tags=prod")
_RUNS = 3


def _duration_ms(db: apsw.Connection, query: ListVms, actor: Actor) -> float:
    db.release_memory()
    began = time.thread_time()
    with db:
        reader = Reader(db)
        admitted = admit(reader, query, actor, lambda request, _: request) if actor.project_role else query
        admitted.fetch(reader)
    return (time.thread_time() - began) * 1000


def _add_users(db: apsw.Connection) -> dict[str, Actor]:
    """Give a user to projects of several sizes. Returns the users by their description."""
    sizes = db.execute("SELECT project, count(*) FROM vm GROUP BY 1 ORDER BY 2 DESC, 1").get
    users = {}
    for project, count in (sizes[0], sizes[1], sizes[10], sizes[len(sizes) // 2]):
        db.execute("INSERT INTO access_grant VALUES (?1, 1, 'user', ?1, ?1, 'viewer', 'root', 1)", (project,))
        users[f"a user of a project with {count:,}"] = Actor("session", project, project, Role.NONE, "", Role.VIEWER)
    return users


def measure(folder: Path) -> None:
    """Print the median and the slowest of the first pages in every order and with some filters."""
    folder.mkdir()
    copy_new_database(folder / "state.db")
    with contextlib.closing(sqlite.open_writer(folder / "state.db")) as db:
        Fleet(db, seed=1).fill(VM_COUNT, NODE_COUNT)
        actors = {"an administrator": ADMIN, **_add_users(db)}
    queries = {f"sort={order}": ListVms(sort=order) for order in ORDERS}
    queries |= {f"filter={text}": ListVms(filter=text) for text in _FILTERS}
    with contextlib.closing(sqlite.open_reader(folder / "state.db")) as db:
        for who, actor in actors.items():
            results = sorted(
                (statistics.median(_duration_ms(db, query, actor) for _ in range(_RUNS)), name)
                for name, query in queries.items()
            )
            over = sum(duration_ms > GOAL_MS for duration_ms, _ in results)
            note = f"median of {len(results)} pages; {over} above {GOAL_MS} ms"
            print_row(f"{VM_COUNT:,} VMs: page of 50, {who}", f"{results[len(results) // 2][0]:,.1f} ms", note)
            print_row("  the slowest", f"{results[-1][0]:,.1f} ms", results[-1][1])
