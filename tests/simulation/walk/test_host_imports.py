"""Many VMs of one host are imported in waves, through faults and restarts, and their copies are tried."""

import asyncio
import contextlib

import pytest

from girginosvm.core.converter.settings import KeptSettings, StartPlace
from girginosvm.core.converter.source import SourceNic
from girginosvm.core.errors import HostError
from tests.simulation.walk.imports import HOST, PASSWORD, SOURCE
from tests.simulation.walk.pool_requests import ask, create_pool, refusal
from tests.simulation.walk.sequences import step
from tests.simulation.walk.test_backups import until, with_destination


def imports(run):
    return {each.name[3:]: each for each in run.cluster.list("ListImports", filter=f"host={HOST}", sort="name")}


def states(run):
    return [f"{each.state} {each.problem.code}" if each.problem else each.state for each in imports(run).values()]


async def reach(run, *expected):
    with contextlib.suppress(TimeoutError):
        await until(lambda: states(run) == list(expected))
    assert states(run) == list(expected)


def host_with(run, count, **fields):
    source = run.world.source_host
    source.vms, source.is_running = {str(100 + n): {"memory_bytes": 2**27, **fields} for n in range(count)}, True
    return source


async def start(run, pool="default", **fields):
    """h1 takes the request."""
    usual = SOURCE | {"source": HOST, "all": "vms" not in fields, "networks": ("VMBR0=default",)}
    items = (await ask(run, "StartHostImport", pool, **usual | fields)).items
    for each in (each for each in items if each.vm and each.preview):
        run.markers.note_import(each.vm, run.world.source_host.markers)
    return [each.problem.code if each.problem else each.state for each in items]


async def finish(run):
    run.world.source_host.is_running = False
    await step(run, "FinishHostImport", source=HOST)


@with_destination
async def test_waves_hold_across_nodes_and_a_lost_source_stops_no_other(run):
    source = host_with(run, 7, memory_bytes=2**30)
    source.faults["101"] = "import-source-missing"
    assert await start(run) == ["importing"] * 7
    lost = "failed import-source-missing"
    await reach(run, "waiting", lost, *["waiting"] * 5)
    assert len({each.node for each in imports(run).values()}) > 1
    assert (imports(run)["106"].expected_pause_s in (4, 5), imports(run)["106"].pause_basis) == (True, "first-pass")
    source.pass_s = 1.5
    await run.do("ResumeHostImport", source=HOST, refresh=True, vms=["vm-106"])
    await until(lambda: imports(run)["106"].expected_pause_s == 2)
    assert imports(run)["105"].pause_basis == "first-pass"
    source.vms["100"]["is_running"] = False
    await run.do("FinishHostImport", source=HOST.upper() + "/")
    await reach(run, "done", lost, *["waiting import-source-running"] * 5)
    await run.do("ResumeHostImport", source=HOST)
    assert states(run) == ["done", lost, *["waiting"] * 5]
    await finish(run)
    assert (states(run), source.most_at_once) == (["done", lost, *["done"] * 5], 2)
    assert await start(run) == ["imported", "importing", *["imported"] * 5]


@with_destination
async def test_source_that_was_shut_down_passes_the_queue_and_the_others_keep_their_first_pass(run):
    source = host_with(run, 3)
    source.pass_s = 50
    await start(run, parallel=1)
    await until(lambda: source.copying)
    source.pass_s, source.vms["102"]["is_running"] = 1, False
    await run.do("FinishImport", name="vm-102")
    await reach(run, "copying", "copying", "done")
    await run.do("FinishHostImport", source=HOST, vms=["vm-101", "vm-102"])
    await reach(run, "waiting", "waiting", "done")
    assert imports(run)["101"].copied_bytes
    await step(run, "CancelHostImport", source=HOST)
    assert states(run) == ["cancelled cancelled", "cancelled cancelled", "done"]


@with_destination
async def test_one_sign_in_after_a_restart_of_all_nodes_serves_every_import(run):
    host_with(run, 4).pass_s = 30
    await start(run)
    await reach(run, "waiting", "waiting", "copying", "copying")
    for node in run.cluster.nodes:
        await run.do("crash_agent", node=node.name)
    await reach(run, *["waiting import-credentials-needed"] * 2, *["paused import-credentials-needed"] * 2)
    assert await run.do("ResumeHostImport", source=HOST, password="wrong") == "ssh-denied"
    assert await run.do("ResumeHostImport", source=HOST, host_key="SHA256:" + "b" * 43) == "body-invalid"
    assert await run.do("ResumeHostImport", source=HOST, password=PASSWORD) == ""
    assert states(run) == ["waiting", "waiting", "copying", "copying"]
    await reach(run, *["waiting"] * 4)
    run.world.source_host.is_running = False
    await run.do("FinishHostImport", source=HOST)
    await reach(run, *["done"] * 4)
    assert PASSWORD not in repr(run.cluster.engine.log) + run.world.output.getvalue()


