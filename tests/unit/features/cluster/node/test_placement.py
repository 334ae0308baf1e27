"""Choosing a node for a VM, and the reasons for it."""

from __future__ import annotations

import contextlib
import random
from typing import Any

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from girginosvm.core.errors import Conflict, HostError, Problem, ResourceExhausted, Unavailable
from girginosvm.core.parsing.units import GIB, MIB
from girginosvm.features.backup.vm_summary.placement_preview import PlacementPreview, PreviewPlacement
from girginosvm.features.cluster.node.commands import CordonNode, SetFailureDomain, UncordonNode
from girginosvm.features.cluster.node.messages import PlacementMessage
from girginosvm.features.cluster.node.placement import (
    MAX_REASONS,
    REPORT_TIMEOUT_MS,
    Candidate,
    choose_node,
    explain,
    main_reason,
    summarize,
)
from girginosvm.features.cluster.node.placement_types import GroupMembers, PlacementRequest, PoolSpace
from girginosvm.features.network.network.commands import AddNetwork
from girginosvm.features.storage.pool.commands import AddPool
from girginosvm.features.vm.vm.commands import CreateVm, DestroyVm
from girginosvm.features.vm.vm.queries import ShowVm
from girginosvm.features.vm.vm.reports import ReportVm
from tests.support.feature_engine import NODE, Engine
from tests.support.node_records import add_node, add_pool, create_cluster, create_vm, find_pool


def node(name: str, **fields: Any) -> Candidate:
    values = {"memory_bytes": 16 * GIB, "reserve_bytes": GIB, "pool": PoolSpace(100 * GIB, 5 * GIB)} | fields
    return Candidate(id=f"id-{name}", name=name, **values)


def request(**fields: Any) -> PlacementRequest:
    values = {"memory_bytes": 2 * GIB, "disk_bytes": 20 * GIB, "pool": "fast", "firmware": "uefi"} | fields
    return PlacementRequest(**values)


ALL_KINDS = (
    node("away", report_age_ms=REPORT_TIMEOUT_MS + 60_000),
    node("cut", unreachable_ms=7_000),
    node("bios", firmwares=("bios",)),
    node("blind", pool=None),
    node("broken", pool=PoolSpace(0, 0, "read-only file system")),
    node("busy", provisioned_bytes=14 * GIB),
    node("closed", unschedulable=PlacementMessage("cordoned-why", {"why": "its disks are changed"})),
    node("filled", pool=PoolSpace(3 * GIB, 5 * GIB)),
    node("good", provisioned_bytes=3 * GIB),
    node("group", group_members=GroupMembers(("db1", "db2", "db3", "db4"), is_exclusive=True)),
    node("wide", provisioned_bytes=4 * GIB, domain="rack1"),
)


def test_golden_reasons_name_the_failed_filter_of_each_node() -> None:
    decision = choose_node(request(group="db"), ALL_KINDS)
    assert decision.node == "id-good"
    assert explain(decision.candidates).text.split("; ") == [
        "node good is the best of 2 suitable nodes: VMs of anti-affinity group db on it: 0, 33 % of its memory is "
        "provisioned, this VM included",
        "node wide is suitable, too: VMs of anti-affinity group db in failure domain rack1: 0, 40 % of its memory "
        "would be provisioned",
        "node away has sent no report for 4 min",
        "node bios has no UEFI firmware",
        "node blind has not reported storage pool fast yet",
        "node broken cannot use storage pool fast: read-only file system",
        "node busy has too little memory: 1 GiB free, 2 GiB requested",
        "node closed is cordoned: its disks are changed",
        "node cut has been unreachable for 7 s",
        "node filled has too little space in storage pool fast: 3 GiB free above its reserve of 5 GiB, 20 GiB "
        "requested",
        "node group already has db1, db2, db3 and 1 more VMs of anti-affinity group db",
    ]


