"""Runs on three hosts with VMs, with a power failure or a new leader at each step. The walk checks the disks."""

import asyncio

import msgspec
import pytest

from girginosvm.core.errors import HostError
from girginosvm.core.host.package_types import Package
from girginosvm.features.administration.host_run import host_power, plan
from girginosvm.features.administration.host_run.records import TURN
from girginosvm.features.administration.selftest.requests import SelftestReport, SelftestStep
from girginosvm.hypervisor.packages.fake import FIRST_KERNEL
from tests.simulation.walk.rebooting_hosts import run_with_hosts
from tests.simulation.walk.sequences import step
from tests.support.processor_records import EARLIER_QEMU, KEPT_FOR_OLD_TYPES, UPDATED

HOSTS = ("h1", "h2", "h3")
KERNEL, QEMU, OPENSSL = Package("kernel-core", "6.2.0-1"), Package("qemu-kvm-core", "8.0-1"), Package("openssl", "2-1")
NEW_KERNEL = "6.2.0-1.x86_64"


def status(run):
    return run.cluster.query("ShowHostRun")


def host_in(run, name):
    return next(host for host in status(run).hosts if host.name == name)


def places(run):
    return {vm.name: (vm.node, vm.state) for vm in run.cluster.list("ListVms")}


def migrated(run):
    return {each.subject_name for each in run.cluster.list("ListOperations") if each.kind == "vm.migrate"}


async def until(run, condition, seconds=200, pause_s=0.02):
    deadline_s = run.world.now_s + seconds
    while not condition():
        assert run.world.now_s < deadline_s, f"{status(run)} {run.world.output.getvalue()[-1500:]}"
        await asyncio.sleep(pause_s)


async def begin(run, hosts, *packages, kind="upgrade", names=HOSTS, options="{}", **fields):
    for name in HOSTS:
        hosts.packages(name).publish(*packages)
    nodes = [run.cluster.node(name).id for name in names]
    await run.cluster.report("StartHostRun", kind=kind, nodes=tuple(nodes), options=options, **fields)


async def change_network(run, hosts, name):
    """Begins a run that gives the first card of the host a larger MTU."""
    await begin(run, hosts, kind="network", names=[name], options='{"device": "eth0", "mtu": 9000}')


async def rest(run, seconds=200):
    """Returns the code with which the run has stopped, or an empty text when it is done."""
    await until(run, lambda: status(run).state in ("stopped", "done"), seconds)
    return status(run).code


async def resume(run):
    await run.do("ResumeHostRun")
    assert await rest(run) == "", status(run).why


async def add_protected_vm(run, **options):
    await step(run, "CreateVm", name="db", image="linux", node="h2", memory_mb=256, disk_gb=1, **options)
    await step(run, "PrepareVm", vm="db", target="h3")
    await step(run, "ArmHa")


@pytest.mark.parametrize("pool", ["default", *(pytest.param(each, marks=pytest.mark.soak) for each in ("ceph", "lun"))])
def test_hosts_reboot_empty_and_one_at_a_time_and_get_the_versions_of_the_start(pool):
    async def sequence(run, hosts):
        if pool != "default":
            await step(run, "add_lun_pool" if pool == "lun" else "add_shared_pools")
        await add_protected_vm(run, pool=pool)
        await step(run, "CreateVm", name="off", image="linux", node="h2", memory_mb=256, disk_gb=1, start=False)
        before = places(run)
        hosts.packages("h2").publish(Package("openssl", "3-1"))
        await begin(run, hosts, KERNEL, QEMU, OPENSSL)
        await until(run, lambda: host_in(run, "h2").step == "restart")
        hosts.packages("h1").publish(Package("kernel-core", "6.3.0-1"))
        await until(run, lambda: host_in(run, "h3").step != "waiting")
        assert places(run) == before
        assert await run.do("StartDrill", vm="db") == ""  # its standby node is about to restart
        assert await rest(run) == ""
        assert [(each.name, each.vms, each.alone) for each in hosts.shutdowns] == [
            (n, [], True) for n in ("h2", "h3", "h1")
        ]
        systems = [hosts.packages(name).system() for name in HOSTS]
        assert {(each.default_kernel, each.installed["openssl"]) for each in systems} == {(NEW_KERNEL, "2-1")}
        assert (places(run), migrated(run)) == (before, {"web", "db"})
        await run.settle()
        ends = run.cluster.engine.rows(
            "SELECT kind FROM event WHERE kind IN ('host_run.done', 'vm.drill-passed') ORDER BY log_index"
        )
        assert [row["kind"] for row in ends] == ["host_run.done", "vm.drill-passed"]

    run_with_hosts(sequence)


