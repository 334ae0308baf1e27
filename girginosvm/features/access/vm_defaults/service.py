"""Changes the stored defaults."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Literal

import msgspec

from girginosvm.core.errors import Invalid, NotFound, field_error
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.vm_defaults.records import Scope, VmDefaults, stored_defaults
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since


def change_defaults(tx: Tx, scope: Scope, changes: dict[str, str], *, owner: str = "", name: str = "") -> None:
    """Change some defaults of the cluster, or of the project or plan with the ID ``owner``, and log an event.

    ``changes`` has the IDs of pool and network.
    """
    if not changes:
        return
    changes = dict(changes)
    if pool := changes.get("pool"):
        changes["pool"] = _pool_name(tx, pool)
    if network := changes.get("network"):
        changes["network"] = _network_name(tx, network, name if scope == "project" else "")
    _store(tx, scope, owner, msgspec.structs.replace(stored_defaults(tx, scope, owner), **changes))
    what = ", ".join(f"{key}={value or '-'}" for key, value in changes.items())
    text = event_text(f"vm-defaults.changed.{scope}", what=what, **({"name": name} if name else {}))
    tx.event("vm-defaults.changed", scope, owner or tx.node, text)


@since(level=5)
def store_first_defaults(tx: Tx, pool: str, network: str) -> None:
    """Make the first pool and network of a new cluster its defaults."""
    _store(tx, "cluster", "", VmDefaults(pool=pool, network=network))


def forget_plan(tx: Tx, plan: str) -> None:
    """Remove the defaults of a plan, so that a later plan of the same name begins without any."""
    _store(tx, "plan", plan, VmDefaults())


def forget_project(tx: Tx, project: str) -> None:
    """Remove the defaults of a project."""
    _store(tx, "project", project, VmDefaults())


def forget_pool(tx: Tx, pool: str) -> None:
    """Remove a pool from the defaults."""
    _forget(tx, "pool", pool)


def forget_network(tx: Tx, network: str) -> None:
    """Remove a network from the defaults."""
    _forget(tx, "network", network)


def _forget(tx: Tx, kind: Literal["pool", "network"], object_id: str) -> None:
    """Clear the defaults that name an object. The cluster keeps the name "default": scripts create that one again."""
    tx.execute(
        f"UPDATE vm_default SET {kind} = '' WHERE {kind} = (SELECT name FROM {kind} WHERE id = ?) "
        f"AND (scope, {kind}) <> ('cluster', 'default')",
        (object_id,),
    )


@contextmanager
def keeping_defaults(tx: Tx) -> Iterator[None]:
    """Keep the defaults while a pool or network is removed that another one of the same name will replace."""
    rows = tx.all("SELECT pool, network, scope, owner FROM vm_default ORDER BY scope, owner")
    yield
    for row in rows:
        tx.execute("UPDATE vm_default SET pool = ?, network = ? WHERE scope = ? AND owner = ?", tuple(row.values()))


def _store(tx: Tx, scope: Scope, owner: str, defaults: VmDefaults) -> None:
    tx.execute("DELETE FROM vm_default WHERE scope = ? AND owner = ?", (scope, owner))
    if defaults != VmDefaults():
        tx.insert("vm_default", scope=scope, owner=owner, **msgspec.structs.asdict(defaults))


def _pool_name(tx: Tx, pool: str) -> str:
    name: str | None = tx.value("SELECT name FROM pool WHERE id = ?", (pool,))
    if name is None:
        raise NotFound("pool-missing", phrase("there is no storage pool {name}", name=pool))
    return name


def _network_name(tx: Tx, network: str, project: str) -> str:
    row = tx.one("SELECT name, project FROM network WHERE id = ?", (network,))
    if row is None:
        raise NotFound("network-missing", phrase("there is no network {name}", name=network))
    if row["project"] not in ("", project):
        detail = phrase(
            "network {name} belongs to project {project}, and can be the default only of that project",
            name=row["name"],
            project=row["project"],
        )
        raise Invalid("body-invalid", detail, errors=(field_error("/network", detail),))
    return str(row["name"])
