"""Commands that add, change and delete plans."""

from typing import Annotated, Final

import msgspec

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Conflict, Invalid, field_error
from girginosvm.core.fields import Name, field
from girginosvm.core.host.tuning_types import HUGE_PAGE_BYTES
from girginosvm.core.parsing.units import MIB
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.vm_defaults.fields import (
    DefaultFirewall,
    DefaultNetwork,
    DefaultPool,
    DefaultProtection,
    changed_defaults,
)
from girginosvm.features.access.vm_defaults.records import shown_defaults
from girginosvm.features.access.vm_defaults.service import change_defaults, forget_plan
from girginosvm.features.vm.hardware.plan_service import DEDICATED_PREFIX, Plan, get_plan, store_nesting
from girginosvm.features.vm.order.service import PlanContents, store_contents
from girginosvm.state.tx import Tx
from girginosvm.state.versions import without_unset

MAX_PLANS: Final = 1000
Nested = Annotated[bool | None, field("Nested virtualization: its guests can run VMs of their own.", since=2)]


@action(
    "POST /v1/plans",
    cli="plan add",
    permission="plan.change",
    summary="Add a named size for VMs",
    audit="add plan {name}",
    response=Plan,
    status=201,
    levels=(2, 5),
    positionals=("name",),
    examples=(
        "girginosvm plan create small --vcpu 2 --memory 2GiB --disk 40 --network-mbit-s 200",
        "girginosvm plan create vds-db --vcpu 8 --memory 64GiB --disk 500",
    ),
)
class AddPlan(Command, frozen=True, kw_only=True):
    """If its name begins with vds-, each of its VMs gets dedicated cores, and memory on the NUMA node of those
    cores."""

    name: Annotated[Name, field("Name of the plan.")]
    vcpu: Annotated[int, field("Number of virtual CPUs.", ge=1, le=512)]
    memory_mb: Annotated[int, field("Memory size.", ge=64, le=16 * 1024 * 1024, flag="memory", unit="MiB")]
    disk_gb: Annotated[
        int,
        field(
            "Size of the first disk; 0: the smallest that the image allows.", ge=0, le=65536, flag="disk", unit="GiB"
        ),
    ] = 0
    disk_iops: Annotated[int, field("Operations per second for each disk; 0: no limit.", ge=0, le=10**7)] = 0
    disk_mib_s: Annotated[int, field("MiB per second for each disk; 0: no limit.", ge=0, le=10**6)] = 0
    network_mbit_s: Annotated[
        int, field("Mbit per second for each interface and direction; 0: no limit.", ge=0, le=30_000)
    ] = 0
    nested: Nested = None

    def validate(self) -> None:
        _check_memory(self.name, self.memory_mb)

    def apply(self, tx: Tx) -> msgspec.Struct:
        if tx.one("SELECT 1 FROM plan WHERE name = ?", (self.name,)):
            hint = phrase("choose another name, or change it: girginosvm plan set {name}", name=self.name)
            raise Conflict("plan-exists", phrase("there is already a plan named {name}", name=self.name), hint=hint)
        if tx.one("SELECT 1 FROM plan LIMIT 1 OFFSET ?", (MAX_PLANS - 1,)):
            raise Invalid(
                "body-invalid", phrase("there are {max_plans} plans, which is the limit", max_plans=MAX_PLANS)
            )
        size = {name: value for name, value in msgspec.structs.asdict(self).items() if name != "nested"}
        tx.insert("plan", created_index=tx.index, **size)
        store_nesting(tx, self.name, self.nested)
        tx.event("plan.added", "plan", self.name, event_text("plan.added", name=self.name))
        return without_unset(get_plan(tx, self.name))


