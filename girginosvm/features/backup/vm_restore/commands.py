"""The command that restores a backup, and the reports of the node that does it."""

from __future__ import annotations

from typing import Annotated, Final

from msgspec.structs import replace

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Invalid, field_error
from girginosvm.core.fields import field
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.backup.vm_backup.service import BackupRef
from girginosvm.features.backup.vm_restore.new_vm import LiveTask
from girginosvm.features.backup.vm_restore.older_backups import log_other_place
from girginosvm.features.backup.vm_restore.request import RestoreRequest, RestoreStarted
from girginosvm.features.backup.vm_restore.service import start_restore
from girginosvm.features.backup.vm_restore.task import RestoreTask
from girginosvm.features.vm.vm import tasks
from girginosvm.features.vm.vm.service import get_vm
from girginosvm.state.tx import Tx

_MAX_NETWORKS: Final = 64
_MAX_DISKS: Final = 64
NewName = Annotated[
    str,
    field(
        "Name for a copy with a new ID; empty: the name in the backup.",
        pattern=r"^([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?)?$",
        pattern_help="lowercase letters, digits and hyphens, no hyphen at either end, at most 63 characters",
        max_length=63,
    ),
]
InPlace = Annotated[bool, field("Replace the disks of the VM that was backed up. Its old disks are retained.")]
TargetNode = Annotated[
    str, field("Node for the new VM; empty: the cluster chooses one.", resource="node", max_length=63)
]
TargetPool = Annotated[
    str,
    field("Storage pool for all disks; empty: each disk returns to its former pool.", resource="pool", max_length=63),
]
NetworkPair = Annotated[str, field("", max_length=127)]
DiskNumber = Annotated[int, field("", ge=0, le=255)]
Purge = Annotated[bool, field("With --replace: delete the old disks, with all data on them.")]
OTHER_CUSTOMER: Final = "Allow a backup that belongs to another customer than its VM."
DESPITE_DISKS: Final = "Take the backup of a lost VM even if a shared pool still has its disks, which are newer."
Start = Annotated[bool, field("Start the VM when it is restored.")]
Live = Annotated[bool, field("Start the new VM at once; it reads from the backup until its disks are complete.")]


def to_request(
    backup: str, *, name: str, in_place: bool, node: str, pool: str, networks: tuple[str, ...], start: bool, live: bool
) -> RestoreRequest:
    """Return the request for these options. Raises Invalid if they contradict each other."""
    for option, value in (("name", name), ("node", node), ("networks", networks)):
        if in_place and value:
            detail = phrase("--replace keeps the name, the node and the networks of the VM")
            raise Invalid("body-invalid", detail, errors=(field_error(f"/{option}", detail),))
    if in_place and live:
        detail = phrase("--live creates a VM; to replace one, delete it first and keep its disks")
        raise Invalid("body-invalid", detail, errors=(field_error("/live", detail),))
    replacements: dict[str, str] = {}
    for pair in networks:
        old, _, new = (part.strip().lower() for part in pair.partition("="))
        if not (old and new) or replacements.setdefault(old, new) != new:
            detail = phrase("expected OLD=NEW, once for each network, and not {value}", value=repr(pair))
            raise Invalid("body-invalid", detail, errors=(field_error("/networks", detail),))
    return RestoreRequest(
        backup=backup, name=name, replace=in_place, node=node, pool=pool, networks=replacements, start=start, live=live
    )


def with_disks(request: RestoreRequest, disks: tuple[int, ...]) -> RestoreRequest:
    """Return a request for only these disks, if any. Raises Invalid if they or ``purge`` lack ``replace``."""
    if request.purge and not request.replace:
        detail = phrase("--purge has no effect without --replace")
        raise Invalid("body-invalid", detail, errors=(field_error("/purge", detail),))
    if disks and not request.replace:
        detail = phrase("--disk-number needs --replace; a new VM gets all disks of the backup")
        raise Invalid("body-invalid", detail, errors=(field_error("/disks", detail),))
    return replace(request, disks=disks)


