"""What users decide about an update that has begun, and the mirror of releases."""

from __future__ import annotations

from typing import Annotated, Final

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Conflict
from girginosvm.core.fields import field
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.administration.update import service
from girginosvm.features.administration.update.records import COMPLETE, RUNNING, Update, find_update, node_updates
from girginosvm.features.administration.update.responses import UpdateChanged
from girginosvm.features.shared.host_turns import require_no_run_at_work
from girginosvm.state.tx import Tx

MAX_MIRROR_URL_LENGTH: Final = 1000


def _changed(tx: Tx, update: Update) -> UpdateChanged:
    state = (find_update(tx) or update).state
    return UpdateChanged(id=update.id, state=state, from_release=update.from_release, to_release=update.to_release)


def _confirmed_error(update: Update) -> Conflict:
    return Conflict(
        "update-confirmed",
        phrase(
            "the update to {new} is confirmed, and release {old} cannot read the database at its new feature level",
            new=update.to_release,
            old=update.from_release,
        ),
        hint=phrase(
            "to lose no data, update to a release that corrects the fault: girginosvm update check; keep the "
            "backup {backup}",
            backup=update.backup,
        ),
    )


@action(
    "POST /v1/update/rollback",
    cli="update rollback",
    permission="update.apply",
    summary="Return all nodes to the release before the update",
    audit="roll the update back",
    response=UpdateChanged,
    status=202,
    levels=(3, 4),
)
class RollBackUpdate(Command, frozen=True, kw_only=True):
    """The rollback goes node by node, as the update did, and loses no data. It is possible until the feature level
    rises, and the level does not rise before the update is confirmed. A turn that has begun ends first."""

    def apply(self, tx: Tx) -> UpdateChanged:
        update = service.require_last_update(tx)
        if not service.can_roll_back(tx, update):
            raise _confirmed_error(update) if update.state == "confirmed" else service.ended_error(update)
        if update.is_rollback and update.state in RUNNING:
            return _changed(tx, update)
        require_no_run_at_work(tx)
        for row in node_updates(tx):
            if row.state != "turn":
                service.check_again(tx, row, is_rollback=True)
        service.change_update(tx, state="checking", is_rollback=1, held_until_ms=0, code="", why="")
        service.record_event(tx, update, "update.rollback-started")
        return _changed(tx, update)


@action(
    "POST /v1/update/confirm",
    cli="update confirm",
    permission="update.apply",
    summary="Keep the new release, and give up the rollback",
    audit="confirm the update",
    response=UpdateChanged,
    levels=(3,),
)
class ConfirmUpdate(Command, frozen=True, kw_only=True):
    """The cluster then raises its feature level, and the new features work. This happens by itself after 24 hours if
    all nodes are updated and reachable, unless the update was begun with `--hold`."""

    def apply(self, tx: Tx) -> UpdateChanged:
        last = find_update(tx)
        if last is not None and last.state == "confirmed":
            return _changed(tx, last)
        update = service.require_open_update(tx)
        if update.state != "installed":
            detail = phrase("not all nodes have release {release} yet", release=update.to_release)
            raise Conflict("update-running", detail, hint=service.STATUS_HINT)
        service.confirm(tx, update, "update.confirmed")
        return _changed(tx, update)


@action(
    "POST /v1/update/resume",
    cli="update resume",
    permission="update.apply",
    summary="Continue an update or a rollback that has stopped",
    audit="resume the update",
    response=UpdateChanged,
    status=202,
    levels=(3,),
)
class ResumeUpdate(Command, frozen=True, kw_only=True):
    """The nodes that are not done check the release again, and the center is backed up again."""

    force: Annotated[bool, field("Continue although `doctor` has critical findings.")] = False

    def apply(self, tx: Tx) -> UpdateChanged:
        update = find_update(tx)
        if update is None or service.find_stoppage(tx) is None:
            raise Conflict("update-none", phrase("there is no stopped update to resume"), hint=service.STATUS_HINT)
        require_no_run_at_work(tx)
        for row in node_updates(tx):
            if row.state in ("pending", "ready", "failed"):
                service.check_again(tx, row, is_rollback=update.is_rollback)
        service.change_update(tx, is_forced=int(update.is_forced or self.force))
        if update.state not in COMPLETE:
            service.change_update(tx, state="checking", backup_operation="", code="", why="")
        service.record_event(tx, update, "update.resumed")
        return _changed(tx, update)


@action(
    "POST /v1/update/abandon",
    cli="update abandon",
    permission="update.apply",
    summary="End an update, and leave each node with the release that it has",
    audit="abandon the update",
    response=UpdateChanged,
    levels=(3,),
)
class AbandonUpdate(Command, frozen=True, kw_only=True):
    """A turn that has begun continues to its end. Afterwards the feature level can rise, and `update apply` is possible
    again. If only unreachable nodes still lack the release, the update just stops waiting for these nodes."""

    def apply(self, tx: Tx) -> UpdateChanged:
        update = service.require_last_update(tx)
        late = [row for row in node_updates(tx) if row.state in ("pending", "ready", "failed")]
        if update.state in COMPLETE and late:
            for row in late:
                service.change_node(tx, row.node, "skipped")
        elif update.state == "installed":
            detail = phrase("all nodes have release {release} already", release=update.to_release)
            raise Conflict("release-installed", detail, hint=phrase("run girginosvm update confirm or update rollback"))
        else:
            service.require_open_update(tx)
            service.change_update(tx, state="abandoned", code="", why="")
        service.record_event(tx, update, "update.abandoned")
        return _changed(tx, update)


@action(
    "PUT /v1/update/mirror",
    cli="update mirror set",
    permission="update.configure",
    summary="Set the mirror from which releases come",
    audit="set the mirror of releases",
    response=dict[str, str],
    positionals=("url",),
    levels=(3,),
    examples=("girginosvm update mirror set https://mirror.example.net/girginosvm",),
)
class SetUpdateMirror(Command, frozen=True, kw_only=True):
    """Only `update check` and `update apply` contact the mirror. You need not trust the mirror, because its files are
    signed."""

    url: Annotated[
        str,
        field("The http(s) URL of the directory with releases.json.", min_length=1, max_length=MAX_MIRROR_URL_LENGTH),
    ]

    def apply(self, tx: Tx) -> dict[str, str]:
        tx.execute("INSERT OR REPLACE INTO update_mirror VALUES (1, ?)", (self.url,))
        tx.event("update.mirror-set", service.RESOURCE, "", event_text("update.mirror-set", url=self.url))
        return {"mirror": self.url}


@action(
    "DELETE /v1/update/mirror",
    cli="update mirror rm",
    permission="update.configure",
    summary="Use no mirror of releases",
    audit="remove the mirror of releases",
    response=dict[str, bool],
    levels=(3,),
)
class RemoveUpdateMirror(Command, frozen=True, kw_only=True):
    """Releases then come from files only."""

    def apply(self, tx: Tx) -> dict[str, bool]:
        was_set = bool(tx.execute("DELETE FROM update_mirror WHERE true"))
        if was_set:
            tx.event("update.mirror-removed", service.RESOURCE, "", event_text("update.mirror-removed"))
        return {"removed": was_set}
