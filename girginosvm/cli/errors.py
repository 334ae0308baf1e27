"""Errors of the command line, with their hints and exit codes.

The exit codes repeat those of ``core.errors``, because importing that module would slow down every start. A test keeps
them equal.
"""

from __future__ import annotations

from typing import Any, Final

EXIT_CODES: Final[dict[str, int]] = {
    "Invalid": 2,
    "Unauthenticated": 3,
    "Forbidden": 3,
    "Overreach": 3,
    "Missing": 4,
    "Conflict": 5,
    "OverQuota": 5,
    "InUse": 5,
    "Stale": 5,
    "NotLicensed": 6,
    "NoQuorum": 7,
    "Busy": 7,
    "Unknown": 8,
    "HostFault": 9,
    "Unsafe": 10,
    "Bug": 70,
}
STILL_RUNNING: Final = 11
INTERRUPTED: Final = 130
# Families of the errors that occur while the agent or the Raft process restarts.
RESTARTING_FAMILIES: Final = frozenset({"Busy", "Unknown", "NoQuorum"})
_FAMILY_BY_STATUS: Final = {
    400: "Invalid",
    401: "Unauthenticated",
    403: "Forbidden",
    404: "Missing",
    405: "Invalid",
    409: "Conflict",
    412: "Stale",
    413: "Invalid",
    415: "Invalid",
    422: "Invalid",
    429: "Busy",
    502: "HostFault",
    503: "Busy",
    504: "Unknown",
}
_HINTS: Final = {
    "Unauthenticated": "run the command as root on a node, or use --url and a token in GIRGINOSVM_API_TOKEN",
    "Forbidden": "use a token with this permission, or ask an administrator for it",
    "NoQuorum": "to see which nodes are reachable: girginosvm status --quorum; then retry",
    "Busy": "retry in a few seconds",
    "HostFault": "to see what happened: girginosvm event list",
    "Bug": "search the node's log for this reference: journalctl -u girginosvm",
}
# These codes need a better hint than their family has: a removed or isolated node does not recover by waiting.
# A failed test of a destination writes no event.
_HINTS_BY_CODE: Final = {
    "no-fresh-read": "to see which nodes are reachable: girginosvm status --quorum; then retry",
    "destination-failed": "girginosvm explain destination-failed",
    "destination-full": "girginosvm explain destination-full",
    "backup-damaged": "girginosvm explain backup-damaged",
    "repository-key-wrong": "add the key that the backups were made with: girginosvm backup key add --key-file FILE",
    "code-required": "add --code with the code that your app shows now, or with a recovery code",
    "code-wrong": "repeat the command with --code and the next code of your app, or another recovery code",
}


class CliError(Exception):
    """An error shown to the user. The family decides the exit code; the hint names the next command.

    ``field_errors`` are pairs of a JSON pointer and a detail.
    """

    def __init__(
        self, family: str, code: str, detail: str, *, hint: str = "", field_errors: tuple[tuple[str, str], ...] = ()
    ) -> None:
        super().__init__(detail)
        self.family = family
        self.code = code
        self.detail = detail
        self.hint = (
            hint
            or _HINTS_BY_CODE.get(code, "")
            or _HINTS.get(family, "")
            or (f"girginosvm explain {code}" if code else "")
        )
        self.field_errors = field_errors

    @property
    def exit_code(self) -> int:
        """The exit code of the family; 70 if this release does not know the family."""
        if self.code == "request-in-flight":  # the first request with this key still runs
            return STILL_RUNNING
        return EXIT_CODES.get(self.family, 70)

    def format(self) -> list[str]:
        """Return the lines to print: the error, its field errors, and the hint."""
        lines = [f"{self.detail} ({self.code})" if self.code else self.detail]
        lines += [f"  {pointer}: {detail}" for pointer, detail in self.field_errors if detail not in self.detail]
        if self.hint:
            lines.append(f"  hint: {self.hint}")
        return lines


def exit_code_of(command: str, value: Any) -> int:
    """Return the exit code for a successful answer. Only the commands that check something have other codes than 0."""
    match command:
        case "quorum":
            return 0 if value["quorum"] else EXIT_CODES["NoQuorum"]
        case "node downtime":
            return 0 if value["may_go_down"] else EXIT_CODES["Unsafe"]
        case "net test":
            return 0 if value["ok"] else 1
        case "doctor" | "storage health":
            return {"ok": 0, "unknown": 1, "warn": 1}.get(value["verdict"], 2)
        case _:
            return 0


class StillRunning(Exception):
    """The command line stopped waiting for an operation, which continues."""

    def __init__(self, operation: str, reason: str = "still running") -> None:
        super().__init__(operation)
        self.operation = operation
        self.reason = reason


def usage_error(detail: str, hint: str = "") -> CliError:
    """Return the error for a wrong command line (exit code 2)."""
    return CliError("Invalid", "", detail, hint=hint)


def error_from_response(status: int, body: Any) -> CliError:
    """Convert an error response (RFC 9457). If the body is no problem, the status decides."""
    problem = body if isinstance(body, dict) else {}
    code = str(problem.get("code") or str(problem.get("type", "")).rpartition("/")[2])
    family = str(problem.get("family") or _FAMILY_BY_STATUS.get(status, "Bug"))
    detail = str(problem.get("detail") or problem.get("title") or f"the server answered {status}")
    errors = problem.get("faults") or problem.get("errors") or ()
    if code == "code-required":  # these are the passkeys that a browser can ask for
        errors = ()
    field_errors = tuple(
        (str(error.get("pointer", "")), str(error.get("detail", ""))) for error in errors if isinstance(error, dict)
    )
    # The server's hint describes how to sign in with a browser.
    hint = "" if code == "sign-in-needed" else str(problem.get("hint", ""))
    return CliError(family, code, detail, hint=hint, field_errors=field_errors)
