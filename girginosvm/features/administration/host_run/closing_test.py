"""The acceptance test with which an upgrade of hosts ends. It needs an earlier pass, which it keeps up to date."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

import msgspec

from girginosvm.core.texts.phrases import phrase
from girginosvm.features.administration.cluster_selftest import progress, scope
from girginosvm.features.administration.cluster_selftest import records as tests
from girginosvm.features.administration.host_packages.choice_records import read_choice
from girginosvm.features.administration.host_run.records import ENDED, Run, Turn, find_run
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

FAILURE_CODE: Final = "host-unhealthy"
IS_RUNNING: Final = phrase("the acceptance test is running")
_LAST_RESUME: Final = """SELECT at_ms FROM event WHERE noun = 'host_run' AND subject_id = ?
AND kind = 'host_run.resumed' ORDER BY log_index DESC, n DESC LIMIT 1"""


class _Options(msgspec.Struct):
    test: bool = False


def is_wanted(run: Run) -> bool:
    """Return whether a run is to end with the test."""
    return run.kind == "upgrade" and msgspec.json.decode(run.options or "{}", type=_Options).test


def is_ahead(db: Database) -> bool:
    """Return whether an upgrade is under way that will end with the test."""
    run = find_run(db)
    return run is not None and run.state not in (*ENDED, "scheduled", "paused", "stopped") and is_wanted(run)


def find_test(db: Database, run: Run) -> tests.Run | None:
    """Return the test of a run, as long as it is the last test."""
    test = tests.last_run(db)
    return test if test and test.setup.host_run == run.id else None


def is_repeated(db: Database, run: Run, test: tests.Run) -> bool:
    """Return whether a user has resumed the run after its test has failed."""
    return test.state == "failed" and (db.value(_LAST_RESUME, (run.id,)) or 0) >= test.changed_ms


def needed_steps(db: Database, turns: Sequence[Turn]) -> scope.Steps:
    """Return the steps that the run's packages concern. What a host has installed before a stop is no longer known."""
    hosts = {host.id for host in tests.present_hosts(db)}
    choices = [read_choice(turn.details) for turn in turns if turn.node in hosts]
    if any(choice.installed_before for choice in choices):
        return scope.ALL_STEPS
    return scope.steps_for(db, (package.name for choice in choices for package in choice.packages))


@since(level=5)
def cancel_test(tx: Tx, run: Run) -> None:
    """Cancel the test of a run, if it is running."""
    if (test := find_test(tx, run)) and test.state == "running":
        progress.cancel(tx, test)
