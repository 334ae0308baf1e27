"""Runs `vm exec` in the walk, with the handlers of the product on the VM's node."""

from __future__ import annotations

from girginosvm.core.errors import InternalError, Problem
from girginosvm.features.shared.user_commands import handling_request
from girginosvm.features.vm.repair.guest_command import RunInGuest
from girginosvm.features.vm.repair.guest_command_handlers import run_in_guest


async def echo(run, name):
    """Fails if the guest returns another text, or if a command that has run is not in the event log."""
    vm = run.find_vm(name)
    node = next((each for each in run.cluster.nodes if vm and each.name == vm.node and each.context), None)
    if node is None:
        return
    request = run.audit.new_request("RunInGuest")

    async def propose(command):
        actor = request.user.through_node()
        return (await run.cluster.execute(command, actor, node=node.id, reason=request.reason)).value

    try:
        with handling_request(propose):
            result = await run_in_guest(node.context, RunInGuest(vm=vm.id, command=("echo", name)), request.user)
    except InternalError:
        raise
    except Problem:  # the guest does not run, or its host has a fault
        return
    assert (result.exit_code, result.stdout) == (0, f"{name}\n")
    run.audit.expect_event(request)
