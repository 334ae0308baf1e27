"""A node destroys nothing before an entry of its own has gone through the log, since its database may be old."""

from unittest.mock import AsyncMock, patch

import pytest

from girginosvm.core.errors import NoQuorum
from girginosvm.features.cluster.node.commands import ConfirmNode
from tests.simulation.walk.pool_requests import create_pool
from tests.simulation.walk.sequences import run_sequence, step
from tests.simulation.walk.test_restored_center import soak


def volumes(host):
    return set(host.state.section("volumes"))


async def image(run, h1):
    await step(run, "upload_image", node="h1", name="old")
    files = h1.host.settings.path("images")
    return lambda: set(files.iterdir()), lambda: run.do("RemoveImage", image="old")


async def retained_disk(run, h1):
    await step(run, "DestroyVm", vm="web", force=True)
    return lambda: volumes(h1.host), lambda: run.do("DeleteDisk", disk=run.cluster.list("ListDisks")[0].id)


async def replicated_disk(run, h1):
    await step(run, "AddDisk", vm="web", size_gb=1)
    await step(run, "PrepareVm", vm="web")
    return lambda: volumes(h1.host), lambda: run.do("DetachDisk", vm="web", number=1, purge=True)


async def former_disk(run, h1):
    return lambda: volumes(h1.host), lambda: run.do("MigrateVm", vm="web", target="h2")


async def former_domain(run, h1):
    await step(run, "PrepareVm", vm="web")
    return lambda: set(h1.host.state.section("domains")), lambda: run.do("MigrateVm", vm="web", target="h2")


async def files_of_a_takeover(run, h1):
    directory = h1.context.takeover_path("")
    await run.do("stop_agent", node="h1", seconds=1)
    (directory / "deleted-vm").mkdir(parents=True)
    return lambda: set(directory.iterdir()), lambda: run.do("start_agent", node="h1")


async def unfinished_shared_disks(run, h1):
    await create_pool(run, "ceph")
    removal = h1.host.volumes.remove_leftovers = AsyncMock(return_value=())

    async def restart():
        h1.crash_agent()

    return lambda: set() if any("rbd" in call.args[0] for call in removal.await_args_list) else {"leftover"}, restart


@pytest.mark.parametrize(
    "prepare",
    [
        former_domain,
        *map(soak, (image, retained_disk, replicated_disk, former_disk, files_of_a_takeover, unfinished_shared_disks)),
    ],
)
def test_deletion_waits_for_an_entry_of_its_node(prepare):
    async def sequence(run):
        async def execute(command, actor, **options):
            if isinstance(command, ConfirmNode) and command.node == run.cluster.node("h1").id:
                raise NoQuorum("no-leader", "no contact with a leader")
            return await usual(command, actor, **options)

        find, request = await prepare(run, run.cluster.node("h1"))
        before, usual = find(), run.cluster.execute
        with patch.object(run.cluster, "execute", execute):
            assert not await request()
            await run.do("wait", seconds=20)
            assert find() >= before
        await run.do("wait", seconds=40)
        assert before - find()

    run_sequence(sequence)
