"""The command with which a user accepts the result of a restore."""

from __future__ import annotations

from typing import Annotated

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Conflict, SafetyCheckFailed
from girginosvm.core.fields import field
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.backup.cluster_restore.doubts import find_doubts, vms_to_resume
from girginosvm.features.backup.cluster_restore.queries import count_missing
from girginosvm.features.backup.cluster_restore.responses import Confirmation
from girginosvm.features.shared.restore_pause import is_paused
from girginosvm.features.vm.expected_vm import service as expected
from girginosvm.features.vm.placement_rule.starts import check_start
from girginosvm.features.vm.vm.rows import next_generation
from girginosvm.features.vm.vm.service import get_vm
from girginosvm.state.tx import Tx


@action(
    "POST /v1/cluster/restored",
    cli="cluster restored",
    permission="restore.confirm",
    summary="Show what has returned since the center was restored, or confirm it",
    audit="confirm the restore of the center",
    response=Confirmation,
    levels=(3,),
    examples=("girginosvm cluster restored", "girginosvm cluster restored --confirm"),
)
class ConfirmRestore(Command, frozen=True, kw_only=True):
    """Without `--confirm`, the command line changes nothing: it lists the VMs that are missing, new or changed since
    the backup, and the users and API tokens that work again. The confirmation frees the names and addresses of the
    missing VMs, starts the stopped VMs that the list marks with `starts`, and resumes schedules and backup policies.
    Automatic failover stays off until `ha arm`. A policy deletes no backup from before the restore until `backup policy
    set NAME --no-keep-inherited`."""

    confirm: Annotated[bool, field("Accept the result of the restore.")] = False

    def apply(self, tx: Tx) -> Confirmation:
        if not is_paused(tx):
            raise Conflict("restore-not-pending", phrase("no restore of the center waits for its confirmation"))
        if not self.confirm:
            detail = phrase(
                "this frees the names and addresses of all missing VMs, and starts stopped VMs that should run"
            )
            raise SafetyCheckFailed("confirm-missing", detail, hint="--confirm")
        doubts = find_doubts(tx)
        started, forbidden = vms_to_resume(tx)
        for vm in started:
            check_start(tx, get_vm(tx, vm))
            next_generation(tx, vm, power="on", stop_mode="", stop_by_ms=0)
        expected.accept(tx, except_for=list(doubts))
        tx.execute("UPDATE cluster_restore SET confirmed_at_ms = ?", (tx.log_time_ms,))
        result = Confirmation(
            vms_started=len(started), vms_left_off=len(doubts) + len(forbidden), vms_missing=count_missing(tx)
        )
        text = event_text("cluster.restore-confirmed", started=result.vms_started, missing=result.vms_missing)
        tx.event("cluster.restore-confirmed", "cluster", "", text)
        return result
