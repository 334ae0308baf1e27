"""The command that copies backups to a second destination."""

from __future__ import annotations

from typing import Annotated, Final

import msgspec

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Conflict, Invalid, NotFound, field_error
from girginosvm.core.fields import field
from girginosvm.core.parsing.units import MIB
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.customer.records import IS_NAMED_BY_OTHERS, IS_OF_CUSTOMER, meant_by_name
from girginosvm.features.backup.copies.service import request_copy
from girginosvm.features.backup.destination.records import StoredDestination, get_destination
from girginosvm.features.backup.destination.service import DestinationRef, require_writable
from girginosvm.features.cluster.chore.working_node import assign_working_node
from girginosvm.features.cluster.node import service as nodes
from girginosvm.state.reader import Reader
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx

_FORMER_VMS_SQL: Final = f"""SELECT DISTINCT vm, project, NOT {IS_NAMED_BY_OTHERS} AS is_own,
  {IS_OF_CUSTOMER} AS is_sold FROM vm_backup
  WHERE vm_name = ?2 AND ?1 IN (vm_name, lower(project) || '/' || vm_name) AND vm NOT IN (SELECT id FROM vm)"""
_NODES_SQL: Final = """SELECT node FROM vm_backup WHERE destination = ?1 AND ?2 IN ('', vm)
UNION SELECT node FROM center_backup WHERE destination = ?1 AND ?2 = '' ORDER BY 1 LIMIT 2"""


class CopyStarted(msgspec.Struct, frozen=True):
    """The request was accepted. ``operation`` ends when ``node`` has copied everything."""

    operation: str
    node: str


def require_second_place(db: Database, source: str, target: str, pointer: str) -> None:
    """Raise an error unless copies can be written to the target, and it is another place than the source."""
    if get_destination(db, source).settings.location == get_destination(db, target).settings.location:
        detail = phrase("the destination of the copies must differ from the destination of the backups")
        raise Invalid("body-invalid", detail, errors=(field_error(pointer, detail),))
    require_writable(db, target)


@action(
    "POST /v1/backup-destinations/{destination}/copy",
    cli="backup copy",
    permission="vmbackup.copy",
    summary="Copy the backups of a destination to a second one",
    audit="copy the backups of destination {destination}",
    response=CopyStarted,
    status=202,
    levels=(4,),
    examples=(
        "girginosvm vm backup copy nas --copy-to s3-prod",
        "girginosvm vm backup copy nas --copy-to usb --vm web01",
    ),
)
class CopyBackups(Command, frozen=True, kw_only=True):
    """The second destination gets each intact backup of a VM and each archive of the center that it lacks. The node
    checks what the second destination contains each time, so you can rotate several disks there. Only new data is sent,
    and no guest is read. After a failure, repeat the command to continue."""

    destination: DestinationRef
    to: Annotated[
        str,
        field(
            "The second destination.",
            flag="copy-to",
            former_flag="to",
            resource="destination",
            min_length=1,
            max_length=63,
        ),
    ]
    vm: Annotated[
        str, field("Copy only the backups of this VM, which may be a deleted VM.", resource="vm", max_length=127)
    ] = ""
    node: Annotated[str, field("Node that copies; empty: the cluster chooses one.", resource="node", max_length=63)] = (
        ""
    )
    bandwidth_mib_s: Annotated[
        int,
        field("Bandwidth limit in MiB per second; 0: no limit.", ge=0, le=100_000, flag="bandwidth", unit="MiB/s"),
    ] = 0

    @classmethod
    def find_deleted(cls, reader: Reader, resource: str, text: str) -> str | None:
        """Backups outlive their VM. A name has to be that of only one."""
        name = text.strip().lower()
        if resource != "vm":
            return None
        if reader.one("SELECT 1 FROM vm_backup WHERE vm = ? LIMIT 1", (name,)):
            return name
        rows = meant_by_name(reader.all(_FORMER_VMS_SQL, (name, name.rpartition("/")[2])))
        found: list[str] = sorted({row["vm"] for row in rows})[:5]
        if len(found) > 1:
            detail = phrase(
                "several deleted VMs had the name {name}; name one by its ID: {ids}", name=name, ids=", ".join(found)
            )
            hint = f"girginosvm vm backup list {name}"
            raise NotFound("vm-missing", detail, hint=hint, errors=(field_error("/vm", detail),))
        return found[0] if found else None

    def apply(self, tx: Tx) -> CopyStarted:
        require_second_place(tx, self.destination, self.to, "/to")
        source = get_destination(tx, self.destination)
        if not (writers := _writers(tx, source.id, self.vm)):
            detail = phrase("no backup is listed at destination {name} that could be copied", name=source.name)
            raise NotFound("vm-backup-missing", detail, hint=f"girginosvm vm backup scan {source.name}")
        node = nodes.get_node(tx, self.node or _choose_node(tx, source, writers, tx.node))
        if nodes.unreachable_name(tx, node.id):
            raise Conflict("node-unheard", phrase("node {name} is unreachable", name=node.name))
        if source.is_on_own_disk and len(writers) == 1 and writers != [node.id]:
            raise _needs_node(source)
        operation = request_copy(
            tx,
            source.id,
            self.to,
            node.id,
            scope="vm" if self.vm else "all",
            vm=self.vm,
            bandwidth_bytes_s=self.bandwidth_mib_s * MIB,
        )
        return CopyStarted(operation, node.id)


def _writers(db: Database, destination: str, vm: str) -> list[str]:
    """Return the first two nodes that have written or found backups at a destination."""
    return db.column(_NODES_SQL, (destination, vm))


def _choose_node(db: Database, source: StoredDestination, writers: list[str], asked: str) -> str:
    if source.is_on_own_disk:
        if len(writers) > 1:
            raise _needs_node(source)
        return writers[0]
    return assign_working_node(db, asked) or asked


def _needs_node(source: StoredDestination) -> Invalid:
    detail = phrase(
        "destination {name} is a directory on each node's own disk; use --node to name each node that "
        "has backups there",
        name=source.name,
    )
    return Invalid("body-invalid", detail, errors=(field_error("/node", detail),))
