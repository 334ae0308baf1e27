"""Answers `storage pool check`, `set`, `claim` and `storage disk retain` for a pool on a LUN."""

from __future__ import annotations

from functools import partial
from typing import Final

import msgspec

from girginosvm.core.errors import Conflict, HostError, Invalid, Problem
from girginosvm.core.storage.shared import LunSettings
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.user_commands import propose_as_user
from girginosvm.features.storage.lun_pool.records import key_of
from girginosvm.features.storage.lun_pool.responses import LunReport
from girginosvm.features.storage.lun_pool.trial import Looks, LunTrial
from girginosvm.features.storage.shared_pool import commands, marker, requests
from girginosvm.features.storage.shared_pool.records import FenceProof, SharedPool
from girginosvm.features.storage.shared_pool.responses import CheckedPool
from girginosvm.features.storage.shared_pool.service import unclaimed_reason
from girginosvm.features.storage.shared_pool.trial import absent_names, failure_of_nodes, present_nodes, require_fence

_NODES_WITH_GUESTS: Final = """SELECT DISTINCT vm.node FROM vm_disk d JOIN vm ON vm.id = d.vm
  JOIN vm_found f ON f.vm = vm.id WHERE d.pool = ? AND f.state IN ('running', 'paused') ORDER BY 1"""


async def _open(context: NodeContext, pool: SharedPool, settings: LunSettings) -> tuple[LunTrial, Looks]:
    await context.read(commands.require_no_rehearsal)
    trial = LunTrial(context, pool.name, settings.wwid, await present_nodes(context))
    return trial, await trial.look()


async def _require_marker(context: NodeContext, pool: SharedPool, trial: LunTrial, looks: Looks) -> None:
    own = await context.read(partial(marker.marker_of, pool=pool.id))
    nodes = looks.answers if pool.is_claimed and pool.is_marked else ()
    trial.require_of_each(nodes, lambda node: marker.require_marker(looks.answers[node].marker, own, pool.name))


async def check_pool(
    context: NodeContext, pool: SharedPool, settings: LunSettings, request: requests.CheckPool
) -> CheckedPool:
    """Write on each path, prove the fence if that disturbs no guest or is asked for, and store what has changed."""
    trial, looks = await _open(context, pool, settings)
    await _require_marker(context, pool, trial, looks)
    try:
        trial.require_fenceable(looks)
    except HostError as error:
        await _store(pool, settings, looks, FenceProof(result="failed", problem=error.detail[:1000]))
        raise
    paths = await trial.write_on_all_paths() if pool.is_claimed else []
    victim, obstacle = await _choose_victim(context, pool, trial, looks, is_asked=request.prove_fence)
    if obstacle and request.prove_fence:
        raise Conflict("pool-in-use", obstacle) if pool.is_claimed else Conflict("pool-unclaimed", obstacle)
    proof = await _prove(context, pool, trial, victim) if victim else FenceProof()
    await _store(pool, settings, looks, proof)
    require_fence(pool.name, proof)
    report = LunReport(
        wwid=settings.wwid,
        model=looks.lun.model,
        size_bytes=looks.lun.size_bytes,
        has_type_7=all(each.has_type for each in looks.abilities.values()),
        has_aptpl=all(each.has_aptpl for each in looks.abilities.values()),
        reports_aborts=looks.reports_aborts,
        trust_abort=settings.trust_abort,
        registrations=len(looks.first.reservation.keys),
        paths=paths,
        fenced_node=trial.nodes.get(victim, ""),
        untried_because=obstacle.text if obstacle else "",
    )
    return CheckedPool(
        name=pool.name,
        nodes=list(trial.nodes.values()),
        not_tried=await context.read(absent_names),
        health="unknown" if not paths else "warning" if any(each.result == "down" for each in paths) else "ok",
        fence=proof.result,
        fence_ms=proof.took_ms,
        lun=report,
    )


