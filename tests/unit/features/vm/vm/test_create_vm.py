"""Creating a VM reserves everything that it needs, or nothing."""

from typing import Any

import pytest

from girginosvm.core.errors import Conflict, Invalid, NotFound, ResourceExhausted
from girginosvm.core.texts.messages import Message
from girginosvm.features.cluster.operation.queries import ListOperations
from girginosvm.features.network.network.commands import AddNetwork
from girginosvm.features.network.network.queries import find_id as network_id
from girginosvm.features.storage.image.commands import RemoveImage
from girginosvm.features.storage.pool.commands import ForgetDisk
from girginosvm.features.storage.pool.queries import ListDisks
from girginosvm.features.storage.pool.queries import find_id as pool_id
from girginosvm.features.vm.vm.commands import CreateVm, DestroyVm
from girginosvm.features.vm.vm.power import RebootVm, StartVm, StopVm
from girginosvm.features.vm.vm.queries import ListVms, ShowVm
from girginosvm.features.vm.vm.reports import ReportVm
from tests.support.feature_engine import NODE, Engine

TABLES = ("vm", "vm_disk", "vm_nic", "lease", "operation")


def create(engine: Engine, image: str, name: str = "web01", **fields: Any) -> CreateVm:
    network = network_id(engine.reader, fields.pop("network", "default")) or "none"
    return CreateVm(name=name, image=image, network=network, pool=pool_id(engine.reader, "default") or "", **fields)


def counts(engine: Engine) -> dict[str, int]:
    return {table: engine.rows(f"SELECT count(*) AS n FROM {table}")[0]["n"] for table in TABLES}


def test_new_vm_gets_node_disk_mac_and_lowest_free_address(engine: Engine) -> None:
    image = engine.furnish()
    answer = engine.run(create(engine, image, memory_mb=512))
    response = ShowVm(vm=answer["vm"]).fetch(engine.reader)
    assert (response.state, response.node, response.addresses, response.disk_gb) == (
        "building",
        "h1",
        ["192.168.196.2"],
        1,
    )
    assert response.macs[0].startswith("52:54:00:")
    assert engine.run(create(engine, image, "web02"))["vm"] != answer["vm"]
    assert [vm.addresses for vm in ListVms().fetch(engine.reader).items] == [["192.168.196.2"], ["192.168.196.3"]]


def test_released_address_is_assigned_next_only_on_request(engine: Engine) -> None:
    image = engine.furnish()
    first = engine.run(create(engine, image, "a"))["vm"]
    engine.run(create(engine, image, "b"))
    engine.run(DestroyVm(vm=first, purge=True, force=True))
    engine.run(ReportVm(vm=first, node=NODE, state="gone", observed_generation=2))
    third = engine.run(create(engine, image, "c"))["vm"]
    assert ShowVm(vm=third).fetch(engine.reader).addresses == ["192.168.196.4"]
    fourth = engine.run(create(engine, image, "d", address="192.168.196.2"))["vm"]
    assert ShowVm(vm=fourth).fetch(engine.reader).addresses == ["192.168.196.2"]


@pytest.mark.parametrize(
    ("fields", "family", "code"),
    [
        ({"memory_mb": 1024 * 1024}, ResourceExhausted, "memory-short"),
        ({"disk_gb": 60000}, ResourceExhausted, "pool-full"),
        ({"network": "nowhere"}, NotFound, "network-missing"),
        ({"address": "10.0.0.1"}, Invalid, "address-outside"),
        ({"address": "192.168.196.1"}, Invalid, "address-outside"),
        ({"address": "999.1.1.1"}, Invalid, "address-invalid"),
    ],
)
def test_failed_create_leaves_no_rows(engine: Engine, fields: dict[str, Any], family: type, code: str) -> None:
    image = engine.furnish()
    before = counts(engine)
    with pytest.raises(family) as caught:
        engine.run(create(engine, image, **fields))
    assert caught.value.code == code
    assert counts(engine) == before


def test_last_address_goes_to_one_vm(engine: Engine) -> None:
    image = engine.furnish()
    engine.run(AddNetwork(name="small", bridge="br-small", cidr="10.9.0.0/30", gateway="10.9.0.1"))
    engine.run(create(engine, image, "one", network="small"))
    with pytest.raises(ResourceExhausted, match=r"no free address in 10\.9\.0\.2 to 10\.9\.0\.2"):
        engine.run(create(engine, image, "two", network="br-small"))


def test_name_is_unique_within_its_project(engine: Engine) -> None:
    image = engine.furnish()
    engine.run(create(engine, image))
    with pytest.raises(Conflict, match="already has a VM named web01"):
        engine.run(create(engine, image))
    assert engine.run(create(engine, image, project="other"))


def test_disk_smaller_than_image_is_refused(engine: Engine) -> None:
    engine.furnish()
    engine.machine._db.execute("UPDATE image SET min_disk_gb = 10")
    image = engine.rows("SELECT id FROM image")[0]["id"]
    with pytest.raises(Invalid) as caught:
        engine.run(create(engine, image, disk_gb=5))
    assert caught.value.field_errors[0].pointer == "/disk_gb"


def test_image_in_use_by_linked_clone_cannot_be_deleted(engine: Engine) -> None:
    image = engine.furnish()
    engine.run(create(engine, image))
    with pytest.raises(Conflict, match="web01"):
        engine.run(RemoveImage(image=image))