def test_requested_node_is_the_only_candidate() -> None:
    decision = choose_node(request(node="id-wide"), ALL_KINDS)
    assert decision.node == "id-wide"
    assert decision.candidates[0].text == "was set as the target: 40 % of its memory is provisioned, this VM included"
    assert {one.code for one in decision.candidates[1:]} == {"elsewhere"}
    assert choose_node(request(node="id-closed"), ALL_KINDS).node == ""


def test_error_code_is_the_latest_filter_reached() -> None:
    rejected = tuple(one for one in ALL_KINDS if one.name in ("away", "busy", "closed", "blind"))
    assert main_reason(choose_node(request(), rejected).candidates) == "memory-short"
    assert main_reason(choose_node(request(), rejected[:1]).candidates) == "node-unheard"


def test_least_loaded_node_wins_and_then_the_first() -> None:
    small, large = node("a", memory_bytes=8 * GIB, provisioned_bytes=GIB), node("b", provisioned_bytes=2 * GIB)
    assert choose_node(request(), (small, large)).node == "id-b"  # 3 of 7 GiB there, 4 of 15 here
    assert choose_node(request(), (node("b"), node("a"))).node == "id-a"


def test_group_is_spread_over_domains_before_load_counts() -> None:
    with_member = node("a1", domain="rack1", group_members=GroupMembers(("db1",), is_exclusive=True))
    near, far = node("a2", domain="rack1"), node("b1", domain="rack2", provisioned_bytes=12 * GIB)
    assert choose_node(request(group="db"), (with_member, near, far)).node == "id-b1"
    assert (
        choose_node(request(group="db"), (with_member, near)).node == "id-a2"
    )  # another node of the domain rather than none


def test_soft_group_shares_a_node_only_if_necessary() -> None:
    with_member = node("a", group_members=GroupMembers(("db1",)))
    full = node("b", provisioned_bytes=15 * GIB)
    assert choose_node(request(group="db", required=False), (with_member, node("b"))).node == "id-b"
    assert choose_node(request(group="db", required=False), (with_member, full)).node == "id-a"
    exclusive = node("a", group_members=GroupMembers(("db1",), is_exclusive=True))
    assert choose_node(request(group="db", required=False), (exclusive, full)).node == ""


def test_many_nodes_keep_the_best_reasons_and_count_the_rest() -> None:
    many = tuple(
        node(f"n{n:03}", unschedulable=PlacementMessage("cordoned") if n % 3 == 0 else None) for n in range(300)
    )
    summary = summarize(choose_node(request(), many).candidates)
    assert len(summary) == MAX_REASONS + 2
    assert [one.text for one in summary[MAX_REASONS:]] == [
        "other suitable nodes: 188",
        "other nodes that get no new VMs: 100",
    ]
    assert all(one.message_code for one in summary)
    assert summarize(summary[:MAX_REASONS]) == summary[:MAX_REASONS]


def test_order_of_candidates_does_not_matter() -> None:
    shuffled = list(ALL_KINDS)
    random.Random(7).shuffle(shuffled)
    assert choose_node(request(), tuple(shuffled)) == choose_node(request(), ALL_KINDS)


def test_vm_goes_to_the_emptiest_node_with_a_reason(engine: Engine) -> None:
    create_cluster(engine, "n2", "n3")
    nodes = [create_vm(engine, f"m{n}", memory_mb=2048)["node"] for n in range(6)]
    assert sorted(nodes) == ["n1", "n1", "n2", "n2", "n3", "n3"]
    vm = engine.rows("SELECT id FROM vm WHERE name = 'm5'")[0]["id"]
    placement = ShowVm(vm=vm).fetch(engine.reader).placement
    assert placement is not None
    assert [(one.node, one.text) for one in placement.reasons] == [
        ("n3", "is the best of 3 suitable nodes: 25 % of its memory is provisioned, this VM included"),
        ("h1", "is suitable, too: 37 % of its memory would be provisioned"),
        ("n2", "is suitable, too: 37 % of its memory would be provisioned"),
    ]