async def _choose_victim(
    context: NodeContext, pool: SharedPool, trial: LunTrial, looks: Looks, *, is_asked: bool
) -> tuple[str, Message | None]:
    """Return the node to fence, or else why none is fenced."""
    if not pool.is_claimed:
        return "", unclaimed_reason(pool.name)
    if len(trial.nodes) < 2:
        return "", phrase("the test of the fence needs two nodes")
    busy = set(await context.read(lambda reader: reader.column(_NODES_WITH_GUESTS, (pool.id,))))
    busy |= {node for node, answer in looks.answers.items() if answer.has_open_volumes}
    if busy and not is_asked:
        return "", phrase(
            "guests use the pool; to fence a node without such guests: girginosvm storage pool check {name} "
            "--prove-fence",
            name=pool.name,
        )
    if idle := [node for node in trial.nodes if node not in busy]:
        return idle[-1], None
    return "", phrase("the test of the fence needs a node without guests in this pool; move them away from one")


async def _prove(context: NodeContext, pool: SharedPool, trial: LunTrial, victim: str) -> FenceProof:
    """A command that the array lacks counts against the fence. A LUN that is away does not."""
    fencer = next(node for node in trial.nodes if node != victim)
    key = await context.read(partial(key_of, pool=pool.id, node=victim))
    try:
        await trial.ask(victim, "hold")
        return await trial.prove(fencer, victim, key)
    except HostError as error:
        if error.code != "pool-unsuitable":
            raise
        return FenceProof(result="failed", problem=error.detail[:1000])
    finally:
        await trial.gather("return", (victim,))


async def _store(pool: SharedPool, settings: LunSettings, looks: Looks, proof: FenceProof) -> None:
    if looks.reports_aborts != settings.reports_aborts:
        changed = msgspec.structs.replace(settings, reports_aborts=looks.reports_aborts)
        await propose_as_user(
            commands.StorePoolSettings(pool=pool.id, revision=pool.revision, settings=changed, key="", proof=proof)
        )
    elif proof.result != "untried":
        await propose_as_user(commands.StoreFenceProof(pool=pool.id, revision=pool.revision, proof=proof))


async def set_pool(pool: SharedPool, settings: LunSettings, request: requests.SetPool) -> dict[str, str]:
    """Store whether the fence resets the LUN. No test can show that, so none runs."""
    if request.trust_abort is None or request.ceph_monitors or request.ceph_user or request.key:
        raise Invalid(
            "body-invalid", phrase("the only setting of a pool on a LUN is --trust-abort or --no-trust-abort")
        )
    changed = msgspec.structs.replace(settings, trust_abort=request.trust_abort)
    command = commands.StorePoolSettings(pool=pool.id, revision=pool.revision, settings=changed, key="")
    return dict(await propose_as_user(command)) | {"reset": "off" if request.trust_abort else "on"}


async def claim_pool(context: NodeContext, pool: SharedPool, settings: LunSettings) -> dict[str, str]:
    """Store the claim. The first admission after it fences all other hosts, and writes the marker."""
    trial, looks = await _open(context, pool, settings)
    trial.require_fenceable(looks)
    if looks.lun.contents != "pool":
        detail = phrase(
            "LUN {wwid} no longer has the volume group of storage pool {name}", wwid=settings.wwid, name=pool.name
        )
        raise HostError("pool-unsuitable", detail, hint="girginosvm storage lun list")
    own = await context.read(partial(marker.marker_of, pool=pool.id))
    if pool.is_claimed and looks.first.marker == own:  # a further claim would only pause its guests
        return {"pool": pool.id, "fence": pool.fence}
    return dict(await propose_as_user(commands.StorePoolClaim(pool=pool.id, revision=pool.revision)))


async def size_of_orphan(context: NodeContext, pool: SharedPool, settings: LunSettings, path: str) -> int | None:
    """Return the size of a volume in a claimed pool, or None. The claim has fenced the hosts that no row names."""
    trial = LunTrial(context, pool.name, settings.wwid, await present_nodes(context))
    failures: dict[str, Problem] = {}
    for node in trial.nodes:
        answers, failure = await trial.gather("measure", (node,), subject=path)
        if answers:
            return answers[node].size_bytes
        failures |= failure
    raise failure_of_nodes(pool.name, trial.nodes, failures)
