"""What users set for nodes: cordons, maintenance and failure domains."""

from __future__ import annotations

import pytest

from girginosvm.core.errors import Conflict, NotFound
from girginosvm.features.cluster.node import service
from girginosvm.features.cluster.node.commands import (
    BeginMaintenance,
    CordonNode,
    EndMaintenance,
    ReportNode,
    SetFailureDomain,
    UncordonNode,
)
from girginosvm.features.cluster.node.placement import REPORT_TIMEOUT_MS
from girginosvm.features.cluster.node.queries import ListNodes, ShowNode
from tests.support.feature_engine import FACTS, NODE, Engine
from tests.support.node_records import add_node, create_cluster, create_vm


def state(engine: Engine, node: str = NODE) -> str:
    return ShowNode(node=node).fetch(engine.reader).state


def test_cordoned_node_keeps_its_vms_and_gets_no_new_ones(engine: Engine) -> None:
    create_cluster(engine, "n2")
    create_vm(engine, "here", node=NODE)
    assert engine.run(CordonNode(node=NODE)) == {"node": NODE, "closed_by": ["person"]}
    response = ShowNode(node=NODE).fetch(engine.reader)
    assert (response.state, response.vms, response.cordons[0].by) == ("cordoned", 1, "root")
    assert {create_vm(engine, f"m{n}")["node"] for n in range(3)} == {"n2"}
    with pytest.raises(Conflict, match="node h1 is cordoned"):
        create_vm(engine, "pinned", node=NODE)
    assert engine.run(UncordonNode(node=NODE)) == {"node": NODE, "closed_by": []}
    assert create_vm(engine, "back")["node"] == NODE


def test_end_of_maintenance_keeps_a_users_cordon(engine: Engine) -> None:
    create_cluster(engine)
    create_vm(engine, "web")
    result = engine.run(BeginMaintenance(node=NODE))
    assert (result["vms"], result["names"]) == (1, ["web"])
    assert result["detail"] == "the VMs on node h1 are not migrated, and stop when you shut it down: web"
    engine.run(CordonNode(node=NODE))
    assert state(engine) == "maintenance"
    assert engine.run(EndMaintenance(node=NODE)) == {"node": NODE, "closed_by": ["person"]}
    assert state(engine) == "cordoned"
    engine.run(UncordonNode(node=NODE))
    assert state(engine) == "ready"


def test_uncordon_does_not_end_maintenance(engine: Engine) -> None:
    create_cluster(engine)
    assert engine.run(BeginMaintenance(node=NODE))["detail"] == "node h1 has no VMs"
    assert engine.run(UncordonNode(node=NODE)) == {"node": NODE, "closed_by": ["maintenance"]}
    assert state(engine) == "maintenance"


def test_repeated_request_adds_no_event(engine: Engine) -> None:
    create_cluster(engine)
    for command in (CordonNode, UncordonNode, BeginMaintenance, EndMaintenance):
        for _ in range(2):
            engine.run(command(node=NODE))
    for domain in ("rack1", "rack1", "", ""):
        engine.run(SetFailureDomain(node=NODE, domain=domain))
    kinds = [row["kind"] for row in engine.rows("SELECT kind FROM event WHERE noun = 'node' ORDER BY log_index, n")]
    assert kinds == [
        "node.added",
        "node.cordoned",
        "node.uncordoned",
        "node.maintenance-begun",
        "node.maintenance-ended",
        "node.located",
        "node.located",
    ]


def test_failure_domains_are_shown_and_available_to_features(engine: Engine) -> None:
    create_cluster(engine, "n2")
    engine.run(SetFailureDomain(node="n2", domain="rack2"))
    assert service.failure_domains(engine.reader) == {NODE: "", "n2": "rack2"}
    assert [node.domain for node in ListNodes().fetch(engine.reader).items] == ["", "rack2"]
    (found,) = ListNodes(filter="domain=rack2,state=ready").fetch(engine.reader).items
    assert found.name == "n2"


def test_node_without_heartbeats_is_unresponsive_in_a_cluster(engine: Engine) -> None:
    create_cluster(engine)
    engine.ahead_ms += REPORT_TIMEOUT_MS * 2
    engine.run(CordonNode(node=NODE))
    assert state(engine) == "cordoned"  # a single node sends no heartbeats
    add_node(engine, "n2")
    assert (state(engine), state(engine, "n2")) == ("silent", "ready")


@pytest.mark.parametrize("command", [CordonNode, UncordonNode, BeginMaintenance, EndMaintenance])
def test_commands_refuse_unknown_node(engine: Engine, command: type) -> None:
    create_cluster(engine)
    with pytest.raises(NotFound, match="node n9 does not exist"):
        engine.run(command(node="n9"))


def test_two_nodes_cannot_have_one_name(engine: Engine) -> None:
    create_cluster(engine, "n2")
    engine.run(CordonNode(node="n2"))
    with pytest.raises(Conflict, match=r"\(n2\) already has the name n2"):
        engine.run(ReportNode(node="n3", name="n2", facts=FACTS), node="n3")
    add_node(engine, "n2", memory_gb=32)  # a node may report its own name again
    assert state(engine, "n2") == "cordoned"
