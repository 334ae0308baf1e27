"""A host's turn ends when it has all that it had before. The hosts shut down and boot as real ones do."""

import msgspec
import pytest

from girginosvm.core.host.host_types import PowerState
from girginosvm.core.host.network_types import ObservedBridge
from girginosvm.core.host.package_types import Package
from girginosvm.features.administration.host_run import host_power, plan
from girginosvm.features.administration.host_run.belongings import comparison
from girginosvm.features.administration.host_run.handlers import show_output
from girginosvm.features.administration.host_run.requests import ShowUpgradeOutput
from girginosvm.features.administration.selftest.requests import SelftestReport, SelftestStep
from girginosvm.hypervisor.fake.pools import FakePlaces
from girginosvm.hypervisor.packages.fake import FIRST_KERNEL
from girginosvm.hypervisor.packages.fake_boot import keep_until_boot
from tests.simulation.walk.rebooting_hosts import run_with_hosts
from tests.simulation.walk.sequences import step
from tests.simulation.walk.test_devices import FIRST, add_functions, add_mappings, create
from tests.simulation.walk.test_host_upgrades import (
    HOSTS,
    KERNEL,
    NEW_KERNEL,
    OPENSSL,
    add_protected_vm,
    begin,
    change_network,
    host_in,
    places,
    status,
    until,
)

FUNCTIONS = ("0000:01:10.0", "0000:01:10.2")
SOON_S = comparison.PATIENCE_MS / 1000 + 60


@pytest.fixture
def impatient(monkeypatch):
    """Saves the processor time of simulated waits."""
    monkeypatch.setattr(comparison, "PATIENCE_MS", 15_000)


async def rest(run, seconds=SOON_S):
    """Returns the state in which the run rests."""
    await until(run, lambda: status(run).state in ("stopped", "done"), seconds, pause_s=0.5)
    return status(run).state


async def reboot(run, hosts, name):
    await begin(run, hosts, kind="reboot", names=[name], leaves_vms=True)
    return await rest(run)


def missing(run):
    return [(each.node, each.kind, each.name) for each in status(run).missing]


def state_of(run, name):
    return run.cluster.node(name).host.state


def test_patch_run_stops_at_the_host_whose_vm_cannot_start_and_finishes_after_the_repair():
    async def sequence(run, hosts):
        await add_functions(run, vlan=20)
        await create(run, "fast", name="router", node="h3")
        await create(run, "gpu", name="render", node="h2")
        await step(run, "PrepareVm", vm="render", target="h1")
        await add_protected_vm(run)
        await create(run, name="cache")
        await step(run, "CreatePlacementRule", name="shop", vms=["web", "cache"], together=True)
        keep_until_boot(state_of(run, "h3"), devices=FUNCTIONS)
        before = places(run)

        await begin(run, hosts, KERNEL, leaves_vms=True)
        assert (await rest(run, 60 + SOON_S), status(run).code) == ("stopped", "host-incomplete")
        assert status(run).why.startswith(
            "node h3: the host lacks something that worked before its turn: VM router does not run on h3"
        )
        assert missing(run) == [("h3", "vm", "router"), *(("h3", "device", address) for address in FUNCTIONS)]
        assert "node run resume" in status(run).advice
        assert [host_in(run, name).step for name in HOSTS] == ["waiting", "done", "verify"]
        assert [each.name for each in hosts.shutdowns] == ["h2", "h3"]
        assert (host_in(run, "h3").in_maintenance, hosts.packages("h3").system().default_kernel) == (True, FIRST_KERNEL)
        (vm,) = status(run).away
        assert (vm.name, vm.home, vm.node, "moves only while it is off" in vm.why) == ("render", "h2", "h1", True)

        state_of(run, "h3").section("hardware").clear()
        await run.do("ResumeHostRun")
        assert (await rest(run), missing(run)) == ("done", [])
        assert [each.name for each in hosts.shutdowns] == ["h2", "h3", "h1"]
        assert {hosts.packages(name).system().default_kernel for name in HOSTS} == {NEW_KERNEL}
        assert places(run) == before  # the shutdown of h1 has moved render again
        assert [(vm.name, vm.home, vm.node) for vm in status(run).away] == [("render", "h1", "h2")]

    run_with_hosts(sequence)


async def lose_pool(run):
    await step(run, "AddPool", name="big", path="/srv/big")
    host = run.cluster.node("h2").host
    keep_until_boot(host.state, mounts=[host.path("/srv/big")])
    return ("pool", "big")


