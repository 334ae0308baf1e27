"""The commands that change the start order, and the report of a node about a VM that waits."""

from typing import Annotated

import msgspec

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Conflict, NotFound
from girginosvm.core.fields import VmRef, field
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node.service import require_own_node
from girginosvm.features.vm.start_order import service
from girginosvm.features.vm.start_order.plan import MAX_AWAITED, MAX_TIMEOUT_S, HeldRequest
from girginosvm.features.vm.start_order.records import links_of, name_of
from girginosvm.features.vm.vm.records import find_vm
from girginosvm.features.vm.vm.service import get_vm
from girginosvm.state.tx import Tx

_VmIds = Annotated[
    tuple[Annotated[str, msgspec.Meta(pattern=r"^\S{1,64}$")], ...], msgspec.Meta(max_length=MAX_AWAITED)
]


class StartOrderSet(msgspec.Struct, frozen=True, kw_only=True):
    """The VM starts after the VM ``after``, on these terms."""

    vm: str
    after: str
    ready: str
    delay_s: int
    timeout_s: int


@action(
    "PUT /v1/vms/{vm}/start-order/{after}",
    cli="vm start-order set",
    permission="vm.change",
    summary="Let a VM start after another one",
    audit="let VM {vm} start after VM {after}",
    response=StartOrderSet,
    levels=(4,),
    examples=(
        "girginosvm vm set web01 --add-start-after db01",
        "girginosvm vm set web01 --add-start-after db01 --ready tcp:5432 --max-wait 600",
        "girginosvm vm set web01 --add-start-after router --ready running --delay 30",
    ),
)
class SetStartOrder(Command, frozen=True, kw_only=True):
    """The VM waits until the other VM is ready: after the boot of a host, when several VMs are started together, and
    when VMs are restored or recovered. Shutdowns happen in the reverse order. A failover does not wait, and neither
    does `vm start` for one VM. Settings that you leave out do not change."""

    vm: VmRef
    after: Annotated[str, field("VM that must start first.", resource="vm", min_length=1, max_length=127)]
    ready: Annotated[
        Annotated[str, msgspec.Meta(max_length=32)] | None,
        field(
            "When the other VM counts as ready: agent (its guest agent answers; default), tcp:PORT (the port is "
            "open) or running."
        ),
    ] = None
    delay_s: Annotated[
        Annotated[int, msgspec.Meta(ge=0, le=MAX_TIMEOUT_S)] | None,
        field("Additional seconds to wait after the other VM is ready; initially 0.", flag="delay", unit="seconds"),
    ] = None
    timeout_s: Annotated[
        Annotated[int, msgspec.Meta(ge=1, le=MAX_TIMEOUT_S)] | None,
        field(
            "Seconds after which the VM starts anyway; initially 300.",
            flag="max-wait",
            former_flag="limit",
            unit="seconds",
        ),
    ] = None

    def validate(self) -> None:
        if self.ready is not None:
            service.parse_ready(self.ready)

    def apply(self, tx: Tx) -> StartOrderSet:
        link = service.set_link(
            tx, self.vm, self.after, ready=self.ready, delay_s=self.delay_s, timeout_s=self.timeout_s
        )
        return StartOrderSet(
            vm=self.vm, after=link.awaited_name, ready=link.ready, delay_s=link.delay_s, timeout_s=link.timeout_s
        )


@action(
    "DELETE /v1/vms/{vm}/start-order/{after}",
    cli="vm start-order rm",
    permission="vm.change",
    summary="Remove a VM from the start order of another VM",
    audit="let VM {vm} no longer start after VM {after}",
    response=dict[str, str],
    levels=(4,),
)
class RemoveStartOrder(Command, frozen=True, kw_only=True):
    """If the VM is waiting for the other VM now, it stops waiting."""

    vm: VmRef
    after: Annotated[
        str, field("VM that it should no longer wait for; this may be a lost VM.", min_length=1, max_length=127)
    ]

    def apply(self, tx: Tx) -> dict[str, str]:
        name, text = get_vm(tx, self.vm).name, self.after.lower()
        links = [
            link
            for link in links_of(tx, self.vm)
            if text in (link.awaited, link.awaited_name)
            or ((other := find_vm(tx, link.awaited)) and text == f"{other.project}/{other.name}".lower())
        ]
        hint = f"girginosvm vm list --start-order {self.vm}"
        if not links:
            detail = phrase("VM {name} does not start after a VM {other}", name=name, other=self.after)
            raise NotFound("start-order-missing", detail, hint=hint)
        if len(links) > 1:
            detail = phrase("VM {name} starts after several VMs named {other}; use the ID", name=name, other=text)
            raise Conflict("vm-ambiguous", detail, hint=hint)
        service.remove_link(tx, links[0])
        return {"vm": self.vm, "after": links[0].awaited_name}


@action(
    "POST /v1/vms/{vm}/start-wait/report",
    permission="vm.report",
    summary="Report for which VMs a VM waits",
    audit="report for which VMs VM {vm} waits",
    response=dict[str, bool],
    levels=(4,),
)
class ReportStartWait(Command, frozen=True, kw_only=True):
    """Sent by the VM's node when a wait begins, has fewer VMs left, or has ended. The node does not need an answer to
    go on, so the report of a time limit may come long after it."""

    vm: Annotated[str, field("ID of the VM.", max_length=64)]
    node: Annotated[str, field("ID of the reporting node.", max_length=64)]
    generation: Annotated[int, field("Generation of the VM.", ge=0, le=2**62)] = 0
    request: Annotated[HeldRequest, field("What is held back.")] = "start"
    awaited: Annotated[_VmIds, field("IDs of the VMs that it still waits for.")] = ()
    left_s: Annotated[int, field("Seconds until it goes on without them.", ge=0, le=MAX_TIMEOUT_S)] = 0
    late: Annotated[_VmIds, field("IDs of the VMs without which it has gone on.")] = ()

    def apply(self, tx: Tx) -> dict[str, bool]:
        require_own_node(tx, self.node)
        tx.execute("DELETE FROM start_wait WHERE vm = ? AND node = ?", (self.vm, self.node))
        row = find_vm(tx, self.vm)
        if row is None or row.node != self.node:
            return {"accepted": False}
        tx.execute("DELETE FROM start_wait WHERE vm = ?", (self.vm,))
        if self.awaited:
            tx.insert(
                "start_wait",
                vm=self.vm,
                node=self.node,
                generation=self.generation,
                request=self.request,
                awaited=" ".join(self.awaited),
                until_ms=tx.log_time_ms + self.left_s * 1000,
            )
        if self.late:
            others = ", ".join(name_of(tx, vm) for vm in self.late)
            text = event_text(f"vm.start-order-timeout.{self.request}", name=row.name, others=others)
            tx.event("vm.start-order-timeout", "vm", self.vm, text)
        return {"accepted": True}
