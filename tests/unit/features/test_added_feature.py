"""A feature that is added to the registry takes part in deletions, clones, moves and joins by its declaration alone."""

from __future__ import annotations

import io
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Any

import pytest
from msgspec.structs import replace

from girginosvm.core import codec
from girginosvm.core.errors import InUse, Invalid
from girginosvm.core.holdings import LEFT_OUT, Block, Copy, Delete, Holding
from girginosvm.core.logger import Logger
from girginosvm.core.registry import Feature, Registry
from girginosvm.core.texts.phrases import phrase
from girginosvm.daemon.api.command_fields import protect_secrets
from girginosvm.daemon.cluster.node_import import build_import_plan, import_node
from girginosvm.features.administration.join import export
from girginosvm.features.administration.join.commands import JoinVm
from girginosvm.features.cluster.membership.removal import RemoveMember
from girginosvm.features.network.network.commands import AddNetwork, RemoveNetwork
from girginosvm.features.registry import REGISTRY
from girginosvm.features.storage.pool.commands import AddPool, RemovePool
from girginosvm.features.vm.migration.commands import MigrateVm
from girginosvm.features.vm.migration.reports import CompleteMigration, ReportTargetReady
from girginosvm.features.vm.snapshot.clone import CloneVm
from girginosvm.features.vm.vm.commands import DestroyVm
from girginosvm.features.vm.vm.reports import ReportVm
from girginosvm.state.row_copies import BroughtRow
from tests.support import note_feature
from tests.support.feature_engine import NODE, Engine
from tests.support.member_records import FIRST, SECOND, add_member, import_vm
from tests.support.node_records import add_pool, create_cluster, create_vm, find_pool
from tests.support.note_feature import AddNote

WITH_NOTES = Registry((*REGISTRY.features, note_feature.MANIFEST))
OTHER = "n2"
NewCluster = Callable[..., Engine]


@pytest.fixture
def new_cluster() -> Iterator[NewCluster]:
    with ExitStack() as stack:

        def create(registry: Registry = WITH_NOTES, *, level: int = 0) -> Engine:
            engine = stack.enter_context(closing(Engine(registry, level=level)))
            create_cluster(engine, OTHER)
            return engine

        yield create


@pytest.fixture
def cluster(new_cluster: NewCluster) -> Engine:
    return new_cluster()


def with_holding(holding: Holding) -> Registry:
    feature: Feature = replace(note_feature.MANIFEST, holdings=(holding,))
    return Registry((*REGISTRY.features, feature))


def noted_vm(engine: Engine, name: str, node: str = NODE) -> str:
    """A running VM with one note, whose text is the VM's name."""
    vm: str = create_vm(engine, name, node=node)["vm"]
    engine.run(ReportVm(vm=vm, node=node, state="running", observed_generation=1), node=node)
    engine.run(AddNote(vm=vm, text=name))
    return vm


def notes(engine: Engine, columns: str = "text") -> list[tuple[Any, ...]]:
    return [tuple(row.values()) for row in engine.rows(f"SELECT {columns} FROM note ORDER BY text, created_index")]


def delete_vm(engine: Engine, vm: str) -> None:
    engine.run(DestroyVm(vm=vm, force=True, purge=True))
    engine.run(ReportVm(vm=vm, node=NODE, state="gone", observed_generation=2))


async def join(source: Engine, target: Engine, directory: Path) -> None:
    """Bring the VMs of the source's first node into the target, where that node has the ID ``OTHER``."""
    path = directory / "bring"
    plan = build_import_plan(
        source.reader, NODE, lambda text: text.removeprefix("old key:"), archive="", holdings=WITH_NOTES.holdings
    )
    path.write_bytes(plan)

    async def propose(command: Any) -> Any:
        return target.run(protect_secrets(command, {"seal": lambda text: f"new key:{text}"}), node=OTHER)

    async def query_database(fetch: Any) -> Any:
        return fetch(target.reader)

    await import_node(path, OTHER, OTHER, query_database, propose, Logger(io.StringIO()))


