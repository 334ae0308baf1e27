"""These commands let a node use a storage pool again whose disk was replaced."""

from typing import Annotated, Final

from girginosvm.core.action import Command, Query, action
from girginosvm.core.errors import Conflict
from girginosvm.core.fields import NameOrId, field
from girginosvm.core.storage.disks import is_drbd_device_sql
from girginosvm.core.storage.pool_keys import unlock_command
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.cluster.operation import service as operations
from girginosvm.features.storage.pool.responses import AcceptancePreview, DiskAtRisk
from girginosvm.features.storage.pool.service import get_pool
from girginosvm.state.reader import Reader
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

MAX_LOST: Final = 5000  # as many as fit into a command
# The disks that a node has in the pools at a path.
_DISKS: Final = f"""
SELECT d.vm, d.kind, d.path FROM (
  SELECT vm.name AS vm, 'disk' AS kind, path, pool FROM vm JOIN vm_disk ON vm_disk.vm = vm.id
    WHERE node = ?1 AND NOT {is_drbd_device_sql("path")}
  UNION SELECT name, 'copy', backing, pool FROM replica JOIN replica_disk USING (vm) JOIN replica_set USING (vm)
    WHERE node = ?1
  UNION SELECT vm_name, 'retained', path, pool FROM disk_kept WHERE node = ?1
) d JOIN pool ON pool.id = d.pool WHERE pool.path = ?2 ORDER BY d.vm, d.path"""


def _require_problem(db: Reader | Tx, pool_id: str, node_id: str) -> None:
    pool, node = get_pool(db, pool_id), nodes.get_node(db, node_id)
    if not db.value("SELECT problem FROM pool_found WHERE pool = ? AND node = ?", (pool.id, node.id)):
        detail = phrase("storage pool {pool} has no problem on node {node}", pool=pool.name, node=node.name)
        raise Conflict("pool-healthy", detail, hint="girginosvm storage pool list")
    _require_not_locked(db, pool.id, node.id)


@since(level=5)
def _require_not_locked(db: Reader | Tx, pool_id: str, node_id: str) -> None:
    if db.one(
        "SELECT 1 FROM pool_found WHERE pool = ? AND node = ? AND problem_code = 'pool-locked'", (pool_id, node_id)
    ):
        pool, node = get_pool(db, pool_id).name, nodes.node_name(db, node_id)
        detail = phrase("storage pool {pool} is locked on node {node}; unlock it first", pool=pool, node=node)
        raise Conflict("pool-locked", detail, hint=unlock_command(pool, node))


@action(
    "GET /v1/pools/{pool}/nodes/{node}/acceptance",
    permission="pool.read",
    summary="Show which disks may be lost if a node accepts the replaced disk of a storage pool",
    response=AcceptancePreview,
)
class PreviewAcceptance(Query, frozen=True, kw_only=True):
    """Changes nothing. `storage pool accept --dry-run` shows this."""

    pool: Annotated[NameOrId, field("Storage pool, by name or ID.", resource="pool")]
    node: Annotated[NameOrId, field("Node on which the disk was replaced.", resource="node")]

    def fetch(self, reader: Reader) -> AcceptancePreview:
        pool, node, refused = get_pool(reader, self.pool), nodes.get_node(reader, self.node), ""
        try:
            _require_problem(reader, pool.id, node.id)
        except Conflict as error:
            refused = f"{error.detail} ({error.code})"
        rows = reader.all(_DISKS, (node.id, pool.path))
        disks = [DiskAtRisk(vm=row["vm"], kind=row["kind"], path=row["path"]) for row in rows]
        return AcceptancePreview(name=pool.name, node=node.name, lost_unless_on_new_disk=disks, refused=refused)


@action(
    "POST /v1/pools/{pool}/accept",
    cli="storage pool accept",
    permission="pool.create",
    summary="Accept that the disk of a storage pool was replaced on a node",
    audit="accept the disk of storage pool {pool}",
    response=dict[str, str],
    status=202,
    levels=(3,),
    destructive=True,
    preview_path="/v1/pools/{pool}/nodes/{node}/acceptance",
    examples=("girginosvm storage pool accept fast --node node2",),
)
class AcceptPool(Command, frozen=True, kw_only=True):
    """A node does not use a pool that is not mounted, or whose file system or volume group has changed. This command
    accepts the present file system or volume group as the pool. VM disks that are missing there are treated as lost:
    their VMs do not start, and pending deletions of such disks end. Mount the new disk first.
    """

    pool: Annotated[NameOrId, field("Storage pool, by name or ID.", resource="pool")]
    node: Annotated[NameOrId, field("Node on which the disk was replaced.", resource="node")]

    def apply(self, tx: Tx) -> dict[str, str]:
        pool, node = get_pool(tx, self.pool), nodes.get_node(tx, self.node)
        if nodes.unreachable_name(tx, node.id):  # it would accept whatever is mounted after its next boot
            detail = phrase(
                "cannot accept storage pool {pool} now: node {node} is unreachable", pool=pool.name, node=node.name
            )
            raise Conflict("node-unheard", detail)
        _require_problem(tx, pool.id, node.id)
        replaced = phrase("replaced by a newer request: {kind}", kind="pool.accept")
        operations.overtake(tx, pool.id, replaced.text, replaced)
        tx.execute("INSERT OR REPLACE INTO pool_acceptance VALUES (?, ?, ?)", (pool.id, node.id, tx.index))
        operation = operations.start(
            tx, kind="pool.accept", resource="pool", subject_id=pool.id, name=pool.name, node=node.id, generation=1
        )
        text = event_text("pool.accept-asked", name=pool.name, node=node.name)
        tx.event("pool.accept-asked", "pool", pool.id, text)
        return {"pool": pool.id, "node": node.name, "operation": operation}


def cancel_acceptance(tx: Tx, pool: str) -> None:
    """Withdraw the request for a pool that is being removed."""
    reason = phrase("the storage pool was removed")
    operations.overtake(tx, pool, reason.text, reason)
    tx.execute("DELETE FROM pool_acceptance WHERE pool = ?", (pool,))


@action(
    "POST /v1/pools/{pool}/accept/report",
    permission="pool.report",
    summary="Report whether a node has accepted the disk of a storage pool",
    audit="report the acceptance of storage pool {pool}",
    response=dict[str, str],
    levels=(3,),
)
class ReportAcceptance(Command, frozen=True, kw_only=True):
    """A request is carried out only once, even if it fails."""

    pool: Annotated[str, field("ID of the pool.", max_length=64)]
    node: Annotated[str, field("ID of the reporting node.", max_length=64)]
    request: Annotated[int, field("Log index of the request.", ge=0)]
    problem_code: Annotated[str, field("Error code, if it failed.", max_length=64)] = ""
    problem: Annotated[str, field("Description of the error.", max_length=1000)] = ""
    lost_snapshots: Annotated[
        tuple[str, ...], field("IDs of the retained disks with snapshots that the pool lacks.", max_length=MAX_LOST)
    ] = ()

    def apply(self, tx: Tx) -> dict[str, str]:
        nodes.require_own_node(tx, self.node)
        sql = "DELETE FROM pool_acceptance WHERE pool = ? AND node = ? AND created_index = ?"
        if tx.execute(sql, (self.pool, self.node, self.request)):
            for disk in self.lost_snapshots:
                tx.execute("DELETE FROM disk_kept WHERE id = ? AND node = ?", (disk, self.node))
            operations.finish(tx, self.pool, 1, code=self.problem_code, problem=self.problem)
        return {"pool": self.pool}
