"""Tries a shared pool from every node, and proves its fence.

A trial has connections of its own, under a path that no pool can have. So wrong settings disturb no pool that works,
and nothing has to be in the log before it has passed.
"""

from __future__ import annotations

import asyncio
import contextlib
import secrets
from collections.abc import AsyncIterator, Callable
from typing import Final

import msgspec

from girginosvm.core.access import Actor, Role
from girginosvm.core.errors import HostError, Problem, SafetyCheckFailed, Unavailable
from girginosvm.core.storage.kinds import kind_of
from girginosvm.core.storage.shared import SharedPoolSpec
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import clauses, phrase
from girginosvm.features.cluster.node.other_nodes import ask_node
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.storage.shared_pool.commands import require_no_rehearsal
from girginosvm.features.storage.shared_pool.records import FenceProof, Settings, path_of
from girginosvm.features.storage.shared_pool.reports import PRESENT_NODES
from girginosvm.features.storage.shared_pool.requests import PoolTrialAnswer, TryPool
from girginosvm.features.storage.shared_pool.trial_steps import Step, Verb, do_step
from girginosvm.state.records import Database

# The command line waits 60 s for an answer. The drivers give up earlier, and know the cause.
_STEP_TIMEOUT_S: Final = 45.0
_CLEAN_UP_TIMEOUT_S: Final = 10.0
_ABSENT_NODES: Final = """SELECT name FROM node JOIN node_away ON node = id
  WHERE id NOT IN (SELECT id FROM member WHERE witness) ORDER BY name"""


def absent_names(db: Database) -> list[str]:
    """Return the names of the nodes that a trial leaves out, because they are unreachable."""
    return db.column(_ABSENT_NODES)


def failure_of_nodes(
    name: str,
    nodes: dict[str, str],
    failures: dict[str, Problem],
    reword: Callable[[Message | str], Message | str] = lambda text: text,
) -> Problem:
    """Return one error for the trial of the pool ``name``. Nodes with the same cause are named together."""
    by_cause: dict[str, list[str]] = {}
    for node in filter(failures.__contains__, nodes):
        by_cause.setdefault(failures[node].detail, []).append(node)
    reasons = clauses(
        phrase(
            "{subject}: {reason}",
            subject=", ".join(nodes[each] for each in alike),
            reason=reword(failures[alike[0]].cause),
        )
        for alike in by_cause.values()
    )
    first = failures[next(iter(by_cause.values()))[0]]
    detail = phrase("storage pool {name} has failed its test on {reasons}", name=name, reasons=reasons)
    return type(first)(first.code, detail, hint=reword(first.hint_message or first.hint))


def require_fence(name: str, proof: FenceProof) -> FenceProof:
    """Return a proof, or raise SafetyCheckFailed if the fence of the pool ``name`` has failed it."""
    if proof.result == "failed":
        detail = phrase("the fence of storage pool {name} does not work: {reason}", name=name, reason=proof.problem)
        raise SafetyCheckFailed("pool-fence-failed", detail)
    return proof


async def present_nodes(context: NodeContext) -> dict[str, str]:
    """Return the names of the nodes that take part in a trial, by ID. Raises Unavailable if there is none."""
    nodes: dict[str, str] = await context.read(lambda reader: reader.mapping(f"{PRESENT_NODES} ORDER BY name, id"))
    if not nodes:
        raise Unavailable(
            "no-node", phrase("no node is ready for VMs yet; try again in a few seconds"), retry_after_s=2
        )
    return nodes