def test_rows_are_deleted_with_their_vm(cluster: Engine) -> None:
    web, _ = noted_vm(cluster, "web"), noted_vm(cluster, "db")
    delete_vm(cluster, web)
    assert notes(cluster) == [("db",)]


def test_rows_are_deleted_with_the_vms_of_a_lost_node(new_cluster: NewCluster) -> None:
    cluster = new_cluster(with_holding(Holding("note", vm=Delete(), clone=LEFT_OUT, join=LEFT_OUT)))
    add_member(cluster, FIRST, "m1")
    add_member(cluster, SECOND, "m2")
    add_pool(cluster, SECOND)
    noted_vm(cluster, "stays")
    noted_vm(cluster, "lost", SECOND)
    cluster.run(RemoveMember(member=SECOND, lost=True))
    assert notes(cluster) == [("stays",)]


def test_clone_gets_copies_with_new_ids_that_refer_to_each_other(cluster: Engine) -> None:
    web, _ = noted_vm(cluster, "web"), noted_vm(cluster, "db")
    ((question,),) = cluster.reader_db.execute("SELECT id FROM note WHERE vm = ?", (web,))
    cluster.run(AddNote(vm=web, text="yes", answers=question))
    before = cluster.rows("SELECT * FROM note ORDER BY id")
    clone = cluster.run(CloneVm(vm=web, name="copy"))["vm"]
    first, second = cluster.rows("SELECT * FROM note WHERE vm = ? ORDER BY text", clone)
    assert (first["text"], second["text"], second["answers"]) == ("web", "yes", first["id"])
    assert first["created_index"] == cluster.log[-1].index
    assert cluster.rows("SELECT * FROM note WHERE vm <> ? ORDER BY id", clone) == before


def test_rows_follow_their_vm_to_another_node(cluster: Engine) -> None:
    web, _ = noted_vm(cluster, "web"), noted_vm(cluster, "db")
    cluster.run(MigrateVm(vm=web, target=OTHER))
    cluster.run(ReportTargetReady(vm=web, node=OTHER, generation=1, port=49152), node=OTHER)
    cluster.run(CompleteMigration(vm=web, node=NODE, generation=1))
    assert notes(cluster, "text, node") == [("db", NODE), ("web", OTHER)]


def test_row_blocks_the_removal_of_its_pool_and_is_deleted_with_its_network(cluster: Engine) -> None:
    web = noted_vm(cluster, "web")
    pool = cluster.run(AddPool(name="spare", path="/srv/spare"))["pool"]
    network = cluster.run(AddNetwork(name="lan", bridge="br0", cidr="10.9.0.0/24"))["network"]
    cluster.run(AddNote(vm=web, text="move it", pool=pool, network=network))
    with pytest.raises(InUse, match="storage pool spare: these notes are about it: move it"):
        cluster.run(RemovePool(pool=pool))
    cluster.run(RemoveNetwork(network=network))
    assert notes(cluster) == [("web",)]
    cluster.run(RemovePool(pool=pool))


def test_row_can_block_the_deletion_of_its_vm(new_cluster: NewCluster) -> None:
    rule = Block(phrase("it has these notes"), hint="delete them", named_by="text")
    cluster = new_cluster(with_holding(Holding("note", vm=rule)))
    web = noted_vm(cluster, "web")
    for number in range(5):
        cluster.run(AddNote(vm=web, text=str(number)))
    with pytest.raises(InUse, match=r"VM web: it has these notes: 0, 1, 2, 3, 4, \.\.\.") as refused:
        delete_vm(cluster, web)
    assert (refused.value.code, refused.value.hint) == ("vm-in-use", "delete them")


def test_rules_of_a_later_level_do_not_apply_yet(new_cluster: NewCluster) -> None:
    later = note_feature.LEVEL + 1
    holding = Holding("note", vm=Delete(level=later), clone=Copy(level=later), join=LEFT_OUT)
    cluster = new_cluster(with_holding(holding))
    delete_vm(cluster, noted_vm(cluster, "db"))
    cluster.run(CloneVm(vm=noted_vm(cluster, "web"), name="copy"))
    assert notes(cluster) == [("db",), ("web",)]


