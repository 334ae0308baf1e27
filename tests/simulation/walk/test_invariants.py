"""Each invariant notices damage that the product does not repair."""

from unittest.mock import AsyncMock, patch

import pytest

from girginosvm.core.parsing.units import GIB
from girginosvm.features.cluster.operation import requesters
from tests.simulation.walk.run import BrokenInvariant
from tests.simulation.walk.sequences import run_sequence, step


def disk_of_web(run):
    host = run.cluster.node("h1").host
    return host, host.path(run.find_vm("web").disks[0].path)


async def leave_volume(run):
    host, path = disk_of_web(run)
    host.state.section("volumes")[f"{path}.old"] = GIB


async def enlarge_volume(run):
    host, path = disk_of_web(run)
    host.state.section("volumes")[path] += GIB


async def lose_write(run):
    host, path = disk_of_web(run)
    older = host.read(path)
    await run.do("guests_write")
    host.write(path, older)


async def migrate_without_data(run):
    with patch.object(run.cluster.node("h2").host, "write"):
        await step(run, "MigrateVm", vm="web")


async def empty_retained_disk(run):
    host, path = disk_of_web(run)
    host.write(path, "")
    await run.do("DestroyVm", vm="web", force=True)


async def stop_agent_for_good(run):
    run.cluster.node("h1").stop_agent()
    await run.do("StopVm", vm="web")


async def forget_requester(run):
    with patch.object(requesters, "attribute_events"):
        await step(run, "CreateSnapshot", vm="web", name="one")


async def answer_without_guest(run):
    await step(run, "AddNetwork", name="public", bridge="br-public", kind="routed", cidr="10.9.0.0/24", firewall="open")
    await step(run, "AddInterface", vm="web", network="public", address="10.9.0.9")
    run.cluster.node("h1").host.routing.existing_taps = AsyncMock(side_effect=frozenset)
    await run.do("StopVm", vm="web", force=True)


@pytest.mark.parametrize(
    ("damage", "violation"),
    [
        (leave_volume, r"volumes: .*\.old is in no list"),
        (enlarge_volume, "bookings: 10 GiB are booked in .*, which has 11"),
        (lose_write, r"markers: disk 0 of web has 'web/0#1' instead of \['web/0#2'\]"),
        (migrate_without_data, "markers: disk 0 of web has '' instead of"),
        (empty_retained_disk, "markers: disk 0 of web was to be retained"),
        (stop_agent_for_good, "operations: vm.stop of web still runs"),
        (answer_without_guest, "answers: 10.9.0.9 is in no list"),
        (forget_requester, "events: vm.snapshot-created names h1 instead of a user"),
    ],
    ids=lambda value: getattr(value, "__name__", ""),
)
def test_damage_breaks_invariant_and_shows_the_steps(damage, violation):
    with pytest.raises(BrokenInvariant, match=violation) as broken:
        run_sequence(damage)
    assert "do('CreateVm', name='web'" in str(broken.value)
