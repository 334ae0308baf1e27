"""Commands that make, cancel, protect and delete backups of VMs."""

from typing import Annotated

from girginosvm.core.access import needs_grant
from girginosvm.core.action import Command, action
from girginosvm.core.errors import Conflict, Forbidden, Invalid, field_error
from girginosvm.core.fields import VmRef, field
from girginosvm.core.parsing.units import MIB
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.grant.offered import needs_offers, usable
from girginosvm.features.backup.check.wishes import add_wish
from girginosvm.features.backup.deleted.service import require_administrator
from girginosvm.features.backup.destination.records import all_destinations, get_destination
from girginosvm.features.backup.destination.service import require_writable
from girginosvm.features.backup.vm_backup import places, runs, service
from girginosvm.features.backup.vm_backup.records import StoredBackup, get_backup
from girginosvm.features.backup.vm_backup.service import BackupRef, BackupStarted
from girginosvm.features.vm.vm.service import get_vm
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since


@action(
    "POST /v1/vms/{vm}/backups",
    cli="vm backup run",
    permission="vmbackup.create",
    summary="Back up a VM",
    audit="back up VM {vm}",
    response=BackupStarted,
    status=202,
    levels=(3, 4),
    examples=("girginosvm vm backup run web01 --destination s3-prod", "girginosvm vm backup run web01 --full --verify"),
)
class RunVmBackup(Command, frozen=True, kw_only=True):
    """The VM keeps running. With a guest agent, its file systems are frozen for a moment. Every backup is complete, but
    only changed data is sent. Stopping, starting, deleting or moving the VM cancels the backup; snapshots and changes
    of its disks are refused until the backup has ended."""

    vm: VmRef
    destination: Annotated[
        str, field("Where the backup goes; empty: the only destination.", resource="destination", max_length=63)
    ] = ""
    bandwidth_mib_s: Annotated[
        int,
        field("Bandwidth limit in MiB per second; 0: no limit.", ge=0, le=100_000, flag="bandwidth", unit="MiB/s"),
    ] = 0
    verify: Annotated[
        bool, field("Verify the backup afterwards by reading it back; `vm backup show` has the result.", since=2)
    ] = False
    full: Annotated[bool, field("Send all data again, and share none with earlier backups.", since=2)] = False

    def apply(self, tx: Tx) -> BackupStarted:
        destination = self.destination or _only_destination(tx, self.vm)
        started = service.request_backup(tx, self.vm, destination, bandwidth_bytes_s=self.bandwidth_mib_s * MIB)
        add_wish(tx, started.backup, verify=self.verify, is_full=self.full)
        return started


def _only_destination(tx: Tx, vm: str) -> str:
    """For a team, only the destinations count that are offered to the project of the VM."""
    rows = all_destinations(tx)
    if rows and needs_grant(tx.actor, "vmbackup.create") and needs_offers(tx):
        project = get_vm(tx, vm).project
        offered = usable(tx, "destination", project)
        if not (rows := [row for row in rows if row.id in offered]):
            detail = phrase("no destination for backups is offered to project {project}", project=project)
            raise Forbidden("not-offered", detail, hint=phrase("ask an administrator"))
    destinations = [row.id for row in [each for each in rows if each.settings.may_write] or rows]
    if len(destinations) == 1:
        return str(destinations[0])
    if destinations:
        detail, hint = phrase("name one of the destinations with --destination"), "girginosvm backup destination list"
    else:
        detail, hint = phrase("there is no destination for backups yet"), "girginosvm backup destination create --help"
    raise Invalid("body-invalid", detail, hint=hint, errors=(field_error("/destination", detail),))


@action(
    "POST /v1/vms/{vm}/backups/cancel",
    cli="vm backup cancel",
    permission="vmbackup.create",
    summary="Cancel the backup of a VM that is being made",
    audit="cancel the backup of VM {vm}",
    response=dict[str, str],
    levels=(3,),
)
class CancelVmBackup(Command, frozen=True, kw_only=True):
    """The guest and the earlier backups are not affected. The next backup uses the data that was sent so far."""

    vm: VmRef

    def apply(self, tx: Tx) -> dict[str, str]:
        name = get_vm(tx, self.vm).name
        if not runs.cancel_by_user(tx, self.vm):
            raise Conflict("not-cancellable", phrase("no backup of VM {name} is being made", name=name))
        return {"vm": self.vm}


@action(
    "POST /v1/vm-backups/{backup}/protect",
    cli="vm backup protect",
    permission="vmbackup.protect",
    summary="Keep a backup from being deleted; --off ends that",
    audit="change the protection of backup {backup}",
    response=dict[str, str | bool],
    levels=(3, 5),
)
class ProtectVmBackup(Command, frozen=True, kw_only=True):
    """Neither a backup policy nor `vm backup delete` deletes a protected backup. `backup deletion show` says whether
    only administrators can end a protection. A backup is protected separately at each destination: `differs_at` names
    the destinations where its protection differs after this request."""

    backup: BackupRef
    off: Annotated[bool, field("End the protection.")] = False
    all_places: Annotated[bool, field("Do the same for its copies at all other destinations.", since=2)] = False

    def apply(self, tx: Tx) -> dict[str, str | bool]:
        row = service.get_usable_backup(tx, self.backup)
        others = [place for place in places.other_places(tx, row) if place.project == row.project]
        for place in (row, *others) if self.all_places else (row,):
            self._change(tx, place)
        differing = [] if self.all_places else [place for place in others if place.protected == self.off]
        return {"backup": self.backup, "protected": not self.off, **_name_destinations(tx, differing)}

    def _change(self, tx: Tx, row: StoredBackup) -> None:
        if row.protected and self.off:
            require_administrator(tx, phrase("only administrators can end the protection of a backup"))
        if row.protected == self.off:
            tx.execute("UPDATE vm_backup SET protected = ? WHERE id = ?", (int(not self.off), row.id))
            kind = "vm.backup-unprotected" if self.off else "vm.backup-protected"
            tx.event(kind, "vm", row.vm, event_text(kind, backup=row.id, name=row.vm_name), backup=row.id)


@since(version=2, before=lambda *_: {})
def _name_destinations(tx: Tx, differing: list[StoredBackup]) -> dict[str, str | bool]:
    names = sorted({get_destination(tx, place.destination).name for place in differing})
    return {"differs_at": ", ".join(names)} if names else {}


@action(
    "DELETE /v1/vm-backups/{backup}",
    cli="vm backup rm",
    permission="vmbackup.delete",
    summary="Delete a backup at its destination",
    audit="delete backup {backup}",
    response=BackupStarted,
    status=202,
    destructive=True,
    levels=(3,),
)
class RemoveVmBackup(Command, frozen=True, kw_only=True):
    """`vm backup undelete` can bring the backup back during the time that `backup deletion show` names. Its copies at
    other destinations stay, and the other backups of the VM stay complete."""

    backup: BackupRef

    def apply(self, tx: Tx) -> BackupStarted:
        row = get_backup(tx, self.backup)
        require_writable(tx, row.destination)
        if row.policy:
            require_administrator(tx, phrase("only administrators can delete a backup that a policy has made"))
        return service.remove_backup(tx, self.backup)
