"""What users decide about a run that has begun."""

from __future__ import annotations

from typing import Annotated

from girginosvm.core.action import Command, action
from girginosvm.core.fields import field
from girginosvm.features.administration.host_run import service
from girginosvm.features.administration.host_run.belongings.stored import belongings_of, missing_of, store_belongings
from girginosvm.features.administration.host_run.records import Run, Turn, find_run, load_turns
from girginosvm.features.administration.host_run.responses import HostRunChanged
from girginosvm.state.tx import Tx


def _changed(tx: Tx, run: Run) -> HostRunChanged:
    state = (find_run(tx) or run).state
    if state != "cancelled":
        return HostRunChanged(id=run.id, state=state)
    left, drained = service.left_in_maintenance(tx), service.left_drained(tx)
    return HostRunChanged(id=run.id, state=state, in_maintenance=left, drained=drained)


@action(
    "POST /v1/host-run/pause",
    cli="node upgrade pause",
    permission="host.manage",
    summary="Pause an upgrade, reboot or change of hosts after the present host",
    audit="pause the run on the hosts",
    response=HostRunChanged,
    levels=(4,),
)
class PauseHostRun(Command, frozen=True, kw_only=True):
    """The present host ends its turn, and gets its VMs back."""

    def apply(self, tx: Tx) -> HostRunChanged:
        run = service.require_open_run(tx)
        if run.state in ("scheduled", "checking", "running"):
            service.change_run(tx, state="paused", why="")
            service.record_event(tx, run, "host_run.paused")
        return _changed(tx, run)


@action(
    "POST /v1/host-run/resume",
    cli="node upgrade resume",
    permission="host.manage",
    summary="Continue a run on the hosts that is paused or has stopped",
    audit="resume the run on the hosts",
    response=HostRunChanged,
    status=202,
    levels=(4, 5),
)
class ResumeHostRun(Command, frozen=True, kw_only=True):
    """After a stop, the hosts that are not done check again what they need. The host that has failed goes first."""

    accept_missing: Annotated[
        bool,
        field(
            "Continue without the VMs, pools, bridges, devices or copies that the host lacks. Use it only if "
            "they are permanently gone.",
            since=2,
        ),
    ] = False

    def apply(self, tx: Tx) -> HostRunChanged:
        run = service.require_open_run(tx)
        if run.state not in ("paused", "stopped"):
            return _changed(tx, run)
        for turn in load_turns(tx):
            if run.state == "stopped" and turn.step != "done":
                self._forget_missing(tx, run, service.set_step(tx, turn, "check"))
        service.change_run(tx, state="scheduled" if run.starts_at_ms > tx.log_time_ms else "checking", code="", why="")
        service.record_event(tx, run, "host_run.resumed")
        return _changed(tx, run)

    def _forget_missing(self, tx: Tx, run: Run, turn: Turn) -> None:
        """The host looks again for all that it had, except for what the user has seen missing and accepts."""
        if not (missing := missing_of(turn)):
            return
        lost = {each.belonging for each in missing if self.accept_missing}
        had = store_belongings(each for each in belongings_of(turn) if each not in lost)
        service.change_turn(tx, turn, had=had, missing="")
        if lost:
            names = ", ".join(dict.fromkeys(each.name for each in missing))
            service.record_event(tx, run, "host_run.missing-accepted", node=turn.name, names=names)


@action(
    "POST /v1/host-run/cancel",
    cli="node upgrade cancel",
    permission="host.manage",
    summary="End the run on the hosts, and leave each host as it is",
    audit="cancel the run on the hosts",
    response=HostRunChanged,
    levels=(4,),
)
class CancelHostRun(Command, frozen=True, kw_only=True):
    """An installation or a reboot that has begun ends first; if you cancel again, the run does not wait for that.
    A host that was changed and not tested stays in maintenance."""

    def apply(self, tx: Tx) -> HostRunChanged:
        run = service.require_open_run(tx)
        if run.state != "cancelling" and any(map(_is_changing, load_turns(tx))):
            service.change_run(tx, state="cancelling")
            service.record_event(tx, run, "host_run.cancel-asked")
        else:
            service.cancel(tx, run)
        return _changed(tx, run)


def _is_changing(turn: Turn) -> bool:
    has_begun = turn.step in ("install", "verify") or (turn.step == "restart" and bool(turn.boot_id))
    return turn.is_active and turn.is_unverified and has_begun
