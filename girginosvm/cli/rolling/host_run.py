"""`node upgrade`, `node reboot` and their like: they show the plan, ask, and follow the run until it rests."""

from __future__ import annotations

import sys
import time
from collections.abc import Iterator
from typing import Any, Final

from girginosvm.cli import remote
from girginosvm.cli.client import Client
from girginosvm.cli.commands import Invocation
from girginosvm.cli.display import confirmation
from girginosvm.cli.display.notes import describe_left_out, left_out_lines
from girginosvm.cli.display.output import Console
from girginosvm.cli.errors import RESTARTING_FAMILIES, STILL_RUNNING, CliError, usage_error

_POLL_S: Final = 0.5
_MAX_OUTAGE_S: Final = 1800.0  # the node that answers reboots, too
_MAX_NAMES: Final = 10
_RESTARTS: Final = {"poweroff": "power-off", "network": "network change"}
_STEPS: Final = {
    "check": "checking what the host needs",
    "download": "downloading packages",
    "drain": "moving its VMs away",
    "install": "installing packages",
    "handover": "preparing its {restart}",
    "restart": "{restart}",
    "verify": "testing the host",
    "copies": "waiting for its disk copies",
    "return": "bringing its VMs back",
    "done": "done",
}


def run(invocation: Invocation, client: Client, console: Console) -> int:
    """Carry the command out for each name in its path, and return the exit code."""
    runs = invocation.for_each_name()
    if len(runs) > 1 and invocation.options._no_wait and not invocation.values.get("dry_run"):
        raise usage_error(
            "--no-wait takes only one name: there is one run at a time", "leave --no-wait out, or give one name"
        )
    for each in runs:
        if exit_code := _run_one(each, client, console):
            return exit_code
    return 0


def _run_one(invocation: Invocation, client: Client, console: Console) -> int:
    is_dry_run = invocation.values.get("dry_run")
    asks = not (is_dry_run or getattr(invocation.options, "_yes", True)) and confirmation.can_ask(console)
    if asks:
        _ask(invocation, client, console)
    answer = remote.send(invocation, client, can_server_wait=False)[0].value
    if invocation.values.get("accept_missing") and answer["state"] == "running":
        console.print_message(
            "--accept-missing has no effect while the run is in progress; repeat it when the run has stopped"
        )
    if is_dry_run:
        _print_dry_run(answer, invocation, console)
    elif invocation.options._no_wait or answer.get("starts_at"):
        _print_begun(answer, invocation, console)
    else:
        for line in _plan_lines(answer, invocation) if "hosts" in answer and not asks else ():
            console.print_message(line)
        return _wait(answer["id"], invocation, client, console)
    return 0


def _print_begun(answer: dict[str, Any], invocation: Invocation, console: Console) -> None:
    """A table has only the names of the VMs that cannot move; the lines of the plan have the reasons."""
    if "hosts" in answer and invocation.is_table and not console.has_reader(invocation):
        for line in _plan_lines(answer, invocation):
            console.print_message(line)
        hosts = [host | {"unmovable": [vm["name"] for vm in host["unmovable"]]} for host in answer["hosts"]]
        answer = answer | {"hosts": hosts}
    remote.print_answer(answer, invocation, None, console)


def _ask(invocation: Invocation, client: Client, console: Console) -> None:
    values = invocation.parameters | {"dry_run": True}
    plan = client.send(invocation.command["method"], invocation.path, values, "", "").value
    for line in _plan_lines(plan, invocation):
        console.print_message(line)
    if refusal := plan["refusal"]:
        hint = f"{console.prog} explain {refusal['code']}"
        raise CliError("Conflict", refusal["code"], refusal["detail"], hint=hint)
    console.stderr.write("\nContinue? [y/N] ")
    console.stderr.flush()
    if sys.stdin.readline().strip().lower() not in ("y", "yes"):
        raise CliError("Conflict", "not-confirmed", "not confirmed; nothing was changed", hint="answer y, or use --yes")


def _print_dry_run(plan: dict[str, Any], invocation: Invocation, console: Console) -> None:
    if invocation.is_table:
        for line in _plan_lines(plan, invocation):
            console.print_line(line)
    else:
        console.print_result(plan, invocation)
    if refusal := plan["refusal"]:
        console.print_message(f"this would be refused: {refusal['detail']} ({refusal['code']})")
    console.print_message("dry run: nothing was changed")


