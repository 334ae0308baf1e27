"""These commands add and remove storage pools and retained disks, and take the reports of nodes about them."""

from typing import Annotated

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Conflict, InUse, Invalid, NotFound, SafetyCheckFailed, field_error
from girginosvm.core.fields import Name, NameOrId, ReportNumber, field
from girginosvm.core.host import pool_paths
from girginosvm.core.host.pool_types import POOL_AWAY_CODES
from girginosvm.core.storage.lun import wwid_of
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.cluster.operation import service as operations
from girginosvm.features.storage.pool import legacy
from girginosvm.features.storage.pool.held_disks import require_not_held
from girginosvm.features.storage.pool.records import (
    Pool,
    RetainedDisk,
    find_pool,
    find_pool_by_name,
    find_retained_disk,
    find_retained_disk_at,
    is_shared_path,
    user_of_disk,
)
from girginosvm.features.storage.pool.service import get_pool, insert_pool, require_no_snapshots_in, withhold_space
from girginosvm.features.storage.pool_disks.commands import erase_keys
from girginosvm.features.storage.shared_pool.retained import deleting_node
from girginosvm.state import removals
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

DiskChoices = Annotated[
    tuple[Annotated[str, field("", max_length=200)], ...],
    field(
        "Empty disk as NODE:DISK, by its name or ID in `node list --disks`.", flag="disk", separated=True, max_length=64
    ),
]
# Without a dot or hyphen at the beginning, which LVM allows only in part.
LvmName = Annotated[
    str,
    field(
        "",
        pattern=r"^([A-Za-z0-9_+][A-Za-z0-9_+.-]*)?$",
        pattern_help="letters, digits and + _ . -, beginning with a letter, a digit, + or _",
        max_length=63,
    ),
]


