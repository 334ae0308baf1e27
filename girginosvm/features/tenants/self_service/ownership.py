"""Tells what belongs to a customer. Routes and the check in ``apply`` ask the same functions."""

from __future__ import annotations

from typing import Final

from girginosvm.core.action import Command
from girginosvm.core.errors import NotFound
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.customer.service import OF_CUSTOMER
from girginosvm.features.access.portal.service import has_strict_contracts
from girginosvm.features.network.network.records import Network
from girginosvm.features.tenants.self_service.offer_service import offered
from girginosvm.features.vm.snapshot.records import StoredSnapshot
from girginosvm.features.vm.snapshot.service import append_id_to_name, snapshots_of
from girginosvm.state.reader import Reader
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx

_SUFFIX_DIGITS: Final = 8
MAX_VPC_NAME_LENGTH: Final = 63 - 1 - _SUFFIX_DIGITS


def date_new_owners(tx: Tx, command: Command) -> None:
    """Record that the VMs which this command has given to a customer are its own from now on."""
    tx.execute("UPDATE vm_owner SET since_index = ?, since_ms = ? WHERE since_index = 0", (tx.index, tx.log_time_ms))


def owns_project(db: Database, customer: str, project: str) -> bool:
    """Return whether the project with this name belongs to a customer."""
    return db.one("SELECT 1 FROM project WHERE name = ? AND customer = ?", (project, customer)) is not None


def owns_vm(db: Database, customer: str, vm: str) -> bool:
    """Return whether the VM with this ID exists and belongs to a customer."""
    return db.one(f"SELECT 1 FROM vm WHERE id = ? AND {OF_CUSTOMER}", (vm, customer)) is not None


def is_sold_by_provider(db: Reader | Tx, vm: str) -> bool:
    """Return whether only the provider may resize or delete a VM: its billing system would not learn of that."""
    return has_strict_contracts(db) and bool(db.value("SELECT external_id FROM vm WHERE id = ?", (vm,)))


def own_snapshots(db: Reader | Tx, vm: str) -> list[StoredSnapshot]:
    """Return the snapshots that a VM has got since it belongs to its customer, the oldest first."""
    since_index = db.value("SELECT since_index FROM vm_owner WHERE vm = ?", (vm,))
    return [row for row in snapshots_of(db, vm) if since_index is not None and row.created_index >= since_index]


def get_own_snapshot(db: Reader | Tx, vm: str, name: str) -> StoredSnapshot:
    """Return a snapshot of the VM's present customer by its name or ID. Raises NotFound ``snapshot-missing``."""
    for row in own_snapshots(db, vm):
        if name in (row.name, row.id):
            return row
    raise NotFound("snapshot-missing", phrase("there is no such snapshot"))


def free_snapshot_name(tx: Tx, vm: str, name: str) -> None:
    """Rename the snapshot with this name if it is hidden from the VM's customer, who can then use the name."""
    if all(row.name != name for row in own_snapshots(tx, vm)):
        append_id_to_name(tx, vm, name)


def vpcs_of(db: Database, customer: str) -> list[Network]:
    """Return the VPCs of a customer, by name."""
    return [network for network in _own_networks(db, customer) if network.kind == "vpc"]


def usable_networks(db: Database, customer: str) -> list[Network]:
    """Return the networks for new VMs of a customer: those that are offered to it, then those of its projects."""
    sql = "SELECT * FROM network WHERE id = ? AND project = ''"
    shared = [row for network in offered(db, "network", customer) for row in db.load(Network, sql, (network,))]
    return [*shared, *_own_networks(db, customer)]


def _own_networks(db: Database, customer: str) -> list[Network]:
    return db.load(Network, f"SELECT * FROM network WHERE {OF_CUSTOMER} ORDER BY name, id", (customer,))


def stored_vpc_name(name: str, customer: str) -> str:
    """Return the name in the cluster for a tenant's VPC.

    Names of networks are unique in the cluster. With the suffix, no customer takes or discovers the name of another.
    """
    return f"{name}-{customer[-_SUFFIX_DIGITS:]}"


def shown_name(network: Network, customer: str) -> str:
    """Return the name by which the tenants of a customer know a network."""
    return network.name.removesuffix(stored_vpc_name("", customer))
