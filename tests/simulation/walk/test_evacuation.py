"""Each kind of VM leaves for a maintenance and returns. The invariants of the walk check the contents of its disks."""

import pytest

from tests.simulation.walk.sequences import run_sequence, step
from tests.simulation.walk.test_migrations import until

STOP, PREPARE, DISK = ("StopVm", {}), ("PrepareVm", {}), ("AddDisk", {"size_gb": 1, "pool": "lvm"})
SNAPSHOT = "CreateSnapshot", {"name": "first", "memory": True}
# The options of each VM, and what is then done to it.
KINDS = {
    "full-copy": ({"full_copy": True},),
    "lvm": ({"pool": "lvm"},),
    "tpm": ({"firmware": "uefi", "tpm": True},),
    "snapshot": ({}, SNAPSHOT),
    "stopped-snapshot": ({}, SNAPSHOT, STOP),
    "stopped-two-pools": ({}, DISK, STOP),
    "never-started": ({"start": False},),
    "suspended": ({}, ("SuspendVm", {})),
    "shut-down": ({}, ("end_guest", {"reason": "shutdown"})),
    "replicated": ({}, PREPARE),
    "stopped-replicated": ({}, PREPARE, STOP),
    "pending-iso": ({}, ("ChangeVm", {"iso": "cd"})),
    "pending-boot": ({"image": "cd"}, ("ChangeVm", {"boot": "iso"})),
    "pending-size": ({}, ("ChangeVm", {"memory_mb": 512})),
    "two-interfaces": ({}, ("AddInterface", {"network": "default"})),
    "pending-disk": ({}, DISK, ("eject_disk", {"number": 1})),
}


@pytest.mark.soak
def test_every_kind_of_vm_leaves_as_it_is_and_returns():
    async def sequence(run):
        def states():
            return {vm.name: (vm.state, vm.restart_needed) for vm in run.cluster.list("ListVms")}

        await step(run, "AddPool", name="lvm", volume_group="vg0")
        await step(run, "upload_image", node="h1", name="cd", iso=True)
        for name, (options, *changes) in KINDS.items():
            await step(run, "CreateVm", name=name, node="h1", memory_mb=256, disk_gb=1, **{"image": "linux"} | options)
            for action, fields in changes:
                await step(run, action, vm=name, **fields)
        before = states()
        assert {name for name in KINDS if before[name][1]} == {name for name in KINDS if name.startswith("pending")}
        preview = run.cluster.list("ShowEvacuation", node=run.cluster.node("h1").id, preview=True)
        assert {vm.name: (vm.state, vm.detail) for vm in preview} == dict.fromkeys(before, ("waiting", ""))
        for action, node in (("BeginMaintenance", "h2"), ("EndMaintenance", "h1")):
            await run.do(action, node="h1")
            await until(run, lambda node=node: {vm.node for vm in run.cluster.list("ListVms")} == {node}, 300)
            await run.settle()
            assert states() == before

    run_sequence(sequence)