@action(
    "POST /v1/pools",
    cli="storage pool add",
    permission="pool.create",
    summary="Create a storage pool: on empty disks, a directory, LVM, Ceph, NFS or a LUN",
    audit="create storage pool {name}",
    response=dict[str, str],
    status=201,
    levels=(1, 2, 4, 5),
    positionals=("name",),
    examples=(
        "girginosvm storage pool create fast --path /srv/fast",
        "girginosvm storage pool create vms --empty-disk node1:sdb --empty-disk node2:sdb --dry-run",
        "girginosvm storage pool create safe --empty-disk node1:sdc --encrypt",
        "girginosvm storage pool create fast --volume-group vg0 --thin-pool tp0",
        "girginosvm storage pool create ceph --ceph-monitors A,B,C --ceph-pool vms --ceph-user gvm --key-file FILE",
        "girginosvm storage pool create nas --nfs nas.example.com:/vms",
        "girginosvm storage pool create san --lun 3600a098038304437415d4b6a59684a52",
    ),
)
class AddPool(Command, frozen=True, kw_only=True):
    """`--path`: every node creates the directory, if it does not exist. An existing directory must be empty, or be a
    storage pool already. Mount a separate file system there first, if the pool is to have one.

    `--empty-disk`: each named node makes an LVM thin pool on its disks, without a mirror. A disk that has data or is in
    use is refused. `--dry-run` shows the disks. With `--encrypt`, each host unlocks them at its boot, with a key that
    its TPM seals, or that is on its system disk. The cluster keeps a second key.

    `--volume-group`: every node that has this LVM volume group uses it. Disks are logical volumes in it, or in its thin
    pool with `--thin-pool`. Create both yourself. Other logical volumes there are left alone.

    `--ceph-pool`, `--nfs`: all nodes share the pool. Each reachable node tests the pool first, and two nodes verify
    that only one of them can write to a disk. If a test fails, the pool is not created.

    `--lun`: the same on a LUN that each node reaches through multipath; see `storage lun list`. The test writes on each
    path, and one node fences another one. `--dry-run` only reads the LUN. This kind is a preview: it was not tried on
    a real array.
    """

    name: Annotated[Name, field("Name of the storage pool.")]
    path: Annotated[
        str,
        field(
            "Absolute path of the directory, the same on every node.",
            pattern=r"^((/[A-Za-z0-9._-]+)+)?$",
            pattern_help="an absolute path of letters, digits and . _ -, without a / at the end",
            max_length=255,
        ),
    ] = ""
    volume_group: Annotated[LvmName, field("LVM volume group, instead of a directory.", since=2)] = ""
    thin_pool: Annotated[
        LvmName, field("Thin pool in the volume group; empty: each disk gets all of its space at once.", since=2)
    ] = ""
    reserve_percent: Annotated[
        int,
        field(
            "Part of the pool's space that is always kept free, in percent.",
            ge=0,
            le=90,
            flag="reserve-percent",
            former_flag="reserve",
        ),
    ] = 5
    disks: Annotated[DiskChoices, field("", flag="empty-disk", former_flag="disk", since=3)] = ()
    encrypt: Annotated[bool, field("Encrypt the empty disks with LUKS2.", since=4)] = False
    ceph_monitors: Annotated[
        str, field("Monitors of Ceph: a list, or the file ceph.conf.", max_length=65536, since=3)
    ] = ""
    ceph_pool: Annotated[str, field("Existing pool of Ceph, for this cluster alone.", max_length=100, since=3)] = ""
    ceph_user: Annotated[str, field("User of Ceph; empty: that of the keyring.", max_length=100, since=3)] = ""
    key: Annotated[str, field("Key or keyring of that user.", secret="seal", max_length=65536, since=3)] = ""
    nfs: Annotated[str, field("NFS export, as SERVER:/PATH.", max_length=250, since=3)] = ""
    lun: Annotated[str, field("WWID of a LUN for all nodes (iSCSI, Fibre Channel).", max_length=250, since=4)] = ""
    wipe: Annotated[bool, field("Erase the data on the LUN.", since=4)] = False
    trust_abort: Annotated[bool, field("Fence without a reset of the LUN; see `storage pool set`.", since=4)] = False
    take_over: Annotated[
        bool, field("Accept storage of a cluster that no longer exists. Claim the pool afterwards.", since=3)
    ] = False

    @property
    def is_shared(self) -> bool:
        """Whether the pool is on Ceph, NFS or a LUN. Its trial then replaces this command by another one."""
        return bool(self.nfs or self.lun) or self._is_on_ceph

    @property
    def _is_on_ceph(self) -> bool:
        return bool(self.ceph_monitors or self.ceph_pool or self.ceph_user or self.key)

    def validate(self) -> None:
        if (self.wipe or self.trust_abort) and not self.lun:
            raise Invalid("pool-location", phrase("--wipe and --trust-abort are only for a pool on a LUN"))
        is_local = self.path or self.volume_group or self.thin_pool
        if self.encrypt and not self.disks:
            detail = phrase("only a pool on empty disks can be encrypted: girginosvm sets up no other storage itself")
            hint = phrase("name disks with --empty-disk NODE:DISK, or encrypt that storage with its own tools")
            raise Invalid("pool-location", detail, errors=(field_error("/encrypt", detail),), hint=hint)
        if self.disks:
            if is_local or self.is_shared or self.take_over:
                raise Invalid("pool-location", phrase("a pool on empty disks takes no options of other kinds of pools"))
            return
        shared_kinds = sum(map(bool, (self.nfs, self.lun, self._is_on_ceph)))
        if (is_local and (self.is_shared or self.take_over)) or shared_kinds > 1:
            detail = phrase("give the options of only one kind of pool: a directory, LVM, Ceph, NFS or a LUN")
            raise Invalid("pool-location", detail)
        if not self.is_shared:
            self.location()

    def location(self) -> str:
        """Return the path of the pool, in the form of ``core/host/pool_paths.py``.

        Raises Invalid ``pool-location`` if the fields name no place, or two.
        """
        if bool(self.path) == bool(self.volume_group):
            detail = phrase(
                "a storage pool needs either a path or a volume group{path}",
                path=phrase(", not both") if self.path else "",
            )
            raise Invalid("pool-location", detail, errors=(field_error("/path", detail),))
        if self.thin_pool and not self.volume_group:
            detail = phrase("the volume group of the thin pool {thin_pool} is missing", thin_pool=self.thin_pool)
            raise Invalid("pool-location", detail, errors=(field_error("/volume_group", detail),))
        return self.path or pool_paths.lvm_pool(self.volume_group, self.thin_pool)

    def apply(self, tx: Tx) -> dict[str, str]:
        path = self.location()
        if {".", ".."} & set(path.split("/")):
            detail = phrase("invalid path {path}: it must not contain . or ..", path=path)
            raise Invalid("path-odd", detail, errors=(field_error("/path", detail),))
        self._require_allowed_path(tx)
        existing = _find_conflicting_pool(tx, self.name, path)
        if existing is not None:
            raise Conflict(
                "pool-exists",
                phrase("storage pool {name} already exists, at {path}", name=existing.name, path=existing.path),
            )
        pool = insert_pool(tx, self.name, path, self.reserve_percent)
        tx.event("pool.added", "pool", pool, event_text("pool.added", name=self.name, path=path))
        return {"pool": pool}

    @since(version=2)
    def _require_allowed_path(self, tx: Tx) -> None:
        if tx.actor.kind != "node":  # a node that joins imports the pools of its VMs, wherever they are
            self.check_path()

    def check_path(self) -> None:
        """Raise Invalid ``path-reserved`` for directories of the operating system and of girginosvm."""
        if self.path and (reason := pool_paths.reserved_reason(self.path)):
            detail = phrase("{path} cannot be a storage pool: {reason}", path=self.path, reason=reason)
            raise Invalid("path-reserved", detail, errors=(field_error("/path", detail),))