@pytest.mark.parametrize(
    ("fields", "family", "code"),
    [
        ({"memory_mb": 20 * 1024}, ResourceExhausted, "memory-short"),
        ({"disk_gb": 300}, ResourceExhausted, "pool-full"),
        ({"node": "n2"}, Conflict, "node-cordoned"),
        ({"node": "n3"}, Unavailable, "pool-unknown"),
        ({"node": "n4"}, HostError, "pool-faulty"),
        ({"node": "n5", "firmware": "uefi"}, Conflict, "firmware-missing"),
    ],
)
def test_refusal_has_every_reason_and_reserves_nothing(
    engine: Engine, fields: dict[str, Any], family: type[Problem], code: str
) -> None:
    create_cluster(engine, "n2", "n5")
    add_node(engine, "n3")
    add_node(engine, "n4")
    add_pool(engine, "n4", problem="no such directory")
    add_node(engine, "n5", firmwares=("bios",))
    engine.run(CordonNode(node="n2"))
    with pytest.raises(family) as caught:
        create_vm(engine, "m", **fields)
    assert caught.value.code == code
    if "node" not in fields:
        assert [f"node {name}" in caught.value.detail for name in ("h1", "n2", "n3", "n4", "n5")] == [True] * 5
    assert engine.rows("SELECT 1 FROM vm UNION ALL SELECT 1 FROM placement UNION ALL SELECT 1 FROM lease") == []


def preview(engine: Engine, **fields: Any) -> PlacementPreview:
    image = engine.rows("SELECT id FROM image")[0]["id"]
    return PreviewPlacement(**({"image": image, "pool": find_pool(engine)} | fields)).fetch(engine.reader)


def test_preview_matches_placement_and_reserves_nothing(engine: Engine) -> None:
    create_cluster(engine, "n2", "n3")
    engine.run(CordonNode(node="n2"))
    for n in range(8):
        values: dict[str, Any] = {"memory_mb": 1024 * (1 + n % 3), "anti_affinity": "db" if n < 2 else ""}
        before = preview(engine, **values)
        assert preview(engine, **values) == before
        created = create_vm(engine, f"m{n}", **values)
        placement = ShowVm(vm=created["vm"]).fetch(engine.reader).placement
        assert placement is not None
        assert (before.node, before.reasons) == (placement.node, placement.reasons)
        assert (before.code, before.fit, before.nodes) == ("", 1 if n == 1 else 2, 3)
    assert len(engine.rows("SELECT 1 FROM placement")) == 8


def test_preview_without_a_node_has_the_error_code(engine: Engine) -> None:
    create_cluster(engine, "n2")
    found = preview(engine, memory_mb=20 * 1024)
    assert (found.node, found.code, found.fit) == ("", "memory-short", 0)
    with pytest.raises(ResourceExhausted, match="has too little memory: 16 GiB free, 20 GiB requested") as caught:
        create_vm(engine, "m", memory_mb=20 * 1024)
    assert caught.value.code == found.code
    engine.run(CordonNode(node="n2"))
    pinned_preview = preview(engine, node="n2")
    assert (pinned_preview.node, pinned_preview.code) == ("", "node-cordoned")
    with pytest.raises(Conflict, match="cordoned"):
        create_vm(engine, "m", node="n2")


def test_single_node_is_available_without_heartbeats(engine: Engine) -> None:
    create_cluster(engine)
    engine.ahead_ms += REPORT_TIMEOUT_MS * 2
    engine.run(SetFailureDomain(node=NODE, domain="rack1"))
    assert preview(engine).node == "h1"


def test_unresponsive_node_gets_no_vms_until_it_reports(engine: Engine) -> None:
    create_cluster(engine, "n2")
    engine.ahead_ms += REPORT_TIMEOUT_MS + 1
    add_node(engine, "n2")  # n1 has not spoken since; but it is the one that asks
    engine.ahead_ms += 1000
    with pytest.raises(Conflict, match="node h1 has sent no report for 3 min"):
        engine.run(_pinned(engine), node="n2")
    assert create_vm(engine, "a", node=NODE)["node"] == NODE


