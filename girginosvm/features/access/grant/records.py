"""Reads the grants of users, groups and API tokens, and deletes them with their holders."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

import msgspec

from girginosvm.core.access import RANKED_ROLES, Actor, Role, is_allowed
from girginosvm.state.records import Database, Record
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

# The grants of the holder ?1, with those of its groups.
GRANTS_OF: Final = "access_grant WHERE holder IN (SELECT ?1 UNION ALL SELECT holder FROM user_group WHERE user = ?1)"
_OF_PROVIDER: Final = "holder > ?1 || '/' AND holder < ?1 || '0'"  # "0" follows "/"
# Whether ?1 is a user without a second factor. Users of OpenID Connect need none: their provider decides that.
LACKS_SECOND_FACTOR: Final = """EXISTS (SELECT 1 FROM user WHERE id = ?1)
  AND NOT EXISTS (SELECT 1 FROM second_factor WHERE user = ?1 AND confirmed)
  AND NOT EXISTS (SELECT 1 FROM passkey WHERE user = ?1)
  AND NOT EXISTS (SELECT 1 FROM external_user WHERE user = ?1 AND login = '')"""


class StoredGrant(Record, frozen=True, kw_only=True):
    """A role in one project."""

    kind: str
    holder: str
    project: str
    role: Role


def grants_of(db: Database, holder: str) -> list[StoredGrant]:
    """Return the grants of a holder. A user also has those of the user's groups."""
    return db.load(StoredGrant, f"SELECT * FROM {GRANTS_OF} ORDER BY project, holder", (holder,))


def waiting_grants(db: Database, holder: str) -> list[StoredGrant]:
    """Return the grants whose role requires a second factor that their user has not set up."""
    waits = f"role IN (SELECT role FROM second_factor_role) AND {LACKS_SECOND_FACTOR}"
    return db.load(StoredGrant, f"SELECT * FROM {GRANTS_OF} AND {waits} ORDER BY project, holder", (holder,))


@since(level=5, before=grants_of)
def _grants_that_hold(db: Database, holder: str) -> list[StoredGrant]:
    waiting = waiting_grants(db, holder)
    return [grant for grant in grants_of(db, holder) if grant not in waiting]


def _all_grants_or_none(db: Database, user: str) -> list[StoredGrant]:
    """The log of level 4 cannot leave out a single grant, so all wait with it."""
    return [] if waiting_grants(db, user) else grants_of(db, user)


@since(level=5, before=_all_grants_or_none)
def usable_grants(db: Database, holder: str) -> list[StoredGrant]:
    """Return the grants of a holder that do not wait for a second factor."""
    return _grants_that_hold(db, holder)


def highest_role(db: Database, holder: str) -> Role | msgspec.UnsetType:
    """Return the highest role that a user or an API token can use in a single project, if any."""
    roles = [grant.role for grant in usable_grants(db, holder)]
    return max(roles, key=RANKED_ROLES.index) if roles else msgspec.UNSET


def project_roles(db: Database, actor: Actor) -> dict[str, Role]:
    """Return the actor's role in each project in which it has a grant. None is above ``actor.project_role``."""
    if not actor.project_role:
        return {}
    grants = sorted(_grants_that_hold(db, actor.id), key=lambda grant: (grant.project, RANKED_ROLES.index(grant.role)))
    return {grant.project: min(grant.role, actor.project_role, key=RANKED_ROLES.index) for grant in grants}


def projects_with(db: Database, actor: Actor, permission: str) -> tuple[str, ...]:
    """Return the projects in which a grant gives the actor this permission."""
    return tuple(project for project, role in project_roles(db, actor).items() if is_allowed(role, permission))


def vms_with(db: Database, actor: Actor, permission: str) -> dict[str, str]:
    """Return the node of each VM for which a grant gives the actor this permission."""
    sql = "SELECT id, node FROM vm WHERE project IN (SELECT value FROM json_each(?)) ORDER BY id"
    return db.mapping(sql, (msgspec.json.encode(projects_with(db, actor, permission)).decode(),))


def groups_with_grants(db: Database, provider: str) -> list[str]:
    """Return those groups of an identity provider that have a grant."""
    holders = db.column(f"SELECT DISTINCT holder FROM access_grant WHERE {_OF_PROVIDER} ORDER BY holder", (provider,))
    return [holder.partition("/")[2] for holder in holders]


def set_groups(tx: Tx, user: str, provider: str, groups: Iterable[str]) -> None:
    """Replace the groups through which a user has grants."""
    tx.execute("DELETE FROM user_group WHERE user = ?", (user,))
    for group in dict.fromkeys(groups):
        tx.insert("user_group", user=user, holder=f"{provider}/{group}")


def delete_grants_of(tx: Tx, holder: str) -> None:
    """Delete the grants of a user or an API token."""
    tx.execute("DELETE FROM access_grant WHERE holder = ?", (holder,))
    tx.execute("DELETE FROM user_group WHERE user = ?", (holder,))


def delete_grants_of_groups(tx: Tx, provider: str) -> None:
    """Delete the grants of all groups of an identity provider. A later provider of that name must not get them."""
    tx.execute(f"DELETE FROM access_grant WHERE {_OF_PROVIDER}", (provider,))
