"""A cluster may have a million backups, and a page of their list has a hundred."""

from unittest.mock import patch

import pytest

from girginosvm.features.backup.vm_backup.queries import ListVmBackups
from girginosvm.state.reader import Reader
from tests.support.feature_engine import Engine


@pytest.mark.parametrize(
    ("vm", "step"),
    [("", "SCAN b USING INDEX vm_backup_time"), ("shop/web", "SEARCH b USING INDEX vm_backup_vm (vm=?)")],
)
def test_page_is_found_by_an_index(engine: Engine, vm: str, step: str) -> None:
    with patch.object(Reader, "all", return_value=[]) as read:
        ListVmBackups(vm=vm).fetch(engine.reader)
    sql, values = read.call_args.args
    plan = [row["detail"] for row in engine.reader.all(f"EXPLAIN QUERY PLAN {sql}", values)]
    assert step in plan
    assert not any(each.startswith("SCAN vm_backup") for each in plan)
