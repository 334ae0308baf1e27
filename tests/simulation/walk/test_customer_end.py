"""The end of a customer meets work in progress, failures of hosts and a restore of the center."""

import pytest

from tests.simulation.walk import restore as center
from tests.simulation.walk.sequences import run_sequence, step
from tests.simulation.walk.test_backups import back_up, outcome, until
from tests.simulation.walk.test_restored_center import bring_back, confirm
from tests.simulation.walk.test_suspensions import give_to_customer
from tests.simulation.walk.work_in_progress import WORK
from tests.support.former_customer import DELETED_BACKUPS, HISTORY, USAGE, tables_with, words_of

_ALWAYS = ("restore in place", "migration that copies", "backup")
# These come with a VM of the operator, or in a VPC of the operator's project.
_OF_OPERATOR = ("creation", "creation of a full copy", "import", "new interface", "changed interface")


def acme(run):
    return run.cluster.list("ListCustomers")[0]


def words(run):
    return words_of(run.cluster.engine, acme(run).id) - {"web", "db"}  # other texts have these letters, too


async def wait_for_the_end(run, known):
    for _ in range(60):
        if outcome(run, "customer.end") == "running":
            await run.do("wait", seconds=5)
    assert outcome(run, "customer.end") == "done"
    await run.do("wait", seconds=5)
    assert run.cluster.engine.rows("SELECT * FROM availability_interval WHERE customer <> ''") == []
    of_operator = {"availability_interval"}  # from the time before the VM was the customer's
    assert tables_with(run.cluster.engine, known) - HISTORY - USAGE - of_operator <= DELETED_BACKUPS
    assert ([node.host.running_vms() for node in run.world.nodes], run.cluster.list("ListDisks")) == ([[], []], [])


@pytest.mark.parametrize(
    "work",
    [
        pytest.param(name, marks=() if name in _ALWAYS else pytest.mark.soak)
        for name in WORK
        if name not in _OF_OPERATOR
    ],
)
def test_customer_ends_during_work_in_progress(work):
    async def sequence(run):
        await give_to_customer(run)
        await WORK[work].begin(run)
        known = words(run)
        assert await run.do("EndCustomer", customer="acme") == ""
        await wait_for_the_end(run, known)

    run_sequence(sequence, settles=False)


def test_customer_stays_until_the_standby_node_has_deleted_its_copy():
    async def sequence(run):
        await give_to_customer(run)
        await step(run, "PrepareVm", vm="web")
        known = words(run)
        await run.do("cut_power", node="h2", seconds=30)
        assert await run.do("EndCustomer", customer="acme") == ""
        await until(lambda: not run.cluster.vms())
        await run.do("wait", seconds=60)
        assert run.cluster.query("PreviewCustomerEnd", customer=acme(run).id).unreachable_nodes == ["h2"]
        await run.settle()
        await wait_for_the_end(run, known)

    run_sequence(sequence)


def test_restored_center_deletes_nothing_until_it_is_confirmed_and_asked_again():
    async def sequence(run):
        await give_to_customer(run)
        await step(run, "add_destination", name="nas")
        await back_up(run)
        await step(run, "ChangeVm", vm="web", delete_protection=True)
        assert await run.do("EndCustomer", customer="acme") == ""
        await run.do("wait", seconds=150)
        await bring_back(run, center.back_up(run), center.lose_cluster(run), "h1", "h2")
        assert await run.do("EndCustomer", customer="acme") == "restore-unconfirmed"
        await confirm(run)
        await step(run, "ChangeVm", vm="web", delete_protection=False)
        await run.do("wait", seconds=90)
        assert run.find_vm("web")
        assert acme(run).state == "suspended"
        known = words(run)
        assert await run.do("EndCustomer", customer="acme") == ""
        await wait_for_the_end(run, known)

    run_sequence(sequence, settles=False)