async def test_join_brings_rows_with_the_ids_and_the_key_of_the_other_cluster(
    new_cluster: NewCluster, tmp_path: Path
) -> None:
    source, target = new_cluster(), new_cluster()
    target.run(AddNetwork(name="office", bridge="br0", cidr="10.9.0.0/24"))  # the same as "lan", by another name
    target.run(AddNetwork(name="other", bridge="br1", cidr="10.8.0.0/24"))
    web, _ = noted_vm(source, "web"), noted_vm(source, "stays", OTHER)
    pool = source.run(AddPool(name="spare", path="/srv/spare"))["pool"]
    network = source.run(AddNetwork(name="lan", bridge="br0", cidr="10.9.0.0/24"))["network"]
    note = source.run(AddNote(vm=web, text="all", secret="old key:pin", pool=pool, network=network))
    await join(source, target, tmp_path)
    (office,) = target.rows("SELECT id FROM network WHERE name = 'office'")
    assert (find_pool(target, "spare"), office["id"]) != (pool, network)
    assert notes(target, "text, vm, node, secret, pool, network") == [
        ("all", web, OTHER, "new key:pin", find_pool(target, "spare"), office["id"]),
        ("web", web, OTHER, "", "", ""),
    ]
    assert notes(target, "id")[0] == (note,)


@pytest.mark.parametrize("target_has", [{"registry": REGISTRY}, {"level": note_feature.LEVEL - 1}])
async def test_vm_joins_a_cluster_that_lacks_the_table(
    new_cluster: NewCluster, tmp_path: Path, target_has: dict[str, Any]
) -> None:
    source, target = new_cluster(), new_cluster(**target_has)
    web = noted_vm(source, "web")
    await join(source, target, tmp_path)
    assert target.rows("SELECT id FROM vm") == [{"id": web}]


def joining_with(*rows: BroughtRow) -> JoinVm:
    return replace(import_vm(OTHER), rows=rows)


def test_joining_node_writes_only_declared_tables_and_columns_of_its_own_vm(cluster: Engine) -> None:
    web = noted_vm(cluster, "web")
    values = {"id": "1", "text": "new", "answers": "", "vm": web, "node": NODE, "pool": "p", "secret": "plain", "x": 1}
    command = joining_with(
        BroughtRow(table="note", values=values, secrets={"secret": "sealed", "text": "sealed"}),
        BroughtRow(table="vm_restart", values={"lacks": "size"}),
        BroughtRow(table="node_domain", values={"domain": "rack"}),
    )
    cluster.run(command, node=OTHER)
    assert notes(cluster, "text, vm, node, pool, secret")[0] == ("new", command.id, OTHER, "", "sealed")
    assert cluster.rows("SELECT vm FROM vm_restart UNION SELECT node FROM node_domain") == []


def test_row_that_does_not_fit_its_table_is_refused(cluster: Engine) -> None:
    with pytest.raises(Invalid, match="a row does not fit the table note"):
        cluster.run(joining_with(BroughtRow(table="note", values={"id": "1"})), node=OTHER)
    assert cluster.rows("SELECT id FROM vm") == []


def test_vm_with_too_much_data_is_an_obstacle_and_would_go_without_its_largest_rows(cluster: Engine) -> None:
    web = noted_vm(cluster, "web")
    assert export.obstacles(cluster.reader, WITH_NOTES.holdings, NODE, str) == ()
    for text, kib in (("large", 110), ("smaller", 100)):  # they would fit if they were not encrypted
        cluster.run(AddNote(vm=web, text=text, secret="x" * kib * 1024))
    (obstacle,) = export.obstacles(cluster.reader, WITH_NOTES.holdings, NODE, str)
    assert obstacle.text == "VM web has too many database records to be transferred with its node: note"
    (command,) = export.joining_vms(cluster.reader, WITH_NOTES.holdings, NODE, str)
    assert sorted(row.values["text"] for row in command.rows if row.table == "note") == ["smaller", "web"]
    assert len(codec.encode(command)) * 4 // 3 < codec.MAX_COMMAND_BYTES
