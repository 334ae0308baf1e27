"""Commands with which nodes record, fence and forget the clients of shared pools.

No client of Ceph writes before ``RecordClients`` has accepted it, and that fails once its VM has another node. So a
takeover knows every client that it has to shut out, also one that Ceph itself has forgotten.
"""

from __future__ import annotations

from typing import Annotated, Final

import msgspec

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Conflict, PreconditionFailed, SafetyCheckFailed
from girginosvm.core.fields import field
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.replication.protection.commands import Node, Vm
from girginosvm.features.replication.shared_disks import service
from girginosvm.features.replication.shared_disks.records import Client, awaited_clients, load_clients, pools_of
from girginosvm.features.storage.pool import service as storage
from girginosvm.features.storage.shared_pool.service import is_claimed, unclaimed_reason
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx

MAX_CLIENTS: Final = 500  # in one command
_KEY: Final = "vm = ? AND pool = ? AND address = ? AND generation = ?"


class ClientKey(msgspec.Struct, frozen=True):
    """A client of a shared pool. ``vm`` is empty for the process of the pool, and ``generation`` is 0 on Ceph."""

    vm: Annotated[str, msgspec.Meta(max_length=64)]
    pool: Annotated[str, msgspec.Meta(max_length=64)]
    address: Annotated[str, msgspec.Meta(min_length=1, max_length=100)]
    generation: Annotated[int, msgspec.Meta(ge=0, le=2**48)] = 0


Clients = Annotated[tuple[ClientKey, ...], field("The clients.", max_length=MAX_CLIENTS)]


def key_of(client: Client) -> ClientKey:
    """Return how commands name a client."""
    return ClientKey(client.vm, client.pool, client.address, client.generation)


def may_have_guest(db: Database, vm: str, node: str) -> bool:
    """Return whether a VM is on a node, or migrates to it. While it is handed over, no node may start it."""
    sql = (
        "SELECT 1 FROM vm WHERE id = ?1 AND ?2 IN (node, (SELECT target FROM vm_migration WHERE vm = ?1)) "
        "AND NOT EXISTS (SELECT 1 FROM vm_handover WHERE vm = ?1)"
    )
    return db.one(sql, (vm, node)) is not None


@action(
    "POST /v1/nodes/{node}/disk-clients",
    permission="replica.report",
    summary="Record clients of shared pools before they write",
    audit="record clients of node {node} in shared pools",
    response=dict[str, bool],
    levels=(4,),
)
class RecordClients(Command, frozen=True, kw_only=True):
    """They are not accepted while a client of another node has neither ended nor been fenced. Without clients, the
    entry begins the fence of the VM's former nodes, and confirms that this node may start the VM."""

    node: Node
    vm: Vm = ""
    clients: Clients = ()
    lock_owners: Annotated[tuple[ClientKey, ...], field("Who has locked its disks.", max_length=MAX_CLIENTS)] = ()

    def apply(self, tx: Tx) -> dict[str, bool]:
        nodes.require_own_node(tx, self.node)
        nodes.get_node(tx, self.node)
        for pool in (*(storage.get_pool(tx, client.pool) for client in self.clients), *pools_of(tx, self.vm)):
            if not is_claimed(tx, pool.id):
                raise SafetyCheckFailed("pool-unclaimed", unclaimed_reason(pool.name))
        service.fence_lost_nodes(tx)
        if self.vm:
            self._require_own_vm(tx)
            service.fence_other_nodes(tx, self.vm)
            if any(not client.has_ended for client in awaited_clients(tx, self.vm)):
                return {"accepted": False}
        for client in self.clients:
            self._insert(tx, client)
        for owner in self.lock_owners:
            self._require_known(tx, owner)
        return {"accepted": True}

    def _require_own_vm(self, tx: Tx) -> None:
        if not may_have_guest(tx, self.vm, self.node):
            detail = phrase("VM {vm} is no longer on node {node}", vm=self.vm, node=nodes.node_name(tx, self.node))
            raise PreconditionFailed("generation-stale", detail)

    def _insert(self, tx: Tx, client: ClientKey) -> None:
        key = (self.vm, client.pool, client.address)
        known = load_clients(tx, "c.vm = ? AND c.pool = ? AND c.address = ?", *key)
        if not known:
            columns = {"pool": client.pool, "address": client.address, "since_ms": tx.log_time_ms}
            tx.insert("disk_client", vm=self.vm, node=self.node, state="open", **columns)
        elif known[0].state != "open" and not known[0].has_ended:  # Ceph lists one that has ended for another 30 s
            detail = phrase("the client {address} of Ceph was fenced, and may not write again", address=client.address)
            raise Conflict("disk-not-fenced", detail)

    def _require_known(self, tx: Tx, owner: ClientKey) -> None:
        if not load_clients(tx, "c.pool = ? AND c.address = ?", owner.pool, owner.address):
            detail = phrase(
                "the client {address} of Ceph has locked a disk of the VM, and does not belong to this cluster",
                address=owner.address,
            )
            hint = phrase("end that program; if its host is off for good, remove its lock with: rbd lock rm")
            raise Conflict("disk-client-unknown", detail, hint=hint)


