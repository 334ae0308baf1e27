"""Commands that add and delete plans."""

from typing import Annotated, Final

import msgspec

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Conflict, Invalid, field_error
from girginosvm.core.fields import Name, field
from girginosvm.core.host.tuning_types import HUGE_PAGE_BYTES
from girginosvm.core.parsing.units import MIB
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.vm_plan.service import DEDICATED_PREFIX, Plan, get_plan
from girginosvm.state.tx import Tx

MAX_PLANS: Final = 1000


@action(
    "POST /v1/plans",
    cli="plan add",
    permission="plan.change",
    summary="Add a named size for VMs",
    audit="add plan {name}",
    response=Plan,
    status=201,
    levels=(2,),
    positionals=("name",),
    examples=(
        "girginosvm plan add small --vcpu 2 --memory 2GiB --disk 40 --network-mbit-s 200",
        "girginosvm plan add vds-db --vcpu 8 --memory 64GiB --disk 500",
    ),
)
class AddPlan(Command, frozen=True, kw_only=True):
    """If its name begins with vds-, each of its VMs has cores of its own, and memory on their NUMA node."""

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

    def validate(self) -> None:
        if self.name.startswith(DEDICATED_PREFIX) and self.memory_mb * MIB % HUGE_PAGE_BYTES:
            detail = phrase(
                "a VDS plan needs whole GiB of memory, for huge pages; {memory_mb} MiB is not", memory_mb=self.memory_mb
            )
            raise Invalid("body-invalid", detail, errors=(field_error("/memory_mb", detail),))

    def apply(self, tx: Tx) -> Plan:
        if tx.one("SELECT 1 FROM plan WHERE name = ?", (self.name,)):
            hint = phrase("delete it first, which changes no VM: girginosvm plan rm {name}", name=self.name)
            raise Conflict("plan-exists", phrase("there is already a plan named {name}", name=self.name), hint=hint)
        if tx.one("SELECT 1 FROM plan LIMIT 1 OFFSET ?", (MAX_PLANS - 1,)):
            raise Invalid(
                "body-invalid", phrase("there are {max_plans} plans, which is the limit", max_plans=MAX_PLANS)
            )
        tx.insert("plan", created_index=tx.index, **msgspec.structs.asdict(self))
        tx.event("plan.added", "plan", self.name, event_text("plan.added", name=self.name))
        return get_plan(tx, self.name)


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
        tx.event("plan.removed", "plan", self.plan, event_text("plan.removed", name=self.plan))
        return {"plan": self.plan}
