"""A destination may have a million backups, and retention deletes some of them every few seconds."""

from girginosvm.features.backup.vm_backup.destination_work import _DELETIONS_SQL
from tests.support.feature_engine import Engine


def test_node_finds_its_deletions_without_reading_the_other_backups(engine: Engine) -> None:
    plan = engine.reader.all(f"EXPLAIN QUERY PLAN {_DELETIONS_SQL}", ("node", "destination"))
    assert "USING INDEX vm_backup_deleter" in plan[0]["detail"]