async def lose_bridge(run):
    """girginosvm then creates a bridge of that name, which leads nowhere."""
    for name in HOSTS:
        bridge = ObservedBridge("br0", up=True, ports=("eth1",))
        state_of(run, name).section("bridges")["br0"] = msgspec.to_builtins(bridge)
    await step(run, "AddNetwork", name="lan", bridge="br0", cidr="10.30.0.0/24")
    keep_until_boot(state_of(run, "h2"), bridges=["br0"])
    return ("bridge", "br0")


async def lose_free_device(run):
    await add_mappings(run)
    keep_until_boot(state_of(run, "h2"), devices=[FIRST])
    return ("device", FIRST)


async def lose_unmanaged_vm(run):
    await run.do("define_unmanaged_vm", node="h2", name="old")
    await run.settle()
    return ("unmanaged-vm", "old")


@pytest.mark.parametrize("lose", [lose_pool, lose_bridge, lose_free_device, lose_unmanaged_vm])
def test_reboot_names_what_the_boot_has_lost_until_a_user_accepts_that(impatient, lose):
    async def sequence(run, hosts):
        kind, name = await lose(run)
        assert (await reboot(run, hosts, "h2"), set(missing(run))) == ("stopped", {("h2", kind, name)})
        await run.do("ResumeHostRun")
        assert (await rest(run), set(missing(run))) == ("stopped", {("h2", kind, name)})
        await run.do("ResumeHostRun", accept_missing=True)
        assert (await rest(run, 10), len(hosts.shutdowns), host_in(run, "h2").in_maintenance) == ("done", 1, False)
        (event,) = run.cluster.list("ListEvents", filter="kind=host_run.missing-accepted")
        assert event.text.endswith(f"although node h2 lacks: {name}")

    run_with_hosts(sequence, settles=False)


@pytest.mark.parametrize("action", ["StopVm", "DestroyVm"])
def test_vm_that_a_user_stops_or_deletes_during_the_turn_is_not_missing(action):
    async def sequence(run, hosts):
        await create(run, "gpu", node="h2")
        await begin(run, hosts, kind="reboot", names=["h2"], leaves_vms=True)
        await until(run, lambda: not run.cluster.node("h2").is_on)
        assert await run.do(action, vm="db", force=True) == ""
        assert await rest(run, 30) == "done"

    run_with_hosts(sequence)


@pytest.mark.parametrize(("action", "state"), [("PauseVm", "paused"), ("HibernateVm", "hibernated")])
def test_vm_that_a_user_pauses_or_hibernates_during_the_turn_is_not_missing(action, state):
    async def sequence(run, hosts):
        await add_protected_vm(run)
        home = run.find_vm("db").node
        await begin(run, hosts, kind="reboot", names=[home])
        await until(run, lambda: not run.cluster.node(home).is_on)
        assert await run.do(action, vm="db") == ""
        await until(run, lambda: run.find_vm("db").state == state)
        assert (await rest(run, 60), missing(run), run.find_vm("db").state) == ("done", [], state)

    run_with_hosts(sequence)


@pytest.mark.parametrize(("action", "state"), [("PauseVm", "paused"), ("HibernateVm", "hibernated")])
def test_vm_that_was_paused_or_hibernated_before_the_turn_stays_so(action, state):
    async def sequence(run, hosts):
        await step(run, action, vm="web")
        home = run.find_vm("web").node
        await begin(run, hosts, kind="reboot", names=[home])
        assert (await rest(run, 60), missing(run), run.find_vm("web").state) == ("done", [], state)

    run_with_hosts(sequence)


def test_copy_whose_pool_is_not_mounted_is_named_and_catches_up_after_the_repair(impatient):
    async def sequence(run, hosts):
        await step(run, "AddPool", name="big", path="/srv/big")
        await add_protected_vm(run, pool="big")
        await begin(run, hosts, kind="reboot", names=["h3"])
        await until(run, lambda: not run.cluster.node("h3").is_on)
        host = run.cluster.node("h3").host
        FakePlaces(host.state).unmount(host.path("/srv/big"))
        with run.world.links[run.find_vm("db").id].edit() as link:
            link.cut = True
        assert (await rest(run), missing(run)) == ("stopped", [("h3", "pool", "big"), ("h3", "copy", "db")])
        FakePlaces(host.state).mount(host.path("/srv/big"))
        with run.world.links[run.find_vm("db").id].edit() as link:
            link.cut = False
        await run.do("ResumeHostRun")
        assert await rest(run) == "done"

    run_with_hosts(sequence)


