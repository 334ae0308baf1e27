"""These commands create the cluster, store its key's fingerprint, raise its feature level, and recover it."""

from typing import Annotated, Any, Final

from girginosvm.core import feature_levels
from girginosvm.core.action import AgentRequest, Command, action
from girginosvm.core.errors import Conflict, PreconditionFailed
from girginosvm.core.fields import NameOrId, field
from girginosvm.core.texts.messages import Message, event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.core.texts.stored_messages import encode_message
from girginosvm.features.access.center import service as centers
from girginosvm.features.access.vm_defaults.service import store_first_defaults
from girginosvm.features.administration.cluster import responses
from girginosvm.features.administration.event import service as events
from girginosvm.features.cluster.membership import service as membership
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.cluster.operation import service as operations
from girginosvm.features.ha.failover.policy import disarm_after_recovery
from girginosvm.features.network.network.commands import AddNetwork
from girginosvm.features.shared.update_turns import holds_level
from girginosvm.features.storage.pool.commands import AddPool
from girginosvm.features.storage.shared_pool import service as shared_pools
from girginosvm.features.vm.migration.node_removal import end_migrations_of
from girginosvm.state import restores
from girginosvm.state.schema_changes import SchemaStep
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

Ids = Annotated[tuple[str, ...], field("Member IDs.", max_length=1000)]
_MAX_EVENT_LENGTH: Final = 2000


@action(
    "POST /v1/cluster/found",
    permission="cluster.report",
    summary="Create a cluster with one node",
    audit="create the cluster",
    response=dict[str, bool],
    name="FoundCluster",
)
class InitCluster(Command, frozen=True, kw_only=True):
    """A node does this at its first start. It creates the storage pool and the network ``default``, and sets how long
    events and operations are kept."""

    pool_path: Annotated[str, field("Directory of the storage pool.", max_length=255)]
    reserve_percent: Annotated[int, field("Share of the pool that is kept free, in percent.", ge=0, le=90)] = 5
    nat_cidr: Annotated[str, field("Address range of the NAT network.", max_length=18)] = "192.168.196.0/24"
    nat_gateway: Annotated[str, field("Address of the node in the NAT network.", max_length=15)] = "192.168.196.1"
    event_days: events.EventDays = 400
    operation_days: events.OperationDays = 90

    def apply(self, tx: Tx) -> dict[str, bool]:
        if tx.one("SELECT 1 FROM event WHERE kind = 'cluster.founded' LIMIT 1"):
            raise Conflict("founded", phrase("the cluster already exists"))
        AddPool(name="default", path=self.pool_path, reserve_percent=self.reserve_percent).apply(tx)
        AddNetwork(
            name="default",
            kind="nat",
            bridge="br-nat",
            cidr=self.nat_cidr,
            gateway=self.nat_gateway,
        ).apply(tx)
        store_first_defaults(tx, pool="default", network="default")
        events.set_retention(tx, events.Retention(self.event_days, self.operation_days))
        tx.event("cluster.founded", "cluster", tx.node, event_text("cluster.founded"))
        return {"founded": True}


@action(
    "POST /v1/cluster/key-mark",
    permission="cluster.report",
    summary="Store the fingerprint of the cluster key",
    audit="store the fingerprint of the cluster key",
    response=dict[str, bool],
    name="RecordKeyMark",
)
class StoreKeyFingerprint(Command, frozen=True, kw_only=True):
    """The cluster key encrypts all secrets. With its fingerprint, a node notices at its start that it has another key,
    and not only when it needs a secret."""

    mark: Annotated[str, field("Fingerprint of the key.", min_length=64, max_length=64)]

    def apply(self, tx: Tx) -> dict[str, bool]:
        stored = tx.value("SELECT mark FROM cluster_key WHERE one = ?", (1,))
        if stored is None:
            tx.insert("cluster_key", one=1, mark=self.mark)
            return {"recorded": True}
        if stored != self.mark:
            raise Conflict(
                "cluster-key-damaged",
                phrase("the secrets of this cluster are encrypted with another cluster key than this node's"),
            )
        return {"recorded": False}


@action(
    "POST /v1/cluster/level",
    permission="cluster.report",
    summary="Raise the feature level of the cluster",
    audit="raise the feature level to {level}",
    response=dict[str, Any],
    name="RaiseLevel",
)
class RaiseFeatureLevel(Command, frozen=True, kw_only=True):
    """The leader does this once all nodes support the new level. A node with an older release applies no further
    changes until it is upgraded."""

    level: Annotated[int, field("The new feature level.", ge=1, le=1_000_000)]
    voters: Ids
    reached: Ids
    steps: Annotated[tuple[SchemaStep, ...], field("The migrations of that level.", max_length=1000)]

    def apply(self, tx: Tx) -> dict[str, Any]:
        if self.level <= tx.level:
            raise PreconditionFailed(
                "level-passed", phrase("the cluster already has feature level {level}", level=tx.level)
            )
        if holds_level(tx):
            raise Conflict("level-held", feature_levels.held_by_update(tx.level).message)
        decision = feature_levels.decide_level(
            tx.level, nodes.node_releases(tx), frozenset(self.voters), tx.log_time_ms, reached=frozenset(self.reached)
        )
        if decision.level < self.level:
            raise Conflict("level-held", decision.message)
        migrations = tx.raise_level(self.level, self.steps)
        text = event_text("cluster.level-raised", level=self.level, why=[decision.message])
        tx.event(
            "cluster.level-raised",
            "cluster",
            "",
            encode_message(text, tx.level, max_length=_MAX_EVENT_LENGTH),
            level=self.level,
            migrations=migrations,
        )
        return {"level": self.level, "migrations": migrations}