@action(
    "POST /v1/vm-backups/{backup}/restore",
    cli="vm backup restore",
    permission="vmbackup.restore",
    summary="Restore a backup as a new VM, or in place",
    audit="restore backup {backup}",
    response=RestoreStarted,
    status=202,
    levels=(3, 4, 5),
    destructive=True,
    preview_path="/v1/vm-backups/{backup}/restore",
    examples=(
        "girginosvm vm backup restore 5d0c9a1e --name web01-check",
        "girginosvm vm backup restore 5d0c9a1e --replace",
        "girginosvm vm backup restore 5d0c9a1e --replace --disk-number 1",
        "girginosvm vm backup restore 5d0c9a1e --live",
        "girginosvm vm backup restore 5d0c9a1e --pool fast --map-network public=lan --start",
    ),
)
class RestoreBackup(Command, frozen=True, kw_only=True):
    """If the original VM still exists, or if you give another name, this creates a copy with new addresses, switched
    off. Otherwise the deleted VM gets its ID back, and its addresses if they are free. With `--replace` the VM runs
    until the new disks are complete, is then powered off, and starts from them. If a restore fails or is cancelled,
    everything is as before. With `--live` a new VM starts before its data has arrived; only the deletion of that VM
    cancels its restore."""

    backup: BackupRef
    name: NewName = ""
    replace: InPlace = False
    purge: Purge = False
    node: TargetNode = ""
    pool: TargetPool = ""
    networks: Annotated[
        tuple[NetworkPair, ...],
        field(
            "OLD=NEW: put the interfaces of network OLD into network NEW.",
            flag="map-network",
            former_flag="network",
            separated=True,
            max_length=_MAX_NETWORKS,
        ),
    ] = ()
    start: Start = False
    live: Live = False
    disks: Annotated[
        tuple[DiskNumber, ...],
        field(
            "With --replace: restore only the disk with this number, and keep the others as they are.",
            flag="disk-number",
            former_flag="disk",
            max_length=_MAX_DISKS,
            since=2,
        ),
    ] = ()
    other_customer: Annotated[bool, field(OTHER_CUSTOMER, since=2)] = False
    despite_disks: Annotated[bool, field(DESPITE_DISKS, since=3)] = False
    or_older: Annotated[
        bool,
        field(
            "If the backup is damaged at all destinations, use an older backup. This is the default if "
            "you name a VM instead of a backup.",
            since=3,
        ),
    ] = False

    def validate(self) -> None:
        self.as_request()

    def apply(self, tx: Tx) -> RestoreStarted:
        return start_restore(tx, self.as_request())

    def as_request(self) -> RestoreRequest:
        """Return what the command asks for. Raises Invalid if its options contradict each other."""
        request = to_request(
            self.backup,
            name=self.name,
            in_place=self.replace,
            node=self.node,
            pool=self.pool,
            networks=self.networks,
            start=self.start,
            live=self.live,
        )
        request = replace(
            request, purge=self.purge, other_customer=self.other_customer, despite_disks=self.despite_disks
        )
        return with_disks(replace(request, or_older=self.or_older, is_strict=True), self.disks)


@action(
    "POST /v1/vms/{vm}/restore/report",
    permission="vm.report",
    summary="Report that the disks of a restore are complete",
    audit="report the restored disks of VM {vm}",
    response=dict[str, str],
    levels=(3, 4, 5),
)
class ReportRestoredDisks(Command, frozen=True, kw_only=True):
    """They are not written again after a crash. The user-data is a secret, so only the backup itself has it."""

    vm: Annotated[str, field("ID of the VM.", max_length=64)]
    node: Annotated[str, field("ID of the reporting node.", max_length=64)]
    task: Annotated[int, field("Log index of the request.", ge=0)]
    user_data: Annotated[str, field("cloud-init user-data of the backup.", secret="seal")] = ""
    place: Annotated[str, field("ID of the backup, or of its copy, that was read.", max_length=64, since=3)] = ""

    def apply(self, tx: Tx) -> dict[str, str]:
        task = tasks.get_running_task(tx, self.vm, self.node, self.task)
        if not isinstance(task, RestoreTask):
            raise tasks.task_ended(self.vm)
        if self.place and not task.has_disks:
            log_other_place(tx, get_vm(tx, self.vm), task.backup, self.place)
        tasks.update_task(tx, self.vm, replace(task, has_disks=True))
        task.receive_user_data(tx, get_vm(tx, self.vm), self.user_data)
        if isinstance(task, LiveTask):
            task.start_guest(tx, get_vm(tx, self.vm))
        return {"vm": self.vm}
