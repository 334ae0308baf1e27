"""Sends the requests about shared pools, which an agent answers with a trial on all nodes."""

from __future__ import annotations

import pytest

from girginosvm.core.errors import Problem
from girginosvm.features.registry import REGISTRY
from girginosvm.features.shared.user_commands import handling_request
from girginosvm.features.storage.pool.commands import AddPool
from girginosvm.features.storage.pool.handlers import add_pool
from girginosvm.hypervisor.fake.lun.link import WWID
from tests.simulation.walk.sequences import step
from tests.support.shared_pools import KEY

OPTIONS = {
    "ceph": {"ceph_monitors": "127.0.0.1", "ceph_pool": "vms", "ceph_user": "gvm", "key": KEY},
    "nfs": {"nfs": "127.0.0.1:/export"},
    "lun": {"lun": WWID},
}


def _first_node(run):
    return next(node for node in run.cluster.nodes if node.context)


def servers(run):
    """A block in which the fake Ceph cluster and NFS server can be changed."""
    return _first_node(run).host.shared_pools.edit()


def shown(run, name):
    return next(pool for pool in run.cluster.list("ListPools") if pool.name == name)


async def _propose(run, request, command):
    user = request.user.through_node()
    return (await run.cluster.execute(command, user, node=_first_node(run).id, reason=request.reason)).value


async def create_pool(run, kind, **fields):
    request = run.audit.new_request("AddPool")
    command = await add_pool(_first_node(run).context, AddPool(**{"name": kind} | OPTIONS[kind] | fields), request.user)
    await _propose(run, request, command)
    await run.do("wait", seconds=1)


async def create_vm(run, pool, name="db", node="h2"):
    """Create a running VM, and return the path of its disk."""
    await step(run, "CreateVm", name=name, image="linux", node=node, pool=pool, memory_mb=512, disk_gb=10)
    return run.find_vm(name).disks[0].path


async def ask(run, name, pool="", **fields):
    kind, request = REGISTRY.agent_requests[name], run.audit.new_request(name)
    fields |= {"pool": shown(run, pool).id} if pool else {}
    with handling_request(lambda command: _propose(run, request, command)):
        return await REGISTRY.handlers(kind)[kind](_first_node(run).context, kind(**fields), request.user)


def recover(run, node):
    """Let the cluster continue on one node, under a new incarnation."""
    fields = {"recovery": "r", "gone": (), "last_index": 1, "last_term": 1, "proof": "a test"}
    run.cluster.engine.run(REGISTRY.commands["RecordRecovery"](member=node.id, **fields), node=node.id)


async def refusal(request):
    with pytest.raises(Problem) as caught:
        await request
    return caught.value


async def connections(run):
    return {path for node in run.cluster.nodes for path in await node.host.shared_pools.connected()}