@action(
    "POST /v1/plans/{plan}/settings",
    cli="plan set",
    permission="plan.change",
    summary="Change the size or the limits of a plan, or the defaults of its new VMs",
    audit="change plan {plan}",
    response=Plan,
    levels=(3, 5),
    examples=("girginosvm plan set small --memory 4GiB",),
)
class ChangePlan(Command, frozen=True, kw_only=True):
    """Settings that you leave out do not change. Existing VMs keep their settings until you apply the plan again with
    `vm set --plan`."""

    plan: Annotated[str, field("Name of the plan.", resource="plan", max_length=63)]
    vcpu: Annotated[Annotated[int, msgspec.Meta(ge=1, le=512)] | None, field("Number of virtual CPUs.")] = None
    memory_mb: Annotated[
        Annotated[int, msgspec.Meta(ge=64, le=16 * 1024 * 1024)] | None,
        field("Memory size.", flag="memory", unit="MiB"),
    ] = None
    disk_gb: Annotated[
        Annotated[int, msgspec.Meta(ge=0, le=65536)] | None,
        field("Size of the first disk; 0: the smallest that the image allows.", flag="disk", unit="GiB"),
    ] = None
    disk_iops: Annotated[
        Annotated[int, msgspec.Meta(ge=0, le=10**7)] | None, field("Operations per second for each disk; 0: no limit.")
    ] = None
    disk_mib_s: Annotated[
        Annotated[int, msgspec.Meta(ge=0, le=10**6)] | None, field("MiB per second for each disk; 0: no limit.")
    ] = None
    network_mbit_s: Annotated[
        Annotated[int, msgspec.Meta(ge=0, le=30_000)] | None,
        field("Mbit per second for each interface and direction; 0: no limit."),
    ] = None
    nested: Nested = None
    pool: Annotated[DefaultPool, field("", since=2)] = None
    network: Annotated[DefaultNetwork, field("", since=2)] = None
    firewall: Annotated[DefaultFirewall, field("", since=2)] = None
    protection: Annotated[DefaultProtection, field("", since=2)] = None

    def _changes(self) -> dict[str, int]:
        values = msgspec.structs.asdict(self)
        others = ("plan", *changed_defaults(self))
        return {name: value for name, value in values.items() if name not in others and value is not None}

    def validate(self) -> None:
        if not (self._changes() or changed_defaults(self)):
            hint = phrase("girginosvm plan set --help lists the settings")
            raise Invalid("body-invalid", phrase("nothing to change"), hint=hint)

    def apply(self, tx: Tx) -> msgspec.Struct:
        plan, changes = get_plan(tx, self.plan), self._changes()
        _check_memory(plan.name, self.memory_mb or plan.memory_mb)
        for column, value in changes.items():
            tx.execute(f"UPDATE plan SET {column} = ? WHERE name = ?", (int(value), plan.name))
        change_defaults(tx, "plan", changed_defaults(self), owner=plan.name, name=plan.name)
        if changes or not changed_defaults(self):
            what = ", ".join(f"{name}={value}" for name, value in changes.items())
            tx.event("plan.changed", "plan", plan.name, event_text("plan.changed", name=plan.name, what=what))
        defaults = shown_defaults(tx, "plan", plan.name)
        return without_unset(msgspec.structs.replace(get_plan(tx, plan.name), defaults=defaults))


@action(
    "DELETE /v1/plans/{plan}",
    cli="plan rm",
    permission="plan.change",
    summary="Delete a plan",
    audit="delete plan {plan}",
    response=dict[str, str],
    levels=(2,),
)
class RemovePlan(Command, frozen=True, kw_only=True):
    """Its VMs keep their size, their cores and the name of the plan."""

    plan: Annotated[str, field("Name of the plan.", resource="plan", max_length=63)]

    def apply(self, tx: Tx) -> dict[str, str]:
        get_plan(tx, self.plan)
        tx.execute("DELETE FROM plan WHERE name = ?", (self.plan,))
        store_contents(tx, self.plan, PlanContents())
        forget_plan(tx, self.plan)
        tx.event("plan.removed", "plan", self.plan, event_text("plan.removed", name=self.plan))
        return {"plan": self.plan}


def _check_memory(name: str, memory_mb: int) -> None:
    if name.startswith(DEDICATED_PREFIX) and memory_mb * MIB % HUGE_PAGE_BYTES:
        detail = phrase(
            "a VDS plan needs whole GiB of memory, for huge pages; {memory_mb} MiB is not", memory_mb=memory_mb
        )
        raise Invalid("body-invalid", detail, errors=(field_error("/memory_mb", detail),))