@since(version=2, before=legacy.find_conflicting_pool)
def _find_conflicting_pool(tx: Tx, name: str, path: str) -> Pool | None:
    return find_pool_by_name(tx, name)


@action(
    "DELETE /v1/pools/{pool}",
    cli="storage pool rm",
    permission="pool.delete",
    summary="Remove a storage pool; its directory or volume group stays, unless it is encrypted or on a LUN",
    audit="remove storage pool {pool}",
    response=dict[str, str],
)
class RemovePool(Command, frozen=True, kw_only=True):
    """The pool must not have any disks left, neither of VMs nor retained ones.

    An encrypted pool is erased: its nodes delete their keys and the LUKS headers, and its disks count as empty again.
    On a terminal, the command asks before that. The LUN of a claimed pool counts as empty when all nodes have left it,
    unless it has orphans.
    """

    pool: Annotated[NameOrId, field("Storage pool, by name or ID.", resource="pool")]

    def apply(self, tx: Tx) -> dict[str, str]:
        row = get_pool(tx, self.pool)
        if obstacle := removals.find_obstacle(tx, tx.holdings, "pool", self.pool):
            detail = phrase("cannot remove storage pool {name}: {reason}", name=row.name, reason=obstacle.reason)
            raise InUse("pool-in-use", detail, hint=obstacle.hint)
        removals.delete(tx, "pool", self.pool)
        if erased := erase_keys(tx, row):
            tx.event("pool.erase-asked", "pool", self.pool, event_text("pool.erase-asked", name=row.name))
            return {"pool": self.pool, **erased}
        tx.event("pool.removed", "pool", self.pool, event_text("pool.removed", name=row.name))
        is_released = tx.one("SELECT 1 FROM lun_work WHERE id = ?", (self.pool,))
        return {"pool": self.pool, "lun": wwid_of(row.path)} if is_released else {"pool": self.pool}


def get_retained_disk(tx: Tx, disk: str) -> RetainedDisk:
    """Return a retained disk. Raises NotFound if there is none, and Conflict if it is in use or being deleted."""
    row = find_retained_disk(tx, disk)
    if row is None:
        raise NotFound(
            "disk-missing",
            phrase("there is no retained disk {disk}", disk=disk),
            hint=phrase("girginosvm storage disk list shows all"),
        )
    if row.deleting:
        raise Conflict(
            "disk-deleting",
            phrase("{path} is already being deleted on {node}", path=row.path, node=nodes.node_name(tx, row.node)),
        )
    require_no_snapshots_in(tx, row.path)
    require_not_held(tx, row)
    return row


