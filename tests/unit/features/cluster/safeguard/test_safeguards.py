"""Safeguards are on in a new cluster, and off in an upgraded one until an administrator switches them on."""

from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import get_args

import pytest

from girginosvm.core.errors import Conflict, Invalid
from girginosvm.core.feature_levels import encode_for_level
from girginosvm.features.access.auth.commands import CreateUser
from girginosvm.features.backup.cluster_restore.commands import RestoreCluster
from girginosvm.features.cluster.safeguard.catalogue import SAFEGUARDS, SafeguardName
from girginosvm.features.cluster.safeguard.commands import SetSafeguard
from girginosvm.features.cluster.safeguard.queries import ListSafeguards
from girginosvm.features.cluster.safeguard.service import is_safeguard_on
from girginosvm.features.monitoring.checklist.commands import DismissChecklistLine, RestoreChecklistLine
from girginosvm.features.monitoring.checklist.queries import ShowChecklist
from tests.panel.test_translations import catalogue
from tests.support.feature_engine import NODE, Engine

ADMIN = CreateUser(email="ada@example.com", password="a long hashed password", role="admin")


@pytest.fixture
def old() -> Iterator[Engine]:
    """A cluster that is in use, and has the level before that of safeguards."""
    with closing(Engine(level=4)) as engine:
        engine.run(ADMIN)
        yield engine


def states(engine: Engine) -> set[tuple[str, bool]]:
    listed = ListSafeguards().fetch(engine.reader).items
    return {(each.state, is_safeguard_on(engine.reader, each.name)) for each in listed}


def next_steps(engine: Engine) -> dict[str, str]:
    return {line.name: line.next for line in ShowChecklist().fetch(engine.reader).checklist if line.name in SAFEGUARDS}


def test_new_cluster_has_all_safeguards_until_one_is_switched_off() -> None:
    with closing(Engine()) as engine:
        engine.run(ADMIN)
        assert (states(engine), next_steps(engine)) == ({("on", True)}, {})
        engine.run(SetSafeguard(safeguard="join-level", enabled=False))
        assert [name for name in SAFEGUARDS if not is_safeguard_on(engine.reader, name)] == ["join-level"]
        assert next_steps(engine) == {"join-level": "girginosvm cluster safeguard set join-level --enabled"}
        assert engine.event_texts("safeguard.%") == ["the safeguard join-level was switched off"]


def test_only_a_change_is_an_event() -> None:
    with closing(Engine()) as engine:
        engine.run(ADMIN)
        for enabled in (True, False, False, True, True):
            engine.run(SetSafeguard(safeguard="join-level", enabled=enabled))
        assert [text.split()[-1] for text in engine.event_texts("safeguard.%")] == ["off", "on"]


def test_upgraded_cluster_has_a_line_for_each_safeguard_until_it_is_switched_on(old: Engine) -> None:
    assert (states(old), next_steps(old)) == ({("unavailable", False)}, {})
    old.raise_level(5)
    assert (states(old), list(next_steps(old))) == ({("off", False)}, list(SAFEGUARDS))
    for name in SAFEGUARDS:
        old.run(SetSafeguard(safeguard=name, enabled=True))
    assert (states(old), next_steps(old)) == ({("on", True)}, {})


def test_restored_center_has_the_safeguards_of_its_backup(old: Engine) -> None:
    old.raise_level(5)
    old.run(SetSafeguard(safeguard="join-level", enabled=True))
    old.run(RestoreCluster(member=NODE, name="h1", restore="r", backup="b", backup_at_ms=1, backup_index=1))
    assert [name for name in SAFEGUARDS if is_safeguard_on(old.reader, name)] == ["join-level"]


@pytest.mark.parametrize("kind", [DismissChecklistLine, RestoreChecklistLine])
def test_name_of_a_safeguard_is_not_sent_to_nodes_that_cannot_decode_it(
    kind: type[DismissChecklistLine | RestoreChecklistLine],
) -> None:
    assert encode_for_level(kind(line="alerts"), 4).version == 1
    with pytest.raises(Conflict, match="requires feature level 5"):
        encode_for_level(kind(line="join-level"), 4)


def test_request_without_a_choice_switches_nothing_off() -> None:
    with pytest.raises(Invalid, match="on or off"):
        SetSafeguard(safeguard="join-level").validate()


def test_each_safeguard_has_its_texts_in_the_panel_and_a_row_in_the_manual() -> None:
    english = catalogue("en")
    manual = (Path(__file__).parents[5] / "docs/operate/safeguards.md").read_text(encoding="utf-8")
    assert set(get_args(SafeguardName)) == set(SAFEGUARDS)
    for name, safeguard in SAFEGUARDS.items():
        assert english[f"checklist.line.{name}"]
        assert english[f"safeguard.rule.{name}"] == safeguard.rule
        assert english[f"checklist.says.{name}.off"] == safeguard.risk
        assert f"\n| `{name}` | " in manual
