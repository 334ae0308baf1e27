"""Verifying the event log in chunks."""

import pytest

from girginosvm.core.errors import HostError, Invalid
from girginosvm.features.administration.event.queries import VerifyEvents
from girginosvm.features.administration.event.responses import VerifyResult
from tests.support.feature_engine import Engine


def verify_all(engine: Engine, limit: int = 20_000) -> VerifyResult:
    """Verify the whole event log, ``limit`` events at a time, and return the last answer."""
    answer = VerifyEvents(limit=limit).fetch(engine.reader)
    while answer.next:
        answer = VerifyEvents(limit=limit, after=answer.next).fetch(engine.reader)
    return answer


@pytest.mark.parametrize("limit", [1, 2, 3, 20_000])
def test_verification_gives_same_head_for_every_chunk_size(engine: Engine, limit: int) -> None:
    engine.furnish()
    expected = engine.rows(
        "SELECT hex(event_chain) AS head, (SELECT count(*) FROM event) AS events FROM machine_state"
    )[0]
    answer = verify_all(engine, limit)
    assert (answer.events, answer.head.upper()) == (expected["events"], expected["head"])


@pytest.mark.parametrize("limit", [1, 3, 20_000])
@pytest.mark.parametrize(
    "statement",
    ["UPDATE event SET text = 'x' WHERE kind = 'cluster.founded'", "DELETE FROM event WHERE kind = 'image.ready'"],
)
def test_changed_or_deleted_event_is_detected(engine: Engine, limit: int, statement: str) -> None:
    engine.furnish()
    engine.machine._db.execute(statement)
    with pytest.raises(HostError) as caught:
        verify_all(engine, limit)
    assert caught.value.code == "history-broken"
    event_count = engine.rows(
        "SELECT count(*) AS events FROM event WHERE log_index < (SELECT log_index FROM event WHERE text = 'x')"
    )[0]["events"]
    assert "UPDATE" not in statement or caught.value.hint.startswith(f"{event_count + 2} events before")


def test_changed_start_hash_is_detected(engine: Engine) -> None:
    engine.furnish()
    first = VerifyEvents(limit=2).fetch(engine.reader)
    changed = first.next[:-1] + ("0" if first.next[-1] != "0" else "1")
    with pytest.raises(HostError, match="was altered"):
        VerifyEvents(limit=2, after=changed).fetch(engine.reader)


@pytest.mark.parametrize("after", ["x", "1.2.3", "1.2.3.zz", "-1.0.0.00", f"{2**63}.0.0.00", "1.0.0.00.1"])
def test_invalid_position_is_refused(engine: Engine, after: str) -> None:
    with pytest.raises(Invalid):
        VerifyEvents(after=after).fetch(engine.reader)