@action(
    "DELETE /v1/disks/{disk}",
    cli="storage disk forget",
    permission="disk.delete",
    summary="Stop tracking a retained disk, without deleting it",
    audit="stop tracking disk {disk}",
    response=dict[str, str],
    levels=(1, 2),
    destructive=True,
)
class ForgetDisk(Command, frozen=True, kw_only=True):
    """The answer shows the node and the path of the disk. If the disk is a linked clone, keep its image: girginosvm no
    longer prevents its deletion. Use `storage disk delete` to free the space."""

    disk: Annotated[str, field("Retained disk, by ID or path.", resource="disk", max_length=400)]

    def apply(self, tx: Tx) -> dict[str, str]:
        row = get_retained_disk(tx, self.disk)
        tx.execute("DELETE FROM disk_kept WHERE id = ?", (self.disk,))
        withhold_space(tx, row)
        tx.event("disk.forgotten", "disk", self.disk, event_text("disk.forgotten", path=row.path, name=row.vm_name))
        return _describe_forgotten_disk(tx, row)


@since(version=2, before=legacy.describe_forgotten_disk)
def _describe_forgotten_disk(tx: Tx, disk: RetainedDisk) -> dict[str, str]:
    return {"disk": disk.id, "path": disk.path, "node": nodes.node_name(tx, disk.node), "file": "kept"}


@action(
    "DELETE /v1/disks/{disk}/file",
    cli="storage disk delete",
    permission="disk.delete",
    summary="Delete a retained disk with its data",
    audit="delete disk {disk}",
    response=dict[str, str],
    status=202,
    levels=(2,),
    destructive=True,
    examples=("girginosvm storage disk delete /var/lib/girginosvm/storage/ID-0.qcow2",),
)
class DeleteDisk(Command, frozen=True, kw_only=True):
    """The data cannot be restored. If the node that has the disk is unreachable, or its pool is not mounted, the disk
    is deleted as soon as the node or the pool is back.
    """

    disk: Annotated[str, field("Retained disk, by ID or path.", resource="disk", max_length=400)]

    def apply(self, tx: Tx) -> dict[str, str]:
        row = get_retained_disk(tx, self.disk)
        if not row.pool:
            raise SafetyCheckFailed(
                "disk-outside-pools",
                phrase(
                    "cannot delete {path}: it belonged to an adopted VM and is outside all storage pools", path=row.path
                ),
                hint=phrase(
                    "remove it from the list (girginosvm storage disk delete --keep-data), then delete the file by hand"
                ),
            )
        if user := user_of_disk(tx, row.node, row.path):
            raise InUse("disk-taken", phrase("cannot delete {path}: VM {users} uses it", path=row.path, users=user))
        node = deleting_node(tx, row)
        tx.execute("UPDATE disk_kept SET deleting = 1 WHERE id = ?", (self.disk,))
        operation = operations.start(
            tx,
            kind="disk.delete",
            resource="disk",
            subject_id=self.disk,
            name=row.path,
            node=node,
            generation=1,
        )
        name = nodes.node_name(tx, node)
        return {"disk": self.disk, "path": row.path, "node": name, "file": "deleted", "operation": operation}


@action(
    "POST /v1/disks/bring",
    permission="disk.report",
    summary="Import a retained disk of a node that has joined the cluster",
    audit="import disk {path}",
    response=dict[str, str],
    levels=(2,),
)
class ImportDisk(Command, frozen=True, kw_only=True):
    """The image that the disk needs is then kept, too. The pool is given by name, since it has a different ID in the
    cluster.
    """

    node: Annotated[str, field("ID of the node.", max_length=64)]
    path: Annotated[str, field("Path of the file.", max_length=4096)]
    pool: Annotated[str, field("Name of its pool; empty: it is in none.", max_length=63)]
    size_bytes: Annotated[int, field("Size in bytes.", ge=0)]
    image: Annotated[str, field("ID of the image that it needs, or empty.", max_length=64)]
    vm_name: Annotated[str, field("Name of the VM that it belonged to.", max_length=63)]
    at_ms: Annotated[int, field("When the VM was deleted.", ge=0)]

    @property
    def name(self) -> str:
        """The log names the disk by its path."""
        return self.path

    def apply(self, tx: Tx) -> dict[str, str]:
        nodes.require_own_node(tx, self.node)
        if find_retained_disk_at(tx, self.node, self.path):
            raise Conflict("disk-brought", phrase("{path} is already in the list of retained disks", path=self.path))
        pool = find_pool_by_name(tx, self.pool) if self.pool else None
        if is_shared_path(self.path) and (user := user_of_disk(tx, self.node, self.path)):
            raise Conflict("disk-brought", phrase("{path} is a disk of VM {name}", path=self.path, name=user))
        disk = tx.new_id()
        tx.insert(
            "disk_kept",
            id=disk,
            created_index=tx.index,
            path=self.path,
            pool=pool.id if pool else "",
            node=self.node,
            size_bytes=self.size_bytes,
            image=self.image,
            vm_name=self.vm_name,
            at_ms=self.at_ms,
        )
        return {"disk": disk}


