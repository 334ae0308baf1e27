"""Which VMs an applied entry names as changed, and which of them concern a node."""

import contextlib
from collections.abc import Iterator

import pytest

from girginosvm.core.log_entries import ChangedVms
from girginosvm.daemon.agent.own_changes import own_changes
from girginosvm.state import sqlite
from girginosvm.state.changes.vm_recorder import VmRecorder
from tests.support.feature_engine import Engine
from tests.support.member_records import FIRST, SECOND, THIRD
from tests.support.replica_records import create_members, replicate, run_vm


@pytest.fixture
def change(tmp_path) -> Iterator:
    """Runs SQL on a small database, and returns what the recorder has found."""
    db = sqlite.open_writer(tmp_path / "state.db")
    db.execute("CREATE TABLE vm (id PRIMARY KEY, node, power) WITHOUT ROWID; CREATE TABLE token (name)")
    recorder = VmRecorder(db)
    db.preupdate_hook(lambda update: recorder.record(update.table_name, update))

    def run(sql: str) -> ChangedVms | None:
        db.execute(sql)
        return recorder.take()

    run("INSERT INTO vm VALUES ('a', 'n1', 'on'), ('b', 'n1', 'on')")
    yield run
    db.close()


def changed(vms: str, nodes: str = "", columns: str = "") -> ChangedVms:
    return ChangedVms(*(frozenset(text.split()) for text in (vms, nodes, columns)))


def test_changed_rows_name_their_vm_their_nodes_and_columns(change) -> None:
    assert change("UPDATE vm SET power = 'off' WHERE id = 'a'") == changed("a", "n1", "power")
    assert change("UPDATE vm SET node = 'n2' WHERE id = 'b'") == changed("b", "n1 n2", "node")
    assert change("DELETE FROM vm WHERE id = 'a'") == changed("a", "n1", "id node power")
    assert change("INSERT INTO token VALUES ('t')") == changed("")


def test_changes_are_unknown_once_after_a_new_table(change) -> None:
    assert change("CREATE TABLE move (target, vm); INSERT INTO move VALUES ('n2', 'a')") is None
    assert change("DELETE FROM move") == changed("a", "n2")


def test_changes_are_unknown_after_very_many_rows(change) -> None:
    numbers = "WITH RECURSIVE c(k) AS (SELECT 1 UNION ALL SELECT k + 1 FROM c WHERE k < 3000)"
    assert change(f"{numbers} INSERT INTO vm SELECT k, 'n1', 'on' FROM c") is None


def test_vm_concerns_its_node_its_standby_node_and_one_that_it_has_left() -> None:
    with contextlib.closing(Engine()) as engine:
        create_members(engine)
        replicate(engine, vm := run_vm(engine, "web", node=FIRST), standby=SECOND)
        found = [own_changes(engine.reader, node, [changed(vm)]).vms for node in (FIRST, SECOND, THIRD)]
        assert found == [{vm}, {vm}, set()]
        assert own_changes(engine.reader, THIRD, [changed(vm, THIRD)]).vms == {vm}
