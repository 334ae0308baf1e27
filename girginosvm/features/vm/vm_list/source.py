"""The SQL that computes what a list shows of a VM, from the tables of several features.

Commands store these values in ``vm_list``. So a change of one of them needs a new feature level.
"""

from collections.abc import Sequence
from typing import Final

import msgspec

from girginosvm.core.parsing.units import GIB, MIB
from girginosvm.state.records import Database
from girginosvm.state.sqlite import Row, pad_numbers

_HAS_LAST_STATE: Final = "found.generation > 0 AND found.state <> 'gone'"
# This expression gives the public state of a VM, from its desired and its reported state. Its parameter lists the
# unresponsive nodes. Their VMs keep the last reported state, because newer requests have not reached them.
PUBLIC_STATE: Final = f"""CASE
  WHEN vm.power = 'off' AND found.state = 'stopped' AND vm.doomed = '' AND
    EXISTS (SELECT 1 FROM vm_hibernation h WHERE h.vm = vm.id AND h.generation > 0) THEN 'hibernated'
  WHEN {_HAS_LAST_STATE} AND vm.node IN (SELECT value FROM json_each(?)) THEN found.state
  WHEN vm.doomed <> '' THEN 'destroying'
  WHEN found.state IS NULL OR found.generation = 0 THEN
    CASE WHEN found.problem_code <> '' THEN 'failed' ELSE 'building' END
  WHEN vm.power = 'on' AND found.state IN ('stopped', 'crashed') AND found.problem_code <> '' THEN 'failed'
  WHEN vm.power = 'on' AND found.state = 'stopped' AND
    NOT (found.reason = 'shutdown' AND found.generation = vm.generation) THEN 'starting'
  WHEN vm.power = 'off' AND found.state = 'running' THEN 'stopping'
  WHEN vm.power = 'off' AND found.state = 'crashed' THEN 'stopped'
  ELSE found.state END"""
# The columns that come from the rows of a VM in ``vm``, ``vm_found`` and ``node``.
_OWN_COLUMNS: Final = f"""vm.id, vm.created_index, vm.name, vm.project, {PUBLIC_STATE} AS state,
  ifnull(found.reason, '') AS reason, vm.power AS desired, node.name AS node_name, vm.node, vm.vcpu, vm.memory_bytes,
  replace(replace(trim(vm.tags, '[]'), '"', ''), ',', ' ') AS tags, vm.external_id,
  vm.firmware, ifnull(found.acceleration, '') AS acceleration,
  ifnull(found.agent, 0) AS agent, found.state AS found_state, vm.doomed, vm.stop_mode, vm.stop_by_ms, vm.reboot_force,
  vm.reboots > ifnull(found.reboots, 0) AS reboots, CASE WHEN vm.generation > ifnull(found.generation, 0) THEN
    (SELECT max(created_at_ms) FROM operation WHERE subject_id = vm.id AND operation.generation = vm.generation)
  END AS asked_at_ms, vm.generation > ifnull(found.generation, 0) AS due, 1 AS ours,
  vm.generation, ifnull(found.problem_code, '') AS problem_code,
  ifnull(found.problem, '') AS problem, vm.created_at_ms"""
# The columns that are collected from other tables, and the same ones as ``vm_list`` has stored them.
# Stored texts must be in the same order on all nodes. That takes the column ``position``, which is of level 3.
_COLLECTED_COLUMNS: Final = """ifnull((SELECT sum(size_bytes) FROM vm_disk WHERE vm_disk.vm = vm.id), 0) AS disk_bytes,
  ifnull((SELECT group_concat(address, ' ' ORDER BY n) FROM vm_nic WHERE vm_nic.vm = vm.id AND address <> ''), '')
    || ifnull((SELECT ' ' || group_concat(text, ' ' ORDER BY n{position}) FROM vm_nic JOIN lease USING (mac)
      WHERE vm_nic.vm = vm.id AND text <> vm_nic.address), '')
    || ifnull((SELECT ' ' || group_concat(text, ' ' ORDER BY nic, mac{position}) FROM lease6
      WHERE lease6.vm = vm.id), '') AS addresses,
  ifnull((SELECT group_concat(mac, ' ' ORDER BY n) FROM vm_nic WHERE vm_nic.vm = vm.id), '') AS macs,
  ifnull((SELECT group_concat(network.name, ' ' ORDER BY vm_nic.n) FROM vm_nic
    JOIN network ON network.id = vm_nic.network WHERE vm_nic.vm = vm.id), '') AS network,
  ifnull((SELECT image.name FROM image WHERE image.id = vm.image), vm.image_name) AS image,
  ifnull((SELECT json_extract(options, '$.plan') FROM vm_option WHERE vm_option.vm = vm.id), '') AS plan,
  EXISTS (SELECT 1 FROM vm_restart WHERE vm_restart.vm = vm.id) AS restart_needed,
  ifnull((SELECT c.name FROM project p JOIN customer c ON c.id = p.customer WHERE p.name = vm.project), '') AS customer,
  EXISTS (SELECT 1 FROM vm_suspension s WHERE s.vm = vm.id) AS suspended"""