def test_vms_move_for_a_new_qemu_without_a_reboot_and_not_at_all_for_other_packages():
    async def sequence(run, hosts):
        for package, moved in ((OPENSSL, set()), (QEMU, {"web"})):
            await begin(run, hosts, package, names=["h1"])
            assert (await rest(run), migrated(run), hosts.shutdowns) == ("", moved, [])
            assert hosts.packages("h1").system().installed[package.name] == package.version

    run_with_hosts(sequence)


@pytest.mark.soak
@pytest.mark.parametrize("fault", ["its power", "its agent", "power of the leader", "new leader"])
def test_run_continues_or_names_the_host_after_a_fault_at_each_step(fault):
    async def sequence(run, hosts):
        await add_protected_vm(run)
        codes = {}
        for number, at in enumerate(("check", *TURN), 2):
            kernel, openssl = Package("kernel-core", f"6.{number}-1"), Package("openssl", f"{number}-1")
            name = run.find_vm("db").node
            driver = hosts.packages(name)
            old = driver.system().installed
            new = old | {package.name: package.version for package in (kernel, openssl)}
            await begin(run, hosts, kernel, openssl, names=[name])
            await until(run, lambda name=name, at=at: host_in(run, name).step == at, pause_s=0.002)
            if at == "install":
                await until(run, lambda driver=driver: is_dnf_at_work(driver.system()))
            cause(fault, hosts, name)
            if code := await rest(run, 800):
                codes[at] = code
                assert status(run).why.startswith(f"node {name}: ")
                assert host_in(run, name).in_maintenance
                assert driver.system().installed in (old, new)
                assert driver.system().default_kernel != f"{kernel.version}.x86_64"
                with driver.edit() as system:
                    system.damage = ""
                await resume(run)
            assert (driver.system().installed, driver.system().default_kernel) == (new, f"{kernel.version}.x86_64")
            assert not any(node.cordons for node in run.cluster.list("ListNodes"))
            await run.settle()
        assert [each for each in hosts.shutdowns if each.vms] == []
        if fault != "power of the leader":  # that fault switches a second host off, and the rest keeps a quorum
            assert all(each.alone for each in hosts.shutdowns)
        if fault == "its power":
            assert codes == {"install": "host-needs-repair", "verify": "host-unhealthy"}
        else:
            assert (codes, len(hosts.shutdowns)) == ({}, len(TURN) + 1)

    run_with_hosts(sequence)


def is_dnf_at_work(system):
    return any(system.results[job.id].output for job in system.queue)


def cause(fault, hosts, name):
    if fault == "its power":
        hosts.power_cycle(name)
    elif fault == "its agent":
        hosts.run.cluster.node(name).crash_agent()
    elif fault == "new leader":
        hosts.elect()
    else:
        if hosts.leader().name == name:
            hosts.elect()
        hosts.power_cycle(hosts.leader().name)


@pytest.mark.parametrize(
    ("fault", "value", "code", "reboots"),
    [
        ("kernels_without_drbd", [NEW_KERNEL], "kernel-lacks-drbd", 0),
        pytest.param("unbootable_kernels", [NEW_KERNEL], "host-unhealthy", 1, marks=pytest.mark.soak),
        pytest.param("failures", {"install": "disk full"}, "host-upgrade-failed", 0, marks=pytest.mark.soak),
    ],
)
def test_failure_stops_the_run_with_the_host_drained_and_its_old_kernel(fault, value, code, reboots):
    async def sequence(run, hosts):
        with hosts.packages("h1").edit() as system:
            setattr(system, fault, value)
        await begin(run, hosts, KERNEL, names=["h1"])
        assert (await rest(run), len(hosts.shutdowns)) == (code, reboots)
        assert run.find_vm("web").node != "h1"
        with hosts.packages("h1").edit() as system:
            assert system.default_kernel == FIRST_KERNEL
            getattr(system, fault).clear()
        await resume(run)
        assert (run.find_vm("web").node, hosts.packages("h1").system().default_kernel) == ("h1", NEW_KERNEL)

    run_with_hosts(sequence)


@pytest.mark.soak
def test_kernel_on_which_drbd_does_not_start_is_not_kept():
    async def fail(spec):
        raise HostError("program-failed", "Key was rejected by service")

    async def sequence(run, hosts):
        await add_protected_vm(run)
        await begin(run, hosts, KERNEL, names=["h3"])
        await until(run, lambda: hosts.shutdowns)
        run.cluster.node("h3").host.replicas.ensure = fail
        assert (await rest(run), hosts.packages("h3").system().default_kernel) == ("host-incomplete", FIRST_KERNEL)

    run_with_hosts(sequence, settles=False)


