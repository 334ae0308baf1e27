"""Requests that run a command in a guest. Its arguments, input and output never enter the log."""

import re
from typing import Annotated, Final

import msgspec

from girginosvm.core.action import AgentRequest, Command, action
from girginosvm.core.errors import Conflict, Forbidden, Invalid, field_error
from girginosvm.core.fields import VmRef, field
from girginosvm.core.parsing.stable_text import is_printable
from girginosvm.core.peers import POSTED_PERMISSION
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.customer.service import customer_of_vm
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.vm.repair.access import require_agent
from girginosvm.features.vm.vm.service import get_vm
from girginosvm.state.tx import Tx

MAX_TIMEOUT_S: Final = 600
_MAX_COMMAND_BYTES: Final = 64 * 1024
_MAX_PROGRAM_LENGTH: Final = 100

_Words = Annotated[
    tuple[str, ...], field("The program and its arguments. No shell interprets them.", min_length=1, max_length=1000)
]
_Input = Annotated[str, field("Text for the standard input of the program.", max_length=128 * 1024, file="input-file")]
_Timeout = Annotated[
    int, field("How long to wait for the program to end.", flag="timeout", unit="seconds", ge=1, le=MAX_TIMEOUT_S)
]


class GuestCommandResult(msgspec.Struct, frozen=True, kw_only=True):
    """The exit code and the output of a command in a guest. ``truncated``: a stream had more than 1 MiB.

    If the standard output is not UTF-8, ``stdout_base64`` has its exact bytes.
    """

    exit_code: int
    stdout: str
    stderr: str
    truncated: bool
    stdout_base64: str = ""


@action(
    "POST /v1/vms/{vm}/exec",
    cli="vm exec",
    permission="vm.access",
    summary="Run a command in a guest",
    response=GuestCommandResult,
    positionals=("command",),
    examples=("girginosvm vm exec web01 -- systemctl is-active nginx",),
)
class RunInGuest(AgentRequest, frozen=True, kw_only=True):
    """The guest agent runs the command as root, or as SYSTEM in Windows. The event log gets the name of the program,
    but not its arguments. Commands cannot be run in the VMs of customers. The command line ends with the program's exit
    code."""

    vm: VmRef
    command: _Words
    input: _Input = ""
    timeout_s: _Timeout = 30

    def validate(self) -> None:
        """Raise Invalid for a command that no guest could run."""
        text = "".join(self.command)
        if not self.command[0] or "\0" in text or len(text.encode(errors="replace")) > _MAX_COMMAND_BYTES:
            detail = phrase("the command must begin with a program, have at most 64 KiB, and no null character")
            raise Invalid("body-invalid", detail, errors=(field_error("/command", detail),))

    @property
    def program(self) -> str:
        """The file name of the program. A whole line that was quoted by mistake loses its arguments."""
        first = self.command[0]
        is_windows_path = first[1:3] == ":\\" and first.lower().endswith(".exe")  # blanks are usual there
        name = re.split(r"[/\\]", first if is_windows_path else re.split(r"[\s=]", first.strip())[0])[-1]
        return "".join(each for each in name if is_printable(each))[:_MAX_PROGRAM_LENGTH]


@action(
    "POST /v1/vms/{vm}/exec/report",
    permission="vm.report",
    summary="Report that a user runs a command in a guest",
    audit="report a command in VM {vm}",
    response=dict[str, str],
    levels=(5,),
)
class RecordGuestCommand(Command, frozen=True, kw_only=True):
    """Checks the VM, writes the event, and returns the VM's node. Sent by the user's node before the command runs."""

    vm: Annotated[str, field("ID of the VM.", max_length=64)]
    node: Annotated[str, field("ID of the reporting node.", max_length=64)]
    user: Annotated[str, field("Name of the user or token.", max_length=300)]
    program: Annotated[str, field("File name of the program.", max_length=_MAX_PROGRAM_LENGTH)]

    def apply(self, tx: Tx) -> dict[str, str]:
        nodes.require_own_node(tx, self.node)
        vm = get_vm(tx, self.vm)
        if customer_of_vm(tx, vm.id):
            detail = phrase("VM {name} belongs to a customer, so no command can be run in it from here", name=vm.name)
            raise Forbidden("permission-missing", detail, hint=phrase("ask the customer to run it"))
        if tx.one("SELECT 1 FROM vm_pause WHERE vm = ?", (vm.id,)):
            detail = phrase("VM {name} is paused, so it cannot run a command", name=vm.name)
            raise Conflict("vm-paused", detail, hint=f"girginosvm vm resume {vm.name}")
        require_agent(tx, vm)
        text = event_text("vm.command-asked", name=vm.name, user=self.user, program=self.program)
        tx.event("vm.command-asked", "vm", vm.id, text)
        return {"node": vm.node}


@action(
    "POST /v1/vms/{vm}/exec/here",
    permission=POSTED_PERMISSION,
    summary="Run a recorded command in a guest of this node",
    response=GuestCommandResult,
)
class RunInOwnGuest(AgentRequest, frozen=True, kw_only=True):
    """Sent to the VM's node by the node that has recorded the command."""

    vm: Annotated[str, field("ID of the VM.", max_length=64)]
    command: _Words
    input: _Input = ""
    timeout_s: _Timeout = 30