@with_destination
async def test_maps_apply_to_all_and_separate_networks_are_not_joined(run):
    source = host_with(run, 3, is_running=False)
    source.vms["101"]["nics"] = (SourceNic(network="vmbr0.20"),)
    source.vms["102"]["memory_bytes"] = 2**43
    await create_pool(run, "ceph")
    assert "it uses: hdd, ssd" in (await refusal(start(run, pools=("hd=ceph",)))).detail
    assert await start(run, vms=("102",), networks=("vmbr0=default", "vmbr0.20=none")) == ["memory-short"]
    assert await start(run, pools=("HDD=Ceph",)) == ["importing", "network-missing", "memory-short"]
    await run.settle()
    assert [disk.pool for disk in run.find_vm("vm-100").disks] == ["default", "ceph"]
    assert await start(run, vms=("999",)) == ["import-source-missing"]


@with_destination
async def test_pair_that_matches_nothing_is_named_where_it_is_not_refused(run):
    async def unused(action, **fields):
        answer = await ask(run, action, "default", **SOURCE | {"source": HOST, "network": "default"} | fields)
        return [remark.says for remark in answer.remarks]

    host_with(run, 3, is_running=False).vms["102"]["nics"] = (SourceNic(network="vmbr1"),)
    (of_other_vm,) = await unused("ScanImportHost", vms=("100",), networks=("vmbr0=default", "vmbr1=none"))
    assert of_other_vm.startswith("--map-network vmbr1=none has no effect")
    await start(run, vms=("100",))
    assert await unused("ScanImportHost", pools=("SSD=default",)) == []
    misspelt, joined = await unused("ScanImportHost", pools=("sdd=default", "ssd=default,hdd=default"))
    assert (misspelt.split()[1], misspelt.endswith("use: hdd, ssd")) == ("sdd=default", True)
    assert joined.endswith("give --map-pool once for each pair")
    assert await unused("StartHostImport", vms=("100",), pools=("sdd=default",))


@with_destination
async def test_port_groups_are_joined_only_by_the_name_of_their_network_and_with_a_note(run):
    async def networks(*pairs):
        items = (await ask(run, "ScanImportHost", "default", **SOURCE | {"source": HOST, "networks": pairs})).items
        previews = [(vm.problem, vm.preview) for vm in items]
        return [
            problem.code if problem else (found.interfaces[0].network, "port group" in str(found.remarks))
            for problem, found in previews
        ]

    def use(network):
        for vm, group in zip(source.vms.values(), ("dmz", "office"), strict=True):
            vm |= {"nics": (SourceNic(network=f"{network}.{group}"),), "whole_networks": (network,)}

    source = host_with(run, 2)
    use("trunk")
    assert await networks("trunk.dmz=default") == [("default", False), "network-missing"]
    assert await networks("Trunk=default", "trunk.office=none") == [("default", True), ("", False)]
    use("default")
    assert await networks() == [("default", True)] * 2


@pytest.mark.parametrize("order", ["0123", "3021", "2310"])
@with_destination
async def test_start_order_is_the_same_in_whatever_order_the_imports_end(run, order):
    source = host_with(run, 4, is_running=False)
    for vm, place in zip(source.vms.values(), [(1, 30), (5,), (5,), ()], strict=True):
        vm["kept"] = KeptSettings(start_order=StartPlace(*place))
    for digit in order:
        await start(run, vms=(f"10{digit}",))
        await run.settle()
    links = sorted((link.vm[-1] + link.after[-1], link.delay_s) for link in run.cluster.list("ListStartOrder"))
    assert links == [("10", 30), ("20", 30), ("31", 0), ("32", 0)]


@with_destination
async def test_running_vm_of_esxi_has_no_copy_to_try_and_the_pause_of_its_neighbours(run):
    source = host_with(run, 2, platform="esxi")
    await start(run)
    await reach(run, "waiting", "waiting")
    assert imports(run)["101"].expected_pause_s is None
    assert await run.do("TryImport", name="vm-100") == "import-source-running"
    source.vms["100"]["is_running"] = False
    await run.do("ResumeImport", name="vm-100")
    await until(lambda: imports(run)["101"].pause_basis == "other-vms")
    assert imports(run)["101"].expected_pause_s == imports(run)["100"].expected_pause_s
    assert await run.do("TryImport", name="vm-100") == ""
    await finish(run)


