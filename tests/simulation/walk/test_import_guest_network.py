"""An import shows the guest's network before the cut-over, and writes what the disk holds after the last pass."""

import json

from tests.simulation.walk.imports import SOURCE
from tests.simulation.walk.sequences import step
from tests.simulation.walk.test_backups import until, with_destination
from tests.simulation.walk.test_imports import reach, state
from tests.support.import_guests import INTERFACES


def set_guest(run, name):
    system = json.dumps({"files": {"/etc/network/interfaces": INTERFACES.replace("ens192", name)}})
    run.world.source_host.markers = [system, "data"]


def shown(run):
    (found,) = run.cluster.list("ListImports")
    return found.guest_network, " ".join(remark.says for remark in found.remarks)


def copy_of(run):
    vm = run.find_vm("db").id
    (host,) = (node.host for node in run.cluster.nodes if node.name == "h2")
    return next(text for path, text in sorted(host.state.section("contents").items()) if vm in path)


async def discard(run):
    """The walk compares each disk with its source, and this copy has more files."""
    await step(run, "DestroyVm", vm="db", purge=True)


@with_destination
async def test_names_are_shown_while_the_source_runs_and_written_after_the_last_pass(run):
    run.world.source_host.is_running = True
    set_guest(run, "ens192")
    await reach(run, "waiting", "StartImport", node="h2", **SOURCE)
    network, notes = shown(run)
    assert (network.state, network.interfaces[0].name) == ("found", "ens192")
    assert "192.0.2.7/24" in notes
    assert "girginosvm" not in copy_of(run)

    assert await run.do("TryImport", name="db", duration_s=1) == ""
    await until(lambda: "00-girginosvm-ens192.link" in copy_of(run))

    set_guest(run, "ens224")
    run.world.source_host.is_running = False
    assert await run.do("FinishImport", name="db") == ""
    await until(lambda: state(run) == "done")
    assert shown(run)[0].state == "written"
    assert "00-girginosvm-ens224.link" in copy_of(run)
    assert "ens192" not in copy_of(run)
    await discard(run)


@with_destination
async def test_option_leaves_the_guest_alone_and_warns(run):
    set_guest(run, "ens192")
    await reach(run, "done", "StartImport", node="h2", keep_interface_names=False, **SOURCE)
    network, notes = shown(run)
    assert network is None
    assert "other names" in notes
    assert "girginosvm" not in copy_of(run)


@with_destination
async def test_guest_that_cannot_be_read_is_imported_with_a_note(run):
    await reach(run, "done", "StartImport", node="h2", **SOURCE)
    network, notes = shown(run)
    assert network.state == "failed"
    assert "no Linux system" in notes
    assert "ip link" in notes
