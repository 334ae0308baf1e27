"""Each change on each kind of VM is carried out, or refused for a reason that stands in ``docs/reference/limits.md``.

After each cell the invariants of the walk hold, so every disk has its marker. ``tests/e2e/test_combinations.py`` has
changes on real LVM and DRBD.
"""

from itertools import cycle
from pathlib import Path

import pytest

from tests.simulation.branches import Branches
from tests.simulation.walk.sequences import run_sequence, step
from tests.simulation.walk.test_migrations import until
from tests.support.seeds import with_branches

POOLS = {
    "second": {"path": "/srv/second"},
    "third": {"path": "/srv/third"},
    "thick": {"volume_group": "vg0"},
    "thin": {"volume_group": "vg0", "thin_pool": "tp0"},
}
STOP, START, PREPARE = ("StopVm", {"force": True}), ("StartVm", {}), ("PrepareVm", {})
SNAPSHOT, ADD_DISK = ("CreateSnapshot", {"name": "old"}), ("AddDisk", {"size_gb": 1})
WITH_MEMORY = ("CreateSnapshot", {"name": "old", "memory": True})
WINDOWS = {"os": "windows", "disk_bus": "sata", "nic_model": "e1000e", "second_iso": "cd"}
# The options with which each VM is created, and what is then done to it. Without options it is adopted.
KINDS = {
    "linked-clone": ({},),
    "full-clone": ({"full_copy": True},),
    "stopped": ({}, STOP),
    "guest-shut-down": ({}, ("end_guest", {"reason": "shutdown"})),
    "two-pools": ({}, ("AddDisk", {"size_gb": 1, "pool": "third"})),
    "file-and-thin": ({}, ("AddDisk", {"size_gb": 1, "pool": "thin"}), SNAPSHOT),
    "thick": ({"pool": "thick"},),
    "thin": ({"pool": "thin"}, SNAPSHOT),
    "replicated": ({}, PREPARE, SNAPSHOT),
    "replicated-thin": ({"pool": "thin"}, PREPARE),
    "snapshot": ({}, SNAPSHOT),
    "stopped-snapshot": ({}, SNAPSHOT, STOP),
    "memory-snapshot": ({}, WITH_MEMORY),
    "iso": ({}, ("ChangeVm", {"iso": "cd"})),
    "two-interfaces": ({}, ("AddInterface", {"network": "default"})),
    "secure-boot": ({"secure_boot": True},),
    "tpm": ({"tpm": True},),
    "dedicated-cores": ({"plan": "vds-1"},),
    "windows": (WINDOWS, SNAPSHOT),
    "windows-to-virtio": (WINDOWS, ADD_DISK, ("ChangeVm", {"disk_bus": "virtio", "nic_model": "virtio"})),
    "adopted": (None,),
    "converted": (None, STOP, ("ConvertVm", {"pool": "default", "confirm": True}), START),
    "ceph": ({"pool": "ceph"}, WITH_MEMORY),
    "nfs": ({"pool": "nfs"}, WITH_MEMORY),
    "ceph-stopped": ({"pool": "ceph"}, SNAPSHOT, STOP),
    "nfs-stopped": ({"pool": "nfs"}, SNAPSHOT, STOP),
    "ceph-prepared": ({"pool": "ceph"}, PREPARE, SNAPSHOT),
    "nfs-prepared": ({"pool": "nfs"}, PREPARE, SNAPSHOT),
    "lun": ({"pool": "lun"},),
    "lun-stopped": ({"pool": "lun"}, STOP),
    "lun-prepared": ({"pool": "lun"}, PREPARE),
    "file-and-lun": ({}, ("AddDisk", {"size_gb": 1, "pool": "lun"})),
    "file-and-ceph": ({}, ("AddDisk", {"size_gb": 1, "pool": "ceph"}), WITH_MEMORY),
    "nfs-and-file": ({"pool": "nfs"}, ("AddDisk", {"size_gb": 1, "pool": "third"}), WITH_MEMORY),
}
CHANGES = {
    "migrate": [("MigrateVm", {"target": "h2"})],
    "to-lvm": [("MigrateVm", {"target": "h2", "pool": "thin"})],
    "move-pool": [("MigrateVm", {"pool": "second"})],
    "move-disk": [("MoveDisk", {"pool": "second"})],
    "replicate": [PREPARE],
    "snapshot": [("CreateSnapshot", {"name": "new"}), ("RevertSnapshot", {"snapshot": "new"})],
    "clone": [("CloneVm", {"name": "copy"})],
    "clone-elsewhere": [("CloneVm", {"name": "copy", "node": "h2", "pool": "second"})],
    "rebuild": [("RebuildVm", {"confirm": True, "purge": True, "image": "linux"})],
    "resize": [("GrowDisk", {"size_gb": 40})],
    "disks": [ADD_DISK, ("DetachDisk", {"number": 1}), ("AttachDisk", {})],
    "export": [("ExportVm", {"type": "ova"}), ("CreateImage", {"name": "template"})],
    "rename": [("ChangeVm", {"name": "renamed"})],
    "evacuate": [("BeginMaintenance", {})],
    "delete": [("DestroyVm", {"force": True})],
    "to-ceph": [("MigrateVm", {"target": "h2", "pool": "ceph"})],
    "to-nfs": [("MigrateVm", {"target": "h2", "pool": "nfs"})],
    "to-lun": [("MigrateVm", {"target": "h2", "pool": "lun"})],
    "to-directory": [("MigrateVm", {"target": "h2", "pool": "second"})],
}
_TO_OTHER_POOL = ("to-lvm", "to-ceph", "to-nfs", "to-lun", "to-directory")
_OF_PREPARED = dict.fromkeys(("to-lvm", "to-directory", "move-pool", "move-disk"), "disk-unsupported")
_OF_PREPARED |= {"replicate": "replica-exists"}
_OF_REPLICATED = dict.fromkeys(_TO_OTHER_POOL, "replica-elsewhere") | dict.fromkeys(
    ("move-pool", "move-disk", "replicate"), "replica-exists"
)
_OF_THICK = {"snapshot": "snapshot-unsupported", "clone": "vm-running", "clone-elsewhere": "vm-running"}
REFUSALS = {
    "thick": _OF_THICK,
    "lun": _OF_THICK,
    "lun-stopped": {"snapshot": "snapshot-unsupported"},
    "lun-prepared": _OF_THICK | _OF_PREPARED,
    "file-and-lun": _OF_THICK | {"replicate": "disk-unsupported"},
    "replicated": _OF_REPLICATED,
    "replicated-thin": _OF_REPLICATED,
    "ceph-prepared": _OF_PREPARED,
    "nfs-prepared": _OF_PREPARED,
    "file-and-ceph": {"replicate": "disk-unsupported"},
    "nfs-and-file": {"replicate": "disk-unsupported"},
    "adopted": dict.fromkeys(CHANGES.keys() - {"rename", "delete"}, "vm-adopted")
    | dict.fromkeys(
        ("migrate", *_TO_OTHER_POOL, "move-pool", "move-disk", "replicate", "evacuate"), "migration-unsupported"
    ),
}


