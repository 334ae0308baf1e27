"""The first entry after a restore has the feature level of the archive. The later ones make up for that."""

from contextlib import closing

from girginosvm import __version__
from girginosvm.core.feature_levels import HIGHEST_SUPPORTED
from girginosvm.daemon.raft_process.restore import rows_in_entries
from girginosvm.features.administration.cluster.commands import RaiseFeatureLevel
from girginosvm.features.backup.cluster_restore.commands import RestoreCluster
from girginosvm.features.backup.cluster_restore.origin import RecordOrigin
from girginosvm.features.backup.recovery.lost_vms import describe_all
from girginosvm.features.cluster.node.commands import ReportRelease
from girginosvm.features.replication.shared_disks.commands import ClientKey, RecordClients
from girginosvm.features.vm.expected_vm import lost_rows
from girginosvm.features.vm.vm.commands import DestroyVm
from girginosvm.features.vm.vm.reports import ReportVm
from tests.support.feature_engine import Engine
from tests.support.member_records import FIRST, SECOND, add_member
from tests.support.node_records import add_pool
from tests.support.replica_records import run_vm
from tests.support.shared_pools import add_shared_pool


def test_archive_of_release_0_4_gives_no_orders_and_no_clients_to_a_new_host_of_the_same_name():
    with closing(Engine(level=4)) as engine:
        engine.furnish()
        add_member(engine, FIRST, "first")
        add_pool(engine, FIRST)
        pool = add_shared_pool(engine)
        vm, deleted = (run_vm(engine, name, node=FIRST, pool=pool) for name in ("db", "mistake"))
        engine.run(RecordClients(node=FIRST, vm=vm, clients=(ClientKey(vm, pool, "old"),)), node=FIRST)
        engine.run(DestroyVm(vm=deleted, force=True, purge_after="1h"))
        engine.run(ReportVm(vm=deleted, node=FIRST, state="gone", observed_generation=2), node=FIRST)
        assert engine.rows("SELECT purge_at_ms > 0 AS is_due FROM disk_kept") == [{"is_due": 1}]
        rows = describe_all(engine.reader)

        first = RestoreCluster(member=SECOND, name="first", restore="r", backup="b", backup_at_ms=1, backup_index=1)
        engine.run(first, node=SECOND)
        add_member(engine, SECOND, "first")
        engine.run(ReportRelease(node=SECOND, release=__version__, level=HIGHEST_SUPPORTED), node=SECOND)
        steps = engine.machine.pending_schema_steps(HIGHEST_SUPPORTED)
        engine.run(RaiseFeatureLevel(level=HIGHEST_SUPPORTED, voters=(SECOND,), reached=(), steps=steps), node=SECOND)
        for command in (RecordOrigin(line_s=0), *rows_in_entries(rows)):
            engine.run(command, node=SECOND)
        assert engine.rows("SELECT purge_at_ms FROM disk_kept") == [{"purge_at_ms": 0}]
        assert engine.rows("SELECT node FROM disk_client") == [{"node": "lost"}]
        assert [row["name"] for row in lost_rows.kept(engine.reader, vm, "spec")] == ["db"]
