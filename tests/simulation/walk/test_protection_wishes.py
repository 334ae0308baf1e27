"""A VM that is to be protected gets its standby node without a further command, and fails over."""

from tests.simulation.walk.sequences import run_sequence, step
from tests.simulation.walk.test_backups import back_up
from tests.simulation.walk.test_shared_pools import each_pool, with_shared_vm

SMALL = {"image": "linux", "node": "h1", "memory_mb": 512, "disk_gb": 2}


def protection(run, vm):
    return run.find_vm(vm).protection


def events(run, kind):
    return run.cluster.list("ListEvents", filter=f"kind={kind}")


async def create_and_fail_over(run, **fields):
    await step(run, "ArmHa")
    await step(run, "CreateVm", name="app", protect=True, **SMALL, **fields)
    await step(run, "wait", seconds=20)
    found = protection(run, "app")
    assert found.state == "protected", found
    await run.do("guests_write")
    await step(run, "cause_failover", vm="app")
    assert (run.find_vm("app").node, run.find_vm("app").state) == (found.standby, "running")
    assert run.find_vm("app").protect


def test_vm_that_is_created_with_protection_on_local_disks_fails_over():
    """Fails if the VM is not protected after 20 s, or does not run on its standby node after the failure."""
    run_sequence(create_and_fail_over)


@each_pool
@with_shared_vm
async def test_vm_that_is_created_with_protection_on_a_shared_pool_fails_over(run, pool):
    """Fails if the VM is not protected after 20 s, or does not run on its standby node after the failure."""
    await create_and_fail_over(run, pool=pool)


def test_vm_says_why_it_waits_and_is_protected_when_a_node_is_free():
    async def sequence(run):
        await step(run, "ArmHa")
        await step(run, "CordonNode", node="h2")
        await step(run, "ChangeVm", vm="web", protect=True)
        await run.do("wait", seconds=200)
        waiting = protection(run, "web")
        assert (waiting.state, "h2" in waiting.detail) == ("waiting", True)
        assert run.cluster.list("ListProtections", all=True)[0].detail == waiting.detail
        assert len(events(run, "vm.protection-waits")) == 1
        await step(run, "UncordonNode", node="h2")
        await step(run, "wait", seconds=20)
        assert protection(run, "web").state == "protected"

    run_sequence(sequence)


def test_protection_that_was_ended_stays_off_and_a_clone_has_that_of_its_source():
    async def sequence(run):
        await step(run, "PrepareVm", vm="web")
        await step(run, "CloneVm", vm="web", name="copy")
        await step(run, "wait", seconds=20)
        assert protection(run, "copy").standby
        await step(run, "UnprepareVm", vm="web")
        await step(run, "ChangeVm", vm="copy", protect=False)
        await step(run, "wait", seconds=70)
        assert [protection(run, vm).state for vm in ("web", "copy")] == ["off", "off"]
        assert run.cluster.list("ListReplicas") == []

    run_sequence(sequence)


def test_vm_from_a_backup_is_protected_as_its_original_was():
    async def sequence(run):
        await step(run, "PrepareVm", vm="web")
        await step(run, "add_destination", name="nas")
        await back_up(run, "web")
        await step(run, "RestoreBackup", backup=run.cluster.list("ListVmBackups")[0].id, name="again")
        await step(run, "wait", seconds=20)
        assert protection(run, "again").standby

    run_sequence(sequence)
