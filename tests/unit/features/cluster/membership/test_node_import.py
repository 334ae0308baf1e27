"""The import of a joining node's VMs, pools and networks."""

from __future__ import annotations

import io
from pathlib import Path
from typing import Any

import msgspec

from girginosvm.core.logger import Logger
from girginosvm.daemon.cluster.node_import import ImportPlan, build_import_plan, import_node
from girginosvm.features.network.network.commands import AddNetwork
from girginosvm.features.storage.pool.commands import AddPool
from girginosvm.features.vm.vm.desired_state import ImportedNic
from tests.support.feature_engine import NODE, Engine
from tests.support.member_records import import_vm
from tests.support.node_records import add_pool, create_vm, find_pool


async def test_refused_import_does_not_stop_the_rest(engine: Engine, tmp_path: Path) -> None:
    engine.furnish()
    engine.run(AddNetwork(name="lan", bridge="br0", cidr="10.9.0.0/24"))
    vms = tuple(
        msgspec.structs.replace(
            import_vm(NODE),
            id=f"{n}1111111-2222-4333-8444-555555555555",
            name=name,
            disks=(),
            nics=(ImportedNic(network, f"52:54:00:00:00:0{n}", f"10.9.0.{n}", "", ""),),
        )
        for n, name, network in ((2, "web", "office"), (3, "web", "office"), (4, "lost", "gone"), (5, "last", "lan"))
    )
    networks = (AddNetwork(name="office", bridge="br0", cidr="10.9.0.0/24"), AddNetwork(name="bad", bridge="gvm0"))
    path, log = tmp_path / "bring", io.StringIO()
    path.write_bytes(msgspec.msgpack.encode(ImportPlan((AddPool(name="b", path="/srv/b"),), networks, (), vms)))

    async def propose(command: Any) -> Any:
        return engine.run(command)

    async def query_database(fetch: Any) -> Any:
        return fetch(engine.reader)

    await import_node(path, NODE, "h2", query_database, propose, Logger(log))
    rows = engine.rows(
        "SELECT vm.name, network.name AS net FROM vm JOIN vm_nic ON vm = vm.id "
        "JOIN network ON network.id = network ORDER BY mac"
    )
    assert [tuple(row.values()) for row in rows] == [("web", "lan"), ("web-h2", "lan"), ("last", "lan")]
    refused = [msgspec.json.decode(line) for line in log.getvalue().splitlines() if "not-brought" in line]
    assert [(line["name"], line["code"]) for line in refused] == [
        ("bad", "network-invalid"),
        ("lost", "network-missing"),
    ]
    assert not path.exists()  # it has unencrypted secrets


def test_pool_on_lvm_is_imported_with_its_disks(engine: Engine) -> None:
    engine.furnish()
    pool = AddPool(name="thin", volume_group="vg0", thin_pool="tp0")
    engine.run(pool)
    add_pool(engine, NODE, pool="thin")
    vm = create_vm(engine, "web", pool=find_pool(engine, "thin"))["vm"]
    plan = msgspec.msgpack.decode(build_import_plan(engine.reader, NODE, str, archive=""), type=ImportPlan)
    assert plan.pools == (pool,)
    assert [(disk.pool, disk.path) for disk in plan.vms[0].disks] == [("thin", f"/dev/vg0/{vm}-0")]
