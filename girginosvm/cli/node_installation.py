"""`node install`: asks for the host key and the password on a terminal, and shows the progress."""

from __future__ import annotations

import sys
import time
from collections.abc import Callable
from typing import Any, Final

from girginosvm.cli.client import Client
from girginosvm.cli.commands import Invocation
from girginosvm.cli.display.cells import escape_control_characters
from girginosvm.cli.display.output import Console
from girginosvm.cli.errors import RESTARTING_FAMILIES, CliError, error_from_response, usage_error

_POLL_S: Final = 0.5
_MAX_OUTAGE_S: Final = 60.0
_STEPS: Final = {
    "check": "checking the host",
    "copy": "copying the installer",
    "install": "installing girginosvm",
    "join": "waiting until the host is a member of the cluster",
}


def ask(invocation: Invocation, client: Client, console: Console) -> None:
    """Ask for what was not given: whether the host key is right, and the password. Scripts have to give both."""
    values = invocation.values
    if not (sys.stdin.isatty() and console.stderr_is_tty):
        return
    if not values.get("host_key"):
        request: dict[str, Any] = {name: values[name] for name in ("address", "port") if name in values}
        key = client.send("POST", f"{invocation.path}/host-key", request, "", "").value
        file = next((name for name in ("ecdsa", "rsa") if name in key["kind"]), "ed25519")
        question = (
            f"The SSH host key of {key['address']} is {key['fingerprint']} ({key['kind']}). To compare it, run on that "
            f"host: ssh-keygen -lf /etc/ssh/ssh_host_{file}_key.pub\nIs it the same? [y/N] "
        )
        console.stderr.write("\n".join(map(escape_control_characters, question.split("\n"))))
        console.stderr.flush()
        if sys.stdin.readline().strip().lower() not in ("y", "yes"):
            raise CliError("Conflict", "not-confirmed", "not confirmed; nothing was changed", hint="answer y")
        values["host_key"] = key["fingerprint"]
    if not (values.get("password") or values.get("private_key")):
        import getpass  # rarely needed

        try:
            values["password"] = getpass.getpass(f"password of {values.get('user', 'root')}@{values['address']}: ")
        except EOFError:
            raise usage_error("--password is missing", "use --password-file FILE, or --private-key FILE") from None


def follow(
    client: Client,
    installation: dict[str, Any],
    console: Console,
    *,
    timeout_s: float | None = None,
    now: Callable[[], float] = time.monotonic,
    sleep: Callable[[float], None] = time.sleep,
) -> dict[str, Any]:
    """Print steps and output until the installation ends, or until ``timeout_s``, and return it.

    Raises CliError if it has failed.
    """
    path = f"/v1/installations/{installation['id']}"
    started_s = last_answer_s = now()
    shown = _Shown(console)
    while True:
        shown.update(installation)
        if installation["state"] == "failed":
            raise error_from_response(502, installation["problem"])
        if installation["state"] == "done" or (timeout_s is not None and now() - started_s >= timeout_s):
            return installation
        sleep(_POLL_S)
        try:
            installation = client.get(path).value
            last_answer_s = now()
        except CliError as error:
            if error.family not in RESTARTING_FAMILIES or now() - last_answer_s > _MAX_OUTAGE_S:
                raise


class _Shown:
    """What was printed already."""

    def __init__(self, console: Console) -> None:
        self._console = console
        self._step = ""
        self._lines: list[str] = []

    def update(self, installation: dict[str, Any]) -> None:
        """Print a new step, and new lines of the installer."""
        lines = list(installation["output"])
        for line in lines[_overlap(self._lines, lines) :]:
            self._console.print_message(f"  {line}")
        self._lines = lines
        step = next((step["name"] for step in installation["steps"] if step["state"] == "running"), "")
        if step != self._step and step in _STEPS:
            self._console.print_message(_STEPS[step])
        self._step = step
        self._console.stderr.flush()


def _overlap(old: list[str], new: list[str]) -> int:
    """Return how many lines at the start of ``new`` are the end of ``old``: only the last lines are kept."""
    return next(n for n in range(min(len(old), len(new)), -1, -1) if old[len(old) - n :] == new[:n])
