"""Images and exports meet what else happens to VMs. After each sequence the invariants of the walk hold, too."""

import asyncio

import pytest

from tests.simulation.walk.exports import EXPORT_COMMANDS
from tests.simulation.walk.sequences import step
from tests.simulation.walk.test_backups import back_up, change, outcome, until, with_destination
from tests.simulation.walk.walk import walk

REQUESTS = {"vm.export": ("ExportVm", {"type": "qcow2"}), "vm.image": ("CreateImage", {"name": "template"})}


def pieces(run):
    return [path.read_text() for path in run.cluster.node("h1").host.settings.path("exports").glob("*")]


async def begin_slowly(run, kind="vm.export"):
    host, (command, fields) = run.cluster.node("h1").host, REQUESTS[kind]
    host.images.copy_s = 100
    assert await run.do(command, vm="web", **fields) == ""
    await until(lambda: host.state.section("exports"))
    await asyncio.sleep(2)


@pytest.mark.parametrize("steps", [(), ("StopVm",), ("PrepareVm",), ("PrepareVm", "StopVm")], ids=str)
@with_destination
async def test_export_has_the_marker_of_the_disk(run, steps):
    for command in steps:
        await step(run, command, vm="web")
    marker = run.cluster.node("h1").host.read(run.find_vm("web").disks[0].path)
    await step(run, "ExportVm", vm="web", type="qcow2")
    assert marker
    assert pieces(run) == [marker]


@pytest.mark.parametrize("kind", REQUESTS)
@pytest.mark.parametrize(
    ("command", "code"),
    [("StopVm", "export-interrupted"), ("StartVm", "export-interrupted"), ("DestroyVm", "cancelled")],
)
@with_destination
async def test_interrupted_copy_leaves_nothing(run, kind, command, code):
    if command == "StartVm":
        await step(run, "StopVm", vm="web")
    await begin_slowly(run, kind)
    await step(run, command, vm="web", **({"force": True} if command == "DestroyVm" else {}))
    assert outcome(run, kind) == code
    assert (pieces(run), run.cluster.list("ListExports"), len(run.cluster.list("ListImages"))) == ([], [], 1)


@pytest.mark.parametrize("kind", REQUESTS)
@with_destination
async def test_host_deletes_its_unfinished_copy_after_a_failover(run, kind):
    await step(run, "PrepareVm", vm="web")
    await step(run, "ArmHa")
    await until(lambda: [each.state for each in run.cluster.list("ListProtections")] == ["protected"])
    await begin_slowly(run, kind)
    await step(run, "cause_failover", vm="web")
    assert run.find_vm("web").node == "h2"
    assert (pieces(run), len(run.cluster.list("ListImages"))) == ([], 1)


@with_destination
async def test_backup_waits_for_an_export_and_stays_incremental(run):
    await back_up(run)
    await begin_slowly(run)
    assert (await back_up(run)).is_incremental
    assert (outcome(run, "vm.export"), len(pieces(run))) == ("done", 1)


@with_destination
async def test_export_ends_before_the_writes_of_the_guest_would_fail(run):
    await begin_slowly(run)
    state = run.cluster.node("h1").host.state
    state.section("scratch")[run.find_vm("web").id] = 2**50
    await run.settle()
    assert (outcome(run, "vm.export"), pieces(run)) == ("disk-full", [])


@with_destination
async def test_export_outlasts_a_migration_and_expires(run):
    await step(run, "ExportVm", vm="web")
    await step(run, "MigrateVm", vm="web", target="h2")
    assert [export.node for export in run.cluster.list("ListExports")] == ["h1"]
    change(run, lambda tx: tx.execute("UPDATE vm_export SET expires_at_ms = ?", (tx.log_time_ms,)))
    await until(lambda: not pieces(run))
    assert run.cluster.list("ListExports") == []


@with_destination
async def test_wrong_disks_and_taken_names_are_refused(run):
    await step(run, "AddDisk", vm="web", size_gb=1)
    assert await run.do("ExportVm", vm="web", type="qcow2") == "disk-unsupported"
    assert await run.do("ExportVm", vm="web", disk=2) == "disk-missing"
    assert await run.do("CreateImage", vm="web", name="linux") == "image-exists"
    await begin_slowly(run, "vm.image")
    assert await run.do("ChangeImage", image="linux", name="template") == "image-exists"


@with_destination
async def test_image_of_a_customer_is_kept_from_others_until_it_is_shared(run):
    for name in ("acme", "rival"):
        await step(run, "CreateCustomer", name=name, email=f"it@{name}.example")
        await step(run, "CreateVm", name=name, project=name, image="linux", node="h1")
    await step(run, "CreateImage", vm="acme", name="shop")
    for command, fields in (
        ("AddOffers", {"images": ("shop",)}),
        ("AddOffers", {"images": ("shop",), "customer": "rival"}),
        ("CreateVm", {"name": "new", "image": "shop"}),
        ("CreateVm", {"name": "new", "image": "shop", "project": "rival"}),
        ("RebuildVm", {"vm": "rival", "image": "shop", "confirm": True}),
    ):
        assert await run.do(command, **fields) == "image-private"
    await step(run, "upload_image", node="h1", name="cd", iso=True)
    await step(run, "ChangeImage", image="cd", customer="acme")
    await step(run, "ChangeVm", vm="acme", iso="cd")
    assert await run.do("ChangeVm", vm="acme", project="rival") == "image-private"
    await step(run, "AddOffers", images=("shop",), customer="acme")
    await step(run, "CreateVm", name="second", image="shop", project="acme", node="h2")
    await step(run, "ChangeImage", image="shop", customer="")
    await step(run, "AddOffers", images=("shop",))
    assert await run.do("ChangeImage", image="shop", customer="acme") == "image-private"


@pytest.mark.parametrize("seed", [1, *(pytest.param(seed, marks=pytest.mark.soak) for seed in range(2, 7))])
def test_invariants_hold_in_a_walk_with_exports(seed):
    assert {"ExportVm", "CreateImage"} <= walk(seed, steps=40, extra=EXPORT_COMMANDS).world.succeeded
