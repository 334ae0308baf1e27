"""The requests about LUNs. Each asks the hosts what they see now."""

from __future__ import annotations

from typing import Annotated

import msgspec

from girginosvm.core.action import AgentRequest, action
from girginosvm.core.fields import Name, field
from girginosvm.core.storage.lun import FoundLun, LunAbilities, LunReservation, LunSurvey, PathTrial
from girginosvm.features.storage.lun_pool.responses import LunPoolPlan, Luns


@action(
    "GET /v1/luns",
    cli="storage lun list",
    permission="pool.create",
    summary="List the LUNs that the nodes reach over iSCSI or Fibre Channel",
    response=Luns,
    examples=("girginosvm storage lun list",),
)
class ListLuns(AgentRequest, frozen=True, kw_only=True):
    """A LUN is listed when a node has a multipath device for it. An empty LUN that all nodes reach can be given to
    `storage pool create --lun`. The nodes read their LUNs now, and change nothing.
    """


@action(
    "GET /v1/lun-pools/plan",
    permission="pool.create",
    summary="Show what the creation of a storage pool would do to a LUN",
    response=LunPoolPlan,
)
class PreviewLunPool(AgentRequest, frozen=True, kw_only=True):
    """The nodes only read the LUN. This fails as the creation would, except for what only a write or a fence shows.
    `storage pool create --lun --dry-run` shows the answer."""

    lun: Annotated[str, field("WWID of the LUN.", min_length=1, max_length=250)]
    name: Annotated[Name, field("Name of the new pool.")] = "new"
    wipe: Annotated[bool, field("The data on the LUN is to be erased.")] = False
    take_over: Annotated[bool, field("The pool of a cluster that no longer exists is accepted.")] = False


class LunStepAnswer(msgspec.Struct, frozen=True, kw_only=True):
    """What a node has found in one step on a LUN. Each step sets only some of the fields."""

    survey: LunSurvey = LunSurvey()
    lun: FoundLun | None = None
    abilities: LunAbilities | None = None
    reservation: LunReservation = LunReservation()
    marker: str = ""
    has_open_volumes: bool = False
    paths: tuple[PathTrial, ...] = ()
    took_ms: int = 0
    size_bytes: int | None = None


@action(
    "GET /v1/host/lun-step",
    permission="pool.create",
    summary="Do one step of the test or the release of a LUN on the connected node",
    response=LunStepAnswer,
)
class DoLunStep(AgentRequest, frozen=True, kw_only=True):
    """Only nodes may send this request; users are refused."""

    step: Annotated[str, field("The step, as JSON.", max_length=1000)]
