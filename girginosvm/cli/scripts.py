"""``run-script``: lists, shows and runs the repair scripts of this release.

A script is a file of ``assets/scripts``. Its second line says what it does. It gets ``--dry-run`` and the names of VMs
as arguments, and the command line of this program in ``PROGRAM``, one word a line.
"""

from __future__ import annotations

import asyncio
import codecs
import os
import syslog
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final

from girginosvm.cli.client import Client
from girginosvm.cli.commands import Invocation
from girginosvm.cli.display.output import Console
from girginosvm.cli.errors import CliError, usage_error
from girginosvm.core.errors import HostError
from girginosvm.core.system.child_process import own_command
from girginosvm.core.system.package_data import ASSETS
from girginosvm.hypervisor import process

_DIRECTORY: Final = ASSETS / "scripts"
_TIMEOUT_S: Final = 24 * 3600
_LIST: Final = "girginosvm doctor run-script --list"


def run(root: str, invocation: Invocation, client: Client, console: Console, *, is_remote: bool) -> int:
    """Carry out `doctor run-script`, and return the exit code, which is that of the script."""
    values = invocation.values
    scripts = {path.stem: path for path in sorted(_DIRECTORY.glob("*.sh"))}
    if values.get("list"):
        items = [{"name": name, "summary": _summary(path)} for name, path in scripts.items()]
        console.print_result({"items": items}, invocation)
        return 0
    name = values.get("name", "").lower().removesuffix(".sh")
    if not name:
        raise usage_error("NAME is missing", _LIST)
    if name not in scripts:
        detail = f"there is no script {values['name']!r}; this release has {', '.join(scripts)}"
        raise CliError("Missing", "script-missing", detail, hint=_LIST)
    if values.get("show"):
        console.stdout.write(scripts[name].read_text(encoding="utf-8"))
        return 0
    if is_remote or os.geteuid():
        hint = "log in to the node as root, and use neither --url nor --socket"
        raise CliError("Forbidden", "local-only", "only root on the node itself can run a script", hint=hint)
    if not invocation.is_table:
        raise usage_error("a script prints text; only --list has other formats")
    vms = values.get("vms", [])
    if values.get("dry_run"):
        return _execute(scripts[name], ["--dry-run", "--", *vms], root, console)
    unrecorded = _record(client, {"name": name})
    exit_code = _execute(scripts[name], ["--", *vms], root, console)
    if (reason := _record(client, {"name": name, "exit_code": exit_code})) and unrecorded:
        console.print_message(
            f"{console.prog}: warning: this run is recorded in the journal, but not in the event log: {reason}"
        )
    return exit_code


def _summary(script: Path) -> str:
    return script.read_text(encoding="utf-8").splitlines()[1].removeprefix("# ")


def _record(client: Client, run: Mapping[str, Any]) -> str:
    """Record the start or the end of a run. Returns why there is no event: a repair must not depend on the cluster."""
    end = f"ended with exit code {run['exit_code']}" if "exit_code" in run else "was started"
    syslog.openlog("girginosvm")
    syslog.syslog(syslog.LOG_NOTICE, f"script {run['name']} {end}")
    try:
        client.send("POST", "/v1/script-runs", dict(run), "")
    except CliError as error:
        return error.detail
    return ""


def _execute(script: Path, arguments: list[str], root: str, console: Console) -> int:
    environment = {"PROGRAM": "\n".join(own_command()), "GIRGINOSVM_ROOT": root}
    if path := os.environ.get("PYTHONPATH"):  # in a checkout
        environment["PYTHONPATH"] = path
    decoder = codecs.getincrementaldecoder("utf-8")("backslashreplace")
    rest = ""

    def show(data: bytes) -> None:
        nonlocal rest
        lines = (rest + decoder.decode(data)).split("\n")
        rest = lines.pop()
        for line in lines:
            console.print_line(line)

    command = ("bash", str(script), *arguments)
    try:
        result = asyncio.run(process.run(*command, timeout_s=_TIMEOUT_S, on_output=show, environment=environment))
    except HostError as error:
        raise CliError("HostFault", "program-failed", error.detail) from error
    for line in result.err.splitlines():
        console.print_message(line)
    return result.code if result.code >= 0 else 128 - result.code