@with_destination
async def test_first_pass_that_was_asked_to_finish_holds_up_no_last_pass(run):
    source = host_with(run, 2)
    await start(run, parallel=1)
    await until(lambda: source.copying)
    source.pass_s = 100
    await until(lambda: source.copying == ["101"])
    source.pass_s, source.is_running = 1, False
    for name in ("vm-101", "vm-100"):
        assert await run.do("FinishImport", name=name) == ""
    await reach(run, "done", "copying")


@with_destination
async def test_refused_password_is_not_tried_for_each_vm(run):
    source = host_with(run, 4, is_running=False)
    source.faults["100"] = "ssh-denied"
    await start(run, parallel=1, node=run.cluster.node("h2").id)
    await reach(run, *["paused ssh-denied"] * 4)
    source.faults.clear()
    assert await run.do("ResumeHostImport", source=HOST, password=PASSWORD) == ""
    await reach(run, *["done"] * 4)


async def silent_trial(run, pool="default"):
    """Start a trial guest whose agent does not answer. Returns its ID and its node."""
    host_with(run, 1, firmware="uefi", has_tpm=True)
    node = run.cluster.node("h2")
    await start(run, pool, node=node.id)
    assert await run.do("TryImport", name="vm-100") == "vm-busy"
    await reach(run, "waiting")
    vm = imports(run)["100"].id
    with node.host.state.edit("guest_faults") as faults:
        faults[vm] = "deaf"
    assert await run.do("TryImport", name="vm-100", duration_s=40) == ""
    await until(lambda: vm in node.host.running_vms())
    assert (await node.context.host.domains.observe((vm,)))[0].nics == ()
    return vm, node


@pytest.mark.parametrize("pool", ["default", "ceph", "nfs"])
@with_destination
async def test_trial_passes_only_with_a_guest_agent_and_leaves_an_ordinary_vm(run, pool):
    if pool != "default":
        await create_pool(run, pool)
    vm, node = await silent_trial(run, pool)
    with node.host.state.edit("tpms") as tpms:
        tpms[vm] = "keys of the trial"
    await until(lambda: imports(run)["100"].trial.result == "unconfirmed")
    assert (imports(run)["100"].trial.has_screenshot, await node.context.host.domains.observe((vm,))) == (True, ())
    assert [each.result for each in imports(run)["100"].trial_interfaces] == ["silent"]
    with node.host.state.edit("guest_faults") as faults:
        faults.clear()
    await run.do("TryImport", name="vm-100")
    await until(lambda: imports(run)["100"].trial.result == "passed")
    (tried,) = imports(run)["100"].trial_interfaces
    assert (tried.result, tried.answered, len(tried.expected)) == ("answered", tried.expected, 1)
    assert run.cluster.engine.rows("SELECT vm FROM vm_tpm WHERE vm = ?", vm) == []
    await finish(run)
    await step(run, "StartVm", vm="vm-100")
    assert len((await node.context.host.domains.observe((vm,)))[0].nics) == 1
    assert not list(node.context.settings.path("imports").iterdir())


@with_destination
async def test_copy_boots_without_interfaces_if_the_host_refuses_them(run):
    _, node = await silent_trial(run)
    await until(lambda: imports(run)["100"].trial.result == "unconfirmed")
    domains, start_domain = node.context.host.domains, node.context.host.domains.start

    async def refuse_once(*arguments, **options):
        domains.start = start_domain
        raise HostError("libvirt-refused", "Permission denied")

    domains.start = refuse_once
    await run.do("TryImport", name="vm-100", duration_s=5)
    await until(lambda: imports(run)["100"].trial.result == "unconfirmed")
    assert [each.result for each in imports(run)["100"].trial_interfaces] == ["untested"]
    await finish(run)


@pytest.mark.parametrize("crashes", [False, True])
@with_destination
async def test_trial_guest_is_gone_before_the_last_pass(run, crashes):
    vm, node = await silent_trial(run)
    run.world.source_host.is_running = False
    if crashes:
        await run.do("crash_agent", node="h2")
    await run.do("FinishImport", name="vm-100")
    await asyncio.wait_for(until(lambda: run.world.source_host.copying), 20)
    assert (vm in node.host.running_vms(), imports(run)["100"].trial.result) == (False, "cancelled")


@pytest.mark.parametrize("force", [False, True])
@with_destination
async def test_request_to_stop_does_not_spoil_later_trials(run, force):
    vm, node = await silent_trial(run)
    await run.do("StopVm", vm="vm-100", force=force)
    await until(lambda: imports(run)["100"].trial.result != "running")
    await run.do("TryImport", name="vm-100", duration_s=40)
    await until(lambda: imports(run)["100"].trial.result != "running")
    assert imports(run)["100"].trial.result == "unconfirmed"
    await run.do("TryImport", name="vm-100")
    await until(lambda: vm in node.host.running_vms())
    await step(run, "CancelImport", name="vm-100")
    await until(lambda: not run.find_vm("vm-100"))
