"""The maintenance that a cancelled run leaves. The next run on that host takes it over, and ends it."""

from __future__ import annotations

from girginosvm.features.administration.host_run.service import maintenance_since_ms
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since


def left_maintenances(db: Database) -> dict[str, int]:
    """Return, by node, when each maintenance has begun that a run has left. Call it while no run is open."""
    if not db.has_table("host_left_in_maintenance"):
        return {}
    begun: dict[str, int] = db.mapping("SELECT node, cordon_at_ms FROM host_left_in_maintenance ORDER BY node")
    begun |= db.mapping(
        "SELECT node, cordon_at_ms FROM host_turn WHERE cordon_at_ms > 0 AND step <> 'done' ORDER BY node"
    )
    return {node: at_ms for node, at_ms in begun.items() if maintenance_since_ms(db, node) == at_ms}


@since(level=5)
def remember_maintenances(tx: Tx) -> None:
    """Keep what the last run has left, before a new run deletes its rows."""
    left = left_maintenances(tx)
    tx.execute("DELETE FROM host_left_in_maintenance WHERE true")
    for node, at_ms in left.items():
        tx.insert("host_left_in_maintenance", node=node, cordon_at_ms=at_ms)


@since(level=5)
def take_over_maintenances(tx: Tx) -> None:
    """Give the hosts of a new run the maintenances that earlier runs have left. Such a host counts as untested."""
    tx.execute(
        "UPDATE host_turn SET is_unverified = 1, cordon_at_ms = earlier.cordon_at_ms "
        "FROM host_left_in_maintenance earlier WHERE earlier.node = host_turn.node"
    )
    tx.execute("DELETE FROM host_left_in_maintenance WHERE node IN (SELECT node FROM host_turn)")
