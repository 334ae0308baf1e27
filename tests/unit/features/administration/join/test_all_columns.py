"""A join brings along every column of every table of a VM, except what is listed here with a reason."""

from __future__ import annotations

from contextlib import closing

from girginosvm.core.holdings import BY_COMMAND, Copy
from girginosvm.features.administration.join import export
from girginosvm.features.cluster.node.commands import SetNodeTags
from girginosvm.features.ha.failover.settings_commands import ChangeHaSettings
from girginosvm.features.network.firewall.commands import SetFirewall
from girginosvm.features.network.ipam.reverse_dns_commands import SetReverseName
from girginosvm.features.network.network.commands import AddNetwork
from girginosvm.features.registry import REGISTRY
from girginosvm.features.vm.hardware.commands import ChangeVm
from girginosvm.features.vm.hardware.disks import AddDisk, ChangeDisk
from girginosvm.features.vm.order.commands import SetOrder
from girginosvm.features.vm.repair.cloud_init import SetUserData
from girginosvm.features.vm.repair.rebuild import RebuildVm
from girginosvm.features.vm.schedule.commands import AddSchedule
from girginosvm.features.vm.snapshot.commands import CreateSnapshot
from girginosvm.features.vm.vm.power import RebootVm, StopVm
from girginosvm.features.vm.vm.reports import ReportVm
from girginosvm.features.vm.vm.tasks import ReportTask
from tests.support.feature_engine import NODE, Engine
from tests.support.node_records import create_cluster, create_vm

# The tables with a column "vm" whose rows stay behind.
TABLES_LEFT_OUT = {
    "the node reports it again": {"vm_restart", "firewall_found", "replica_found", "announcement", "vm_uefi"},
    "it is history, which stays in the archive": {"batch_result", "ha_decision", "lease_history", "connection_reset"},
    "the traffic that it is about stays in the archive": {"traffic_warning"},
    "it concerns other nodes of the old cluster": {
        "vm_home",
        "vm_handover",
        "vm_migration_file",
        "failback_vm",
        "former_node",
        "clone_target",
    },
    "an administrator of the new cluster has to allow it": {"api_access"},
    "its standby node is in the old cluster": {"restore_replication", "vm_tpm", "drill_run", "drill_result"},
    "it concerns a restore of the old cluster": {"expected_vm", "waiting_copy"},
    "it concerns a node of the old cluster from which the VM was recovered": {"vm_recovered"},
    "rules and moves of balancing belong to the old cluster": {"placement_member", "balance_vm"},
    "it is only shown, and ends with its wait": {"start_wait"},
    "it concerns a VM that the old cluster has lost": {"lost_settings", "lost_row"},
    "the survey of the pool finds it again": {"pool_silent_client"},
    "it needs the list of backups, which stays in the archive": {"restore_user_data"},
    "backup policies stay in the archive": {"backup_attempt", "backup_roster_vm", "copy_debt"},
    "a copy ends with its operation, and can be requested again": {"backup_copy"},
    "its files stay at the destination, where a scan finds them": {"deleted_backup"},
    "records of deletions stay at the destinations, where a scan finds them": {"vm_fate", "vm_record", "vm_record_due"},
    "teams and tenants stay in the old cluster": {"deleted_vm", "own_protection"},
    "it concerns a restore that the old cluster has made from another one": {"vm_origin"},
    "an export is only kept for its download": {"vm_export"},
    "the disks of a VM that is being deleted are retained, for good": {"vm_deletion"},
    "customers and their usage stay in the old cluster": {"vm_owner", "traffic"},
    "a cluster accounts only for the time in which it had the VM": {"availability_interval"},
    "the snapshot is made again, without a standby node": {"snapshot_standby"},
    "alerts stay in the old cluster": {"vm_crash"},
    "announced maintenance stays in the old cluster": {"maintenance_vm"},
    "the count of resets begins again": {"guest_reset"},
    "a scan of the destination finds its backups again": {"vm_backup", "backup_run", "restore_test_status"},
    "the firewall comes with the rules of its groups": {"security_group_use"},
    "the VM brings only its own copy, which gets the address of its node anew": {
        *("replica_replaced", "replica_incomplete", "replica_diverged", "replica_address", "reprotection_hold"),
        "replica_last_write",
    },
    "the standby node stays in the old cluster": {"shared_takeover", "chosen_standby"},
    "a join waits for it, or the disks become retained ones": {"vm_leftover", "disk_change"},
}
# The columns that may differ afterwards; those without a table in each table.
COLUMNS_THAT_DIFFER = {
    "it says when the row was written": {"created_index", "lease.at_ms", "lease6.at_ms", "placement.at_ms"},
    "the VM is on its node because it was brought": {"placement.reasons", "placement.generation"},
    "revisions, runs and reboots are counted from zero": {"firewall.revision", "schedule.next_ms", "reboots"},
    "a stop that has not happened yet is requested again": {"vm.generation"},
    "the count of resets begins again": {"guest_probe.counted_from_ms"},
    "users and tokens stay in the archive": {"schedule.created_by"},
}
# Their rows need a second node or VM, NAT, dedicated cores or work in progress. Other tests bring them along.
COMPARED_ELSEWHERE = {
    *("vm_pause", "vm_hibernation"),  # test_paused_vms.py of the walk
    "port_forward",
    "port_forward_range",
    "start_order",
    "vm_pinning",
    "vm_device",
    "device_booking",
    "vm_suspension",
    "vm_task",
    "vm_migration",
    "vm_migration_disk",
    "restore_disk",
    "replica",
    "replica_set",
    "replica_disk",
    "ha_vm",
    "disk_client",
}
NETWORK = AddNetwork(name="lan", bridge="br0", cidr="10.9.0.0/24", cidr6="2001:db8::/64")