@action(
    "POST /v1/nodes/{node}/disk-clients/fenced",
    permission="replica.report",
    summary="Report that clients of shared pools can no longer write, or why they still can",
    audit="report a fence of node {node} in a shared pool",
    response=dict[str, int],
    levels=(4,),
)
class ReportFence(Command, frozen=True, kw_only=True):
    """Sent when Ceph has them on its blocklist and their locks are broken, or when the locks on NFS are free."""

    node: Node
    clients: Clients
    problem: Annotated[str, field("Why the fence is not complete; empty if it is.", max_length=1000)] = ""

    def apply(self, tx: Tx) -> dict[str, int]:
        nodes.require_own_node(tx, self.node)
        count, where = 0, f"WHERE {_KEY} AND state = 'fencing'"
        for client in self.clients:
            key = msgspec.structs.astuple(client)
            if self.problem:
                tx.execute(f"UPDATE disk_client SET problem = ? {where}", (self.problem, *key))
            elif client.generation:  # a lock that has ended leaves nothing to release
                count += tx.execute(f"DELETE FROM disk_client {where}", key)
            else:
                count += tx.execute(f"UPDATE disk_client SET state = 'fenced', problem = '' {where}", key)
        return {"clients": count}


@action(
    "POST /v1/nodes/{node}/disk-clients/ended",
    permission="replica.report",
    summary="Report that the processes of clients of Ceph have ended",
    audit="report the end of clients of node {node} in shared pools",
    response=dict[str, str],
    levels=(4,),
)
class ReportClientsEnded(Command, frozen=True, kw_only=True):
    """Only their own node can know that. Those that were fenced stay recorded until they are off the blocklist."""

    node: Node
    clients: Clients = ()
    killed: Annotated[
        tuple[ClientKey, ...], field("Further ones that Ceph still lists. They are fenced.", max_length=MAX_CLIENTS)
    ] = ()
    released: Annotated[
        tuple[ClientKey, ...], field("Earlier ones that are off the blocklist now.", max_length=MAX_CLIENTS)
    ] = ()

    def apply(self, tx: Tx) -> dict[str, str]:
        nodes.require_own_node(tx, self.node)
        for clients, statement, condition in (
            (self.killed, f"UPDATE disk_client SET state = 'fencing', since_ms = {tx.log_time_ms}", "state = 'open'"),
            (self.clients, "DELETE FROM disk_client", "state = 'open'"),
            ((*self.clients, *self.killed), "UPDATE disk_client SET has_ended = 1", "generation = 0"),
            (self.released, "DELETE FROM disk_client", "state = 'fenced' AND has_ended"),
        ):
            for client in clients:
                sql = f"{statement} WHERE {_KEY} AND node = ? AND {condition}"
                tx.execute(sql, (*msgspec.structs.astuple(client), self.node))
        return {"node": self.node}
