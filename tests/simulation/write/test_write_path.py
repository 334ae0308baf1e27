"""Storms on the whole write path, each from one seed. `make sim SEEDS=1000` runs more; `SEEDS=1 FIRST=n` replays
one."""

from __future__ import annotations

import multiprocessing
import os
import uuid
from concurrent.futures import ProcessPoolExecutor

import pytest

from girginosvm.core.errors import HostError
from girginosvm.core.log_entries import ApplyHalted
from girginosvm.daemon.api import executor
from girginosvm.raft.log import raft_log
from girginosvm.state import idempotency, tx
from tests.simulation.raft.invariants import InvariantViolation
from tests.simulation.replay_seed import run_with_hash_seeds
from tests.simulation.write.storm import StormCounts, WriteStorm, run_storm

FIRST = int(os.environ.get("FIRST", "0"))
COUNT = int(os.environ.get("SEEDS", "60"))


# A test with more seeds could take ten minutes on a busy host. Then it would count as hanging.
SEEDS_PER_TEST = 20


@pytest.mark.parametrize("first", range(FIRST, FIRST + COUNT, SEEDS_PER_TEST))
def test_storms_keep_acknowledged_results(first: int) -> None:
    seeds = range(first, min(first + SEEDS_PER_TEST, FIRST + COUNT))
    cores = len(os.sched_getaffinity(0))
    with ProcessPoolExecutor(min(cores, len(seeds)), multiprocessing.get_context("spawn")) as pool:
        counts = list(pool.map(run_storm, seeds))
    # Without writes, refusals, elections, lost answers and repeated requests the storms would test nothing.
    if len(seeds) == SEEDS_PER_TEST:
        total = StormCounts(*(sum(column) for column in zip(*counts, strict=True)))
        assert total.acknowledged > 20 * SEEDS_PER_TEST
        assert total.refused > 5 * SEEDS_PER_TEST
        assert total.terms >= 2 * SEEDS_PER_TEST
        assert total.unanswered >= SEEDS_PER_TEST // 2
        assert total.repeated >= SEEDS_PER_TEST // 4


REPLAY = "from tests.simulation.write.storm import WriteStorm; storm = WriteStorm(9); storm.run(); print(storm.trace())"


def test_seed_replays_exactly_in_another_process() -> None:
    first, second = run_with_hash_seeds(REPLAY)
    assert first == second
    assert len(first) > 200


class InjectedBugs:
    """The same code with one guarantee removed. The storms must detect each of them."""

    @staticmethod
    def acknowledge_before_flush(patch: pytest.MonkeyPatch) -> None:
        patch.setattr(raft_log.RaftLog, "required_batch", property(lambda self: 0))
        patch.setattr(raft_log.RaftLog, "flushed_index", property(lambda self: 1 << 40))

    @staticmethod
    def forget_repeated_requests(patch: pytest.MonkeyPatch) -> None:
        patch.setattr(idempotency, "find_result", lambda db, envelope, index: None)

    @staticmethod
    def refuse_by_stale_data(patch: pytest.MonkeyPatch) -> None:
        patch.setattr(
            "tests.simulation.write.simulated_cluster.Agent._wait_until_current", lambda self: executor._no_barrier()
        )

    @staticmethod
    def use_random_ids(patch: pytest.MonkeyPatch) -> None:
        patch.setattr(tx.Tx, "new_id", lambda self: str(uuid.uuid4()))


INJECTED_BUGS = [value for name, value in vars(InjectedBugs).items() if not name.startswith("_")]


def first_violation(seed_count: int) -> tuple[int, str]:
    """Return the first of `seed_count` seeds that fails, and its message; "" if none fails."""
    for seed in range(seed_count):
        if message := violation_message(seed):
            return seed, message
    return seed_count, ""


def violation_message(seed: int) -> str:
    """Return the message of the violated invariant; "" if there is none.

    Other errors are raised: a bug that only crashes the simulation is not detected by an invariant.
    """
    message = ""
    try:
        WriteStorm(seed).run()
    except* (InvariantViolation, ApplyHalted, HostError) as group:
        message = first_message(group)
    return message


def first_message(error: BaseException) -> str:
    """Return the message of the first error in a group."""
    return first_message(error.exceptions[0]) if isinstance(error, BaseExceptionGroup) else str(error)


@pytest.mark.parametrize("inject_bug", INJECTED_BUGS)
def test_storms_detect_injected_bug(inject_bug: staticmethod[[pytest.MonkeyPatch], None]) -> None:
    with pytest.MonkeyPatch.context() as patch:
        inject_bug.__func__(patch)
        seed, message = first_violation(40)
    assert message, f"none of {seed} seeds fails"


def test_failing_seed_fails_again(monkeypatch: pytest.MonkeyPatch) -> None:
    InjectedBugs.refuse_by_stale_data(monkeypatch)
    seed, message = first_violation(40)
    assert message, f"none of {seed} seeds fails"
    assert violation_message(seed) == message


@pytest.mark.parametrize("seed", [268])  # a voter became a candidate while its vote was removed
def test_former_failing_seeds_pass(seed: int) -> None:
    """Fails if the storm breaks an invariant of Raft, allows no write afterwards, or ends with replicas that differ,
    inconsistent rows, or an answer to a client that disagrees with the log."""
    run_storm(seed)
