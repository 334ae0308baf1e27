"""`selftest --cluster`, `cluster selftest show` and `report`: prints a line for each step of the acceptance test."""

from __future__ import annotations

import json
import time
from collections import Counter
from collections.abc import Iterator
from typing import Any, Final

from girginosvm.cli import remote
from girginosvm.cli.client import Client
from girginosvm.cli.commands import Invocation
from girginosvm.cli.display.output import Console
from girginosvm.cli.errors import EXIT_CODES, RESTARTING_FAMILIES, STILL_RUNNING, CliError

_PATH: Final = "/v1/selftest/cluster"
_POLL_S: Final = 1.0
_MAX_OUTAGE_S: Final = 120.0
_STATES: Final = {"failed": "FAILED", "left-out": "left out", "postponed": "left out for now"}
_STEPS: Final = {
    "mtu": "delay and MTU",
    "uefi": "UEFI and TPM",
    "selinux": "SELinux or AppArmor",
    "resize": "larger disk",
}
_EXIT_CODES: Final = {"passed": 0, "failed": 1, "incomplete": EXIT_CODES["Busy"]}
_RESULTS: Final = {
    "running": "The acceptance test is running",
    "cleaning": "The acceptance test is deleting its VMs",
    "passed": "The cluster has passed the acceptance test",
    "failed": "The cluster has FAILED the acceptance test",
    "incomplete": "The acceptance test has no result, because it was cancelled or some steps could not be tried",
}


def run(invocation: Invocation, client: Client, console: Console) -> int:
    """Carry one of the three commands out, and return the exit code."""
    verb = invocation.command["name"].split()[-1]
    if verb == "run":
        return _run_test(invocation, client, console)
    result = remote.fetch(invocation, client, console)
    if not invocation.is_table:
        console.print_result(result, invocation)
    elif result["state"] == "never":
        console.print_message(f"The acceptance test has never run: {console.prog} selftest --cluster")
    elif verb == "report":
        console.stdout.write(json.dumps(result, indent=2) + "\n")
    else:
        for line in (*(line for step in result["steps"] for line in step_lines(step)), *_summary(result)):
            console.print_line(line)
    return 0


def _run_test(invocation: Invocation, client: Client, console: Console) -> int:
    answer = remote.send(invocation, client, can_server_wait=False)[0].value
    if invocation.options._no_wait:
        remote.print_answer(answer, invocation, None, console)
        return 0
    console.print_message("testing the cluster with small VMs")
    group = f"{console.prog} cluster selftest"
    hint = f"the test continues: {group} show; to end it: {group} cancel"
    try:
        result = _follow(client, console, invocation, answer["run"])
    except KeyboardInterrupt, CliError:
        console.print_message(hint)
        raise
    if result is None:
        console.print_message(f"{console.prog}: not ended yet; {hint}")
        return STILL_RUNNING
    if invocation.is_table:
        failures = [line for step in result["steps"] if step["state"] == "failed" for line in step_lines(step)]
        for line in (*([""] * bool(failures)), *failures, *_summary(result)):
            console.print_line(line)
    else:
        console.print_result(result, invocation)
    return _EXIT_CODES[result["state"]]


def _follow(client: Client, console: Console, invocation: Invocation, run_id: str) -> dict[str, Any] | None:
    """Print each step when it has ended. Returns the result, or None after the timeout."""
    timeout_s, printed = invocation.options._timeout, set[tuple[str, int]]()
    started_s = answered_s = time.monotonic()
    while timeout_s is None or time.monotonic() - started_s < timeout_s:
        try:
            result: dict[str, Any] = client.get(_PATH).value
        except CliError as error:
            if error.family not in RESTARTING_FAMILIES or time.monotonic() - answered_s > _MAX_OUTAGE_S:
                raise
        else:
            if result["run"] != run_id:
                raise CliError("Conflict", "overtaken", "this test has ended, and another test was started")
            answered_s, numbers = time.monotonic(), Counter[str]()
            for step in result["steps"] if invocation.is_table else ():
                numbers[step["node"]] += 1
                if step["state"] != "running" and (key := (step["node"], numbers[step["node"]])) not in printed:
                    printed.add(key)
                    for line in step_lines(step):
                        console.print_line(line)
            if result["state"] in _EXIT_CODES:
                return result
        time.sleep(_POLL_S)
    return None


def step_lines(step: dict[str, Any]) -> Iterator[str]:
    """Yield the line of a step, and below it the denials of SELinux or AppArmor, and what to do."""
    place = f"{step['node']} -> {step['peer']}" if step["peer"] else step["node"] or "cluster"
    title = " ".join(filter(None, (_STEPS.get(step["step"], step["step"]), step["subject"])))
    yield ": ".join(filter(None, (place, title, _STATES.get(step["state"], step["state"]), step["says"])))
    for denial in step["denials"]:
        text = denial.removeprefix("AppArmor: ")
        yield f"    {'SELinux' if text == denial else 'AppArmor'} denied: {text}"
    if step["next"]:
        yield f"    next: {step['next']}"


def _summary(result: dict[str, Any]) -> Iterator[str]:
    yield ""
    for host in result["hosts"]:
        versions = f"kernel {host['kernel']}, QEMU {host['qemu']}, libvirt {host['libvirt']}"
        yield f"{host['name']}: {host['os']}, {versions}, girginosvm {host['release']}"
    for change in result["changes"]:
        what = f"{change['what']} {change['before']} -> {change['now']}" if change["now"] else change["what"]
        yield f"Changed since the pass of {_minute(result['passed_at'])}: {change['node']}: {what}"
    if result["leftovers"] and result["ended_at"]:
        yield f"Not deleted yet: {', '.join(result['leftovers'])}"
    if result.get("only_steps"):
        yield (
            "This test ran at the end of an upgrade of hosts. It has only the steps that are affected by the "
            "upgraded packages."
        )
    counts = Counter(step["state"] for step in result["steps"])
    left_out = counts["left-out"] + counts["postponed"]
    steps = f"; steps: {counts['passed']} passed, {counts['failed']} failed, {left_out} left out" if counts else ""
    yield f"{_RESULTS[result['state']]} ({_minute(result['ended_at'] or result['started_at'])}){steps}."


def _minute(time_text: str) -> str:
    return f"{time_text[:16].replace('T', ' ')} UTC"
