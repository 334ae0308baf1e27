"""What ends when a node is removed."""

from girginosvm.features.cluster.membership.commands import ReportMember
from girginosvm.features.cluster.membership.removal import RemoveMember
from tests.support.feature_engine import Engine
from tests.support.node_records import add_node, add_pool, create_vm

N1, N2 = "11111111-1111-4111-8111-111111111111", "22222222-2222-4222-8222-222222222222"


def test_running_operations_end_with_their_node(engine: Engine) -> None:
    engine.furnish()
    add_node(engine, N2)
    add_pool(engine, N2)
    create_vm(engine, "db", node=N2)
    create_vm(engine, "web", node="n1")
    for n, node in ((1, N1), (2, N2)):
        engine.run(
            ReportMember(member=node, name=f"n{n}", address=f"192.0.2.{n}:1995", api=f"192.0.2.{n}:1996"), node=node
        )
    engine.run(RemoveMember(member=N2, lost=True))
    rows = engine.rows("SELECT subject_name, state, problem_code FROM operation ORDER BY created_index")
    assert [tuple(row.values()) for row in rows] == [("db", "failed", "node-removed"), ("web", "running", "")]
