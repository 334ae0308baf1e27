"""Lets the node of a cluster of one join another cluster, with the commands that ``membership join`` proposes."""

from __future__ import annotations

from girginosvm import __version__
from girginosvm.daemon.cluster.node_import import build_import_plan, import_node, node_inventory
from girginosvm.features.registry import REGISTRY


async def join(world, node, cluster):
    """Raises the problem with which the cluster refuses the node, which then stays in its own."""
    own, member, token_hash = node.cluster, world.new_id(), world.random_bytes(32).hex()
    await cluster.report("RecordJoinToken", token_hash=token_hash)
    await cluster.report(
        "AdmitMember",
        **node.member_fields | {"member": member},
        token_hash=token_hash,
        brought=node_inventory(own.engine.reader, node.id),
        release=__version__,
        level=REGISTRY.level,
    )
    plan = node.host.settings.path("import-plan")
    plan.write_bytes(build_import_plan(own.engine.reader, node.id, own.keyring.decrypt, archive=""))
    node.stop_agent()
    own.close()
    node.id, node.cluster = member, cluster
    cluster.nodes.append(node)
    await import_node(plan, member, node.name, node.read, node.propose, world.log)
    node.start()
