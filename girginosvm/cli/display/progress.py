"""Waits for operations and membership changes, and shows their progress on stderr.

A terminal gets a progress bar. In a pipe, each step is a line.
"""

from __future__ import annotations

import contextlib
import time
from collections.abc import Callable
from typing import IO, TYPE_CHECKING, Any, Final, NamedTuple

from girginosvm.cli.client import Client
from girginosvm.cli.display.cells import KIND_TITLES, escape_control_characters
from girginosvm.cli.errors import RESTARTING_FAMILIES, CliError, StillRunning, error_from_response
from girginosvm.core.parsing.units import format_size

if TYPE_CHECKING:
    from girginosvm.cli.display.progress_bar import ProgressBar

# The end of an operation is noticed at most 5 % later, and after 2 s at most.
_FIRST_POLL_S: Final = 0.05
_POLL_GROWTH: Final = 1.05
_MAX_POLL_S: Final = 2.0
# The agent may restart while an operation runs. Waiting ends when it is unreachable for longer than this.
_MAX_OUTAGE_S: Final = 60.0
# When an operation has not moved for this long, its node may be unreachable.
_STALLED_AFTER_S: Final = 5.0
# The command that forces an operation for which a guest does not cooperate.
_FORCE_HINTS: Final = {
    "vm.stop": "to power it off: girginosvm vm stop {name} --force",
    "vm.reboot": "to reset it: girginosvm vm reboot {name} --force",
}
_MEMBERSHIP_PATH: Final = "/v1/membership"
_MEMBERSHIP_TIMEOUT_S: Final = 60.0
_MEMBERSHIP_POLL_S: Final = 0.5


