"""The state that a feature keeps in the memory of an agent."""

from girginosvm.features.shared.context import once_per_agent
from tests.support.feature_engine import Engine
from tests.support.feature_reconciler import ReconcilerHarness


def test_state_is_shared_within_an_agent_and_not_beyond(tmp_path) -> None:
    notes, others = once_per_agent(lambda _: []), once_per_agent(lambda _: [])
    engine = Engine()
    context, restarted = (ReconcilerHarness(engine, tmp_path).context for _ in range(2))
    engine.close()
    notes(context).append("kept")
    assert (notes(context), others(context), notes(restarted)) == (["kept"], [], [])