def test_run_does_not_wait_for_a_copy_that_was_cut_off_before_the_turn():
    async def sequence(run, hosts):
        await create(run, node="h2")
        await step(run, "PrepareVm", vm="db", target="h3")
        await step(run, "StopVm", vm="db")
        with run.world.links[run.find_vm("db").id].edit() as link:
            link.cut = True
        await run.do("wait", seconds=5)
        assert await reboot(run, hosts, "h3") == "done"
        with run.world.links[run.find_vm("db").id].edit() as link:
            link.cut = False

    run_with_hosts(sequence)


def test_run_stops_if_drbd_runs_no_copy_even_if_none_worked_before_the_turn(impatient):
    async def without_module():
        return ()

    async def sequence(run, hosts):
        await create(run, node="h2")
        await step(run, "PrepareVm", vm="db", target="h3")
        await step(run, "StopVm", vm="db")
        with run.world.links[run.find_vm("db").id].edit() as link:
            link.cut = True
        await run.do("wait", seconds=5)
        await begin(run, hosts, kind="reboot", names=["h3"], leaves_vms=True)
        await until(run, lambda: not run.cluster.node("h3").is_on)
        replicas = run.cluster.node("h3").host.replicas
        replicas.observe = without_module
        assert (await rest(run), missing(run)) == ("stopped", [("h3", "copy", "DRBD")])
        del replicas.observe
        await run.do("ResumeHostRun")
        assert await rest(run) == "done"
        with run.world.links[run.find_vm("db").id].edit() as link:
            link.cut = False

    run_with_hosts(sequence)


def test_vm_whose_return_stays_refused_is_named_after_a_short_wait():
    async def sequence(run, hosts):
        await begin(run, hosts, kind="reboot", names=["h1"])
        await until(run, lambda: hosts.shutdowns)
        state_of(run, "h1").section("facts")["memory_bytes"] = 1 << 30  # a memory module has failed
        assert await rest(run, plan.RETURN_PATIENCE_MS / 1000 + 30) == "done"
        (vm,) = status(run).away
        assert (vm.name, vm.home, "node maintenance status h1" in vm.why) == ("web", "h1", True)
        assert run.find_vm("web").state == PowerState.RUNNING

    run_with_hosts(sequence, settles=False)


def test_next_run_begins_with_the_host_that_a_cancelled_run_has_left_drained_and_ends_its_maintenance():
    async def sequence(run, hosts):
        with hosts.packages("h1").edit() as system:
            system.failures["install"] = "disk full"
        await begin(run, hosts, KERNEL, names=["h1"])
        assert await rest(run) == "stopped"
        await run.do("CancelHostRun")
        await begin(run, hosts, kind="reboot", names=["h3"])
        await run.do("CancelHostRun")
        with hosts.packages("h1").edit() as system:
            system.failures.clear()
        await begin(run, hosts, names=["h1", "h2"])
        assert (await rest(run), [each.name for each in hosts.shutdowns]) == ("done", ["h1", "h2"])
        assert (run.find_vm("web").node, host_in(run, "h1").in_maintenance) == ("h1", False)

    run_with_hosts(sequence)


@pytest.mark.parametrize("fails", [False, True])
def test_next_host_downloads_before_its_turn_and_repeats_only_a_download_that_has_failed(fails):
    def downloads(hosts, name):
        return [result.state for job, result in hosts.packages(name).system().results.items() if "download" in job]

    async def sequence(run, hosts):
        with hosts.packages("h3").edit() as system:
            system.failures = {"download": "the mirror does not answer"} if fails else {}
        await begin(run, hosts, KERNEL)
        await until(run, lambda: hosts.shutdowns and host_in(run, "h2").step == "verify")
        early = ["failed" if fails else "done"]
        assert (downloads(hosts, "h3"), downloads(hosts, "h1"), status(run).state) == (early, [], "running")
        with hosts.packages("h3").edit() as system:
            system.failures = {}
        assert (await rest(run), downloads(hosts, "h3")) == ("done", early + ["done"] * fails)

    run_with_hosts(sequence)


