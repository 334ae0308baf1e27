"""Rules about storage pools and physical disks."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial
from typing import Final

import msgspec

from girginosvm.core.storage.pool_keys import unlock_command
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.monitoring.alert.lifecycle import Cause
from girginosvm.features.monitoring.alert.rules import shared_pools
from girginosvm.features.monitoring.alert.rules.rule import Rule, Situation
from girginosvm.features.storage.health import findings
from girginosvm.features.storage.health.records import troubled_parts
from girginosvm.features.storage.pool_encryption.records import key_states
from girginosvm.state.records import Record

# The pools of each node that are not in order. A volume group need not be on a node that has no disks in it.
TROUBLED_POOLS: Final = """SELECT f.pool, f.node, pool.name, f.problem, f.filesystem, pool.reserve_percent,
  s.pool IS NOT NULL AS is_shared, CASE WHEN f.problem <> '' THEN 'unavailable'
    WHEN s.is_full OR f.free_bytes < f.capacity_bytes / 100 THEN 'full' ELSE 'low' END AS trouble
FROM pool_found f JOIN pool ON pool.id = f.pool LEFT JOIN shared_pool s ON s.pool = f.pool
WHERE CASE WHEN f.problem = '' THEN s.is_full OR f.free_bytes < f.capacity_bytes / 100 * max(1, pool.reserve_percent)
  ELSE f.problem_code <> 'volume-group-missing'
    OR EXISTS (SELECT 1 FROM pool_load l WHERE l.pool = f.pool AND l.node = f.node AND l.booked_bytes > 0) END"""
# What the health of a node's storage says about a pool, and the rules for pools say, too.
_POOL_FINDINGS: Final = ("pool-problem", "space-full", "space-low")
_OF_SHARED_POOLS: Final = {
    "unavailable": shared_pools.unreached_pools,
    "full": shared_pools.full_pools,
    "low": shared_pools.low_pools,
}


class _Pool(Record, frozen=True, kw_only=True):
    pool: str
    node: str
    name: str
    problem: str
    filesystem: str
    reserve_percent: int
    trouble: str
    is_shared: bool


def _troubled_pools(situation: Situation) -> list[_Pool]:
    return situation.db.load(_Pool, f"{TROUBLED_POOLS} ORDER BY f.node, pool.name")


def _texts(pool: _Pool, trouble: str, node: str) -> tuple[Message, Message]:
    if trouble == "unavailable":
        return (
            phrase("storage pool {pool} on {node} cannot be used: {why}", pool=pool.name, node=node, why=pool.problem),
            phrase("check its disk and its mount: girginosvm status --storage"),
        )
    advice = phrase("enlarge it, or delete disks that are not needed: girginosvm storage disk list")
    if trouble == "full":
        return phrase("storage pool {pool} on {node} is full", pool=pool.name, node=node), advice
    message = phrase(
        "storage pool {pool} on {node} has less than {percent} % of free space",
        pool=pool.name,
        node=node,
        percent=pool.reserve_percent,
    )
    return message, advice


def _pools(situation: Situation, *, troubles: tuple[str, ...]) -> Iterator[Cause]:
    """The rule is about the first of ``troubles``. The others are worse, so they hide its alert and do not end it."""
    yield from _OF_SHARED_POOLS[troubles[0]](situation)
    file_systems = set()
    locked = {(state.pool, state.node) for state in key_states(situation.db) if state.is_locked}
    for pool in _troubled_pools(situation):
        if pool.is_shared or pool.trouble not in troubles:
            continue
        is_repeated = not pool.problem and (pool.node, pool.filesystem) in file_systems
        if pool.filesystem and pool.trouble == troubles[0]:
            file_systems.add((pool.node, pool.filesystem))
        node = situation.node_names.get(pool.node, pool.node)
        message, advice = _texts(pool, troubles[0], node)
        advice = _unlock_advice(pool.name, node) if (pool.pool, pool.node) in locked else advice
        yield Cause(
            resource="pool",
            object=f"{pool.node}/{pool.pool}",
            name=pool.name,
            node=pool.node,
            message=message,
            advice=advice,
            is_hidden=pool.trouble != troubles[0] or is_repeated or situation.is_excused(pool.node),
        )


def _unlock_advice(pool: str, node: str) -> Message:
    return phrase("give the host a new key, which changes no data: {command}", command=unlock_command(pool, node))


def _missing_keys(situation: Situation) -> Iterator[Cause]:
    """Once the pool is locked, the rule ``pool-unavailable`` says so."""
    for state in key_states(situation.db):
        if state.host_key == "missing":
            node = situation.node_names.get(state.node, state.node)
            yield Cause(
                resource="pool",
                object=f"{state.node}/{state.pool}",
                name=state.name,
                node=state.node,
                message=phrase(
                    "storage pool {pool} stays locked after the next boot of {node}: {why}",
                    pool=state.name,
                    node=node,
                    why=state.problem,
                ),
                advice=_unlock_advice(state.name, node),
                is_hidden=state.is_locked or situation.is_excused(state.node),
            )


def _disks(situation: Situation, *, states: tuple[str, ...]) -> Iterator[Cause]:
    """The rule is about the first of ``states``; the other one is worse."""
    parts = [part for part in troubled_parts(situation.db) if part.state != "unknown"]
    pools = {(pool.node, pool.name): pool.trouble for pool in _troubled_pools(situation)} if parts else {}
    for part in parts:
        codes = part.findings.split()
        if part.kind == "pool":
            codes = [code for code in codes if code not in _POOL_FINDINGS]
        state = findings.rule_of(codes[0]).state if codes else "ok"
        if state not in states:
            continue
        node = situation.node_names.get(part.node, part.node)
        shown = msgspec.structs.replace(part, findings=" ".join(codes))
        is_explained = part.kind == "pool" and pools.get((part.node, part.name)) == "unavailable"
        yield Cause(
            resource="disk",
            object=f"{part.node}/{part.kind}/{part.key}",
            name=part.name,
            node=part.node,
            message=phrase("node {name}: {why}", name=node, why=findings.describe(shown)),
            advice=findings.advice_for(shown, node),
            since_ms=part.since_ms,
            is_hidden=state != states[0] or is_explained or situation.is_excused(part.node),
        )


RULES: Final = (
    Rule(
        name="pool-unavailable",
        description=phrase("a node cannot use a storage pool"),
        severity="critical",
        delay_s=120,
        find=partial(_pools, troubles=("unavailable",)),
        overview="girginosvm storage pool list",
        interval_s=30,
    ),
    Rule(
        name="pool-full",
        description=phrase("a storage pool has less than 1 % of free space"),
        severity="critical",
        delay_s=30,
        find=partial(_pools, troubles=("full", "unavailable")),
        overview="girginosvm storage pool list",
        interval_s=30,
    ),
    Rule(
        name="pool-low",
        description=phrase("a storage pool has less free space than its reserve"),
        severity="warning",
        delay_s=600,
        find=partial(_pools, troubles=("low", "full", "unavailable")),
        overview="girginosvm storage pool list",
        interval_s=30,
    ),
    Rule(
        name="pool-key-missing",
        description=phrase("a host has no key for its encrypted storage pool"),
        severity="warning",
        delay_s=60,
        find=_missing_keys,
        overview="girginosvm storage pool list",
        interval_s=30,
    ),
    Rule(
        name="disk-failed",
        description=phrase("a physical disk, a RAID array or a file system has failed"),
        severity="critical",
        delay_s=30,
        find=partial(_disks, states=("fail",)),
        overview="girginosvm status --storage",
        interval_s=30,
    ),
    Rule(
        name="disk-warning",
        description=phrase("a physical disk, a RAID array or a file system needs attention"),
        severity="warning",
        delay_s=600,
        find=partial(_disks, states=("warn", "fail")),
        overview="girginosvm status --storage",
        interval_s=30,
    ),
)
