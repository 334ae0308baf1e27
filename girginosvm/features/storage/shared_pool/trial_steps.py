"""Does one step of the trial of a shared pool on this host."""

from __future__ import annotations

import contextlib
from functools import partial
from typing import Final, Literal

import msgspec

from girginosvm.core.access import Actor
from girginosvm.core.errors import Forbidden, HostError
from girginosvm.core.host.host_types import VolumeSpec
from girginosvm.core.host.pool_paths import disk_path
from girginosvm.core.storage.kinds import kind_of
from girginosvm.core.storage.shared import SharedPoolSpec
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.storage.shared_pool import marker
from girginosvm.features.storage.shared_pool.commands import require_no_rehearsal
from girginosvm.features.storage.shared_pool.known_disks import creator_of
from girginosvm.features.storage.shared_pool.reconciler import SharedPoolReconciler
from girginosvm.features.storage.shared_pool.records import shared_pools, storage_of
from girginosvm.features.storage.shared_pool.requests import PoolTrialAnswer, TryPool
from girginosvm.features.storage.shared_pool.survey import find_clients, names_of_guest_disks
from girginosvm.features.storage.shared_pool.trial_leftovers import (
    SCRATCH_BYTES,
    release_client,
    trial_deadlines,
    trial_name,
)
from girginosvm.state.reader import Reader

Verb = Literal["connect", "create", "open", "write", "close", "fence", "unlock", "release", "remove", "clients", "end"]
_ABANDONED_AFTER_MS: Final = 300_000


class Step(msgspec.Struct, frozen=True):
    """``subject`` is the client to fence or to release, or the name of the only disk whose clients are wanted.

    For ``connect`` it is the path that the pool has for its guests. For ``unlock`` it has the owners of the locks by
    the names of their disks, as JSON.
    """

    spec: SharedPoolSpec
    verb: Verb
    subject: str = ""

    @property
    def disk(self) -> str:
        """The path of the scratch disk."""
        path = self.spec.path
        return disk_path(path, trial_name(path), kind_of(path).format)


async def answer_node(context: NodeContext, request: TryPool, actor: Actor) -> PoolTrialAnswer:
    """Do the step that another node asks for. A user could send any text that the cluster has encrypted."""
    if actor.kind != "node":
        raise Forbidden(
            "peer-unknown", phrase("only members of the cluster may send this request, with their certificate")
        )
    return await do_step(context, msgspec.json.decode(context.decrypt(request.step), type=Step))


async def do_step(context: NodeContext, step: Step) -> PoolTrialAnswer:
    """Do a step. Raises HostError with the cause."""
    driver, volumes, path, disk = context.host.shared_pools, context.host.volumes, step.spec.path, step.disk
    trial_deadlines(context)[path] = context.clock.monotonic_ms() + _ABANDONED_AFTER_MS
    match step.verb:
        case "connect":
            answer = await _connect(context, step.spec)
            with contextlib.suppress(HostError):  # a fault of libvirt is none of the storage
                answer = msgspec.structs.replace(answer, guest_users=await driver.guest_users(step.subject))
            return answer
        case "create":
            await volumes.ensure_pool(path)
            await volumes.ensure(
                VolumeSpec(path=disk, format=kind_of(path).format, size_bytes=SCRATCH_BYTES, pool=path)
            )
        case "open":
            return PoolTrialAnswer(address=await driver.open_trial(disk))
        case "write":
            return PoolTrialAnswer(has_written=await driver.write_trial(disk))
        case "close":
            await driver.close_trial(disk)
        case "fence":
            await driver.write_note(path, trial_name(path), step.subject)
            began_ms = context.clock.monotonic_ms()
            await driver.fence(path, (step.subject,), (disk,))
            return PoolTrialAnswer(took_ms=context.clock.monotonic_ms() - began_ms)
        case "unlock":
            owners = msgspec.json.decode(step.subject, type=dict[str, str])
            await driver.fence(path, sorted(set(owners.values())), [f"{path}/{name}" for name in owners])
        case "release":
            await release_client(context, path, trial_name(path), step.subject)
        case "remove":
            await volumes.remove(disk)
        case "clients":
            return await _list_clients(context, step.spec, step.subject)
        case "end":
            for end in (partial(driver.close_trial, disk), partial(driver.disconnect, path)):
                with contextlib.suppress(HostError):  # the reconciler ends what is left
                    await end()
            trial_deadlines(context).pop(path, None)
            context.trigger(SharedPoolReconciler.name)
    return PoolTrialAnswer()


async def _connect(context: NodeContext, spec: SharedPoolSpec) -> PoolTrialAnswer:
    driver = context.host.shared_pools
    await context.read(require_no_rehearsal)
    context.trigger(SharedPoolReconciler.name)
    await driver.connect(msgspec.structs.replace(spec, node=context.node))
    state = await driver.probe(spec.path)
    facts = await context.host.volumes.facts(spec.path)
    found = (await driver.read_notes(spec.path)).get(marker.NOTE, "")
    return PoolTrialAnswer(state=state, marker=found, space_problem="" if facts.capacity_bytes else facts.problem)


async def _list_clients(context: NodeContext, spec: SharedPoolSpec, name: str) -> PoolTrialAnswer:
    def load_guest_disks(reader: Reader) -> set[str]:
        pools = (pool for pool in shared_pools(reader) if storage_of(pool.settings) == storage_of(spec.settings))
        return {disk for pool in pools for disk in names_of_guest_disks(reader, pool.id)}

    volumes = await context.host.volumes.observe(spec.path, (f"{spec.path}/{name}",) if name else None)
    disks = [volume.path for volume in volumes if creator_of(volume.path)]
    clients = await find_clients(context, disks, await context.read(load_guest_disks))
    return PoolTrialAnswer(clients=tuple(clients), size_bytes=volumes[0].size_bytes if name and volumes else None)