def _plan_lines(plan: dict[str, Any], invocation: Invocation) -> Iterator[str]:
    """Yield what happens to each host and to its VMs."""
    if plan["starts_at"]:
        yield f"begins at {plan['starts_at']}"
    for host in plan["hosts"]:
        parts = ["its packages are not known yet; it may need a reboot"] * (host["packages"] is None)
        parts += [f"packages: {host['packages']}"] * bool(host["packages"])
        parts += [_RESTARTS.get(plan["kind"], "reboot")] * bool(host["restarts"])
        parts += [f"VMs that move: {host['moving_vms']}"] * bool(host["moving_vms"])
        yield f"{host['name']}: {', '.join(parts) or 'nothing to do'}"
        for entry in host.get("left_out", ()):
            yield f"  {describe_left_out(entry)}"
        for vm in host["unmovable"]:
            yield f"  {vm['name']} cannot move: {vm['detail']}"
        if host["unmovable"] and (fate := _fate_of_unmovable(host, invocation)):
            yield f"  {fate}: {', '.join(vm['name'] for vm in host['unmovable'])}"
        if names := host["unprotected"][:_MAX_NAMES]:
            more = host["unprotected_count"] - len(names)
            yield f"  without failover meanwhile: {', '.join(names)}{f' and {more} more' if more else ''}"
    for note in plan["notes"]:
        yield f"note: {note}"


def _fate_of_unmovable(host: dict[str, Any], invocation: Invocation) -> str:
    """Say what a host's turn does to the VMs that cannot move. The text is empty if the run is refused for them."""
    if invocation.values.get("keep_vms"):
        return "left running there"
    if host["restarts"] is False:
        return "left running with the old QEMU"
    return "shut down with the host" if invocation.values.get("stop_unmovable") else ""


def _wait(run_id: str, invocation: Invocation, client: Client, console: Console) -> int:
    hint = f"{console.prog} node run status"
    try:
        status = _follow(run_id, client, console, invocation.options._timeout)
    except KeyboardInterrupt:
        console.print_message(f"it continues: {hint}")
        raise
    if status is None:
        console.print_message(f"{console.prog}: stopped waiting before the end of the run. To see its state: {hint}")
        return STILL_RUNNING
    if not console.has_reader(invocation):
        console.print_result(status, invocation)
    for line in (*left_out_lines(status), *_result_lines(status)):
        console.print_message(line)
    if status["state"] == "stopped":
        raise CliError("HostFault", status["code"], f"the run has stopped: {status['why']}", hint=status["advice"])
    if status["state"] == "cancelled":
        raise CliError("Conflict", "host-run-none", "the run was cancelled", hint=status["advice"] or hint)
    console.print_message(f"The run is {status['state']}. {status['advice']}".strip())
    return STILL_RUNNING if status["state"] == "paused" else 0


def _result_lines(status: dict[str, Any]) -> Iterator[str]:
    """Yield what a host lacks, and the VMs that have not returned. A node of an older release names neither."""
    if status.get("test") == "passed":
        yield "the cluster has passed the steps of the acceptance test that are affected by the upgraded packages"
    for thing in status.get("missing", ()):
        yield f"missing on {thing['node']}: {thing['why']}"
        yield f"  to do: {thing['advice']}"
    for vm in status.get("away", ()):
        yield f"{vm['name']} stays on {vm['node']}, and has not returned to {vm['home']}: {vm['why']}"


def _follow(run_id: str, client: Client, console: Console, timeout_s: float | None) -> dict[str, Any] | None:
    """Print each change. Returns the status when the run rests, or None if that cannot be awaited."""
    started_s = answered_s = time.monotonic()
    shown: set[str] = set()
    is_poweroff = False
    while timeout_s is None or time.monotonic() - started_s < timeout_s:
        try:
            status: dict[str, Any] = client.get("/v1/host-run").value
        except CliError as error:
            if error.family not in RESTARTING_FAMILIES or time.monotonic() - answered_s > _MAX_OUTAGE_S:
                raise
            if is_poweroff:  # the node that has answered may stay off
                return None
        else:
            if status["id"] != run_id:
                return None
            lines = _progress_lines(status)
            for line in (line for line in lines if line not in shown):
                console.print_message(line)
            answered_s, shown, is_poweroff = time.monotonic(), set(lines), status["kind"] == "poweroff"
            if _rests(status):
                return status
        time.sleep(_POLL_S)
    return None


def _rests(status: dict[str, Any]) -> bool:
    if status["state"] == "paused":
        return all(host["step"] in ("check", "waiting", "done") for host in status["hosts"])
    return status["state"] not in ("checking", "running", "cancelling")


def _progress_lines(status: dict[str, Any]) -> list[str]:
    if status["state"] == "scheduled":  # its hosts have their first step already, but do nothing yet
        return [f"begins at {status['starts_at']}"]
    restart = _RESTARTS.get(status["kind"], "reboot")
    lines = [
        f"{host['name']}: {'failed' if host['failed'] else _STEPS[host['step']].format(restart=restart)}"
        for host in status["hosts"]
        if host["step"] in _STEPS
    ]
    return lines + [f"waiting: {status['why']}"] * bool(status["why"] and not status["code"])
