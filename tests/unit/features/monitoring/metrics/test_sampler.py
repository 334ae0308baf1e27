"""Which files with the past load a node keeps."""

import os

from girginosvm.features.monitoring.metrics.sampler import Sampler
from tests.support.feature_engine import NODE
from tests.support.feature_reconciler import ReconcilerHarness
from tests.support.replica_records import create_members, run_vm


async def test_file_of_a_vm_stays_for_a_year_and_that_of_a_deleted_vm_for_a_month(engine, tmp_path):
    create_members(engine)
    context = ReconcilerHarness(engine, tmp_path, node=NODE).context
    ages = {run_vm(engine, "moved"): 360, run_vm(engine, "long-off"): 370, "deleted": 32, "just-deleted": 30}
    context.load_history_path("").parent.mkdir(parents=True)
    for vm, days in ages.items():
        context.load_history_path(vm).touch()
        os.utime(context.load_history_path(vm), (0, context.clock.wall_ms() / 1000 - days * 86_400))
    await Sampler(context).reconcile(None)
    assert [days for vm, days in ages.items() if context.load_history_path(vm).exists()] == [360, 30]