@action(
    "POST /v1/cluster/recovered",
    permission="cluster.report",
    summary="Record the recovery of the cluster on one node",
    audit="recover the cluster on node {member}",
    response=dict[str, bool],
)
class RecordRecovery(Command, frozen=True, kw_only=True):
    """This is the first log entry after a recovery. All other nodes were removed; they can join again as new members.
    Their VMs stay in the database until their host joins again, or until `cluster remove` deletes them."""

    member: Annotated[str, field("Member ID of the node that continues the cluster.", max_length=64)]
    recovery: Annotated[str, field("ID of this recovery.", max_length=36)]
    gone: Annotated[tuple[responses.LostMember, ...], field("Nodes that are lost for good.", max_length=300)]
    rejoin: Annotated[
        tuple[responses.LostMember, ...], field("Nodes that are not lost and have to join again.", max_length=300)
    ] = ()
    last_index: Annotated[int, field("Index of the last log entry before the recovery.", ge=0)]
    last_term: Annotated[int, field("Term of that entry.", ge=0)]
    proof: Annotated[str, field("The operator's reason: how it is known that the nodes are lost.", max_length=1000)]

    def apply(self, tx: Tx) -> dict[str, bool]:
        nodes.require_own_node(tx, self.member)
        if tx.one("SELECT 1 FROM event WHERE noun = 'cluster' AND subject_id = ? LIMIT 1", (self.recovery,)):
            return {"recorded": False}
        others = tx.column("SELECT id FROM member WHERE id <> ? ORDER BY id", (self.member,))
        names = {member.id: member.name for member in (*self.gone, *self.rejoin)}
        closed_centers = []
        for member in (*names, *(member for member in others if member not in names)):
            membership.mark_lost(tx, member, names)
            if centers.close_center(tx, member):
                closed_centers.append(nodes.node_name(tx, member))
            nodes.mark_unreachable(tx, member)
            _end_work_of(tx, member)
        disarm_after_recovery(tx)
        shared_pools.unclaim(tx)
        restores.withdraw_orders(tx)
        incarnation = tx.start_new_incarnation()
        values: dict[str, str | int | list[Message]] = {
            "names": _join_names(self.gone),
            "index": self.last_index,
            "term": self.last_term,
            "others": _join_names(self.rejoin),
            "centers": ", ".join(closed_centers),
            "proof": self.proof,
        }
        code = "cluster.recovered"
        if self.rejoin or closed_centers:
            code += ".both" if self.rejoin and closed_centers else ".rejoin" if self.rejoin else ".center"
        text = event_text(code, **values)
        tx.event(
            "cluster.recovered",
            "cluster",
            self.recovery,
            encode_message(text, tx.level, max_length=_MAX_EVENT_LENGTH),
            gone=[member.id for member in self.gone],
            rejoin=[member.id for member in self.rejoin],
            last_index=self.last_index,
            last_term=self.last_term,
            incarnation=incarnation,
            proof=self.proof,
        )
        return {"recorded": True}


@since(level=3)
def _end_work_of(tx: Tx, node: str) -> None:
    """End what waits for a former member. Even if its host joins again, it has missed all later entries."""
    end_migrations_of(tx, node)
    with tx.as_version(2):
        operations.fail_operations_of(tx, node)
    for vm in tx.column("SELECT id FROM vm WHERE node = ? ORDER BY id", (node,)):
        operations.fail_operations_of_vm(tx, vm, "node-removed", phrase("its node was removed from the cluster"))


def _join_names(members: tuple[responses.LostMember, ...]) -> str:
    return ", ".join(member.name for member in members)


@action(
    "POST /v1/cluster/recover",
    cli="cluster recover",
    permission="cluster.recover",
    summary="Recover the cluster on one surviving node after a permanent loss of quorum",
    response=responses.Recovery,
    status=200,
    examples=(
        "girginosvm cluster recover",
        "girginosvm cluster recover --lost-node n2 --proof ticket-4711:n2-disk-destroyed",
    ),
)
class RecoverCluster(AgentRequest, frozen=True, kw_only=True):
    """Use this only if the lost nodes will never run again: if they do, there are two clusters, and changes in one are
    missing in the other. Run it as root on the surviving node. Without options it changes nothing: it shows which nodes
    vote and are reachable, which changes may be lost, and the command that starts the recovery. Running VMs are not
    affected."""

    other_statuses = ((202, "The recovery has begun."),)

    without: Annotated[
        tuple[NameOrId, ...],
        field(
            "A node that is lost for good.", flag="lost-node", former_flag="without", resource="member", max_length=300
        ),
    ] = ()
    proof: Annotated[
        str,
        field(
            "How you know that these nodes are lost for good; kept in the event log. At least 10 characters.",
            max_length=1000,
        ),
    ] = ""
    i_am_sure: Annotated[
        str, field("Instead of --proof: the sentence that this command shows without options.", max_length=1000)
    ] = ""
    dry_run: Annotated[bool, field("Change nothing; show the effect.")] = False