class ProgressPrinter:
    """Prints progress: on a terminal as a bar, elsewhere a line for each change.

    There, a transfer gets a line for each tenth.
    """

    def __init__(self, out: IO[str], terminal: bool) -> None:
        self._out = out
        self._bar: ProgressBar | None = None
        if terminal:
            from girginosvm.cli.display import progress_bar  # imports rich

            self._bar = progress_bar.ProgressBar(out)
        self._last_line = ""
        self._last_tenth = -1
        self._retried: set[str] = set()

    def update(self, operation: dict[str, Any]) -> None:
        """Show the step and the progress of an operation."""
        step = str(operation.get("step") or operation.get("state") or "")
        percent = operation.get("progress")
        kind = str(operation.get("kind") or "")
        parts = (KIND_TITLES.get(kind, kind), operation.get("subject_name"), step)
        line = escape_control_characters(" ".join(str(part) for part in parts if part))
        transfer = operation.get("transfer") or {}
        speed = format_speed(transfer)
        if error := transfer.get("retrying"):
            self._report_retry(error["detail"])
        if self._bar:
            text = ": ".join(str(part) for part in (operation.get("subject_name"), step) if part)
            self._bar.show(text, percent, speed)
        elif speed and percent is not None:
            if (line, percent // 10) != (self._last_line, self._last_tenth):
                self._write(f"{line} {percent} %{speed}\n")
            self._last_tenth = percent // 10
        elif line != self._last_line:
            self._write(line + "\n")
        self._last_line = line

    def print_line(self, line: str) -> None:
        """Print a line that is not overwritten."""
        self.clear()  # the next update draws the bar below the line
        self._write(escape_control_characters(line) + "\n")

    def clear(self) -> None:
        """Remove the bar from a terminal."""
        if self._bar:
            self._bar.clear()

    def _report_retry(self, detail: str) -> None:
        if detail not in self._retried:
            self._retried.add(detail)
            self.print_line(f"{detail}; trying again")

    def _write(self, text: str) -> None:
        self._out.write(text)
        self._out.flush()


def format_speed(transfer: dict[str, Any]) -> str:
    """Return rate and time left as the end of a line, if they are known and data is left."""
    rate, remaining_s = transfer.get("rate_bytes_s"), transfer.get("remaining_s")
    if rate is None or transfer.get("done_bytes", 0) == transfer.get("total_bytes"):
        return ""
    if remaining_s is None:
        return f", {format_size(rate)}/s"
    hours, minutes = divmod(round(remaining_s / 60), 60)
    left = f"{hours} h {minutes} min" if hours else f"{minutes} min" if remaining_s >= 60 else f"{remaining_s} s"
    return f", {format_size(rate)}/s, {left} left"


def wait_for_operation(
    client: Client,
    operation: str,
    progress: ProgressPrinter,
    *,
    timeout_s: float | None = None,
    now: Callable[[], float] = time.monotonic,
    sleep: Callable[[float], None] = time.sleep,
    until: Callable[[], bool] = lambda: False,
) -> dict[str, Any]:
    """Wait until an operation has ended or ``until`` is true, and return it.

    Raises CliError if it failed, and StillRunning after ``timeout_s`` or if its node is unreachable.
    """
    started_s, interval_s = now(), _FIRST_POLL_S
    poller = _OperationPoller(client, operation, progress, now)
    try:
        while True:
            value = poller.poll()
            if value.get("state", "running") != "running":
                return check_operation(value)
            if until():
                return value
            remaining_s = None if timeout_s is None else timeout_s - (now() - started_s)
            if remaining_s is not None and remaining_s <= 0:
                raise StillRunning(operation)
            sleep(interval_s if remaining_s is None else min(interval_s, remaining_s))
            interval_s = min(interval_s * _POLL_GROWTH, _MAX_POLL_S)
    finally:
        progress.clear()


def check_operation(operation: dict[str, Any]) -> dict[str, Any]:
    """Return an operation that has ended. Raises CliError if it failed."""
    if operation["state"] != "failed":
        return operation
    problem = operation.get("problem")
    body = problem if isinstance(problem, dict) else {"detail": str(problem or "the operation failed")}
    raise error_from_response(502, {"code": "operation-failed", **body})


class _OperationPoller:
    """Polls one operation, and notices when it stalls."""

    def __init__(self, client: Client, operation: str, progress: ProgressPrinter, now: Callable[[], float]) -> None:
        self._client = client
        self._operation = operation
        self._progress = progress
        self._now = now
        self._last_response_s = self._last_change_s = now()
        self._last_step: tuple[Any, ...] = ()
        self._hint_printed = False

    def poll(self) -> dict[str, Any]:
        """Return the operation and show its progress. Returns an empty dict while the agent is unreachable."""
        try:
            value: dict[str, Any] = self._client.get(f"/v1/operations/{self._operation}").value
        except CliError as error:
            if error.family not in RESTARTING_FAMILIES or self._now() - self._last_response_s > _MAX_OUTAGE_S:
                raise
            return {}
        self._last_response_s = self._now()
        self._progress.update(value)
        self._print_recovery_hint(value)
        step = (value.get("step"), value.get("progress"))
        if step != self._last_step:
            self._last_step, self._last_change_s = step, self._last_response_s
        elif value.get("state") == "running" and self._last_response_s - self._last_change_s >= _STALLED_AFTER_S:
            self._last_change_s = self._last_response_s
            _check_node(self._client, self._operation, str(value.get("node") or ""))
            self._print_force_hint(_FORCE_HINTS.get(str(value.get("kind")), ""), str(value.get("subject_name") or ""))
        return value

    def _print_recovery_hint(self, operation: dict[str, Any]) -> None:
        """Print once how a VM can run whose start waits for its node."""
        is_waiting = (operation.get("step_said") or {}).get("code") == "step.node-away"
        if is_waiting and operation.get("kind") == "vm.start" and not self._hint_printed:
            self._hint_printed = True
            command = f"girginosvm vm recover {operation['subject_name']}"
            self._progress.print_line(
                f"if that host stays down: {command}; for all that is down: girginosvm status --incident"
            )

    def _print_force_hint(self, hint: str, name: str) -> None:
        """Print once how to force the operation: a guest may ignore its power button for ever."""
        if hint and not self._hint_printed:
            self._hint_printed = True
            self._progress.print_line(f"the guest has not responded yet; {hint.format(name=name)}")


def _check_node(client: Client, operation: str, node: str) -> None:
    """Raise StillRunning if the node that works on the operation is unreachable."""
    with contextlib.suppress(CliError):  # the next poll reports what is wrong
        value = client.get(f"/v1/nodes/{node}").value if node else {}
        if value.get("state") == "silent":
            reason = f"node {node} is unreachable (last report: {value['seen_at']}) and continues when it is back"
            raise StillRunning(operation, reason)


class MembershipProgress(NamedTuple):
    """Progress of a membership change: whether it is complete, and a text for the user."""

    done: bool
    text: str


def membership_progress(command: str, answer: dict[str, Any], membership: dict[str, Any]) -> MembershipProgress | None:
    """Compare the answer of a membership command with the current membership.

    Returns None if the command started no change that takes time.
    """
    match command:
        case "membership drain":
            return _drain_progress(answer, membership)
        case "membership join" | "witness add" if "member" in answer:
            return _join_progress(answer, membership)
        case "membership leave" if "cluster" in answer:
            return _leave_progress(answer, membership)
        case "cluster recover" if answer.get("done"):
            return _recovery_progress(answer, membership)
        case "restore" if answer.get("done"):
            return _restore_progress(answer, membership)
        case _:
            return None


def _drain_progress(answer: dict[str, Any], membership: dict[str, Any]) -> MembershipProgress:
    node, vms = answer.get("node"), ", ".join(answer.get("machines") or ())
    member = next((member for member in membership.get("members", ()) if member["name"] == node), None)
    if member is None or not member["drained"] or member["role"] != "observer":
        return MembershipProgress(False, f"{node} still votes; do not shut its host down yet")
    if not vms:
        return MembershipProgress(
            True,
            f"{node} no longer votes. Before you shut down its host: "
            f"girginosvm node maintenance status --downtime {node}",
        )
    text = f"{node} no longer votes. Before you shut down its host, see which VMs are still on it: {vms}"
    return MembershipProgress(True, f"{text}; girginosvm node maintenance status {node}")


def _join_progress(answer: dict[str, Any], membership: dict[str, Any]) -> MembershipProgress:
    # Compare the new member ID: after a recovery without this node, the cluster ID is the same before and after.
    is_member = any(member["id"] == answer["member"] and member["here"] for member in membership.get("members", ()))
    if not is_member or not membership.get("quorum"):
        return MembershipProgress(
            False, "girginosvm restarts on this node as a member of the cluster; VMs are not affected"
        )
    return MembershipProgress(True, f"{membership['node']} joined the cluster; the leader is {membership['leader']}")


def _leave_progress(answer: dict[str, Any], membership: dict[str, Any]) -> MembershipProgress:
    if membership.get("cluster") in (None, answer["cluster"]) or not membership.get("quorum"):
        return MembershipProgress(False, "girginosvm restarts on this node as a standalone node; VMs are not affected")
    return MembershipProgress(
        True,
        f"{membership['node']} left the cluster and is a standalone node with its own users and tokens",
    )


def _recovery_progress(answer: dict[str, Any], membership: dict[str, Any]) -> MembershipProgress:
    if not membership.get("quorum"):
        return MembershipProgress(False, "the Raft process of this node restarts; VMs are not affected")
    lost = ", ".join(answer.get("gone") or ())
    return MembershipProgress(
        True,
        f"{membership['node']} is now a cluster of one and accepts changes. To remove the lost nodes ({lost}) and "
        "their VMs: girginosvm cluster remove NODE --lost. To add a host: girginosvm cluster token create",
    )


def _restore_progress(answer: dict[str, Any], membership: dict[str, Any]) -> MembershipProgress:
    if not _join_progress(answer, membership).done:
        return MembershipProgress(False, "girginosvm restarts on this node with the backup; VMs are not affected")
    return MembershipProgress(
        True,
        f"{membership['node']} is now the only node of the restored cluster. Let the other hosts join it, then check "
        "the VMs: girginosvm cluster restored",
    )


def wait_for_membership(
    client: Client,
    command: str,
    answer: Any,
    progress: ProgressPrinter,
    *,
    timeout_s: float | None = None,
    now: Callable[[], float] = time.monotonic,
    sleep: Callable[[float], None] = time.sleep,
) -> MembershipProgress | None:
    """Wait until a membership change is complete, for 60 s or ``timeout_s``, and return its last progress.

    Returns None if the command started no change, or if the user may not read the membership.
    """
    latest = membership_progress(command, answer, {}) if isinstance(answer, dict) else None
    if latest is None:
        return None
    deadline_s = now() + (_MEMBERSHIP_TIMEOUT_S if timeout_s is None else timeout_s)
    try:
        while True:
            try:
                latest = membership_progress(command, answer, client.get(_MEMBERSHIP_PATH).value or {}) or latest
            except CliError as error:
                if error.family not in RESTARTING_FAMILIES:
                    return None
            if latest.done or now() >= deadline_s:
                return latest
            progress.update({"step": latest.text})
            sleep(_MEMBERSHIP_POLL_S)
    finally:
        progress.clear()


def evacuation_summary(value: dict[str, Any]) -> str:
    """What the rows of `node maintenance status` do not say: how many VMs still run on the host, and how long
    it takes."""
    running, minutes = value["running"], value["minutes_left"]
    text = f"VMs running on {value['node']}: {running}." if running else f"No VM is running on {value['node']}."
    return f"{text} Time left: about {minutes} min." if minutes else text
