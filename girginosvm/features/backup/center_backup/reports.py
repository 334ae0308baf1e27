"""What nodes report about archives of the center, and the entry that completes a restore."""

from typing import Annotated, Final, Literal

import msgspec

from girginosvm.core.action import Command, action
from girginosvm.core.fields import field
from girginosvm.core.texts.messages import Message, event_text
from girginosvm.core.texts.stored_messages import as_value
from girginosvm.features.backup.center_backup import service
from girginosvm.features.backup.center_backup.records import StoredBackup, select_backups
from girginosvm.features.backup.deleted import service as deleted
from girginosvm.features.cluster.membership.service import forget_credentials
from girginosvm.features.cluster.node.service import require_own_node
from girginosvm.features.cluster.operation import service as operations
from girginosvm.state.tx import Tx

Answer = dict[str, bool]
MAX_PROBLEM_LENGTH: Final = 1000
MAX_REPORTED: Final = 1000


class ArchiveFacts(msgspec.Struct, frozen=True, kw_only=True):
    """A complete archive."""

    name: Annotated[str, field("Name of the file.", max_length=100)]
    cluster: Annotated[str, field("ID of its cluster.", max_length=36)]
    taken_at_ms: Annotated[int, field("When it was made.", ge=0, le=2**47)]
    size_bytes: Annotated[int, field("Size of the file.", ge=0, le=2**62)]
    release: Annotated[str, field("The release that has made it.", max_length=40)]
    key: Annotated[str, field("ID of its recovery key.", max_length=64)]
    daily: Annotated[bool, field("A node has made it by itself.")] = False


def _store_facts(tx: Tx, backup: str, facts: ArchiveFacts) -> None:
    tx.execute(
        "UPDATE center_backup SET state = 'ready', cluster = ?, taken_at_ms = ?, size_bytes = ?, release = ?, "
        "key = ?, daily = ? WHERE id = ?",
        (facts.cluster, facts.taken_at_ms, facts.size_bytes, facts.release, facts.key, int(facts.daily), backup),
    )


@action(
    "POST /v1/backups/report",
    permission="backup.report",
    summary="Report the end of the work on a backup of the center",
    audit="report the work on the backup {backup} of the center",
    response=Answer,
    levels=(3,),
)
class ReportCenterBackup(Command, frozen=True, kw_only=True):
    """A node has written or deleted an archive, or has failed to."""

    backup: Annotated[str, field("ID of the backup.", max_length=36)]
    state: Annotated[Literal["running", "deleting"], field("The state that the node has worked on.")]
    archive: Annotated[ArchiveFacts | None, field("What was written.")] = None
    code: Annotated[str, field("Code of the error.", max_length=64)] = ""
    problem: Annotated[str, field("Description of the error.", max_length=MAX_PROBLEM_LENGTH)] = ""
    problem_message: Annotated[Message | None, field("Code and values of the error.")] = None

    def apply(self, tx: Tx) -> Answer:
        backup = next(iter(select_backups(tx, "id = ? AND state = ?", self.backup, self.state)), None)
        if backup is None:
            return {"recorded": False}
        require_own_node(tx, backup.node)
        generation = service.CREATION if self.state == "running" else service.DELETION
        operations.finish(
            tx, backup.id, generation, code=self.code, problem=self.problem, problem_message=self.problem_message
        )
        if self.code:
            self._record_failure(tx, backup)
        elif self.archive is not None:
            _store_facts(tx, backup.id, self.archive)
            tx.event("backup.created", service.RESOURCE, backup.id, event_text("backup.created", name=backup.name))
            service.apply_retention(tx, backup)
        else:
            tx.execute("DELETE FROM center_backup WHERE id = ?", (backup.id,))
            tx.event("backup.deleted", service.RESOURCE, backup.id, event_text("backup.deleted", name=backup.name))
        return {"recorded": True}

    def _record_failure(self, tx: Tx, backup: StoredBackup) -> None:
        # Only an archive that was complete stays in the list.
        tx.execute("DELETE FROM center_backup WHERE id = ? AND size_bytes = 0", (backup.id,))
        tx.execute("UPDATE center_backup SET state = 'ready' WHERE id = ?", (backup.id,))
        kind = "backup.failed" if self.state == "running" else "backup.not-deleted"
        tx.event(
            kind,
            service.RESOURCE,
            backup.id,
            event_text(kind, name=backup.name, why=as_value(self.problem, self.problem_message)),
        )


@action(
    "POST /v1/backups/files",
    permission="backup.report",
    summary="Report the archives in the directory of a node",
    audit="report the archives on node {node}",
    response=Answer,
    levels=(3,),
)
class ReportLocalArchives(Command, frozen=True, kw_only=True):
    """A node makes its daily backups without the cluster, and reports them when it can."""

    node: Annotated[str, field("Member ID of the node.", max_length=64)]
    archives: Annotated[tuple[ArchiveFacts, ...], field("All archives in its directory.", max_length=MAX_REPORTED)]

    def apply(self, tx: Tx) -> Answer:
        require_own_node(tx, self.node)
        known = {backup.name: backup for backup in select_backups(tx, "node = ? AND destination = ''", self.node)}
        for facts in self.archives:
            backup = known.pop(facts.name, None)
            if backup is None:
                backup = service.insert_backup(tx, tx.new_id(), facts.name, self.node)
                tx.event("backup.found", service.RESOURCE, backup.id, event_text("backup.found", name=facts.name))
            if backup.state == "ready":
                _store_facts(tx, backup.id, facts)
        for backup in known.values():
            tx.execute("DELETE FROM center_backup WHERE id = ? AND state = 'ready'", (backup.id,))
        return {"recorded": True}


@action(
    "POST /v1/backups/missing",
    permission="backup.report",
    summary="Report archives that their destination no longer has",
    audit="report missing backups of the center",
    response=Answer,
    levels=(4,),
)
class ReportMissingArchives(Command, frozen=True, kw_only=True):
    """They leave the list. So does an archive whose file has another size."""

    node: Annotated[str, field("Member ID of the node.", max_length=64)]
    backups: Annotated[tuple[str, ...], field("IDs of the backups.", max_length=MAX_REPORTED)]

    def apply(self, tx: Tx) -> Answer:
        require_own_node(tx, self.node)
        for missing in self.backups:
            for backup in select_backups(tx, "id = ? AND state = 'ready' AND destination <> ''", missing):
                deleted.hold_key(tx, tx.value("SELECT key FROM center_backup WHERE id = ?", (backup.id,)))
                tx.execute("DELETE FROM center_backup WHERE id = ?", (backup.id,))
                tx.event("backup.missing", service.RESOURCE, backup.id, event_text("backup.missing", name=backup.name))
        return {"recorded": True}


@action(
    "POST /v1/backups/restored",
    permission="backup.report",
    summary="End the access that a restored database would give back",
    audit="revoke the join tokens and CAs of the restored database",
    response=Answer,
    levels=(3,),
)
class RecordRestore(Command, frozen=True, kw_only=True):
    """This entry follows a restore of the center, before the node answers requests. It revokes all join tokens,
    and deletes the CAs, so that the node's new one becomes the cluster's."""

    def apply(self, tx: Tx) -> Answer:
        forget_credentials(tx)
        return {"recorded": True}
