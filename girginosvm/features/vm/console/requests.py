"""Requests for consoles. A browser cannot send a token with a WebSocket, so it gets a ticket first."""

from typing import Annotated

import msgspec

from girginosvm.core.action import AgentRequest, Command, StreamingRequest, action
from girginosvm.core.fields import VmRef, field
from girginosvm.core.host.consoles import ConsoleKind
from girginosvm.core.texts.messages import event_text
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.vm.vm.service import get_vm
from girginosvm.state.tx import Tx

Kind = Annotated[ConsoleKind, field("The serial port, or the screen (VNC; for the panel and other programs).")]


class ConsoleTicket(msgspec.Struct, frozen=True):
    """``path`` is that of a WebSocket on the same node. It can be opened once, within ``valid_s``."""

    path: str
    valid_s: int


@action(
    "POST /v1/vms/{vm}/console",
    cli="vm console",
    permission="vm.console",
    summary="Open the console of a running VM",
    response=ConsoleTicket,
    status=201,
    examples=("girginosvm vm console web01",),
)
class CreateConsoleTicket(AgentRequest, frozen=True, kw_only=True):
    """Works through any node, even without a quorum. On the command line, Ctrl-] closes the console. All users of a
    serial console share it."""

    vm: VmRef
    kind: Kind = "serial"


@action(
    "GET /v1/consoles/{ticket}",
    permission="vm.console",
    summary="Use the ticket for a console",
    public=True,
    status=101,
)
class OpenConsole(StreamingRequest, frozen=True, kw_only=True):
    """A WebSocket. Binary messages carry the bytes of the console. A text message reports an error, and is the last
    message."""

    ticket: Annotated[str, field("The ticket.", max_length=64)]


@action(
    "POST /v1/vms/{vm}/console/report",
    permission="vm.report",
    summary="Report that a user has opened a console",
    audit="report a console of VM {vm}",
    response=dict[str, str],
    levels=(2,),
)
class RecordConsole(Command, frozen=True, kw_only=True):
    """Sent by the node to which the user is connected."""

    vm: Annotated[str, field("ID of the VM.", max_length=64)]
    node: Annotated[str, field("ID of the reporting node.", max_length=64)]
    user: Annotated[str, field("Name of the user or token.", max_length=300)]
    kind: Kind

    def apply(self, tx: Tx) -> dict[str, str]:
        nodes.require_own_node(tx, self.node)
        text = event_text(f"vm.console-opened.{self.kind}", name=get_vm(tx, self.vm).name, user=self.user)
        tx.event("vm.console-opened", "vm", self.vm, text)
        return {"vm": self.vm}
