"""The command that sets what a plan includes besides its size."""

from typing import Annotated, Any, Literal

import msgspec

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Invalid, field_error
from girginosvm.core.fields import field
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node.tags import NodeTag, nodes_with, normal_tags
from girginosvm.features.network.network.records import MAX_SECONDARY_ADDRESSES
from girginosvm.features.vm.hardware.plan_service import get_plan
from girginosvm.features.vm.order.fields import MAX_BACKUPS
from girginosvm.features.vm.order.service import PlanContents, contents_of, store_contents
from girginosvm.features.vm.passthrough.records import MAX_DEVICES_OF_VM, get_mapping
from girginosvm.features.vm.snapshot.commands import MAX_SNAPSHOTS
from girginosvm.state.tx import Tx


@action(
    "POST /v1/plans/{plan}/contents",
    cli="plan contents set",
    permission="plan.change",
    summary="Set the snapshots, backups, addresses, devices and locations that a plan includes",
    audit="set the contents of plan {plan}",
    response=PlanContents,
    levels=(4,),
    examples=("girginosvm plan set small --snapshots 2 --backups 5 --location istanbul,ankara",),
)
class SetPlanContents(Command, frozen=True, kw_only=True):
    """Settings that you leave out do not change. The numbers of snapshots and backups apply to its VMs at once; nothing
    is deleted and no VM is moved. For a backup schedule, use `backup policy set --plan`."""

    plan: Annotated[str, field("Name of the plan.", resource="plan", min_length=1, max_length=63)]
    snapshots: Annotated[
        Annotated[int, msgspec.Meta(ge=0, le=MAX_SNAPSHOTS)] | None, field("Snapshots that tenants can make of a VM.")
    ] = None
    backups: Annotated[
        Annotated[int, msgspec.Meta(ge=0, le=MAX_BACKUPS)] | None, field("Backups that tenants can make of a VM.")
    ] = None
    addresses: Annotated[
        Annotated[int, msgspec.Meta(ge=1, le=MAX_SECONDARY_ADDRESSES)] | None, field("IPv4 addresses of each VM.")
    ] = None
    locations: Annotated[
        Annotated[tuple[NodeTag, ...], msgspec.Meta(max_length=32)] | None,
        field('Tags of the nodes that its VMs run on; "": all nodes.', flag="location", separated=True, unique=True),
    ] = None
    devices: Annotated[
        Annotated[tuple[Annotated[str, msgspec.Meta(max_length=63)], ...], msgspec.Meta(max_length=MAX_DEVICES_OF_VM)]
        | None,
        field('Host devices of each new VM, by mapping; gpu,gpu for two; "": none.', flag="device", separated=True),
    ] = None
    default: Annotated[
        tuple[Literal["snapshots", "backups"], ...],
        field(
            "Reset the number of snapshots or of backups to its default.",
            flag="use-default",
            former_flag="default",
            max_length=2,
        ),
    ] = ()

    def _changes(self) -> dict[str, Any]:
        given = {name: value for name in PlanContents.__struct_fields__ if (value := getattr(self, name)) is not None}
        if self.locations:
            given["locations"] = normal_tags(self.locations)
        if self.devices:
            given["devices"] = tuple(name.strip().lower() for name in self.devices)
        return {**dict.fromkeys(self.default), **given}

    def validate(self) -> None:
        if not self._changes():
            hint = phrase("girginosvm plan set --help lists the settings")
            raise Invalid("body-invalid", phrase("nothing to change"), hint=hint)

    def apply(self, tx: Tx) -> PlanContents:
        name, before = get_plan(tx, self.plan).name, contents_of(tx, self.plan)
        for location in normal_tags(self.locations or ()):
            if location not in before.locations and not nodes_with(tx, (location,)):
                detail = phrase("no node has the tag {tag}", tag=location)
                hint = f"girginosvm node set NODE --tag {location}"
                raise Invalid("body-invalid", detail, hint=hint, errors=(field_error("/locations", detail),))
        contents = msgspec.structs.replace(before, **self._changes())
        for mapping in contents.devices:
            get_mapping(tx, mapping)
        store_contents(tx, name, contents)
        what = ", ".join(f"{key}={_as_text(value)}" for key, value in self._changes().items())
        tx.event("plan.changed", "plan", name, event_text("plan.changed", name=name, what=what))
        return contents


def _as_text(value: int | tuple[str, ...] | None) -> str:
    return "default" if value is None else " ".join(value) if isinstance(value, tuple) else str(value)
