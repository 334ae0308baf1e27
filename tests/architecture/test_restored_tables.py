"""An archive brings facts, never orders: each table whose rows outlast a restore of the center is classified here.

The archive lacks all later entries, also the one with which a user has taken a deletion back. So before you add a
table to ``FACTS``, ask whether any node destroys data because of its rows. If so, give its ``Holding`` the rule
``orders``, or let the rows go with ``restore=Delete()``.
"""

from __future__ import annotations

import re
from collections.abc import Iterable

from girginosvm.core.holdings import Call, Delete, Holding
from girginosvm.core.registry import Feature, SchemaChange
from girginosvm.features.registry import REGISTRY
from tests.architecture.test_holdings import columns_of, create_tables

# Their rows could lead to a deletion, and something other than the rule ``orders`` prevents that.
HARMLESS = {
    "backup_policy": "its rule `restore` spares all backups from before the restore",
    "center_backup": "its rule `restore` ends each deletion",
    "deleted_vm": "it only refuses and restricts the restores of tenants and teams",
    "deletion_rules": "they only delay deletions",
    "destination_deletion": "it has the result of a test",
    "disk_client": "a fence destroys nothing, and only the client's own host ends it",
    "expected_vm": "`was_deleted` is only shown",
    "retention": "it deletes only events and operations, by their age",
    "scan_result": "`removed` is a count",
    "selftest_object": "it names what the acceptance test has created, by ID, and no user takes that over",
    "vm_backup": "`deleter` ends with its operation, and `vm_deleted_at_ms` counts only after `--no-keep-inherited`",
    "vm_fate": "it only keeps a VM from being restored with all others",
    "vm_list": "it follows the VMs, which are all gone",
    "vm_record": "it only keeps a VM from being restored with all others",
    "vm_record_due": "it only adds files at a destination",
}
# Their rows go with those of the VMs, the nodes or the running operations, by a trigger or a function.
EMPTIED = """
backup_check backup_copy backup_run backup_scan disk_change failback_vm former_node ha_vm image_copy replica_address
replica_disk replica_diverged replica_found replica_incomplete replica_last_write replica_replaced replica_set
reprotection_hold start_order vm_handover vm_leftover vm_migration vm_migration_disk vm_migration_file
"""
# Settings, accounts, history and observed state.
FACTS = """
access_grant alert alert_channel alert_delivery alert_delivery_content alert_limit alert_log alert_rule
availability_change availability_gap availability_interval backfill backup_key backup_key_hold backup_key_rule
backup_full_read backup_roster
backup_place backup_report backup_use backup_wish balance_policy batch_result ca cable center center_acme
center_certificate center_challenge checklist_dismissal cluster_key cluster_restore comparison comparison_content
comparison_report customer customer_end_check default_quota destination device device_check device_mapping device_use
disk_origin encryption ended_import enforced_group event event_anchor external_user ha_decision ha_policy
event_owner operation_key identity_provider ignored_cpu_feature
image image_detail join_token lease lease6 lease_history line_ancestor line_seen liveness_policy
lost_row lost_settings machine_state mail mail_count mail_language mail_request mail_settings maintenance
maintenance_node maintenance_told member member_gone member_successor member_trust member_vote migration module
migration_network
module_key network node node_domain node_overcommit node_place node_release node_tag offer operation package_check
passkey passkey_challenge passkey_verified
pin placement_check placement_match_any placement_node placement_rule plan plan_content pool pool_orphan
pool_encryption pool_key
pool_overcommit pool_unknown_client port_offer portal portal_acme portal_certificate processor_default project quota
rack recovered_disk recovery_code rehearsal released_address replacement_policy replication_address repository_schedule
request reservation reserve_policy restore_test restore_test_status safeguard safeguard_default second_factor
second_factor_role second_site security_group selftest_part selftest_run selftest_step shared_pool sign_in_attempt
sign_in_settings sign_in_source site ssh_key start_order_check strict_contracts suspension_check tenant_recovery_code
tenant_second_factor tenant_session_use tenant_token tenant_user token traffic traffic_volume update_mirror usage_change
pause_check project_offer usage_device usage_interval user user_group vm_default vm_list_change vm_owner
"""
_SUSPECT = re.compile("delet|purge|doom|remov|discard|destroy|wipe")


def _goes(holding: Holding) -> bool:
    rules = (*holding.rules("vm"), *holding.rules("node")) if holding.restore is None else (holding.restore,)
    # A function before the deletion may have saved rows from it.
    return any(isinstance(rule, Delete) and not rule.where for rule in rules) and all(
        not isinstance(rule, Call) for rule in rules
    )


def unclassified(features: Iterable[Feature]) -> list[str]:
    """Return the tables that outlast a restore without a class, and the columns of facts that look like orders."""
    features = tuple(features)
    db, holdings = create_tables(features), [holding for feature in features for holding in feature.holdings]
    known = {*HARMLESS, *EMPTIED.split(), *(each.table for each in holdings if each.orders or _goes(each))}
    tables = [name for (name,) in db.execute("SELECT name FROM sqlite_schema WHERE type = 'table' ORDER BY name")]
    facts = [table for table in tables if table in FACTS.split()]
    suspects = [f"{table}.{name}" for table in facts for name in columns_of(db, table) if _SUSPECT.search(name)]
    return [*(table for table in tables if table not in {*known, *facts}), *suspects]


def test_each_table_that_outlasts_a_restore_is_classified() -> None:
    assert unclassified(REGISTRY.features) == [], __doc__


def test_new_table_and_new_order_in_a_table_of_facts_are_found() -> None:
    sql = "CREATE TABLE note (text TEXT); ALTER TABLE plan ADD COLUMN purge_at_ms INTEGER;"
    feature = Feature(name="note", schema=(SchemaChange(1, sql, level=REGISTRY.level),))
    assert unclassified((*REGISTRY.features, feature)) == ["note", "plan.purge_at_ms"]


def test_each_classified_table_exists() -> None:
    db = create_tables(REGISTRY.features)
    assert [table for table in (*HARMLESS, *EMPTIED.split(), *FACTS.split()) if not columns_of(db, table)] == []