def _pinned(engine: Engine) -> Any:
    ids = {noun: engine.rows(f"SELECT id FROM {noun}")[0]["id"] for noun in ("image", "network", "pool")}
    return CreateVm(name="quiet", node=NODE, **ids)


def test_group_counts_vms_until_deleted_and_per_project(engine: Engine) -> None:
    create_cluster(engine, "n2")
    engine.run(SetFailureDomain(node=NODE, domain="rack1"))
    first = create_vm(engine, "db1", anti_affinity="db")
    second = create_vm(engine, "db2", anti_affinity="db")
    assert {first["node"], second["node"]} == {NODE, "n2"}
    with pytest.raises(Conflict, match="already has db1 of anti-affinity group db"):
        create_vm(engine, "db3", anti_affinity="db")
    assert create_vm(engine, "db3", anti_affinity="db", project="other")
    engine.run(DestroyVm(vm=first["vm"], purge=True, force=True))
    with pytest.raises(Conflict, match="anti-affinity"):
        create_vm(engine, "db4", anti_affinity="db")
    engine.run(ReportVm(vm=first["vm"], node=first["node"], state="gone", observed_generation=2), node=first["node"])
    assert create_vm(engine, "db4", anti_affinity="db")["node"] == first["node"]
    assert [row["vm"] for row in engine.rows("SELECT vm FROM placement WHERE vm = ?", first["vm"])] == []


def test_only_one_of_200_creates_gets_the_last_address(engine: Engine) -> None:
    create_cluster(engine, "n2", "n3")
    network = engine.run(AddNetwork(name="tiny", bridge="br-tiny", cidr="192.0.2.0/30", gateway="192.0.2.1"))["network"]
    created, codes = [], set()
    for n in range(200):
        try:
            created.append(create_vm(engine, f"m{n}", network=network, memory_mb=64))
        except Problem as problem:
            codes.add(problem.code)
    assert len(created) == 1
    assert codes == {"addresses-exhausted"}
    assert [
        len(engine.rows(f"SELECT 1 FROM {table}")) for table in ("vm", "vm_disk", "vm_nic", "lease", "placement")
    ] == [1] * 5


STEP = st.tuples(
    st.sampled_from([*["create"] * 8, "gone", "keep", "cordon", "open", "open"]),
    st.integers(0, 23),
    st.sampled_from(["default", "fast"]),
    st.sampled_from(["", "", "web", "db"]),
    st.sampled_from(["", "n1", "n2"]),
)
PROVISIONED = """
SELECT pool_found.node, pool.name, filesystem, pool_found.free_bytes, capacity_bytes * reserve_percent / 100 AS reserve,
  (SELECT ifnull(sum(size_bytes), 0) FROM vm_disk JOIN vm ON vm.id = vm_disk.vm
   WHERE vm_disk.pool = pool.id AND vm.node = pool_found.node) +
  (SELECT ifnull(sum(size_bytes), 0) FROM disk_kept k WHERE k.pool = pool.id AND k.node = pool_found.node) AS booked
FROM pool_found JOIN pool ON pool.id = pool_found.pool"""


@settings(max_examples=40, deadline=None, suppress_health_check=[HealthCheck.too_slow])
@given(steps=st.lists(STEP, min_size=10, max_size=40))
def test_no_node_and_no_pool_is_ever_overcommitted(steps: list[tuple[str, int, str, str, str]]) -> None:
    engine = Engine()
    try:
        create_cluster(engine, "n2", "n3")
        engine.run(AddPool(name="fast", path="/srv/fast", reserve_percent=20))
        for name, same in (("n1", True), ("n2", False), ("n3", True)):
            add_pool(engine, name, free_gb=40, filesystem="f1")
            add_pool(engine, name, free_gb=40, pool="fast", filesystem="f1" if same else "f2")
        for n, (step, size, pool, group, pin) in enumerate(steps):
            with contextlib.suppress(Conflict):  # refusals for lack of space or for a used name are expected
                _run_step(engine, n, step, size, pool, group, pin)
            assert _find_overcommitted(engine) == []
    finally:
        engine.close()


