"""Runs programs in a guest through its guest agent. The guest's answers are not trusted."""

from __future__ import annotations

import base64
from typing import Annotated, Any, Final

import libvirt
import libvirt_qemu
import msgspec

from girginosvm.core.errors import HostError
from girginosvm.core.guests.programs import MAX_OUTPUT_BYTES, EndedProgram
from girginosvm.hypervisor.qemu_monitor import encode_request

_MAX_ERROR_LENGTH: Final = 500
# The guest agent collects up to 16 MiB of each stream. After an answer of that size, libvirt asks the agent nothing
# more until it restarts, so backups could no longer freeze the guest. This script lets the guest discard the excess.
# The program and its arguments are the script's parameters, so the guest's shell does not interpret them.
_LIMITED: Final = (
    f"limit() {{ head -c {MAX_OUTPUT_BYTES + 1}; cat >/dev/null; }}; exec 5>&1; "
    'code=$({ { { (exec "$@") 3>&- 4>&- 5>&-; echo $? >&4; } 2>&1 >&3 | limit >&2; } 3>&1 | limit >&5; } 4>&1); '
    'exit "$code"'
)
_SHELL: Final = "/bin/sh"
_Number = Annotated[int, msgspec.Meta(ge=-(2**31), lt=2**32)]


class _Started(msgspec.Struct):
    pid: _Number


class _Status(msgspec.Struct, rename="kebab"):
    exited: bool
    exitcode: _Number = 0
    signal: _Number = 0
    out_data: bytes = b""
    err_data: bytes = b""


def start(domain: Any, command: tuple[str, ...], stdin: bytes, *, has_shell: bool, timeout_s: int) -> int:
    """Start a program, and return its process ID. See ``GuestAgents.start_program``."""
    path, *arguments = (_SHELL, "-c", _LIMITED, "sh", *command) if has_shell else command
    request = {"path": path, "arg": arguments, "capture-output": True}
    if stdin:
        request["input-data"] = base64.b64encode(stdin).decode()
    try:
        return _ask(domain, "guest-exec", request, _Started, timeout_s).pid
    except libvirt.libvirtError as error:
        reason = _reason(error)
        if has_shell and _SHELL in reason and "No such file" in reason:
            return start(domain, command, stdin, has_shell=False, timeout_s=timeout_s)
        if "frozen" not in reason and ("has been disabled" in reason or "has not been found" in reason):
            raise HostError("guest-exec-disabled", "the guest agent is set up to refuse commands") from error
        raise HostError("guest-agent-failed", f"the guest agent did not start the command: {reason}") from error


def read_result(domain: Any, pid: int, *, timeout_s: int) -> EndedProgram | None:
    """Return the result of a program that has ended, or None. See ``GuestAgents.program_result``."""
    try:
        status = _ask(domain, "guest-exec-status", {"pid": pid}, _Status, timeout_s)
    except libvirt.libvirtError as error:
        if "frozen" in (reason := _reason(error)):  # a backup or a snapshot is beginning
            return None
        raise HostError("guest-agent-failed", f"the guest agent did not report on the command: {reason}") from error
    if not status.exited:
        return None
    return EndedProgram(
        exit_code=128 + status.signal if status.signal else status.exitcode,
        stdout=status.out_data[:MAX_OUTPUT_BYTES],
        stderr=status.err_data[:MAX_OUTPUT_BYTES],
        is_truncated=max(len(status.out_data), len(status.err_data)) > MAX_OUTPUT_BYTES,
    )


def _ask[T](domain: Any, name: str, arguments: dict[str, Any], kind: type[T], timeout_s: int) -> T:
    answer = libvirt_qemu.qemuAgentCommand(domain, encode_request(name, arguments), timeout_s, 0)
    try:
        return msgspec.json.decode(msgspec.json.decode(answer, type=dict[str, msgspec.Raw])["return"], type=kind)
    except (msgspec.MsgspecError, KeyError) as error:
        raise HostError("guest-agent-failed", "the answer of the guest agent is malformed") from error


def _reason(error: libvirt.libvirtError) -> str:
    return " ".join(str(error)[:_MAX_ERROR_LENGTH].split())