@pytest.mark.soak
@pytest.mark.parametrize("result", ["fail", "postponed"])
def test_new_kernel_becomes_the_default_only_after_the_selftest(monkeypatch, result):
    async def fail(context):
        return SelftestReport("h1", [SelftestStep("resources", result, "the disk is full")])

    async def sequence(run, hosts):
        monkeypatch.setattr(host_power, "try_host", fail)
        await begin(run, hosts, KERNEL, names=["h1"])
        assert (await rest(run), hosts.packages("h1").system().default_kernel) == ("host-unhealthy", FIRST_KERNEL)
        monkeypatch.undo()
        await resume(run)
        assert (len(hosts.shutdowns), hosts.packages("h1").system().default_kernel) == (1, NEW_KERNEL)

    run_with_hosts(sequence)


@pytest.mark.soak
def test_host_that_does_not_come_back_is_named_and_the_run_goes_on_after_its_removal():
    async def sequence(run, hosts):
        hosts.dead.add("h2")
        await begin(run, hosts, KERNEL, names=["h2", "h3"])
        assert await rest(run, plan.WAIT_LIMIT_MS / 1000 + 100) == "host-run-stalled"
        assert ("h2 is unreachable" in status(run).why, host_in(run, "h3").step) == (True, "waiting")
        assert await run.do("RemoveMember", member="h2", lost=True) == ""
        await resume(run)
        assert [each.name for each in hosts.shutdowns] == ["h2", "h3"]

    run_with_hosts(sequence)


@pytest.mark.soak
def test_vm_whose_migrations_fail_is_not_shut_down_as_unmovable():
    async def fail(spec):
        raise HostError("program-failed", "the target refuses it")

    async def sequence(run, hosts):
        run.cluster.node("h1").host.migrations._send = fail
        await begin(run, hosts, kind="reboot", names=["h1"], leaves_vms=True)
        assert (await rest(run, 900), hosts.shutdowns) == ("vms-unmovable", [])
        await run.do("CancelHostRun")

    run_with_hosts(sequence)


def test_unmanaged_vm_goes_down_with_its_host_only_on_request_and_a_host_that_is_off_stays_in_maintenance():
    async def sequence(run, hosts):
        await run.do("define_unmanaged_vm", node="h3", name="old")
        await run.settle()
        await begin(run, hosts, kind="poweroff", names=["h3"])
        assert (await rest(run), hosts.shutdowns) == ("vms-unmovable", [])
        await run.do("CancelHostRun")
        await begin(run, hosts, kind="poweroff", names=["h3"], leaves_vms=True)
        assert (await rest(run), run.cluster.node("h3").is_on) == ("", False)
        assert "node maintenance off h3" in status(run).advice

    run_with_hosts(sequence, settles=False)


@pytest.mark.parametrize("upgraded", ["h2", "h3"])
def test_guest_avoids_a_node_with_an_older_qemu(upgraded):
    async def sequence(run, hosts):
        for node in map(run.cluster.node, ("h1", upgraded)):
            node.host.state.section("facts")["qemu"] = "10.1.0"
            node.crash_agent()
        await run.do("wait", seconds=4)
        await step(run, "MigrateVm", vm="web")
        assert run.find_vm("web").node == upgraded

    run_with_hosts(sequence)


def set_processor(run, name, processor):
    node = run.cluster.node(name)
    node.host.state.section("processor").update(msgspec.to_builtins(processor))
    node.context.trigger("processor")


@pytest.mark.soak
def test_run_gets_through_with_ignored_features_after_the_new_qemu_has_dropped_them():
    async def update_qemu(run, hosts):
        for name in ("h2", "h3", "h1"):
            driver = hosts.packages(name)
            await until(run, lambda driver=driver: driver.system().installed[QEMU.name] == QEMU.version, 400)
            set_processor(run, name, UPDATED)

    async def sequence(run, hosts):
        for name in HOSTS:
            set_processor(run, name, EARLIER_QEMU)
        await step(run, "StopVm", vm="web")
        await step(run, "StartVm", vm="web")
        updates = asyncio.create_task(update_qemu(run, hosts))
        await begin(run, hosts, KERNEL, QEMU)
        assert (await rest(run, 400), [each.name for each in hosts.shutdowns]) == ("vms-unmovable", ["h2", "h3"])
        assert await run.do("IgnoreCpuFeatures", features=KEPT_FOR_OLD_TYPES) == ""
        await resume(run)
        await updates
        assert [(each.name, each.vms) for each in hosts.shutdowns] == [("h2", []), ("h3", []), ("h1", [])]
        assert (run.find_vm("web").node, status(run).away) == ("h1", [])
        assert len(run.cluster.list("ListEvents", filter="kind=vm.cpu-features-ignored")) == 2

    run_with_hosts(sequence)
