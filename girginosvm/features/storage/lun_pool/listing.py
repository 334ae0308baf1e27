"""Lists the LUNs as all nodes see them."""

from __future__ import annotations

import asyncio
from functools import partial
from typing import Final

from girginosvm.core.errors import Problem
from girginosvm.core.storage.lun import FoundLun, LunSurvey, lun_pool_path
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.chore.working_node import absent_nodes
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.storage.lun_pool import refusals
from girginosvm.features.storage.lun_pool.commands import busy_reason
from girginosvm.features.storage.lun_pool.records import find_work
from girginosvm.features.storage.lun_pool.responses import Lun, LunOnNode, Luns, NodeNotAsked
from girginosvm.features.storage.lun_pool.steps import Step
from girginosvm.features.storage.lun_pool.trial import send
from girginosvm.features.storage.shared_pool.records import shared_pool_at
from girginosvm.state.reader import Reader

_TIMEOUT_S: Final = 25.0
_ABSENT_TIMEOUT_S: Final = 3.0
_NODES: Final = "SELECT id, name FROM node WHERE id NOT IN (SELECT id FROM member WHERE witness) ORDER BY name, id"


async def list_luns(context: NodeContext) -> Luns:
    """See ``ListLuns``."""
    names, absent = await context.read(lambda reader: (reader.mapping(_NODES), absent_nodes(reader)))

    async def ask(node: str) -> LunSurvey:
        try:
            timeout_s = _ABSENT_TIMEOUT_S if node in absent else _TIMEOUT_S
            return (await send(context, node, Step("survey"), timeout_s=timeout_s)).survey
        except Problem as problem:
            return LunSurvey(problem=problem.detail)

    answers = dict(zip(names.values(), await asyncio.gather(*map(ask, names)), strict=True))
    surveys = {node: survey for node, survey in answers.items() if not survey.problem}
    wwids = sorted({lun.wwid for survey in surveys.values() for lun in survey.luns})
    return Luns(
        items=[await context.read(partial(_describe, wwid=wwid, surveys=surveys)) for wwid in wwids],
        not_asked=[NodeNotAsked(node=node, problem=each.problem) for node, each in answers.items() if each.problem],
    )


def _describe(reader: Reader, wwid: str, surveys: dict[str, LunSurvey]) -> Lun:
    luns = {node: lun for node, survey in surveys.items() for lun in survey.luns if lun.wwid == wwid}
    best = min(luns.values(), key=lambda lun: ("data", "pool", "empty", "unknown").index(lun.contents))
    pool, work = shared_pool_at(reader, lun_pool_path(wwid)), find_work(reader, wwid)
    nodes = [
        LunOnNode(
            node=node,
            size_bytes=lun.size_bytes,
            paths=len(lun.paths),
            paths_up=sum(path.is_up for path in lun.paths),
            in_use=lun.is_in_use,
        )
        for node, lun in luns.items()
    ]
    problem = None if pool else busy_reason(reader, work) if work else _problem(wwid, surveys, luns)
    return Lun(
        wwid=wwid,
        size_bytes=min(lun.size_bytes for lun in luns.values()),
        model=best.model,
        contents=best.contents,
        contents_detail=best.contents_detail,
        pool=pool.name if pool else "",
        paths=", ".join(f"{each.node} {each.paths_up}/{each.paths}" for each in nodes),
        nodes=nodes,
        missing_on=[node for node in surveys if node not in luns],
        problem=problem.text if problem else "",
        problem_said=problem,
    )


def _problem(wwid: str, surveys: dict[str, LunSurvey], luns: dict[str, FoundLun]) -> Message | None:
    if missing := [node for node in surveys if node not in luns]:
        return phrase("it is not attached on {nodes}", nodes=", ".join(missing))
    try:
        refusals.require_one_size(wwid, {node: lun.size_bytes for node, lun in luns.items()})
        refusals.require_own_initiators(surveys)
        refusals.require_free(wwid, luns, wipe=False)
    except Problem as problem:
        return phrase("{text}", text=problem.cause)
    return None
