"""Says who has caused an event or an operation.

Tenants choose their own e-mail addresses, and nobody verifies them. So operators see a tenant as ``CUSTOMER/ADDRESS``,
which cannot be taken for one of their own users.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from girginosvm.core.access import TENANT_KIND
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

_TENANT_PREFIX: Final = f"{TENANT_KIND}:"


class ShownActor(NamedTuple):
    """An actor as operators see it. ``customer`` is that of a tenant: its name, or its ID once it is deleted."""

    name: str
    kind: str
    customer: str = ""


def actor_kind(db: Database, actor: str, name: str) -> str:
    """Return the kind of the actor with this ID: root, user, token, tenant, node or system."""
    if actor in ("local", "system"):
        return "root" if actor == "local" else actor
    if actor.startswith(_TENANT_PREFIX):
        return TENANT_KIND
    if actor == "sign-in" and "@" in name:  # proposed by a node after it checked the user's password or session
        return "user"
    if actor.startswith("node:") or actor in ("sign-in", "membership"):
        return "node"
    return "token" if db.one("SELECT 1 FROM token WHERE id = ?", (actor,)) else "user"


def show_actor(db: Database, actor: str, name: str) -> ShownActor:
    """Describe the actor with this ID and stored name. Without an ID, its kind is unknown and stays empty."""
    if not actor.startswith(_TENANT_PREFIX):
        return ShownActor(name, actor and actor_kind(db, actor, name))
    customer = actor.split(":")[1]
    customer = db.value("SELECT name FROM customer WHERE id = ?", (customer,)) or customer
    return ShownActor(f"{customer}/{name}", TENANT_KIND, customer)


@since(level=4, before=lambda tx: tx.actor.name)
def sender_name(tx: Tx) -> str:
    """Return the name of a command's actor, for a text or a column that is stored without the actor's ID."""
    return show_actor(tx, tx.actor.id, tx.actor.name).name


def actor_columns(id_column: str, name_column: str) -> dict[str, str]:
    """Return the SQL for the fields ``actor`` and ``actor_customer`` of a list, with the values of ``show_actor``."""
    is_tenant = f"{id_column} GLOB '{_TENANT_PREFIX}*'"
    rest = f"substr({id_column}, {len(_TENANT_PREFIX) + 1})"
    customer_id = f"substr({rest}, 1, instr({rest}, ':') - 1)"
    customer = f"ifnull((SELECT c.name FROM customer c WHERE c.id = {customer_id}), {customer_id})"
    return {
        "actor": f"iif({is_tenant}, {customer} || '/' || {name_column}, {name_column})",
        "actor_customer": f"iif({is_tenant}, {customer}, '')",
    }