class Trial:
    """One trial. ``nodes`` has the names of those that take part, by ID."""

    def __init__(self, context: NodeContext, name: str, settings: Settings, key: str, nodes: dict[str, str]) -> None:
        self._context, self._name, self.nodes = context, name, nodes
        self._alias = f"{name[:20]}_{secrets.token_hex(4)}"
        self._spec = SharedPoolSpec(path=path_of(self._alias, settings), settings=settings, node="", key=key)
        self.answers: dict[str, PoolTrialAnswer] = {}  # of the nodes that have connected
        self.failures: dict[str, Problem] = {}

    async def _send(self, node: str, verb: Verb, subject: str = "") -> PoolTrialAnswer:
        context, step = self._context, Step(self._spec, verb, subject)
        if node == context.node:
            return await do_step(context, step)
        actor = Actor(kind="node", id=f"node:{context.node}", name=context.node_name, role=Role.ADMIN)
        request = TryPool(step=context.encrypt(msgspec.json.encode(step).decode()))
        return await ask_node(context, node, request, actor, PoolTrialAnswer, timeout_s=_STEP_TIMEOUT_S)

    async def ask(self, node: str, verb: Verb, subject: str = "") -> PoolTrialAnswer:
        """Let a node do a step. Raises its problem, with its name."""
        try:
            return await self._send(node, verb, subject)
        except Problem as problem:
            raise self._error({node: problem}) from problem

    async def clean_up(self, node: str, verb: Verb, subject: str = "") -> None:
        """Let a node do a step whose failure must not hide the result of the trial."""
        try:
            async with asyncio.timeout(_CLEAN_UP_TIMEOUT_S):
                await self._send(node, verb, subject)
        except (Problem, TimeoutError) as error:
            self._context.log.warning("pool.trial-not-ended", node=self.nodes[node], step=verb, detail=str(error))

    async def connect(self, node: str) -> None:
        """Let a node connect, and remember the result."""
        try:
            self.answers[node] = await self._send(node, "connect", path_of(self._name, self._spec.settings))
        except Problem as problem:
            self.failures[node] = problem

    def require_all(self) -> PoolTrialAnswer:
        """Return what the first node has found. Raises the causes of all nodes that have failed."""
        if self.failures:
            raise self._error(self.failures)
        return self.answers[next(iter(self.nodes))]

    def _error(self, failures: dict[str, Problem]) -> Problem:
        return failure_of_nodes(self._name, self.nodes, failures, self._with_name)

    def _with_name(self, text: Message | str) -> Message | str:
        """Drivers know the pool only by the name of the trial."""
        encoded = msgspec.json.encode(text).replace(self._alias.encode(), self._name.encode())
        return msgspec.json.decode(encoded, type=type(text))

    async def prove(self) -> FenceProof:
        """Let each connected node write to a scratch disk, and then two of them at once.

        Raises the problem of a node that cannot write: that says nothing about the fence.
        """
        nodes = [node for node in self.nodes if node in self.answers]
        first, second = nodes[0], nodes[-1]
        async with contextlib.AsyncExitStack() as releases, contextlib.AsyncExitStack() as stack:
            stack.push_async_callback(self.clean_up, second, "remove")
            await self.ask(first, "create")
            for node in nodes[1:-1]:
                try:
                    await self._write(node)
                finally:
                    await self.clean_up(node, "close")
            for node in dict.fromkeys((first, second)):
                stack.push_async_callback(self.clean_up, node, "close")
            address = await self._write(first)
            if kind_of(self._spec.path).fence == "lock":
                return await self._prove_lock(first, second)
            releases.push_async_callback(self.clean_up, second, "release", address)
            return await self._prove_blocklist(first, second, address)

    async def _write(self, node: str) -> str:
        """Let a node open the scratch disk and write to it. Returns the address of its client."""
        address = (await self.ask(node, "open")).address
        if not (await self.ask(node, "write")).has_written:
            raise self._error({node: HostError("pool-access-denied", phrase("the storage refuses its writes"))})
        return address

    async def _prove_blocklist(self, first: str, second: str, address: str) -> FenceProof:
        """Ceph tells clients apart, not hosts, so a single node can fence its own client."""
        took_ms = (await self.ask(second, "fence", address)).took_ms
        if second != first:
            await self._write(second)
        if (await self.ask(first, "write")).has_written:
            cause = phrase(
                "{node} could still write after {other} had fenced it", node=self.nodes[first], other=self.nodes[second]
            )
            return FenceProof(result="failed", problem=cause.text)
        return FenceProof(result="proved", took_ms=took_ms)

    async def _prove_lock(self, first: str, second: str) -> FenceProof:
        """Within one host, a lock works without the server."""
        if second == first:
            return FenceProof()
        try:
            await self.ask(second, "open")
        except HostError as error:
            if error.code != "disk-locked":
                raise
            await self.ask(first, "close")
            await self._write(second)
            return FenceProof(result="proved")
        cause = phrase(
            "{other} could open a disk that {node} had locked", node=self.nodes[first], other=self.nodes[second]
        )
        return FenceProof(result="failed", problem=cause.text)


@contextlib.asynccontextmanager
async def open_trial(context: NodeContext, name: str, settings: Settings, key: str) -> AsyncIterator[Trial]:
    """Let all nodes that are present connect, and disconnect them at the end of the block."""
    await context.read(require_no_rehearsal)
    nodes = await present_nodes(context)
    trial = Trial(context, name, settings, key, nodes)
    try:
        await asyncio.gather(*map(trial.connect, nodes))
        yield trial
    finally:
        await asyncio.gather(*(trial.clean_up(node, "end") for node in nodes))