def needs_shared_pools(kind, change):
    return bool({"ceph", "nfs", "lun"} & {*kind.split("-"), *change.split("-")})


async def create(run, kind, has_shared_pools):
    """Returns the ID of the VM, which is the only one."""
    await step(run, "DestroyVm", vm="web", force=True, purge=True)
    for name, place in POOLS.items():
        assert await run.do("AddPool", name=name, **place) == ""
    if has_shared_pools:
        await run.do("add_shared_pools")
        await run.do("add_lun_pool")
    await step(run, "upload_image", node="h1", name="cd", iso=True)
    options, *requests = KINDS[kind]
    if options is None:
        await step(run, "define_unmanaged_vm", node="h1", name="web")
        await step(run, "AdoptVm", vm=run.cluster.list("ListVms", foreign=True)[0].id)
    else:
        await step(run, "CreateVm", name="web", image="linux", node="h1", memory_mb=1024, disk_gb=10, **options)
    for action, fields in requests:
        await step(run, action, vm="web", **fields)
    return run.find_vm("web").id


async def request(run, vm, action, fields):
    """Returns the code of a refusal."""
    if action == "AttachDisk":
        disks = run.cluster.list("ListDisks")
        fields = {"disk": next(each.id for each in disks if each.size_gb == 1 and each.state == "retained")}
    if action != "BeginMaintenance":
        return await run.do(action, vm=vm, **fields)
    (preview,) = run.cluster.list("ShowEvacuation", node=run.cluster.node("h1").id, preview=True)
    if preview.state != "waiting":
        return await run.do("MigrateVm", vm=vm) or preview.state
    assert await run.do(action, node="h1") == ""
    await until(run, lambda: run.find_vm(vm).node == "h2", 300)
    return ""


# Each kind and each change has a test of its own at least once. The others share a beginning with the same pools.
CELLS = [
    cell
    for kind, quick in zip(KINDS, cycle(CHANGES))
    for rest, is_shared in (("others", False), ("others-with-shared-pools", True))
    for cell in with_branches(kind, [c for c in CHANGES if needs_shared_pools(kind, c) == is_shared], {quick}, rest)
]


@pytest.mark.parametrize(("kind", "changes"), CELLS)
def test_change_is_carried_out_or_has_a_known_refusal(kind, changes):
    branches = Branches(changes)

    async def sequence(run):
        vm = await create(run, kind, needs_shared_pools(kind, changes[0]))
        change = branches.split(run.world.directory)
        refusal = REFUSALS.get(kind, {}).get(change, "")
        for action, fields in CHANGES[change][: 1 if refusal else None]:
            assert await request(run, vm, action, fields) == refusal, run.history[-1]
            await run.settle()
        if change != "delete" and any(action == "CreateSnapshot" for action, _ in KINDS[kind][1:]):
            await revert_to_first_snapshot(run, vm, change)
        assert [each.problem for each in run.cluster.list("ListOperations", filter="state=failed")] == []

    with branches:
        run_sequence(sequence)


async def revert_to_first_snapshot(run, vm, change):
    if run.find_vm(vm).node not in run.cluster.list("ListSnapshots", vm=vm)[0].nodes:
        assert await run.do("RevertSnapshot", vm=vm, snapshot="old") == "snapshot-elsewhere"
        await (run.do("EndMaintenance", node="h1") if change == "evacuate" else run.do("MigrateVm", vm=vm))
        await until(run, lambda: run.find_vm(vm).node == "h1", 300)
        await run.settle()
    await step(run, "RevertSnapshot", vm=vm, snapshot="old", memory=change not in ("rebuild", "disks"))


def test_each_refusal_has_its_reason_in_the_docs():
    limits = (Path(__file__).parents[3] / "docs/reference/limits.md").read_text()
    section = limits.partition("## Combinations")[2].partition("\n## ")[0]
    codes = {"snapshot-elsewhere", *(code for refusals in REFUSALS.values() for code in refusals.values())}
    assert {code for code in codes if f"`{code}`" not in section} == set()