_STORED_COLUMNS: Final = f"""listed.disk_gb * {GIB} AS disk_bytes, listed.addresses, listed.macs,
  listed.networks AS network, listed.image_name AS image, listed.plan, listed.restart_needed,
  listed.customer_name AS customer, listed.suspended"""
_JOINS: Final = "LEFT JOIN vm_found found ON found.vm = vm.id LEFT JOIN node ON node.id = vm.node"
_FROM_IDS: Final = f"FROM json_each(?) chosen CROSS JOIN vm ON vm.id = chosen.value {_JOINS}"

ALL_VMS: Final = f"SELECT {_OWN_COLUMNS}, {_COLLECTED_COLUMNS.format(position='')} FROM vm {_JOINS}"
# This has the same columns, for the VMs whose IDs its second parameter lists.
CHOSEN_VMS: Final = (
    f"SELECT {_OWN_COLUMNS}, {_STORED_COLUMNS} {_FROM_IDS} CROSS JOIN vm_list listed ON listed.id = vm.id"
)
# These are the columns, too, for the libvirt VMs that the cluster does not manage.
UNMANAGED_VMS: Final = """SELECT f.id, f.created_index, f.name, '', 'foreign', f.state, '', node.name, f.node, f.vcpu,
  f.memory_bytes, '', '', f.firmware, '', 0, '', '', '', 0, 0, 0, NULL, 0, 0, 0, '', '', NULL,
  0, '', '', '', '', '', 0, '', 0
  FROM vm_foreign f LEFT JOIN node ON node.id = f.node WHERE NOT EXISTS (SELECT 1 FROM vm WHERE vm.id = f.id)"""
_LIST_ROWS: Final = f"""SELECT id, substr(id, 1, 4) AS id_start, created_index, created_at_ms, vcpu,
  memory_bytes / {MIB} AS memory_mb, disk_bytes / {GIB} AS disk_gb, agent, suspended, restart_needed,
  EXISTS (SELECT 1 FROM vm_delete_protection p WHERE p.vm = id) AS delete_protection, state,
  ifnull(last_state, state) AS last_state, reason, desired, firmware, acceleration, name, project AS project_name,
  customer AS customer_name, ifnull(node_name, '') AS node_name, image AS image_name, plan, network AS networks, tags,
  external_id, macs, addresses
FROM (SELECT {_OWN_COLUMNS}, {_COLLECTED_COLUMNS.format(position=", position")},
  CASE WHEN {_HAS_LAST_STATE} THEN found.state END AS last_state {_FROM_IDS})"""


def compute_rows(db: Database, vms: Sequence[str]) -> dict[str, Row]:
    """Return the rows that ``vm_list`` must have for these VMs, by ID. A VM that does not exist has none."""
    rows = db.all(_LIST_ROWS, ("[]", json_list(vms)))
    return {row["id"]: row | {"address_order": pad_numbers(row["addresses"])} for row in rows}


def stored_rows(db: Database, vms: Sequence[str]) -> dict[str, Row]:
    """Return the rows that ``vm_list`` has for these VMs, by ID."""
    sql = "SELECT vm_list.* FROM json_each(?) chosen CROSS JOIN vm_list ON vm_list.id = chosen.value"
    return {row["id"]: row for row in db.all(sql, (json_list(vms),))}


def json_list(values: Sequence[str | int]) -> str:
    """Return values as a parameter for ``json_each``."""
    return msgspec.json.encode(values).decode()


def with_given_states(sql: str) -> str:
    """Return a statement for VMs with a new first parameter: a JSON object with states that replace the stored ones."""
    return sql.replace(PUBLIC_STATE, f"""ifnull(? ->> ('$."' || vm.id || '"'), {PUBLIC_STATE})""")
