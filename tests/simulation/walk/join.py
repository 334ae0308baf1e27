"""Lets a node join a cluster, with the commands that ``membership join`` proposes."""

from __future__ import annotations

from typing import NamedTuple

from girginosvm import __version__
from girginosvm.daemon.cluster.import_preparation import prepare_import
from girginosvm.daemon.cluster.node_import import build_import_plan, import_node, node_inventory
from girginosvm.features.administration.join import export
from girginosvm.features.cluster.membership.responses import NodeInventory
from girginosvm.features.registry import REGISTRY


class Export(NamedTuple):
    """What a node reads from its own database when it joins."""

    inventory: NodeInventory
    plan: bytes


def obstacles(node):
    """Why the node of a cluster of one cannot join now."""
    return export.obstacles(node.cluster.engine.reader, REGISTRY.holdings, node.id, node.cluster.keyring.decrypt)


def detach(node):
    """Stop the agent of a node, which learns nothing more of its cluster. Its guests keep running."""
    node.stop_agent()
    own = node.cluster
    plan = build_import_plan(own.engine.reader, node.id, own.keyring.decrypt, archive="")
    return Export(node_inventory(own.engine.reader, node.id), plan)


async def join(world, node, cluster, exported, *, imports=1):
    """Let a detached node join under a new ID. Raises the problem with which the cluster refuses it."""
    await arrive(world, node, cluster, await admit(world, node, cluster, exported), exported, imports=imports)


async def admit(world, node, cluster, exported):
    """Let the cluster admit a detached node, and return its new ID."""
    member, token_hash = world.new_id(), world.random_bytes(32).hex()
    await cluster.report("RecordJoinToken", token_hash=token_hash)
    await cluster.report(
        "AdmitMember",
        **node.member_fields | {"member": member},
        token_hash=token_hash,
        brought=exported.inventory,
        release=__version__,
        level=REGISTRY.level,
        former=node.id,
    )
    return member


async def arrive(world, node, cluster, member, exported, *, imports=1):
    """Let a node that the cluster has let in import what it brings, and start its agent.

    With several ``imports``, it is killed just before the end of each but the last.
    """
    plan = node.host.settings.path("import-plan")
    node.id, node.cluster = member, cluster
    if node not in cluster.nodes:
        cluster.nodes.append(node)
    prepared = exported.plan
    for _ in range(imports):
        plan.write_bytes(prepared)
        await prepare_import(plan, node.create_context(node.propose))
        prepared = plan.read_bytes()
        await import_node(plan, member, node.name, node.read, node.propose, world.log)
    node.start()
