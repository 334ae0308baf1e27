"""Lets the nodes do steps on one LUN, writes on each of their paths, and proves the fence."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable
from typing import Final

import msgspec

from girginosvm.core.access import Actor, Role
from girginosvm.core.errors import HostError, Problem
from girginosvm.core.storage.lun import RESERVATION_TYPE, FoundLun, LunAbilities, LunSurvey
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node.other_nodes import ask_node
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.storage.lun_pool import refusals
from girginosvm.features.storage.lun_pool.commands import interrupted
from girginosvm.features.storage.lun_pool.requests import DoLunStep, LunStepAnswer
from girginosvm.features.storage.lun_pool.responses import TriedPath
from girginosvm.features.storage.lun_pool.steps import Step, Verb, do_step
from girginosvm.features.storage.shared_pool.records import FenceProof
from girginosvm.features.storage.shared_pool.trial import failure_of_nodes

_STEP_TIMEOUT_S: Final = 45.0


async def send(context: NodeContext, node: str, step: Step, *, timeout_s: float = _STEP_TIMEOUT_S) -> LunStepAnswer:
    """Let a node do a step. Raises its problem."""
    if node != context.node:
        actor = Actor(kind="node", id=f"node:{context.node}", name=context.node_name, role=Role.ADMIN)
        request = DoLunStep(step=msgspec.json.encode(step).decode())
        return await ask_node(context, node, request, actor, LunStepAnswer, timeout_s=timeout_s)
    try:
        async with asyncio.timeout(timeout_s):
            return await do_step(context, step)
    except TimeoutError as error:
        detail = phrase(
            "node {name} did not answer within {timeout_s} s", name=context.node_name, timeout_s=f"{timeout_s:g}"
        )
        raise HostError("pool-unavailable", detail) from error


class Looks(msgspec.Struct, frozen=True):
    """What the nodes see of a LUN, by their IDs."""

    answers: dict[str, LunStepAnswer]
    luns: dict[str, FoundLun]
    abilities: dict[str, LunAbilities]

    @property
    def first(self) -> LunStepAnswer:
        """The answer of the first node."""
        return next(iter(self.answers.values()))

    @property
    def lun(self) -> FoundLun:
        """The LUN as the first node sees it."""
        return next(iter(self.luns.values()))

    @property
    def reports_aborts(self) -> bool:
        """Whether the array has the bit TAS for all nodes. Some arrays have settings for each host."""
        return all(each.reports_aborts for each in self.abilities.values())


class LunTrial:
    """The steps for the pool ``name``. ``nodes`` has the names of those that take part, by ID."""

    def __init__(self, context: NodeContext, name: str, wwid: str, nodes: dict[str, str], work: str = "") -> None:
        self._context, self.name, self.wwid, self.nodes, self.work = context, name, wwid, nodes, work

    async def gather(
        self, verb: Verb, nodes: Iterable[str] | None = None, *, subject: str = "", wipe: bool = False
    ) -> tuple[dict[str, LunStepAnswer], dict[str, Problem]]:
        """Let nodes do a step at the same time, by default all. Returns the answers and the problems, by node."""
        step, asked = Step(verb, self.wwid, self.work, subject, wipe), list(self.nodes if nodes is None else nodes)

        async def ask(node: str) -> LunStepAnswer | Problem:
            try:
                return await send(self._context, node, step)
            except Problem as problem:
                return problem

        results = dict(zip(asked, await asyncio.gather(*map(ask, asked)), strict=True))
        answers = {node: each for node, each in results.items() if isinstance(each, LunStepAnswer)}
        return answers, {node: each for node, each in results.items() if isinstance(each, Problem)}

    async def ask(self, node: str, verb: Verb, *, subject: str = "", wipe: bool = False) -> LunStepAnswer:
        """Let one node do a step. Raises its problem, with its name."""
        answers, failures = await self.gather(verb, (node,), subject=subject, wipe=wipe)
        self.require_none(failures)
        return answers[node]

    async def ask_all(self, verb: Verb) -> dict[str, LunStepAnswer]:
        """Let all nodes do a step. Raises the causes of all that have failed."""
        answers, failures = await self.gather(verb)
        self.require_none(failures)
        return answers

    def require_none(self, failures: dict[str, Problem]) -> None:
        """Raise the causes of these nodes, if there are any."""
        if failures:
            raise failure_of_nodes(self.name, self.nodes, failures)

    def require_of_each(self, nodes: Iterable[str], rule: Callable[[str], object]) -> None:
        """Raise the causes of all nodes for which a rule raises a problem."""
        failures: dict[str, Problem] = {}
        for node in nodes:
            try:
                rule(node)
            except Problem as problem:
                failures[node] = problem
        self.require_none(failures)

    async def look(self) -> Looks:
        """Return what all nodes see of the LUN. Raises the causes of those that lack it."""
        answers = await self.ask_all("look")
        luns = {node: each.lun for node, each in answers.items() if each.lun}
        return Looks(answers, luns, {node: each.abilities for node, each in answers.items() if each.abilities})

    def require_fenceable(self, looks: Looks) -> None:
        """Raise HostError if the array or the setup of the hosts rules a fence out."""
        self.require_of_each(
            looks.luns, lambda node: refusals.require_abilities(looks.luns[node], looks.abilities[node])
        )
        surveys: dict[str, LunSurvey] = {self.nodes[node]: each.survey for node, each in looks.answers.items()}
        refusals.require_own_initiators(surveys)

    async def write_on_all_paths(self) -> list[TriedPath]:
        """Let each node write on each of its paths. Raises the causes of those that cannot."""
        answers = await self.ask_all("write")
        self.require_of_each(answers, lambda node: refusals.require_written(answers[node].paths))
        return [
            TriedPath(node=self.nodes[node], device=path.device, result=path.result, detail=path.detail)
            for node, answer in answers.items()
            for path in answer.paths
        ]

    async def prove(self, fencer: str, victim: str, key: str) -> FenceProof:
        """Let one node fence another one, which has written a moment ago with ``key``.

        Raises the problem of a node that cannot try: that says nothing about the fence.
        """
        fenced = await self.ask(fencer, "fence", subject=victim)
        after, node, other = await self.ask(victim, "write"), self.nodes[victim], self.nodes[fencer]
        if key in fenced.reservation.keys:
            return _failed(phrase("{node} was still registered after {other} had fenced it", node=node, other=other))
        if key in after.reservation.keys:
            return _failed(phrase("{node} was registered again after {other} had fenced it", node=node, other=other))
        if fenced.reservation.type != RESERVATION_TYPE:
            return _failed(phrase("the reservation was gone after {other} had fenced {node}", node=node, other=other))
        if any(path.result == "written" for path in after.paths):
            return _failed(phrase("{node} could still write after {other} had fenced it", node=node, other=other))
        if {path.result for path in after.paths} - {"down"} != {"refused"}:
            raise interrupted(self.wwid)
        own = await self.ask(fencer, "write")
        if any(path.result == "refused" for path in own.paths):
            return _failed(phrase("{other} could no longer write after it had fenced {node}", node=node, other=other))
        return FenceProof(result="proved", took_ms=fenced.took_ms)


def _failed(cause: Message) -> FenceProof:
    return FenceProof(result="failed", problem=cause.text)
