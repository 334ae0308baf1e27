"""The rows that a user of some projects sees. Queries and the search for names read no others."""

from __future__ import annotations

from typing import Final

from girginosvm.core.access import Actor, Role
from girginosvm.features.access.grant.offered import SharedKind, usable_condition
from girginosvm.state.visibility.row_filter import RowFilter, quote

_IN_PROJECTS: Final = "project IN ({projects})"
_OF_VM: Final = "EXISTS (SELECT 1 FROM main.vm own WHERE own.id = stored.vm AND own.project IN ({projects}))"
# The history of a VM follows it to another project, and stays with the last one after its deletion.
_VMS: Final = """SELECT id FROM main.vm WHERE project IN ({projects}) UNION ALL SELECT vm FROM main.vm_deletion gone
  WHERE project IN ({projects}) AND NOT EXISTS (SELECT 1 FROM main.vm WHERE id = gone.vm)"""
_CUSTOMERS: Final = "SELECT customer FROM main.project WHERE name IN ({projects})"
# Only the administrators of a project see the events about its grants.
_EVENT_OWNERS: Final = f"""{_VMS} UNION ALL SELECT id FROM main.project WHERE {{may_administer}}
  AND name IN ({{projects}}) AND name IN (SELECT project FROM main.access_grant WHERE role = 'admin'
    AND holder IN (SELECT {{actor}} UNION ALL SELECT holder FROM main.user_group WHERE user = {{actor}}))"""
_HISTORY_OWNERS: Final = f"{_EVENT_OWNERS} UNION ALL SELECT {{actor}}"
_SUBJECT: Final = "substr(stored.subject_id, 1, 36)"  # the ID, without the part that an operation may add
_HAS_VM: Final = "EXISTS (SELECT 1 FROM main.vm own {} AND own.project IN ({{projects}}))".format
# Of the objects that projects share, a team sees those that it may use, and those that its VMs have.
_IN_USE: Final[dict[SharedKind, str]] = {
    "network": _HAS_VM("JOIN main.vm_nic nic ON nic.vm = own.id WHERE nic.network = stored.id"),
    "plan": _HAS_VM("JOIN main.vm_option o ON o.vm = own.id WHERE o.options ->> 'plan' = stored.name"),
    "image": _HAS_VM(
        "LEFT JOIN main.vm_option o ON o.vm = own.id"
        " WHERE stored.id IN (own.image, o.options ->> 'iso', o.options ->> 'second_iso')"
    ),
}
_CONDITIONS: Final[dict[str, str]] = {
    **dict.fromkeys(("vm", "vm_backup", "disk_kept", "quota", "access_grant"), _IN_PROJECTS),
    **dict.fromkeys(("vm_disk", "schedule", "backup_run", "vm_export", "port_forward", "port_forward_range"), _OF_VM),
    "project": "name IN ({projects})",
    "customer": f"id IN ({_CUSTOMERS})",
    **{str(kind): usable_condition(kind, "{projects}", or_else=used) for kind, used in _IN_USE.items()},
    "deleted_backup": "project_id IN (SELECT id FROM main.project WHERE name IN ({projects}))",
    "batch_result": f"vm IN ({_VMS})",
    "alert": f"resource = 'vm' AND object IN ({_VMS})",
    "event": f"""noun = 'vm' AND subject_id IN ({_VMS}) OR EXISTS (SELECT 1 FROM event_owner own
      WHERE own.log_index = stored.log_index AND own.n = stored.n AND +own.object IN ({_EVENT_OWNERS}))""",
    "operation": f"""{_SUBJECT} IN ({_VMS})
      OR actor_id = {{actor}} AND NOT EXISTS (SELECT 1 FROM main.vm WHERE id = {_SUBJECT})""",
}
# These name a server, or the VM that an image was made from.
_BLANK_COLUMNS: Final = {"image": ("source", "origin")}


def rows_of_projects(actor: Actor, projects: tuple[str, ...]) -> RowFilter:
    """Return the filter that leaves the rows of these projects, and those that all projects share."""
    values = {"projects": ", ".join(map(quote, projects)), "actor": quote(actor.id)}
    values["may_administer"] = "true" if actor.project_role is Role.ADMIN else "false"
    conditions = {table: sql.format(**values) for table, sql in _CONDITIONS.items()}
    return RowFilter(projects, conditions, _BLANK_COLUMNS, _HISTORY_OWNERS.format(**values))
