"""Commands that set the monthly traffic of plans, and the reports of nodes about traffic."""

from itertools import chain, repeat
from typing import Annotated, Final

import msgspec

from girginosvm.core.action import Command, action
from girginosvm.core.errors import NotFound
from girginosvm.core.fields import field
from girginosvm.core.parsing.units import GIB, format_size
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.tenants.usage import traffic
from girginosvm.features.vm.hardware.commands import ApplyOptions
from girginosvm.features.vm.hardware.plan_service import get_plan
from girginosvm.features.vm.vm import tasks
from girginosvm.features.vm.vm.options import get_options
from girginosvm.state.tx import Tx

MAX_VMS_IN_REPORT: Final = 100
PlanRef = Annotated[str, field("Name of the plan.", resource="plan", min_length=1, max_length=63)]
_Node = Annotated[str, field("ID of the reporting node.", max_length=64)]
_Bytes = Annotated[int, msgspec.Meta(ge=0, le=2**50)]


@action(
    "POST /v1/plans/{plan}/traffic",
    cli="plan traffic set",
    permission="plan.change",
    summary="Set the monthly traffic that a plan includes",
    audit="set the traffic of plan {plan}",
    response=traffic.TrafficVolume,
    levels=(3, 4),
    examples=("girginosvm plan set small --traffic-limit 2TiB --throttled-mbit-s 10",),
)
class SetTrafficVolume(Command, frozen=True, kw_only=True):
    """It applies to each VM of the plan, also to existing ones. A VM that has exceeded it is slowed down until the
    month ends in UTC. Traffic inside a VPC does not count, but traffic through the VPC's gateway does.
    """

    plan: PlanRef
    volume_gb: Annotated[int, field("Traffic for each VM and month.", ge=1, le=2**26, flag="volume", unit="GiB")]
    counts: Annotated[traffic.Counts, field("What counts: what the VM has sent, or both directions.")] = "sent"
    throttled_mbit_s: Annotated[
        int, field("Speed in Mbit/s once the monthly traffic is used up; 0: the speed stays the same.", ge=0, le=30_000)
    ] = 0
    period: Annotated[
        traffic.Period, field("When a month begins: on the first, or on the day of the VM's order.", since=2)
    ] = "month"

    def apply(self, tx: Tx) -> traffic.TrafficVolume:
        volume = traffic.TrafficVolume(
            plan=get_plan(tx, self.plan).name,
            volume_bytes=self.volume_gb * GIB,
            counts=self.counts,
            throttled_mbit_s=self.throttled_mbit_s,
            period=self.period,
        )
        tx.execute("DELETE FROM traffic_volume WHERE plan = ?", (self.plan,))
        tx.insert("traffic_volume", created_index=tx.index, **msgspec.to_builtins(volume))  # without defaults
        text = event_text("plan.traffic-set", name=self.plan, volume=format_size(volume.volume_bytes))
        tx.event("plan.traffic-set", "plan", self.plan, text, counts=self.counts, mbit_s=self.throttled_mbit_s)
        return volume


@action(
    "DELETE /v1/plans/{plan}/traffic",
    cli="plan traffic rm",
    permission="plan.change",
    summary="Give a plan unlimited traffic",
    audit="remove the traffic volume of plan {plan}",
    response=dict[str, str],
    levels=(3,),
)
class RemoveTrafficVolume(Command, frozen=True, kw_only=True):
    """Its VMs that were slowed down get their speed back."""

    plan: PlanRef

    def apply(self, tx: Tx) -> dict[str, str]:
        if not tx.execute("DELETE FROM traffic_volume WHERE plan = ?", (self.plan,)):
            raise NotFound("plan-missing", phrase("plan {name} has no traffic volume", name=self.plan))
        tx.event("plan.traffic-removed", "plan", self.plan, event_text("plan.traffic-removed", name=self.plan))
        return {"plan": self.plan}


@action(
    "POST /v1/usage/traffic/report",
    permission="usage.report",
    summary="Report the traffic of VMs",
    audit="report the traffic of VMs on node {node}",
    response=dict[str, str],
    levels=(3, 4),
)
class ReportTraffic(Command, frozen=True, kw_only=True):
    """The bytes are those since the node's last report. A VM may have moved away or been deleted meanwhile."""

    node: _Node
    vms: Annotated[
        tuple[tuple[Annotated[str, msgspec.Meta(max_length=64)], _Bytes, _Bytes], ...],
        field("The ID of each VM, and the bytes that it has received and sent.", max_length=MAX_VMS_IN_REPORT),
    ]
    accounts: Annotated[
        tuple[traffic.Account | None, ...],
        field(
            "For each of them: the day, owner and plan when they were counted.", max_length=MAX_VMS_IN_REPORT, since=2
        ),
    ] = ()

    def apply(self, tx: Tx) -> dict[str, str]:
        nodes.require_own_node(tx, self.node)
        for (vm, received_bytes, sent_bytes), account in zip(
            self.vms, chain(self.accounts, repeat(None)), strict=False
        ):
            traffic.add_traffic(tx, vm, received_bytes, sent_bytes, account)
            traffic.warn_of_volume(tx, vm)
        traffic.tidy(tx, limit=MAX_VMS_IN_REPORT)
        return {"node": self.node}


@action(
    "POST /v1/vms/{vm}/traffic/throttle",
    permission="usage.report",
    summary="Slow a VM down for its traffic, or give it its speed back",
    audit="adjust the speed of VM {vm} to its traffic",
    response=dict[str, str],
    levels=(3,),
)
class AdjustThrottle(Command, frozen=True, kw_only=True):
    """The VM's node asks for it. The traffic and the month in the log decide."""

    vm: Annotated[str, field("ID of the VM.", max_length=64)]
    node: _Node

    def apply(self, tx: Tx) -> dict[str, str]:
        nodes.require_own_node(tx, self.node)
        options = get_options(tx, self.vm)
        speed = traffic.due_speed_mbit_s(tx, self.vm, options.plan, tx.log_time_ms)
        if speed == options.throttled_mbit_s:
            return {"operation": ""}
        row = tasks.get_own_vm(tx, self.vm)
        task = ApplyOptions(options=msgspec.structs.replace(options, throttled_mbit_s=speed))
        if speed:
            tx.event("vm.throttled", "vm", row.id, event_text("vm.throttled", name=row.name, mbit_s=speed))
        else:
            tx.event("vm.unthrottled", "vm", row.id, event_text("vm.unthrottled", name=row.name))
        return {"operation": tasks.start_task(tx, row, task).operation}