def tables_of_vms(engine: Engine) -> set[str]:
    sql = "SELECT t.name FROM sqlite_schema t, pragma_table_info(t.name) c WHERE t.type = 'table' AND c.name = 'vm'"
    return {row["name"] for row in engine.rows(sql)}


def create_vm_with_everything(engine: Engine) -> str:
    def settle(**result: str | int) -> None:
        for task in engine.rows("SELECT created_index AS task FROM vm_task"):
            engine.run(ReportTask(vm=vm, node=NODE, result=result, **task))
        (row,) = engine.rows("SELECT generation FROM vm")
        engine.run(ReportVm(vm=vm, node=NODE, state="running", observed_generation=row["generation"], agent=True))

    labels = {"tags": ("shop",), "notes": "a note", "external_id": "4711", "project": "acme", "anti_affinity": "web"}
    network = engine.run(NETWORK)["network"]
    vm: str = create_vm(engine, "web", network=network, user_data="first", password="hash", vcpu=2, **labels)["vm"]
    settle()
    for command in (
        AddDisk(vm=vm, size_gb=1),
        ChangeVm(vm=vm, disk_iops=100, delete_protection=True, protect=True),
        ChangeHaSettings(vm=vm, probe="agent", watchdog=True),
        SetUserData(vm=vm, user_data="next"),
    ):
        engine.run(command)
        settle()
    engine.run(CreateSnapshot(vm=vm, name="before", note="why", memory=True))
    settle(consistency="crash", allocated_bytes=3, disk1_bytes=1)
    engine.run(AddDisk(vm=vm, size_gb=1))
    settle()
    engine.run(RebuildVm(vm=vm, confirm=True))
    settle()
    engine.run(SetUserData(vm=vm, user_data="last"))
    engine.run(ChangeDisk(vm=vm, number=1, backup=False))
    engine.run(AddSchedule(vm=vm, what="snapshot", cron="0 3 * * *", keep=2, schedule_zone="Europe/Istanbul <+03>-3"))
    engine.run(SetNodeTags(node=NODE, tags=("ist",)))
    engine.run(SetOrder(vm=vm, extra_traffic_gb=5, location="ist"))
    engine.run(SetReverseName(vm=vm, name="web.example.com"))
    engine.run(SetFirewall(vm=vm, default_in="drop"))
    engine.run(ChangeVm(vm=vm, vcpu=1))
    engine.run(RebootVm(vm=vm))
    engine.run(StopVm(vm=vm, force=True))
    return vm


def columns(engine: Engine, table: str) -> dict[str, list[object]]:
    """The values by column. Pools and networks have other IDs in each cluster, so their names stand for them."""
    names = {
        row["id"]: row["name"] for row in engine.rows("SELECT id, name FROM pool UNION SELECT id, name FROM network")
    }
    rows, ignored = engine.rows(f"SELECT * FROM {table}"), set().union(*COLUMNS_THAT_DIFFER.values())
    assert rows, f"give the VM of this test a row in {table}"
    compared = (name for name in rows[0] if ignored.isdisjoint((name, f"{table}.{name}")))
    return {f"{table}.{name}": [names.get(row[name], row[name]) for row in rows] for name in compared}


def test_each_table_of_a_vm_is_brought_along_or_has_a_reason(engine: Engine) -> None:
    brought = {each.table for each in REGISTRY.holdings if isinstance(each.join, Copy) or each.join is BY_COMMAND}
    assert tables_of_vms(engine) - brought == set().union(*TABLES_LEFT_OUT.values())


def test_each_column_is_the_same_after_a_join(engine: Engine) -> None:
    create_cluster(engine)
    create_vm_with_everything(engine)
    tables = {"vm", *tables_of_vms(engine)}.difference(COMPARED_ELSEWHERE, *TABLES_LEFT_OUT.values())
    with closing(Engine()) as other:
        other.ahead_ms = 1000  # so that it makes other IDs
        create_cluster(other)
        other.run(NETWORK)
        other.run(*export.joining_vms(engine.reader, REGISTRY.holdings, NODE, str))
        for table in sorted(tables):
            assert columns(other, table) == columns(engine, table)