@pytest.mark.parametrize("is_lost", [False, True])
def test_card_that_libvirt_detaches_itself_is_missing_only_if_it_is_gone(impatient, is_lost):
    """An upgraded cluster has the safeguard off. There, the host's driver has a card whenever no guest has it."""

    async def sequence(run, hosts):
        card = "0000:02:00.0"
        await step(run, "SetSafeguard", safeguard="device-driver", enabled=False)
        await run.do("wait", seconds=5)
        assert await run.do("CreateDeviceMapping", name="nic", hardware_id="8086:10c9") == ""
        if is_lost:
            keep_until_boot(state_of(run, "h2"), devices=[card])
            assert (await reboot(run, hosts, "h2"), missing(run)) == ("stopped", [("h2", "device", card)])
            return
        await create(run, "nic", node="h2")
        await begin(run, hosts, kind="reboot", names=["h2"], leaves_vms=True)
        await until(run, lambda: not run.cluster.node("h2").is_on)
        assert await run.do("StopVm", vm="db", force=True) == ""
        assert await rest(run) == "done"

    run_with_hosts(sequence, settles=False)


def test_kernel_does_not_become_the_default_if_the_run_is_cancelled_while_something_is_missing():
    async def sequence(run, hosts):
        await lose_free_device(run)
        await begin(run, hosts, KERNEL, names=["h2"])
        await until(run, lambda: missing(run), SOON_S)
        for _ in range(2):
            await run.do("CancelHostRun")
        await run.do("wait", seconds=10)
        assert (status(run).state, hosts.packages("h2").system().default_kernel) == ("cancelled", FIRST_KERNEL)

    run_with_hosts(sequence, settles=False)


async def downloads_and_installations(run, name):
    """Returns how many jobs in the output of a host have listed the new kernel."""
    node = run.cluster.node(name)
    output = await show_output(node.context, ShowUpgradeOutput(node=node.id), None)
    return sum(KERNEL.full_name in line for line in output.lines)


def test_output_has_the_download_that_a_host_has_made_before_its_turn():
    async def sequence(run, hosts):
        await begin(run, hosts, KERNEL, names=["h2", "h3"])
        await until(run, lambda: hosts.shutdowns and host_in(run, "h2").step == "verify")
        assert await downloads_and_installations(run, "h3") == 1
        assert await rest(run) == "done"
        assert [await downloads_and_installations(run, name) for name in ("h2", "h3")] == [2, 2]

    run_with_hosts(sequence, settles=False)


def test_status_and_output_keep_what_a_host_has_installed_before_a_stop():
    async def sequence(run, hosts):
        with hosts.packages("h2").edit() as system:
            system.unbootable_kernels = [NEW_KERNEL]
        await begin(run, hosts, KERNEL, OPENSSL, names=["h2"])
        assert (await rest(run), host_in(run, "h2").packages) == ("stopped", 2)
        await run.do("ResumeHostRun")
        assert (await rest(run), host_in(run, "h2").packages) == ("stopped", 2)
        with hosts.packages("h2").edit() as system:
            system.unbootable_kernels = []
        hosts.packages("h2").publish(Package("tzdata", "2-1"))
        await run.do("ResumeHostRun")
        assert (await rest(run), host_in(run, "h2").packages) == ("done", 3)
        assert await downloads_and_installations(run, "h2") == 2

    run_with_hosts(sequence, settles=False)


def test_network_change_tests_the_host_before_it_ends_the_maintenance_of_a_cancelled_upgrade(monkeypatch):
    async def fail(context):
        return SelftestReport("h2", [SelftestStep("resources", "fail", "the disk is full")])

    async def outcome(run):
        return await rest(run), status(run).code, host_in(run, "h2").in_maintenance

    async def sequence(run, hosts):
        monkeypatch.setattr(host_power, "try_host", fail)
        await change_network(run, hosts, "h3")  # its maintenance is the run's own, and needs no selftest
        assert await rest(run) == "done", status(run).why
        await begin(run, hosts, KERNEL, names=["h2"])
        assert await outcome(run) == ("stopped", "host-unhealthy", True)
        await run.do("CancelHostRun")
        await change_network(run, hosts, "h2")
        assert await outcome(run) == ("stopped", "host-unhealthy", True)
        monkeypatch.undo()
        for damage, expected in (("glibc", ("stopped", "host-needs-repair", True)), ("", ("done", "", False))):
            with hosts.packages("h2").edit() as system:
                system.damage = damage
            await run.do("ResumeHostRun")
            assert await outcome(run) == expected

    run_with_hosts(sequence, settles=False)