def test_retained_disk_keeps_image_and_space_until_forgotten(engine: Engine) -> None:
    image = engine.furnish(free_gb=100)
    vm = engine.run(create(engine, image, disk_gb=60))["vm"]
    engine.run(DestroyVm(vm=vm, force=True))
    engine.run(ReportVm(vm=vm, node=NODE, state="gone", observed_generation=2))
    (disk,) = ListDisks().fetch(engine.reader).items
    assert (disk.vm, disk.size_gb, disk.image) == ("web01", 60, "tiny")
    with pytest.raises(Conflict, match="retained disk"):
        engine.run(RemoveImage(image=image))
    with pytest.raises(ResourceExhausted, match="35 GiB free"):
        engine.run(create(engine, image, disk_gb=60))
    engine.run(ForgetDisk(disk=disk.id))
    assert engine.run(create(engine, image, disk_gb=60))
    assert ListDisks().fetch(engine.reader).items == []


@pytest.mark.parametrize("was_ready", [0, 1])
def test_outdated_deletion_report_does_not_mark_vm_as_ready(engine: Engine, was_ready: int) -> None:
    """The VM is deleted twice before it was built, and the report on the first deletion is late."""
    image = engine.furnish()
    vm = engine.run(create(engine, image))["vm"]
    if was_ready:
        engine.run(ReportVm(vm=vm, node=NODE, state="stopped", observed_generation=was_ready))
    engine.run(DestroyVm(vm=vm, force=True))
    engine.run(DestroyVm(vm=vm, force=True))
    engine.run(ReportVm(vm=vm, node=NODE, state="gone", observed_generation=2))
    assert engine.rows("SELECT state, generation FROM vm_found") == [{"state": "gone", "generation": was_ready}]


def test_running_vm_is_not_deleted_without_force(engine: Engine) -> None:
    image = engine.furnish()
    vm = engine.run(create(engine, image))["vm"]
    engine.run(ReportVm(vm=vm, node=NODE, state="running", observed_generation=1))
    with pytest.raises(Conflict, match="is running"):
        engine.run(DestroyVm(vm=vm, purge=True))
    engine.run(DestroyVm(vm=vm, purge=True, force=True))
    with pytest.raises(Conflict, match="being deleted"):
        engine.run(StartVm(vm=vm))


def test_operation_ends_when_its_generation_is_reached(engine: Engine) -> None:
    image = engine.furnish()
    answer = engine.run(create(engine, image))
    engine.run(ReportVm(vm=answer["vm"], node=NODE, state="stopped", step="bridge br-nat is not ready"))
    assert engine.rows("SELECT state, step FROM operation") == [
        {"state": "running", "step": "bridge br-nat is not ready"}
    ]
    (shown_operation,) = ListOperations().fetch(engine.reader).items
    assert (shown_operation.step, shown_operation.step_said) == (
        "waiting for bridge br-nat",
        Message("step.bridge", {"bridge": "br-nat"}),
    )
    engine.run(ReportVm(vm=answer["vm"], node=NODE, state="running", observed_generation=1))
    assert engine.rows("SELECT state FROM operation") == [{"state": "done"}]


def test_later_request_supersedes_earlier_one(engine: Engine) -> None:
    image = engine.furnish()
    vm = engine.run(create(engine, image))["vm"]
    engine.run(StopVm(vm=vm))
    engine.run(StartVm(vm=vm))
    engine.run(StopVm(vm=vm))
    assert engine.rows("SELECT kind, state FROM operation ORDER BY created_index") == [
        {"kind": "vm.create", "state": "running"},
        {"kind": "vm.stop", "state": "failed"},
        {"kind": "vm.start", "state": "failed"},
        {"kind": "vm.stop", "state": "running"},
    ]
    with pytest.raises(Conflict, match="is off"):
        engine.run(RebootVm(vm=vm))


def test_node_reports_only_its_own_vms(engine: Engine) -> None:
    image = engine.furnish()
    vm = engine.run(create(engine, image))["vm"]
    with pytest.raises(Exception, match="spoke for node"):
        engine.run(ReportVm(vm=vm, node=NODE, state="running", observed_generation=1), node="n2")


def test_repeated_request_creates_one_vm(engine: Engine) -> None:
    image = engine.furnish()
    first = engine.run(create(engine, image), key="k")
    assert engine.run(create(engine, image), key="k") == first
    assert counts(engine)["vm"] == 1


def test_crashed_vm_that_should_be_off_is_stopped(engine: Engine) -> None:
    image = engine.furnish()
    vm = engine.run(create(engine, image))["vm"]
    engine.run(ReportVm(vm=vm, node=NODE, state="crashed", reason="crashed", observed_generation=1))
    assert ShowVm(vm=vm).fetch(engine.reader).state == "crashed"
    engine.run(StopVm(vm=vm))
    engine.run(ReportVm(vm=vm, node=NODE, state="crashed", reason="crashed", observed_generation=2))
    assert ShowVm(vm=vm).fetch(engine.reader).state == "stopped"


def test_repeated_create_prepares_no_statements(engine: Engine) -> None:
    """Preparing a statement costs more than running it. SQLite calls the authorizer only when it prepares one."""
    image = engine.furnish()
    db = engine.machine._db
    authorizer, prepared = db.authorizer, list[Any]()
    assert authorizer is not None

    def record(*arguments: Any) -> int:
        prepared.append(arguments)
        return authorizer(*arguments)

    db.authorizer = record  # this makes SQLite prepare all statements once more
    for name in ("a", "b"):
        engine.run(create(engine, image, name))
    assert prepared
    prepared.clear()
    engine.run(create(engine, image, "c"))
    assert prepared == []
