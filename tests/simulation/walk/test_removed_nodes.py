"""Work in progress ends when a node that it needs is removed. The walk has found these sequences."""

from tests.simulation.walk.sequences import run_sequence, step


def problem_of(run, kind, name):
    operations = run.cluster.list("ListOperations", filter=f"kind={kind}")
    (operation,) = (each for each in operations if each.subject_name == name)
    return operation.problem and operation.problem.code


def test_migration_to_a_lost_node_fails():
    async def sequence(run):
        await run.do("MigrateVm", vm="web")
        await run.do("cut_power", node="h2", seconds=0)
        await step(run, "RemoveMember", member="h2", lost=True)
        assert problem_of(run, "vm.migrate", "web") == "node-removed"
        assert run.find_vm("web").state == "running"

    run_sequence(sequence)


def test_target_deletes_the_disks_of_a_migration_from_a_lost_node():
    """Fails if the target has no disk of the VM when the source is lost, or still has it after the source's removal."""

    async def sequence(run):
        await step(run, "CreateVm", name="db", image="linux", node="h2")
        vm, target = run.find_vm("web").id, run.cluster.node("h2").host.state
        await run.do("MigrateVm", vm="web")
        await run.do("wait", seconds=0.5)
        await run.do("cut_power", node="h1", seconds=8)
        assert [path for path in target.section("volumes") if vm in path]
        await step(run, "RemoveMember", member="h1", lost=True)
        assert [path for path in target.section("volumes") if vm in path] == []

    run_sequence(sequence)


def test_node_with_the_only_copy_of_an_image_stays_until_it_is_copied():
    async def sequence(run):
        await step(run, "upload_image", node="h2", name="other")
        await run.do("CreateVm", name="db", image="other", node="h1")
        assert await run.do("RemoveMember", member="h2") == "node-has-machines"
        await run.settle()
        await step(run, "RemoveMember", member="h2")

    run_sequence(sequence)


def test_creation_fails_when_the_only_copy_of_its_image_is_lost():
    async def sequence(run):
        await step(run, "upload_image", node="h2", name="other")
        await run.do("cut_power", node="h2", seconds=0)
        await run.do("CreateVm", name="db", image="other", node="h1")
        await run.do("wait", seconds=20)
        await step(run, "RemoveMember", member="h2", lost=True)
        assert problem_of(run, "vm.create", "db") == "image-lost"
        assert (run.find_vm("db"), run.cluster.list("ListDisks")) == (None, [])

    run_sequence(sequence)
