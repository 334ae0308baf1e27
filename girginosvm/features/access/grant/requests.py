"""These requests list and explain who has which role."""

from __future__ import annotations

from typing import Final

import msgspec

from girginosvm.core.action import AgentRequest, ListQuery, action
from girginosvm.core.fields import VmRef
from girginosvm.features.access.grant.holders import Who
from girginosvm.features.access.grant.responses import AccessExplanation, Grant, Grants, OwnAccess
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.state.pagination import fetch_page
from girginosvm.state.reader import Reader

_IN_PROJECTS: Final = """SELECT g.id, g.created_index,
  coalesce(user.email, 'token:' || token.name, 'group:' || holder) AS who, kind, g.role, 'project' AS scope, project,
  granted_by, granted_at_ms FROM access_grant g
  LEFT JOIN user ON user.id = holder LEFT JOIN token ON token.id = holder"""
_IN_CLUSTER: Final = """
UNION ALL SELECT id, created_index, email, 'user', role, 'cluster', '', '', 0 FROM user WHERE role <> 'none'
UNION ALL SELECT id, created_index, 'token:' || name, 'token', role, 'cluster', '', created_by, created_at_ms FROM token
  WHERE role <> 'none' AND revoked_at_ms IS NULL AND (expires_at_ms IS NULL OR expires_at_ms > {now:d})
UNION ALL SELECT p.id || '/' || entry.key, created_index, 'group:' || name || '/' || (entry.value ->> 'group'), 'group',
  entry.value ->> 'role', 'cluster', '', '', 0 FROM identity_provider p, json_each(settings, '$.roles') entry"""
_COLUMNS: Final = {name: name for name in ("id", "who", "kind", "role", "scope", "project", "granted_by")} | {
    "granted_at": "granted_at_ms"
}


@action(
    "GET /v1/access",
    cli="access list",
    permission="access.read",
    summary="List who has which role, and where",
    response=Grants,
    examples=("girginosvm access list --filter project=shop",),
)
class ListGrants(ListQuery, frozen=True, kw_only=True):
    """Administrators of a project see the grants in that project. Administrators of the cluster also see the roles that
    apply to all projects.
    """

    def fetch(self, reader: Reader) -> Grants:
        sql = _IN_PROJECTS if reader.row_filter else _IN_PROJECTS + _IN_CLUSTER.format(now=reader.log_time_ms)
        rows, cursor = fetch_page(reader, sql, _COLUMNS, msgspec.structs.replace(self, sort=self.sort or "who"))
        items = [
            msgspec.convert(row | {"granted_at": rfc3339(at_ms) if (at_ms := row["granted_at_ms"]) else None}, Grant)
            for row in rows
        ]
        return Grants(items, cursor, reader.applied_index)


@action(
    "GET /v1/access/explanation",
    cli="access explain",
    permission="access.read",
    summary="Show what a user, group or token may do with a VM, and why",
    response=AccessExplanation,
    positionals=("who", "vm"),
    examples=("girginosvm access explain ada@example.org shop/web01",),
)
class ExplainAccess(AgentRequest, frozen=True, kw_only=True):
    """Uses the groups that the user had at the last sign-in."""

    who: Who
    vm: VmRef


@action("GET /v1/access/own", permission="self.read", summary="Show your roles in single projects", response=OwnAccess)
class ShowOwnAccess(AgentRequest, frozen=True, kw_only=True):
    """A client can use the answer to offer only the actions that you may run."""
