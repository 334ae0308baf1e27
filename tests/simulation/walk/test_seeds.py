"""After a revert or a restore in place, the guest finds the cloud-init seed that belongs to its disks."""

import pytest

from girginosvm.hypervisor.cloud_init_iso import seed_files
from tests.simulation.walk.sequences import step
from tests.simulation.walk.test_backups import back_up, with_destination
from tests.simulation.walk.test_vm_restores import restore
from tests.support.self_service import SSH_KEY

ADDRESS = "10.9.0.9"


def seed(run, name="web"):
    vm = run.find_vm(name)
    return seed_files(run.cluster.node(vm.node).host.seeds.written[vm.id])


async def revert(run, snapshot, vm="web"):
    await step(run, "RevertSnapshot", vm=vm, snapshot=snapshot)


async def add_public(run):
    await step(run, "AddNetwork", name="public", bridge="br-public", kind="routed", cidr="10.9.0.0/24")


def assert_resets_only_the_network(run, *earlier):
    now = seed(run)
    assert now["meta-data"] not in [files["meta-data"] for files in earlier]
    assert b"text/cloud-boothook" in now["user-data"]
    assert ADDRESS.encode() in now["network-config"]


@with_destination
async def test_revert_takes_a_reset_of_the_network_back_and_a_later_snapshot_brings_it_again(run):
    before = seed(run)
    await step(run, "ResetNetwork", vm="web", snapshot=True)
    (snapshot,) = run.cluster.list("ListSnapshots", vm=run.find_vm("web").id)
    reset = seed(run)
    await step(run, "CreateSnapshot", vm="web", name="later")
    await revert(run, snapshot.name)
    assert seed(run) == before != reset
    await revert(run, "later")
    assert seed(run) == reset


@with_destination
async def test_seed_is_written_again_when_only_its_contents_differ_from_those_of_the_same_instance(run):
    before = seed(run)
    await step(run, "CreateSnapshot", vm="web", name="first")
    await step(run, "ResetNetwork", vm="web")
    await step(run, "RebuildVm", vm="web", image="linux", confirm=True, ssh_keys=[SSH_KEY])
    rebuilt = seed(run)
    await step(run, "CreateSnapshot", vm="web", name="rebuilt")
    await revert(run, "first")
    assert seed(run) == before
    for _ in range(2):
        await step(run, "ResetNetwork", vm="web")
    assert seed(run)["meta-data"] == rebuilt["meta-data"]
    await revert(run, "rebuilt")
    assert seed(run) == rebuilt


@pytest.mark.parametrize("resets", [False, True])
@with_destination
async def test_reverted_guest_gets_the_address_that_has_replaced_its_own(run, resets):
    await add_public(run)
    before = seed(run)
    await step(run, "CreateSnapshot", vm="web", name="before")
    await step(run, "ChangeInterface", vm="web", network="public", address=ADDRESS, reset_network=resets)
    changed = seed(run)
    await revert(run, "before")
    assert_resets_only_the_network(run, before, changed)


@with_destination
async def test_added_interface_is_set_up_after_a_revert_only_if_cloud_init_has_done_that_before(run):
    await add_public(run)
    before = seed(run)
    await step(run, "CreateSnapshot", vm="web", name="before")
    await step(run, "AddInterface", vm="web", network="public", address=ADDRESS)
    await revert(run, "before")
    assert seed(run)["meta-data"] == before["meta-data"]
    await step(run, "ResetNetwork", vm="web")
    await revert(run, "before")
    assert_resets_only_the_network(run, before)


@with_destination
async def test_restore_in_place_brings_back_the_keys_and_user_data_from_before_a_rebuild(run):
    await step(run, "CreateVm", name="db", image="linux", node="h1", user_data="#cloud-config\nbootcmd: [old]\n")
    before, saved = seed(run, "db"), await back_up(run, "db")
    await step(run, "SetUserData", vm="db", user_data="#cloud-config\nbootcmd: [new]\n")
    await step(run, "RebuildVm", vm="db", image="linux", confirm=True, ssh_keys=[SSH_KEY])
    assert seed(run, "db")["user-data"] != before["user-data"]
    await restore(run, saved, replace=True)
    assert seed(run, "db") == before
    assert run.cluster.engine.rows("SELECT vm FROM restore_user_data") == []