@action(
    "POST /v1/disks/{disk}/report",
    permission="disk.report",
    summary="Report whether a node has deleted a retained disk",
    audit="report the deletion of disk {disk}",
    response=dict[str, str],
    levels=(2, 3),
)
class ReportDisk(Command, frozen=True, kw_only=True):
    """After an error the disk stays in the list of retained disks. If its pool is not available, the node deletes it
    when the pool is back."""

    disk: Annotated[str, field("ID of the disk.", max_length=64)]
    node: Annotated[str, field("ID of the reporting node.", max_length=64)]
    problem_code: Annotated[str, field("Error code, if it failed.", max_length=64)] = ""
    problem: Annotated[str, field("Description of the error.", max_length=1000)] = ""

    def apply(self, tx: Tx) -> dict[str, str]:
        nodes.require_own_node(tx, self.node)
        row = find_retained_disk(tx, self.disk)
        if row is None or row.node != self.node or not row.deleting:
            return {"disk": self.disk}
        if self.problem_code:
            continues = tx.version > 1 and self.problem_code in POOL_AWAY_CODES
            tx.execute("UPDATE disk_kept SET deleting = ? WHERE id = ?", (int(continues), self.disk))
        else:
            tx.execute("DELETE FROM disk_kept WHERE id = ?", (self.disk,))
            operations.attribute_events_to_last(tx, self.disk, "disk.delete")
            tx.event("disk.deleted", "disk", self.disk, event_text("disk.deleted", path=row.path, name=row.vm_name))
        operations.finish(tx, self.disk, 1, code=self.problem_code, problem=self.problem)
        return {"disk": self.disk}


@action(
    "POST /v1/pools/{pool}/report",
    permission="pool.report",
    summary="Report the free space of a storage pool on a node",
    audit="report storage pool {pool}",
    response=dict[str, str],
    levels=(1, 3),
)
class ReportPool(Command, frozen=True, kw_only=True):
    """Replaces the node's last report about this pool."""

    pool: Annotated[str, field("ID of the pool.", max_length=64)]
    node: Annotated[str, field("ID of the reporting node.", max_length=64)]
    capacity_bytes: Annotated[int, field("Size of its file system, volume group or thin pool, in bytes.", ge=0)]
    free_bytes: Annotated[int, field("Free space there, in bytes.", ge=0)]
    allocated_bytes: Annotated[int, field("Space that the booked disks in the pool occupy, in bytes.", ge=0)]
    problem: Annotated[str, field("Why the pool cannot be used; empty: it can.", max_length=500)] = ""
    filesystem: Annotated[
        str, field("ID of that storage. Pools with the same ID share their space.", max_length=64)
    ] = ""
    sequence: ReportNumber = 0
    problem_code: Annotated[str, field("Error code of the problem, if it has one.", max_length=64, since=2)] = ""

    def apply(self, tx: Tx) -> dict[str, str]:
        nodes.require_own_node(tx, self.node)
        if find_pool(tx, self.pool) is None:
            return {"pool": self.pool}
        nodes.reject_stale_report(tx, self.node, f"pool {self.pool}", self.sequence)
        tx.execute(
            "INSERT OR REPLACE INTO pool_found (pool, node, capacity_bytes, free_bytes, allocated_bytes, problem, "
            "at_ms, filesystem) VALUES (?, ?, ?, ?, ?, ?, ?, ?)",
            (
                self.pool,
                self.node,
                self.capacity_bytes,
                self.free_bytes,
                self.allocated_bytes,
                self.problem,
                tx.log_time_ms,
                self.filesystem,
            ),
        )
        if self.problem_code:
            sql = "UPDATE pool_found SET problem_code = ? WHERE pool = ? AND node = ?"
            tx.execute(sql, (self.problem_code, self.pool, self.node))
        return {"pool": self.pool}
