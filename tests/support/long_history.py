"""A database with made-up history, and the lists of an administrator, a team and a tenant."""

from __future__ import annotations

from typing import Any

from girginosvm.core.access import Actor, Role
from girginosvm.core.tenants import Tenant, TenantRole
from girginosvm.daemon.api.project_rights.admission import limit_reader
from girginosvm.features.access.auth.token_commands import RecordToken
from girginosvm.features.access.grant.commands import GrantAccess
from girginosvm.state import sqlite
from girginosvm.state.reader import Reader
from tests.support.customer_cluster import CustomerCluster

_ID = "printf('%08x-0000-4000-8000-%012x', k * 2654435761 % 4294967296, k)"
_NAMES = {"vm": "v.id", "project": "v.project", "customer": "v.customer", "id": _ID}
_OF_ENTRY = "1000 + k / 2"  # so that a page can end inside an entry
_MESSAGE = "json_object('code', 'text', 'values', json_object())"
# Each table that grows with time, and its values. Further columns are 0 or empty, and times are k.
HISTORY = {
    "event": {
        "log_index": _OF_ENTRY,
        "n": "k % 2",
        "kind": "iif(k % 7, 'vm.start-asked', 'tenant.signed-in')",
        "noun": "iif(k % 7, 'vm', 'customer')",
        "subject_id": "iif(k % 7, v.id, v.customer)",
        "fields": "'{}'",
        "chain": "x''",
    },
    "operation": {
        "kind": "'vm.start'",
        "noun": "'vm'",
        "subject_id": "v.id || iif(k % 3, '', '/task')",
        "state": "'done'",
    },
    "vm_backup": {"destination": "'nas'", "spec": "'{}'", "consistency": "'crash'", "vm_deleted_at_ms": "0"},
    "deleted_backup": {
        "destination": "'nas'",
        "kind": "'vm'",
        "listed_row": "json_object('size_bytes', 1, 'project', v.project, 'policy', '')",
    },
    "alert": {"resource": "'vm'", "object": "v.id", "severity": "'warning'", "message": _MESSAGE, "advice": _MESSAGE},
    "lease_history": {"text": "'192.0.2.' || k"},
    "usage_interval": {"object": "v.id", "kind": "'vm'"},
    "availability_interval": {},
    "traffic": {},
}


class HistoryCluster(CustomerCluster):
    """The team and the tenant have the project acme. The project beta is foreign to them."""

    def __init__(self, *, level: int = 0, vms: int = 2) -> None:
        super().__init__(level=level or 5)
        self.vms = [self.add_vm(f"{project}{n}", project) for project in ("acme", "beta") for n in range(vms)]
        token = self.run(RecordToken(name="team", role="none", token_hash="a" * 64))["token"]
        self.run(GrantAccess(who="team", project=self.id("project", "acme"), role="admin"))
        self.team = Actor("token", token, "team", Role.NONE, project_role=Role.ADMIN)
        self.tenant = Tenant(customer=self.acme, user="u", name="ada", role=TenantRole.OWNER)
        self._rows = 0

    def add_history(self, project: str, count: int, tables: tuple[str, ...] = tuple(HISTORY)) -> None:
        """Add rows about the VMs of a project, which are newer than all before."""
        db = sqlite.open_writer(self.engine.path)
        with db:
            db.execute(
                "CREATE TEMP TABLE v AS SELECT row_number() OVER () - 1 AS number, count(*) OVER () AS count, vm.id, "
                "project, customer FROM vm JOIN project p ON p.name = project WHERE project = ?",
                (project,),
            )
            for table in tables:
                values = _values(db.execute("SELECT name, type FROM pragma_table_info(?)", (table,)), HISTORY[table])
                db.execute(
                    "WITH RECURSIVE c(k) AS (SELECT ?1 + 1 UNION ALL SELECT k + 1 FROM c WHERE k < ?1 + ?2) "
                    f"INSERT INTO {table} SELECT {values} FROM c CROSS JOIN v ON v.number = k % v.count",
                    (self._rows, count),
                )
        db.close()
        self._rows += count

    def reader_of(self, actor: Actor | None) -> Reader:
        """Return the reader of a team, or of an administrator."""
        reader = self.engine.reader
        if actor:
            reader.role = actor.role
            limit_reader(reader, actor, "event.read")
        return reader

    def fetch(self, who: str, query: Any) -> Any:
        """Answer a query for the `administrator`, the `team` or the `tenant`."""
        if who == "tenant":
            return query.fetch(self.engine.reader, self.tenant)
        return query.fetch(self.reader_of(self.team if who == "team" else None))


def _values(columns: Any, given: dict[str, str]) -> str:
    named = _NAMES | {"created_index": _OF_ENTRY} | given
    return ", ".join(
        named.get(name, "k" if name.endswith("_ms") else "0" if kind == "INTEGER" else "''") for name, kind in columns
    )
