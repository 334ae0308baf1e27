"""Records a command for a guest, and runs it on the VM's node."""

from __future__ import annotations

import asyncio
import base64
from collections import Counter
from typing import Final

import msgspec

from girginosvm.core.access import Actor, authorize
from girginosvm.core.errors import HostError, Unavailable
from girginosvm.core.guests.programs import EndedProgram
from girginosvm.core.peers import ForwardedRequest
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.grant.decision import may_use
from girginosvm.features.cluster.node.service import node_name
from girginosvm.features.shared.context import NodeContext, once_per_agent
from girginosvm.features.shared.user_commands import propose_as_user
from girginosvm.features.vm.repair.guest_command import (
    GuestCommandResult,
    RecordGuestCommand,
    RunInGuest,
    RunInOwnGuest,
)
from girginosvm.features.vm.vm.options import get_options

# Commands at a time. Each may hold 2 MiB of output.
_MAX_FOR_VM: Final = 4
_MAX_FOR_NODE: Final = 32
_FIRST_PAUSE_S: Final = 0.02
_LONGEST_PAUSE_S: Final = 1.0
# For the start of the program and the last question, beside the time that the user allows.
_AGENT_ALLOWANCE_S: Final = 120


@once_per_agent
def _running(context: NodeContext) -> Counter[str]:
    return Counter()


async def run_in_guest(context: NodeContext, request: RunInGuest, actor: Actor) -> GuestCommandResult:
    """Write the event, and then let the VM's node run the command. Without a quorum nothing runs."""
    request.validate()
    record = RecordGuestCommand(vm=request.vm, node=context.node, user=actor.name[:300], program=request.program)
    node = (await propose_as_user(record))["node"]
    # The database is current only now: a grant may have been revoked, or the VM given to another project.
    if not await context.read(lambda reader: may_use(reader, actor, RunInGuest.action.permission, request.vm)):
        authorize(actor, RunInGuest.action.permission)
    recorded = RunInOwnGuest(**msgspec.structs.asdict(request))
    if node == context.node:
        return await run_in_own_guest(context, recorded, actor)
    return await _forward(context, node, recorded, actor)


async def _forward(context: NodeContext, node: str, request: RunInOwnGuest, actor: Actor) -> GuestCommandResult:
    fields = msgspec.structs.asdict(request)
    forwarded = ForwardedRequest(
        actor=actor.through_node(),
        path=request.action.path.format(vm=fields.pop("vm")),
        body=msgspec.json.encode(fields),
        answer_s=request.timeout_s + _AGENT_ALLOWANCE_S,
    )
    try:
        async with context.peers.forward(node, forwarded) as chunks:
            return msgspec.json.decode(b"".join([chunk async for chunk in chunks]), type=GuestCommandResult)
    except Unavailable as error:
        if error.code != "node-unreachable":
            raise
        name = await context.read(lambda reader: node_name(reader, node))
        detail = phrase("node {name} did not answer, so it is not known whether the command has run", name=name)
        raise HostError("guest-command-unfinished", detail) from error


async def run_in_own_guest(context: NodeContext, request: RunInOwnGuest, actor: Actor) -> GuestCommandResult:
    """Start a program in a guest of this node, and wait for its result."""
    running = _running(context)
    if running[request.vm] >= _MAX_FOR_VM or running.total() >= _MAX_FOR_NODE:
        detail = phrase("too many commands are running in this VM, or in the VMs of its node")
        raise Unavailable("too-many-listeners", detail, retry_after_s=5)
    running[request.vm] += 1
    try:
        os = await context.read(lambda reader: get_options(reader, request.vm).os)
        agents, stdin = context.host.guest_agents, request.input.encode(errors="replace")
        pid = await agents.start_program(request.vm, request.command, stdin, has_shell=os != "windows")
        return _to_result(await _wait(context, request, pid))
    except HostError as error:
        if error.code != "guest-exec-disabled":
            raise
        raise HostError("guest-exec-disabled", error.detail, hint="girginosvm explain guest-exec-disabled") from error
    finally:
        running -= Counter((request.vm,))


async def _wait(context: NodeContext, request: RunInOwnGuest, pid: int) -> EndedProgram:
    deadline_ms, pause_s = context.clock.monotonic_ms() + request.timeout_s * 1000, _FIRST_PAUSE_S
    while context.clock.monotonic_ms() < deadline_ms:
        await asyncio.sleep(pause_s)
        pause_s = min(pause_s * 1.5, _LONGEST_PAUSE_S)
        try:
            if ended := await context.host.guest_agents.program_result(request.vm, pid):
                return ended
        except HostError as error:
            detail = phrase("the command was started, but its result is not known: {reason}", reason=error.detail)
            raise HostError("guest-command-unfinished", detail) from error
    detail = phrase(
        "the command has not ended within {timeout_s} s, and continues in the guest", timeout_s=request.timeout_s
    )
    raise HostError("guest-command-unfinished", detail, hint=phrase("allow more time with --timeout"))


def _to_result(ended: EndedProgram) -> GuestCommandResult:
    stdout = ended.stdout.decode(errors="replace")
    return GuestCommandResult(
        exit_code=ended.exit_code,
        stdout=stdout,
        stderr=ended.stderr.decode(errors="replace"),
        truncated=ended.is_truncated,
        stdout_base64="" if stdout.encode() == ended.stdout else base64.b64encode(ended.stdout).decode(),
    )