def _run_step(engine: Engine, n: int, step: str, size: int, pool: str, group: str, pin: str) -> None:
    vms = engine.rows("SELECT id, node, generation FROM vm ORDER BY id")
    if step == "create":
        create_vm(
            engine,
            f"m{n}",
            pool=find_pool(engine, pool),
            disk_gb=1 << size // 4,
            memory_mb=1024 << size % 4,
            node=pin,
            anti_affinity=group,
        )
    elif step in ("cordon", "open"):
        engine.run((CordonNode if step == "cordon" else UncordonNode)(node=f"n{size % 3 + 1}"))
    elif vms:
        vm = vms[size % len(vms)]
        if not engine.rows("SELECT 1 FROM vm WHERE id = ? AND doomed <> ''", vm["id"]):
            engine.run(DestroyVm(vm=vm["id"], purge=step == "gone", force=True))
        generation = engine.rows("SELECT generation FROM vm WHERE id = ?", vm["id"])[0]["generation"]
        engine.run(
            ReportVm(vm=vm["id"], node=vm["node"], state="gone", observed_generation=generation), node=vm["node"]
        )


def _find_overcommitted(engine: Engine) -> list[str]:
    """What has more on it than it may have: a node's memory, a file system, an anti-affinity group's node."""
    found = [
        f"memory of {row['id']}: {row['booked']} of {row['room']}"
        for row in engine.rows(
            "SELECT id, memory_bytes - reserve_bytes AS room, (SELECT ifnull(sum(memory_bytes), 0) FROM vm "
            "WHERE vm.node = node.id) AS booked FROM node"
        )
        if row["booked"] > row["room"]
    ]
    files: dict[tuple[str, str], list[dict[str, Any]]] = {}
    for row in engine.rows(PROVISIONED):
        files.setdefault((row["node"], row["filesystem"]), []).append(row)
    for place, shared in files.items():
        booked = sum(row["booked"] for row in shared)
        # Each pool has a reserve of its own, and the last disk fitted below that of its pool.
        harness = min(row["free_bytes"] for row in shared) - min(row["reserve"] for row in shared)
        found += [f"disk of {place}: {booked} of {harness}"] if booked > harness else []
    crowded = (
        "SELECT node, anti_affinity FROM vm WHERE anti_affinity <> '' GROUP BY project, anti_affinity, node "
        "HAVING count(*) > 1"
    )
    return found + [f"group {row['anti_affinity']} on {row['node']}" for row in engine.rows(crowded)]


def test_witness_and_joining_or_leaving_nodes_get_no_vms(engine: Engine) -> None:
    create_cluster(engine, "n2", "n3", "n4")
    for name, state, witness in (("n2", "member", 1), ("n3", "joining", 0)):
        engine.machine._db.execute(
            "INSERT INTO member (id, created_index, name, address, api, state, witness, at_ms) "
            "VALUES (?, 1, ?, ?, '', ?, ?, 0)",
            (name, name, name, state, witness),
        )
    engine.machine._db.execute(
        "INSERT INTO member_gone (id, created_index, name, reason, at_ms) VALUES ('n4', 1, 'n4', '', 0)"
    )
    answer = create_vm(engine, "web")
    assert answer["node"] == NODE
    placement = ShowVm(vm=answer["vm"]).fetch(engine.reader).placement
    assert placement is not None
    assert [one.text for one in placement.reasons[1:]] == [
        "is a witness and runs no VMs",
        "is still joining",
        "is no longer a member of the cluster",
    ]


def test_memory_is_compared_in_bytes(engine: Engine) -> None:
    """A node's last MiB can be had, and not one more."""
    create_cluster(engine)
    create_vm(engine, "a", memory_mb=16 * 1024 - 64)
    create_vm(engine, "b", memory_mb=64)
    with pytest.raises(ResourceExhausted, match="node h1 has too little memory: 0 B free, 64 MiB requested"):
        create_vm(engine, "c", memory_mb=64)
    assert engine.rows("SELECT memory_bytes AS n FROM node_load") == [{"n": 16 * 1024 * MIB}]
